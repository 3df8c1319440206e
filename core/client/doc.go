// Package client is the Go SDK of Pegasus.
//
//	c, err := client.Open(ctx, client.Options{Metas: []string{"10.0.0.1:34601", "10.0.0.2:34601", "10.0.0.3:34601"}})
//	users, err := c.Table(ctx, "users")
//	err = users.Set(ctx, []byte("alice"), []byte("email"), []byte("alice@example.org"), client.WithTTL(24*time.Hour))
//	value, err := users.Get(ctx, []byte("alice"), []byte("email"))
//	if errors.Is(err, client.ErrNotFound) { ... }
//
// A row has a hash key, a sort key and a value, all of them bytes. The hash key selects the
// partition. Rows with the same hash key are stored in sort key order, and can be read and written
// together atomically. A row with an empty hash key is placed by its sort key, and cannot be used
// in such multi-row operations.
//
// # Usage
//
// Open one Client per process and cluster: it shares one connection per server among all goroutines
// and tables. A Table is a lightweight handle, created once per name. Both are safe for concurrent
// use. A context without a deadline gets Options.Timeout. Byte slices passed in are not retained,
// and returned ones belong to the caller.
//
// # Guarantees
//
// (client.I1) A write that fails with ErrOutcomeUnknown may have been applied, or may still be.
// After any other error, none of its attempts was or will be applied.
//
// (client.I2) A write is applied at most once per call. It is retried only if the previous attempt
// certainly had no effect.
//
// (client.I3) A read sees every write, by any client, that was acknowledged before the read began.
//
// (client.I4) A scan returns each row that exists throughout the scan exactly once, even if
// partitions move. It is not a snapshot: a row written or deleted meanwhile is returned at most
// once.
//
// (client.I5) Every operation has a deadline, and stops when its context ends.
//
// Set, Delete, MultiSet and MultiDelete are idempotent, but retrying one after an unknown outcome
// can overwrite another client's later write, which breaks linearizability. Options.RepeatUnknown
// enables such retries for callers whose rows have a single writer. Incr, CheckAndSet and
// CheckAndMutate always keep client.I2.
//
// # Retries
//
// The table shows how each result of an attempt is handled. "Refresh" asks the meta servers for the
// partition's leader. "Yes" retries until the context ends, a number limits the retries, and an
// asterisk requires Options.RepeatUnknown. Backoff grows from 10 ms to 1 s, half of it jitter, but
// only to 160 ms in the first seconds of waiting for a leader. If a refresh finds a new leader, the
// next retry is immediate.
//
//	code                               done?   refresh  read  set, delete  incr, check  outcome
//	ERR_OBJECT_NOT_FOUND               no      yes      yes   yes          yes          ErrUnavailable
//	ERR_INVALID_STATE                  no      yes      yes   yes          yes          ErrUnavailable
//	ERR_INACTIVE_STATE                 no      yes      yes   yes          yes          ErrUnavailable
//	ERR_PARENT_PARTITION_MISUSED       no      yes      yes   yes          yes          ErrUnavailable
//	ERR_SPLITTING                      no      yes      yes   yes          yes          ErrUnavailable
//	ERR_CHILD_NOT_READY                no      yes      yes   yes          yes          ErrUnavailable
//	ERR_SERVICE_NOT_ACTIVE             no      yes      yes   yes          yes          ErrUnavailable
//	NO_LEADER                          no      yes      yes   yes          yes          ErrUnavailable
//	NOT_SENT                           no      yes      yes   yes          yes          ErrUnavailable
//	ERR_NOT_ENOUGH_MEMBER              no      no       yes   yes          yes          ErrUnavailable
//	ERR_BUSY                           no      no       yes   yes          yes          ErrBusy
//	ERR_CAPACITY_EXCEEDED              no      no       yes   yes          yes          ErrBusy
//	QUEUE_FULL                         no      no       yes   yes          yes          ErrBusy
//	CONNECTION_LOST                    maybe   yes      yes   yes*         no           ErrUnavailable
//	NO_ANSWER                          maybe   yes      yes   yes*         no           ErrUnavailable
//	ERR_TIMEOUT                        maybe   yes      yes   yes*         no           ErrUnavailable
//	ERR_NETWORK_FAILURE                maybe   yes      yes   yes*         no           ErrUnavailable
//	GARBLED_ANSWER                     maybe   no       no    no           no           ErrInternal
//	ERR_DISK_INSUFFICIENT              no      no       no    no           no           ErrDiskFull
//	ERR_INVALID_DATA                   no      no       no    no           no           ErrTooLarge
//	TOO_LARGE                          no      no       no    no           no           ErrTooLarge
//	ERR_INVALID_PARAMETERS             no      no       no    no           no           ErrInvalid
//	ERR_OPERATION_DISABLED             no      no       no    no           no           ErrDisabled
//	ERR_HANDLER_NOT_FOUND              no      no       no    no           no           ErrUnsupported
//	ERR_NOT_IMPLEMENTED                no      no       no    no           no           ErrUnsupported
//	ERR_ACL_DENY                       no      no       no    no           no           ErrDenied
//	ERR_UNAUTHENTICATED                no      no       no    no           no           ErrDenied
//	STATUS_NOT_FOUND                   no      no       no    no           no           ErrNotFound
//	STATUS_TRY_AGAIN                   no      no       no    no           no           ErrConditionFailed
//	STATUS_INVALID_ARGUMENT            no      no       no    no           no           ErrInvalid
//	STATUS_NOT_SUPPORTED               no      no       no    no           no           ErrUnsupported
//	any other ERR_                     maybe   yes      3     3*           no           ErrInternal
//	any other STATUS_                  maybe   no       no    no           no           ErrInternal
//
// Where "done?" is maybe, a write's error also matches ErrOutcomeUnknown.
//
// An attempt ends with NO_ANSWER after Options.AttemptTimeout, which doubles with each attempt. If
// no further attempt would fit, it gets all the remaining time. An operation that is not retried
// after NO_ANSWER waits until its deadline, but refreshes the route after Options.AttemptTimeout so
// that later operations reach the new leader.
package client

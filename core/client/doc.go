// Package client is the Go SDK of Pegasus.
//
//	c, err := client.Open(ctx, client.Options{Metas: []string{"10.0.0.1:34601", "10.0.0.2:34601", "10.0.0.3:34601"}})
//	users, err := c.Table(ctx, "users")
//	err = users.Set(ctx, []byte("alice"), []byte("email"), []byte("alice@example.org"), client.WithTTL(24*time.Hour))
//	value, err := users.Get(ctx, []byte("alice"), []byte("email"))
//	if errors.Is(err, client.ErrNotFound) { ... }
//
// A row has a hash key, a sort key and a value, all of them bytes. The hash key decides the partition: the rows of one hash key are
// together, in the order of their sort keys, and can be read and written together atomically. A row with an empty hash key is placed by
// its sort key; operations on several rows of a hash key need one that is not empty.
//
// # Life
//
// A Client holds one connection per server, shared by all goroutines and all tables: open one per process and cluster. A Table is a
// light handle, made once per name. Both are safe for concurrent use. Every operation takes a context; one without a deadline gets
// Options.Timeout. Byte slices that are passed in are not kept after the call returned; those that are returned belong to the caller.
//
// # Promises
//
//	(I1) An error of a write that is not ErrOutcomeUnknown says that the write was not and will not be carried out, by any of its
//	     attempts. With ErrOutcomeUnknown it may have been, and may still be.
//	(I2) A write is carried out at most once per call: it is repeated only when it is certain that the attempt before had no effect.
//	(I3) A read sees every write that had been answered when the read began, whatever client made it.
//	(I4) A scan yields each row that exists from its beginning to its end exactly once, also when partitions move meanwhile. A row
//	     that is written or deleted meanwhile is yielded at most once; a scan is not a snapshot of the table.
//	(I5) No operation goes on after its context ended, and none without a bound: attempts end with the context.
//
// Set, Delete, MultiSet and MultiDelete leave the same state when they are carried out twice in a row, so one might repeat them also after
// an attempt of unknown outcome. But they are not alone: when the first attempt took effect, somebody else read it and wrote the row, the
// second one brings the old value back, and the row's history is linearizable no more. Options.RepeatUnknown does it all the same, for
// callers whose rows have one writer; Incr, CheckAndSet and CheckAndMutate keep (I2) in any case.
//
// # Failures
//
// What an attempt ended with, and what follows. "Refresh" asks the meta servers for the partition's new leader. A number bounds the
// repetitions; "yes" means until the context ends; an asterisk: only with Options.RepeatUnknown. Pauses grow from 10 ms to 1 s (for
// the first seconds of waiting for a new leader only to 160 ms) and are half random; the first repetition after a refresh that found
// another leader comes at once.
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
// Where "done?" is maybe, the error of a write is ErrOutcomeUnknown as well. An attempt gets Options.AttemptTimeout to be answered
// before it ends with NO_ANSWER, twice as long after each time, and the rest of the operation's time when that would not leave room for
// another one. Operations that are not repeated after NO_ANSWER wait as long as they have; after Options.AttemptTimeout they have the
// route refreshed, so that those that come after them go to the new leader.
package client

package client

import (
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// Code identifies why an attempt failed. It is a server's error code such as "ERR_BUSY", a response
// status such as "STATUS_IO_ERROR", or one of the Code constants. docs/reference/client-errors.md
// in the repository lists how each code is handled.
type Code string

// Codes that the client assigns to attempts without a usable response.
const (
	CodeNoLeader Code = "NO_LEADER"       // the partition has no known leader
	CodeNotSent  Code = "NOT_SENT"        // the connection failed before the request was sent
	CodeLost     Code = "CONNECTION_LOST" // the connection broke after the request may have been sent
	CodeNoAnswer Code = "NO_ANSWER"       // the attempt timed out or was cancelled
	CodeGarbled  Code = "GARBLED_ANSWER"  // the response was malformed
	CodeTooLarge Code = "TOO_LARGE"       // the request exceeds the client's limit of 8 MiB

	CodeQueueFull Code = "QUEUE_FULL" // too many requests are queued on the connection
	CodeNoWriter  Code = "NO_WRITER"  // none of Options.Sites is known to accept the table's writes
)

// Codes for the statuses in responses to data requests.
const (
	codeNotFound        Code = statusPrefix + "NOT_FOUND"
	codeTryAgain        Code = statusPrefix + "TRY_AGAIN"
	codeInvalidArgument Code = statusPrefix + "INVALID_ARGUMENT"
	codeNotSupported    Code = statusPrefix + "NOT_SUPPORTED"

	statusPrefix = "STATUS_"
)

// class groups operations by the effect of executing them twice.
type class uint8

const (
	read       class = iota // no effect
	idempotent              // same state as after one execution: set, delete, multi_set, multi_delete
	once                    // a second effect: incr, check_and_set, check_and_mutate
)

// fate is whether a failed attempt may have had an effect.
type fate uint8

const (
	notDone   fate = iota // the server did nothing, and will not
	maybeDone             // a write may have been applied, or may still be
)

// Retry limits of a rule.
const (
	never   = 0
	some    = 3       // for unknown codes, which may or may not be transient
	forever = 1 << 30 // until the context ends
)

// rule is one row of the retry table.
type rule struct {
	fate    fate
	refresh bool // the route may be stale: ask meta for a newer one
	retries int  // never, some or forever; decide also stops writes that may have been applied
	outcome error
	hint    string
}

// rules is the retry table. A test checks docs/reference/client-errors.md against it. Codes that
// are not listed follow otherRule or otherStatusRule.
var rules = map[Code]rule{
	// The replica has moved or is not ready. The server checks this before it executes anything.
	Code(wire.ErrObjectNotFound):         {notDone, true, forever, ErrUnavailable, "the partition is being moved"},
	Code(wire.ErrInvalidState):           {notDone, true, forever, ErrUnavailable, "the partition's leader is changing, or an operator denies the table's requests: see pegasus status"},
	Code(wire.ErrInactiveState):          {notDone, true, forever, ErrUnavailable, "the replica is not ready yet"},
	Code(wire.ErrParentPartitionMisused): {notDone, true, forever, ErrUnavailable, "the table's partition count changed, or another cluster is taking it over"},
	Code(wire.ErrSplitting):              {notDone, true, forever, ErrUnavailable, "the partition is being split"},
	Code(wire.ErrChildNotReady):          {notDone, true, forever, ErrUnavailable, "the partition is being split"},
	Code(wire.ErrServiceNotActive):       {notDone, true, forever, ErrUnavailable, "the server is starting"},
	CodeNoLeader:                         {notDone, true, forever, ErrUnavailable, "the partition has no leader: are enough nodes up?"},
	CodeNoWriter:                         {notDone, true, forever, ErrUnavailable, "see pegasus site status"},
	CodeNotSent:                          {notDone, true, forever, ErrUnavailable, "is the node up and reachable from here?"},

	// The route is correct, but the replica cannot accept the request now.
	Code(wire.ErrNotEnoughMember):  {notDone, false, forever, ErrUnavailable, "too few replicas of the partition are up"},
	Code(wire.ErrBusy):             {notDone, false, forever, ErrBusy, "throttled by the table's settings, or the node's queues are full"},
	Code(wire.ErrCapacityExceeded): {notDone, false, forever, ErrBusy, "the node's queues are full: reduce concurrency"},

	CodeQueueFull: {notDone, false, forever, ErrBusy, "the node is overloaded: reduce concurrency"},

	// The server may or may not have executed the request.
	CodeLost:                     {maybeDone, true, forever, ErrUnavailable, "the connection broke before the response arrived"},
	CodeNoAnswer:                 {maybeDone, true, forever, ErrUnavailable, "no response arrived in time"},
	Code(wire.ErrTimeout):        {maybeDone, true, forever, ErrUnavailable, "the leader was lost, or timed out waiting for the replicas"},
	Code(wire.ErrNetworkFailure): {maybeDone, true, forever, ErrUnavailable, ""},
	CodeGarbled:                  {maybeDone, false, never, ErrInternal, "check that the client and server versions are compatible"},

	// Retrying does not help.
	Code(wire.ErrDiskInsufficient):  {notDone, false, never, ErrDiskFull, "free space or add nodes"},
	Code(wire.ErrInvalidData):       {notDone, false, never, ErrTooLarge, "split the request: the default limit of a write is 1 MiB, with the hash key for each row"},
	CodeTooLarge:                    {notDone, false, never, ErrTooLarge, "split the request"},
	Code(wire.ErrInvalidParameters): {notDone, false, never, ErrInvalid, ""},
	Code(wire.ErrOperationDisabled): {notDone, false, never, ErrDisabled, "is the table the target of a link, being loaded, or without its write lease? see pegasus cluster health"},
	Code(wire.ErrHandlerNotFound):   {notDone, false, never, ErrUnsupported, "the server is older than this client"},
	Code(wire.ErrNotImplemented):    {notDone, false, never, ErrUnsupported, ""},
	Code(wire.ErrACLDeny):           {notDone, false, never, ErrDenied, "the caller lacks a role for this: see pegasus security whoami and the node's audit log"},
	Code(wire.ErrUnauthenticated):   {notDone, false, never, ErrDenied, "the cluster needs TLS with a valid token or client certificate"},

	// The server evaluated the request, and the status is its result.
	codeNotFound:        {notDone, false, never, ErrNotFound, ""},
	codeTryAgain:        {notDone, false, never, ErrConditionFailed, ""},
	codeInvalidArgument: {notDone, false, never, ErrInvalid, ""},
	codeNotSupported:    {notDone, false, never, ErrUnsupported, ""},
}

// An unlisted code leaves the outcome of a write unknown.
var (
	otherRule       = rule{maybeDone, true, some, ErrInternal, ""}
	otherStatusRule = rule{maybeDone, false, never, ErrInternal, "see the node's log"}
)

func ruleOf(code Code) rule {
	if r, ok := rules[code]; ok {
		return r
	}
	if strings.HasPrefix(string(code), statusPrefix) {
		return otherStatusRule
	}
	return otherRule
}

// verdict is what to do after an attempt of one operation failed.
type verdict struct {
	rule
	unknown bool // the write may have been applied
	again   bool // another attempt may be made
}

// decide looks up a failed attempt in the retry table. n counts the operation's failures whose
// codes have limited retries, including this one. Without repeatUnknown, class idempotent is
// treated like class once.
func decide(code Code, c class, n int, repeatUnknown bool) verdict {
	v := verdict{rule: ruleOf(code)}
	v.unknown = v.fate == maybeDone && c != read
	v.again = v.retries == forever || n <= v.retries
	if v.unknown && (c == once || !repeatUnknown) {
		v.again = false
	}
	return v
}

// repeatsUnanswered reports whether an attempt that got no response may be retried.
func repeatsUnanswered(c class, repeatUnknown bool) bool {
	return decide(CodeNoAnswer, c, 1, repeatUnknown).again
}

// statusNames maps the status numbers in data responses to codes.
var statusNames = [...]Code{
	wire.StatusOK:                 "",
	wire.StatusNotFound:           codeNotFound,
	wire.StatusCorruption:         statusPrefix + "CORRUPTION",
	wire.StatusNotSupported:       codeNotSupported,
	wire.StatusInvalidArgument:    codeInvalidArgument,
	wire.StatusIOError:            statusPrefix + "IO_ERROR",
	wire.StatusMergeInProgress:    statusPrefix + "MERGE_IN_PROGRESS",
	wire.StatusIncomplete:         statusPrefix + "INCOMPLETE",
	wire.StatusShutdownInProgress: statusPrefix + "SHUTDOWN_IN_PROGRESS",
	wire.StatusTimedOut:           statusPrefix + "TIMED_OUT",
	wire.StatusAborted:            statusPrefix + "ABORTED",
	wire.StatusBusy:               statusPrefix + "BUSY",
	wire.StatusExpired:            statusPrefix + "EXPIRED",
	wire.StatusTryAgain:           codeTryAgain,
}

// statusCode returns the Code of a status, or "" for OK.
func statusCode(status int32) Code {
	if status < 0 || int(status) >= len(statusNames) {
		return statusPrefix + "UNKNOWN"
	}
	return statusNames[status]
}

// Backoff between attempts.
const (
	firstPause = 10 * time.Millisecond
	maxPause   = time.Second

	// An election takes about a second, so a client that waits for one polls often at first.
	electionPause  = 160 * time.Millisecond
	electionPauses = 25
)

// pause returns the backoff after the nth failed attempt. It doubles from firstPause to maxPause,
// and half of it is jitter, so that callers that failed together do not retry together.
func pause(n int) time.Duration { return retry.Jitter(retry.Nth(n, firstPause, maxPause)) }

// pauseForLeader is like pause, but capped at electionPause for the first electionPauses attempts.
func pauseForLeader(n int) time.Duration {
	if n > electionPauses {
		return pause(n)
	}
	return retry.Jitter(retry.Nth(n, firstPause, electionPause))
}

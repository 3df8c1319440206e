package client

import (
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/retry"
)

// Code is why an attempt failed: the name of a server's answer ("ERR_BUSY"), of a status in an answer ("STATUS_IO_ERROR"), or one of
// the codes below for what happened without an answer.
type Code string

// Codes of attempts that got no answer that could be used.
const (
	CodeNoLeader Code = "NO_LEADER"       // the route names no leader of the partition
	CodeNotSent  Code = "NOT_SENT"        // no connection could be made, or it broke before the request was handed to it
	CodeLost     Code = "CONNECTION_LOST" // the connection broke after the request had been handed to it
	CodeNoAnswer Code = "NO_ANSWER"       // the time of the attempt was over
	CodeGarbled  Code = "GARBLED_ANSWER"  // an answer came and can't be understood
	CodeTooLarge Code = "TOO_LARGE"       // the request is longer than maxRequestBytes

	CodeQueueFull Code = "QUEUE_FULL" // too many requests wait on the connection to this node
)

// Codes of statuses in the answers to data requests.
const (
	codeNotFound        Code = statusPrefix + "NOT_FOUND"
	codeTryAgain        Code = statusPrefix + "TRY_AGAIN"
	codeInvalidArgument Code = statusPrefix + "INVALID_ARGUMENT"
	codeNotSupported    Code = statusPrefix + "NOT_SUPPORTED"

	statusPrefix = "STATUS_"
)

// class of an operation: what a second execution would do.
type class uint8

const (
	read       class = iota // nothing
	idempotent              // leaves the state that the first one left: set, delete, multi_set, multi_delete
	once                    // has an effect of its own: incr, check_and_set, check_and_mutate
)

// fate of a failed attempt.
type fate uint8

const (
	notDone   fate = iota // the server did nothing, and will not
	maybeDone             // a write may have been carried out, or may still be
)

// Numbers of repetitions in a rule.
const (
	never   = 0
	some    = 3       // for unknown codes, which may or may not be transient
	forever = 1 << 30 // until the context ends
)

// rule is one row of the retry table: what follows from a code.
type rule struct {
	fate    fate
	refresh bool // the route may be stale: ask meta for a newer one
	retries int  // never, some or forever; a write of class once is never repeated when it may have been done
	outcome error
	hint    string
}

// rules is the retry table. The package documentation shows it for readers, and a test holds the two together. A code that is not in
// it follows otherRule or otherStatusRule.
var rules = map[Code]rule{
	// The replica is elsewhere, or not ready. The server looked before it did anything.
	Code(wire.ErrObjectNotFound):         {notDone, true, forever, ErrUnavailable, "the partition is being moved"},
	Code(wire.ErrInvalidState):           {notDone, true, forever, ErrUnavailable, "the partition's leader is changing"},
	Code(wire.ErrInactiveState):          {notDone, true, forever, ErrUnavailable, "the replica is not ready yet"},
	Code(wire.ErrParentPartitionMisused): {notDone, true, forever, ErrUnavailable, "the table's partition count changed, or another cluster is taking it over"},
	Code(wire.ErrSplitting):              {notDone, true, forever, ErrUnavailable, "the partition is being split"},
	Code(wire.ErrChildNotReady):          {notDone, true, forever, ErrUnavailable, "the partition is being split"},
	Code(wire.ErrServiceNotActive):       {notDone, true, forever, ErrUnavailable, "the server is starting"},
	CodeNoLeader:                         {notDone, true, forever, ErrUnavailable, "the partition has no leader: are enough nodes up?"},
	CodeNotSent:                          {notDone, true, forever, ErrUnavailable, "is the node up and reachable from here?"},

	// The replica is where it should be, and can't take the request just now.
	Code(wire.ErrNotEnoughMember):  {notDone, false, forever, ErrUnavailable, "too few replicas of the partition are up"},
	Code(wire.ErrBusy):             {notDone, false, forever, ErrBusy, "throttled by the table's settings, or the node's queues are full"},
	Code(wire.ErrCapacityExceeded): {notDone, false, forever, ErrBusy, "the node's queues are full: reduce concurrency"},

	CodeQueueFull: {notDone, false, forever, ErrBusy, "the node is overloaded: reduce concurrency"},

	// Nobody knows what the server did.
	CodeLost:                     {maybeDone, true, forever, ErrUnavailable, "the connection broke before the response arrived"},
	CodeNoAnswer:                 {maybeDone, true, forever, ErrUnavailable, "no response arrived in time"},
	Code(wire.ErrTimeout):        {maybeDone, true, forever, ErrUnavailable, "the leader was lost, or timed out waiting for the replicas"},
	Code(wire.ErrNetworkFailure): {maybeDone, true, forever, ErrUnavailable, ""},
	CodeGarbled:                  {maybeDone, false, never, ErrInternal, "check that the client and server versions are compatible"},

	// Insisting does not help.
	Code(wire.ErrDiskInsufficient):  {notDone, false, never, ErrDiskFull, "free space or add nodes"},
	Code(wire.ErrInvalidData):       {notDone, false, never, ErrTooLarge, "split the request: the default limit of a write is 1 MiB"},
	CodeTooLarge:                    {notDone, false, never, ErrTooLarge, "split the request"},
	Code(wire.ErrInvalidParameters): {notDone, false, never, ErrInvalid, ""},
	Code(wire.ErrOperationDisabled): {notDone, false, never, ErrDisabled, "is the table the target of a link, or being loaded?"},
	Code(wire.ErrHandlerNotFound):   {notDone, false, never, ErrUnsupported, "the server is older than this client"},
	Code(wire.ErrNotImplemented):    {notDone, false, never, ErrUnsupported, ""},
	Code(wire.ErrACLDeny):           {notDone, false, never, ErrDenied, "the caller lacks a role for this: see pegasus security whoami and the node's audit log"},
	Code(wire.ErrUnauthenticated):   {notDone, false, never, ErrDenied, "the cluster needs TLS with a valid token or client certificate"},

	// The server looked at the rows, and that is its answer.
	codeNotFound:        {notDone, false, never, ErrNotFound, ""},
	codeTryAgain:        {notDone, false, never, ErrConditionFailed, ""},
	codeInvalidArgument: {notDone, false, never, ErrInvalid, ""},
	codeNotSupported:    {notDone, false, never, ErrUnsupported, ""},
}

// What the server did about codes that the table does not name is anybody's guess.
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
	unknown bool // the write may have been done
	again   bool // another attempt may be made
}

// decide applies the table. n counts the attempts of the operation that failed so far and are limited in number, this one included. Without
// repeatUnknown a write of class idempotent is treated like one of class once.
func decide(code Code, c class, n int, repeatUnknown bool) verdict {
	v := verdict{rule: ruleOf(code)}
	v.unknown = v.fate == maybeDone && c != read
	v.again = v.retries == forever || n <= v.retries
	if v.unknown && (c == once || !repeatUnknown) {
		v.again = false
	}
	return v
}

// repeatsUnanswered says whether another attempt may follow one that got no answer.
func repeatsUnanswered(c class, repeatUnknown bool) bool {
	return decide(CodeNoAnswer, c, 1, repeatUnknown).again
}

// statusNames are the codes of the statuses in answers to data requests, by number.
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

// statusCode is the Code of a status; "" for OK.
func statusCode(status int32) Code {
	if status < 0 || int(status) >= len(statusNames) {
		return statusPrefix + "UNKNOWN"
	}
	return statusNames[status]
}

// Pauses between attempts.
const (
	firstPause = 10 * time.Millisecond
	maxPause   = time.Second

	// An election takes about a second: for the first few seconds whoever waits for one looks often.
	electionPause  = 160 * time.Millisecond
	electionPauses = 25
)

// pause is how long to wait after the nth failed attempt: it doubles from firstPause to maxPause, and half of it is random so that
// callers that failed together do not come back together.
func pause(n int) time.Duration { return retry.Jitter(retry.Nth(n, firstPause, maxPause)) }

// pauseForLeader is pause where a new leader is waited for: it grows no further than electionPause at first.
func pauseForLeader(n int) time.Duration {
	if n > electionPauses {
		return pause(n)
	}
	return retry.Jitter(retry.Nth(n, firstPause, electionPause))
}

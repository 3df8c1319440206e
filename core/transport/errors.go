package transport

import (
	"encoding/json"
	"errors"
	"fmt"
)

var (
	// ErrClosed: Serve has ended.
	ErrClosed = errors.New("transport closed")
	// ErrUnknownNode: the Resolver has no address for the node.
	ErrUnknownNode = errors.New("node has no known address")
	// ErrTooLarge: a request, response, message or snapshot exceeds its limit.
	ErrTooLarge = errors.New("larger than the limit")
	// ErrCorrupt: bytes that fail their checksum or make no sense. The connection that they came on is closed.
	ErrCorrupt = errors.New("corrupt data")
	// ErrStalled: the other side made no progress in time.
	ErrStalled = errors.New("no progress")
)

// Reason says why a handshake was refused.
type Reason string

// The reasons.
const (
	ReasonCluster     Reason = "wrong-cluster" // the two nodes belong to different clusters
	ReasonNode        Reason = "wrong-node"    // another node listens at that address, or a node calls itself
	ReasonProtocol    Reason = "protocol"      // no common protocol version, or not this protocol at all
	ReasonCertificate Reason = "certificate"   // one side's certificate does not satisfy the other
	ReasonNotAdmitted Reason = "not-admitted"  // Options.Admit said no
	ReasonBusy        Reason = "busy"          // too many snapshots are being received; try again later
)

// RefusedError is a handshake that one of the two sides refused. Trying again helps only after someone changed something, except
// for ReasonBusy.
type RefusedError struct {
	Addr    string
	Reason  Reason
	Message string
	Err     error // cause on this side, may be nil
}

func (e *RefusedError) Error() string {
	return fmt.Sprintf("connection to %s refused (%s): %s", e.Addr, e.Reason, e.Message)
}

// Unwrap returns the cause on this side.
func (e *RefusedError) Unwrap() error { return e.Err }

// CallError is an error that the handler of a control call answered with. A handler that returns one chooses status and detail.
type CallError struct {
	Status  int             // HTTP status
	Message string          // what happened
	Detail  json.RawMessage // more of it, in a form that both sides know; may be nil
}

func (e *CallError) Error() string { return fmt.Sprintf("%s (status %d)", e.Message, e.Status) }

// RemoteError is a snapshot's receiver saying why it gave up.
type RemoteError struct{ Message string }

func (e *RemoteError) Error() string { return "the receiver aborted the snapshot: " + e.Message }

package endpoint

import (
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/stream"
)

// DelegateSnapshot has a follower send a snapshot in place of its leader. The call lasts as long as the
// transfer, and cancelling the call aborts the transfer.
const DelegateSnapshot Endpoint[Delegation, Delegated] = "/internal/v1/delegate-snapshot"

// Delegation is a leader's request for a snapshot.
type Delegation struct {
	Partition keys.PartitionID `json:"partition"`
	// Leader, Sender and Receiver are member numbers.
	Leader   uint64 `json:"leader"`
	Sender   uint64 `json:"sender"`
	Receiver uint64 `json:"receiver"`
	// Index is the least index of the snapshot. The leader retains the entries after it.
	Index uint64 `json:"index"`
	// Term, Truncated and Trail describe the leader's log.
	Term      uint64       `json:"term"`
	Truncated uint64       `json:"truncated"`
	Trail     stream.Trail `json:"trail,omitzero"`
}

// Delegated is the response to a Delegation.
type Delegated struct {
	Bytes int64 `json:"bytes"`
	// Postponed, if not empty, says why nothing was delivered although a later attempt may succeed.
	Postponed string `json:"postponed,omitempty"`
}

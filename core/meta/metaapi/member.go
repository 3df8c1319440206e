package metaapi

import (
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/damagelog"
	"github.com/pegasuskv/pegasus/internal/basics/memberlog"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
)

// Paths of the calls between the members of the control plane, on the node-to-node listener.
const (
	PathRollCall = "/internal/v1/meta/roll-call" // RollCall -> RollCallReply
	PathJoin     = "/internal/v1/meta/join"      // Join -> JoinReply, served by the leader only
)

// RollCall is a control-plane member's report about itself to the other members. It is sent ten
// times a second until they have confirmed the member, and then every second.
type RollCall struct {
	ClusterName string      `json:"cluster_name"`
	Node        keys.NodeID `json:"node"`
	// Member is the number of the caller's replica or, without one, its number in a new group.
	Member      uint64 `json:"member"`
	Formed      bool   `json:"formed,omitempty"` // the caller has a replica on its disk
	Incarnation string `json:"incarnation"`      // of the caller's data directory
	// LogSequence is that of the caller's log store. Until the caller is confirmed, it is the value
	// at the start of the process.
	LogSequence uint64 `json:"log_sequence"`
	Confirmed   bool   `json:"confirmed,omitempty"` // the caller takes part in the group
	// Epoch is that of the caller's replica. A rebuild of the group raises it.
	Epoch uint64 `json:"epoch,omitempty"`
	// ClusterID is the caller's cluster.id, and Addr its own entry in meta.members. Older nodes send neither.
	ClusterID uint8    `json:"cluster_id,omitempty"`
	Addr      NodeAddr `json:"addr,omitzero"`
	Versions  Versions `json:"versions,omitzero"`
	// Log is nil without an open replica, and from older nodes.
	Log *memberlog.Summary `json:"log,omitempty"`
}

// RollCallReply is what the responding member knows about the caller and the group.
type RollCallReply struct {
	Node   keys.NodeID `json:"node"`
	Member uint64      `json:"member"`
	Formed bool        `json:"formed,omitempty"` // the responder has a replica
	// Known is the responder's record of the caller's member number before this call, or nil.
	Known *KnownMember `json:"known,omitempty"`
	// Complete means that the responder has been in the group from its start, so a member number that
	// it does not know has never reported a replica to it.
	Complete bool `json:"complete,omitempty"`
	// Members is the responder's applied configuration, from the entry at ConfIndex. It may be empty.
	Members   []Member `json:"members,omitempty"`
	ConfIndex uint64   `json:"conf_index,omitempty"`
	Epoch     uint64   `json:"epoch,omitempty"`
	// Leader is the leader's node as far as the responder knows, 0 = unknown. Serving means that the
	// responder leads and holds a lease.
	Leader  keys.NodeID `json:"leader,omitempty"`
	Serving bool        `json:"serving,omitempty"`
	// Refused is why the caller does not belong to this cluster. The reply then says nothing else.
	Refused string `json:"refused,omitempty"`
	// Confirmed: the answering member takes part in the group.
	Confirmed bool `json:"confirmed,omitempty"`
	// Configured lists the nodes of the responder's meta.members in ascending order. Older nodes
	// leave it empty.
	Configured []keys.NodeID `json:"configured,omitempty"`
	// Addrs are the known addresses of Members.
	Addrs []NodeAddr `json:"addrs,omitempty"`
	// Roster is the responder's applied roster.
	Roster Roster `json:"roster,omitzero"`
	// Place is where the responder is. Older nodes leave it empty.
	Place spread.Member `json:"place,omitzero"`
	// Damage is what the responder has found on its disks.
	Damage damagelog.Report `json:"damage,omitzero"`
	// Versions are those of the answering member.
	Versions Versions `json:"versions,omitzero"`
	// Log is the responder's RollCall.Log.
	Log *memberlog.Summary `json:"log,omitempty"`
}

// Roster is the membership that operators have asked for. From the first online change on, it
// replaces meta.members as the list of nodes that may join the control plane.
type Roster struct {
	Revision uint64        `json:"revision"` // counts changes; 0 = there is no roster
	Members  []NodeAddr    `json:"members"`
	Removed  []keys.NodeID `json:"removed,omitempty"`
}

// KnownMember is the record of a member that has reported a replica.
type KnownMember struct {
	Incarnation string `json:"incarnation"`
	LogSequence uint64 `json:"log_sequence"`
}

// Join asks the leader to add Member, an unused number, on the calling node, and to remove that
// node's other members.
type Join struct {
	ClusterName string      `json:"cluster_name"`
	Node        keys.NodeID `json:"node"`
	Member      uint64      `json:"member"`
	Why         string      `json:"why"`
	Versions    Versions    `json:"versions,omitzero"`
}

// JoinReply reports the progress of a Join.
type JoinReply struct {
	// Joined means that the applied configuration has the member, and no other on its node.
	Joined bool   `json:"joined,omitempty"`
	Waits  string `json:"waits,omitempty"` // otherwise, what the join waits for
}

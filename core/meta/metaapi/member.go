package metaapi

import "github.com/pegasuskv/pegasus/core/keys"

// Paths of the calls between the members of the control plane, on the node-to-node listener.
const (
	PathRollCall = "/internal/v1/meta/roll-call" // RollCall -> RollCallReply
	PathJoin     = "/internal/v1/meta/join"      // Join -> JoinReply, of the leader only
)

// RollCall is what a member of the control plane says of itself to the others, ten times a second until they have confirmed it, every
// second from then on.
type RollCall struct {
	ClusterName string      `json:"cluster_name"`
	Node        keys.NodeID `json:"node"`
	// Member is the number of the replica on its disk. Where there is none: the number that it has in a new group.
	Member      uint64 `json:"member"`
	Formed      bool   `json:"formed,omitempty"` // it has a replica on its disk
	Incarnation string `json:"incarnation"`      // of its data directory
	// LogSequence is that of its log store: until it is confirmed, what it was when the process started.
	LogSequence uint64 `json:"log_sequence"`
	Confirmed   bool   `json:"confirmed,omitempty"` // it takes part in the group
	// Epoch of its replica's group: it is higher in a group that was rebuilt.
	Epoch uint64 `json:"epoch,omitempty"`
	// ClusterID is the caller's cluster.id, and Addr its own entry in meta.members. Older nodes send neither.
	ClusterID uint8    `json:"cluster_id,omitempty"`
	Addr      NodeAddr `json:"addr,omitzero"`
	Versions  Versions `json:"versions,omitzero"`
}

// RollCallReply is what another member knows of the one that called.
type RollCallReply struct {
	Node   keys.NodeID `json:"node"`
	Member uint64      `json:"member"`
	Formed bool        `json:"formed,omitempty"` // the one that answers has a replica
	// Known is what it remembers of the member number that called, from before this call; nil = nothing.
	Known *KnownMember `json:"known,omitempty"`
	// Complete: it has taken part from the group's beginning, so a number that it does not know never told it of a replica.
	Complete bool `json:"complete,omitempty"`
	// Members is the configuration that it has applied, made by the entry at ConfIndex. Empty where it has none.
	Members   []Member `json:"members,omitempty"`
	ConfIndex uint64   `json:"conf_index,omitempty"`
	Epoch     uint64   `json:"epoch,omitempty"`
	// Leader is the node that leads as far as it knows, 0 = unknown; Serving that it leads itself and holds a lease.
	Leader  keys.NodeID `json:"leader,omitempty"`
	Serving bool        `json:"serving,omitempty"`
	// Refused is why the caller does not belong to this cluster. The reply then says nothing else.
	Refused string `json:"refused,omitempty"`
	// Confirmed: the answering member takes part in the group.
	Confirmed bool `json:"confirmed,omitempty"`
	// Configured lists the nodes of its meta.members in ascending order. Older nodes leave it empty.
	Configured []keys.NodeID `json:"configured,omitempty"`
	// Addrs are the addresses of Members, as far as it knows them.
	Addrs []NodeAddr `json:"addrs,omitempty"`
	// Roster is the one that it has applied.
	Roster Roster `json:"roster,omitzero"`
	// Versions are those of the answering member.
	Versions Versions `json:"versions,omitzero"`
}

// Roster is the membership that operators have asked for. From the first online change on, it
// replaces meta.members as the list of nodes that may join the control plane.
type Roster struct {
	Revision uint64        `json:"revision"` // counts changes; 0 = there is no roster
	Members  []NodeAddr    `json:"members"`
	Removed  []keys.NodeID `json:"removed,omitempty"`
}

// KnownMember is what is remembered of a member that had a replica.
type KnownMember struct {
	Incarnation string `json:"incarnation"`
	LogSequence uint64 `json:"log_sequence"`
}

// Join asks the leader to make Member, a number that was never used, a member on the calling node, in place of those that it has there.
type Join struct {
	ClusterName string      `json:"cluster_name"`
	Node        keys.NodeID `json:"node"`
	Member      uint64      `json:"member"`
	Why         string      `json:"why"`
	Versions    Versions    `json:"versions,omitzero"`
}

// JoinReply says how far the leader is.
type JoinReply struct {
	// Joined: the member is in the applied configuration, and no other of its node is.
	Joined bool   `json:"joined,omitempty"`
	Waits  string `json:"waits,omitempty"` // what it waits for otherwise
}

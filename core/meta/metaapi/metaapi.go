// Package metaapi declares the messages between nodes and the control plane, sent as JSON on the
// peer listener. Fields are only ever added, and readers ignore those that they do not know.
package metaapi

import (
	"errors"

	"github.com/pegasuskv/pegasus/core/keys"
)

// Paths of the control calls on the node-to-node listener. Each is a POST with a JSON body.
const (
	PathHeartbeat = "/internal/v1/heartbeat" // Heartbeat -> HeartbeatReply
)

// NotLeaderError says that another meta member must be asked. Leader is its node-to-node address, "" when unknown.
type NotLeaderError struct{ Leader string }

func (e *NotLeaderError) Error() string {
	if e.Leader == "" {
		return "this meta member is not the leader, and no leader is known"
	}
	return "this meta member is not the leader, ask " + e.Leader
}

// ErrRefused is wrapped when meta refuses a node for good (wrong cluster, node id taken): the node must not serve.
var ErrRefused = errors.New("refused by meta")

// Role of a replica in its raft group, as its node sees it.
type Role string

// The roles.
const (
	RoleLeader    Role = "leader"
	RoleFollower  Role = "follower"
	RoleCandidate Role = "candidate"
	RoleLearner   Role = "learner"
)

// Member is one member of a raft group. Number is the raft id within the group, never used twice.
type Member struct {
	Number  uint64      `json:"number"`
	Node    keys.NodeID `json:"node"`
	Learner bool        `json:"learner,omitempty"`
}

// ReplicaReport is what a node says about one of its replicas.
type ReplicaReport struct {
	Partition keys.PartitionID `json:"partition"`
	Member    uint64           `json:"member"`
	Role      Role             `json:"role"`
	Term      uint64           `json:"term"`
	Leader    uint64           `json:"leader,omitempty"` // member number of the leader it knows, 0 = none
	Applied   uint64           `json:"applied"`
	// Serving is true on a leader that has applied an entry of its own term and holds a lease.
	Serving bool `json:"serving,omitempty"`
	// Members is the applied configuration, of leaders and of replicas that know none; ConfIndex is the index of the entry that made it.
	Members   []Member `json:"members,omitempty"`
	ConfIndex uint64   `json:"conf_index,omitempty"`
	// Epoch counts how often the group was recovered by force; what a replica of an earlier one says does not count.
	Epoch uint64 `json:"epoch,omitempty"`
	// How far the replica's log reaches, and the time (microseconds since 1970) of its newest applied entry; only where it knows no leader.
	LastIndex    uint64 `json:"last_index,omitempty"`
	LastTerm     uint64 `json:"last_term,omitempty"`
	NewestMicros uint64 `json:"newest_micros,omitempty"`
	// Lagging lists the members that are behind by more than a snapshot or a few seconds of log; leaders only.
	Lagging []uint64 `json:"lagging,omitempty"`
	// Quarantined is the reason why the replica does not run, "" when it does.
	Quarantined string `json:"quarantined,omitempty"`
	SizeBytes   uint64 `json:"size_bytes,omitempty"`
	LogBytes    uint64 `json:"log_bytes,omitempty"`
	// ReceivedBytes grows while a snapshot arrives. RefusedBytes is the size of one that does not fit on the disk.
	ReceivedBytes uint64 `json:"received_bytes,omitempty"`
	RefusedBytes  uint64 `json:"refused_bytes,omitempty"`

	Split SplitReport `json:"split,omitzero"`
	// Load is set by a leader that has measured it. It changes only when the traffic has, by some percent.
	Load *Load `json:"load,omitempty"`
	// Dir is that of the Disk which holds the replica, on nodes with several.
	Dir string `json:"dir,omitempty"`
	// MovedBytes grows during an attempt to carry out a DiskMove.
	MovedBytes uint64 `json:"moved_bytes,omitempty"`
	// Timelines are the newest ones of a serving leader's log, as the bytes of a stream.Timelines.
	Timelines []byte `json:"timelines,omitempty"`
}

// ID of the replica.
func (r *ReplicaReport) ID() keys.ReplicaID {
	return keys.ReplicaID{Partition: r.Partition, Member: r.Member}
}

// Disk is the space of one data directory.
type Disk struct {
	Dir            string `json:"dir"`
	CapacityBytes  uint64 `json:"capacity_bytes"`
	AvailableBytes uint64 `json:"available_bytes"`
	NoReplicas     bool   `json:"no_replicas,omitempty"` // new replicas of tables go to other directories
}

// Heartbeat is sent by every node with a data role to the meta leader: every second, and at once after a change of leadership,
// of a configuration, or of the set of replicas.
type Heartbeat struct {
	ClusterName string            `json:"cluster_name"`
	ClusterUUID string            `json:"cluster_uuid,omitempty"` // "" until the node has learned it
	ClusterID   uint8             `json:"cluster_id,omitempty"`   // as configured; 0 = unknown
	Node        keys.NodeID       `json:"node"`
	Incarnation string            `json:"incarnation"` // random, made when the data directory was made
	ClientAddr  string            `json:"client_addr"` // IPv4:port of the data listener that clients are told
	PeerAddr    string            `json:"peer_addr"`   // host:port of the node-to-node listener
	Labels      map[string]string `json:"labels,omitempty"`
	Version     string            `json:"version"`
	StartUnixMS int64             `json:"start_unix_ms"`
	// LogSequence counts the synced writes of the node's log store: it only grows, and an old copy of a disk shows by it.
	LogSequence uint64 `json:"log_sequence"`
	ClockMicros uint64 `json:"clock_micros"` // wall clock
	Disks       []Disk `json:"disks,omitempty"`
	// Draining: the node is about to stop. It is given neither replicas nor leaders; those that it has stay, unless it was drained.
	Draining bool `json:"draining,omitempty"`
	// Impaired says why the node should lead nothing, "" when it may: its disk is full or slow, or it has none for new replicas. It is given
	// neither replicas nor leaders, and its leaderships move to nodes that are not.
	Impaired string `json:"impaired,omitempty"`
	// Slow: Impaired is about the speed of its disk alone. New tables then come to the node if they must.
	Slow bool `json:"slow,omitempty"`
	// Replicas is the complete list: every replica that has a record or a directory on this node, also when it could not be opened.
	// A replica that was listed once and is missing now counts as lost. With a Base it holds only those whose report is not what it was in
	// the complete list of the heartbeat that had this Number and came from the same process, and Gone those that are no longer there. All
	// others are as they were: what the two say together is the complete list. A node sends a Base only if the answer to the heartbeat
	// before, from the same address, said that its list was taken (HeartbeatReply.Taken); a leader that has another list, or none, believes
	// nothing of it and says Resend.
	Replicas []ReplicaReport  `json:"replicas"`
	Base     uint64           `json:"base,omitempty"` // 0 = Replicas is complete
	Gone     []keys.ReplicaID `json:"gone,omitempty"`
	// CanHold: the node obeys HeartbeatReply.Hold. One that does not is refused while it has replicas that must not run.
	CanHold bool `json:"can_hold,omitempty"`
	// Number counts the heartbeats of this process from 1, so that one which was overtaken on its way is not believed. 0 = unknown.
	Number uint64 `json:"number,omitempty"`
	// Detail: no leader was found lately. Replicas have their members whatever their role is, and Tables describes the tables that they belong
	// to: should the control plane be lost for good, it is rebuilt from that.
	Detail bool    `json:"detail,omitempty"`
	Tables []Table `json:"tables,omitempty"`
	// TablesVersion is the version of the tables that the node has; the reply carries tables only when they are newer.
	TablesVersion uint64 `json:"tables_version"`
	// Links is the complete list of what this node's partitions publish and receive.
	Links []LinkReport `json:"links,omitempty"`
	// Versions are the cluster versions that the node supports and has stored.
	Versions Versions `json:"versions,omitzero"`
	// BackupKeys are the node's keys of encrypted backups, nil if its release does not say.
	BackupKeys *BackupKeys `json:"backup_keys,omitempty"`
}

// BackupKeys names a node's keys by their ids, which reveal nothing about them.
type BackupKeys struct {
	Encrypts string   `json:"encrypts,omitempty"` // "" = it writes in the clear
	Decrypts []string `json:"decrypts,omitempty"` // includes Encrypts
}

// TableStatus is the life of a table.
type TableStatus string

// The states.
const (
	TableCreating  TableStatus = "creating"
	TableAvailable TableStatus = "available"
	TableDropped   TableStatus = "dropped" // data is kept until DropExpireUnix
)

// Table describes one table.
type Table struct {
	ID             int32             `json:"id"`
	Name           string            `json:"name"`
	Status         TableStatus       `json:"status"`
	PartitionCount int32             `json:"partition_count"`
	ReplicaCount   int32             `json:"replica_count"`
	Envs           map[string]string `json:"envs,omitempty"`
	CreateUnix     int64             `json:"create_unix"`
	DropUnix       int64             `json:"drop_unix,omitempty"`
	DropExpireUnix int64             `json:"drop_expire_unix,omitempty"`
	AppType        string            `json:"app_type"`
	// AtomicIdempotent is kept for clients that set it: writes are always replicated as their result here.
	AtomicIdempotent bool `json:"atomic_idempotent,omitempty"`
	// Linked: deletes leave tombstones, and expired rows stay until every cluster that they concern has them.
	Linked bool `json:"linked,omitempty"`
	// Filling is the job that brings the rows of a new table, "" = none. Until it has ended no client is served, and nothing is swept.
	Filling string `json:"filling,omitempty"`
	// RestoredMicros is the moment (microseconds since 1970) up to which the table decides about its rows whatever other clusters have: it was
	// set back to an older state then, and its rows have that moment in their timetags. 0 = it was not.
	RestoredMicros uint64 `json:"restored_micros,omitempty"`
	// ClockAcceptedMicros is up to when (microseconds since 1970) the nodes accept timestamps that are
	// ahead of their wall clocks. It loses its effect when they pass it.
	ClockAcceptedMicros uint64 `json:"clock_accepted_micros,omitempty"`
	// ClockFloorMicros is a timestamp that the nodes have given before a rollback. New ones are above it.
	ClockFloorMicros uint64 `json:"clock_floor_micros,omitempty"`
	// ReadOnly says why clients may not write, "" = they may.
	ReadOnly string `json:"read_only,omitempty"`
	// Turn says what becomes of clients where another cluster takes the table over; the table is read-only then.
	Turn Turn `json:"turn,omitempty"`
	// NeedsRole: clients may write only for as long as HeartbeatReply.Roles says.
	NeedsRole bool `json:"needs_role,omitempty"`
	// OriginalPartitionCount is the count before the first split, 0 if there was none.
	OriginalPartitionCount int32 `json:"original_partition_count,omitempty"`
	// Split is the partition split in progress, nil if there is none.
	Split *TableSplit `json:"split,omitempty"`
	// RefuseScansUnix is until when full scans are refused to clients that send no partition count.
	RefuseScansUnix int64 `json:"refuse_scans_unix,omitempty"`
	// Streams are what the table's partitions publish, Inbound what they receive, each sorted by name.
	Streams []Stream  `json:"streams,omitempty"`
	Inbound []Inbound `json:"inbound,omitempty"`
}

// NodeAddr is one line of the address book.
type NodeAddr struct {
	Node       keys.NodeID `json:"node"`
	PeerAddr   string      `json:"peer_addr"`
	ClientAddr string      `json:"client_addr"`
}

// CreateReplica orders a node to have a replica. Initial holds the members of a group that has never run: every one of them makes the
// same first state from it, and its first member is the one that should campaign at once. Where Initial is empty the replica starts
// with nothing and waits to be added and fed by its leader. A node that has the replica, or has ever had it, ignores the order.
type CreateReplica struct {
	Partition keys.PartitionID `json:"partition"`
	Member    uint64           `json:"member"`
	Initial   []Member         `json:"initial,omitempty"`
	Table     Table            `json:"table"`
	SizeBytes uint64           `json:"size_bytes,omitempty"` // of the other replicas
	// Parent is set for the child of a split, which gets its rows from the local replica of that partition.
	Parent *keys.PartitionID `json:"parent,omitempty"`
}

// RemoveReplica orders a node to delete a replica and its data.
type RemoveReplica struct {
	Partition keys.PartitionID `json:"partition"`
	Member    uint64           `json:"member"`
}

// RecoverReplica orders a node to make a replica the only voter of its group, in a new epoch: an operator has given the others up.
type RecoverReplica struct {
	Partition keys.PartitionID `json:"partition"`
	Member    uint64           `json:"member"`
	Epoch     uint64           `json:"epoch"`
}

// StepKind is the atom of a placement operator that the leader of a group carries out.
type StepKind string

// The steps.
const (
	StepAddLearner     StepKind = "add-learner"
	StepPromote        StepKind = "promote"
	StepRemove         StepKind = "remove"
	StepTransferLeader StepKind = "transfer-leader"
)

// Step is an order to the leader of a partition. ConfIndex guards it: a leader whose applied configuration is newer ignores it. A leader
// also refuses a removal that would leave less than a majority of voters that it hears, since it learns of a death before meta does.
type Step struct {
	Partition keys.PartitionID `json:"partition"`
	Kind      StepKind         `json:"kind"`
	Member    Member           `json:"member"`
	ConfIndex uint64           `json:"conf_index"`
}

// HeartbeatReply is the answer of the meta leader. Orders are repeated until the reports show that they were carried out.
type HeartbeatReply struct {
	ClusterUUID string `json:"cluster_uuid"`
	ClusterID   uint8  `json:"cluster_id"` // 1..127
	// Refused is the reason why this node must not serve (node id taken by another incarnation, wrong cluster), "" normally. It is
	// judged anew at each heartbeat: an id that is taken becomes free when its holder has been silent for a while.
	// An answer that does not refuse confirms the node's identity and log sequence: from then on it may send raft messages.
	Refused string `json:"refused,omitempty"`
	// RefusedForNow: the reason may pass by itself. A node that was never confirmed asks again; one that was must end all the same.
	RefusedForNow bool `json:"refused_for_now,omitempty"`
	// Taken is the Number of the heartbeat that is answered if this leader now has the complete list of its replicas, else 0.
	Taken uint64 `json:"taken,omitempty"`
	// Resend: this leader does not have the list that the heartbeat is based on. Nothing of it was believed, and all else in this answer is
	// empty: the node sends a complete one at once.
	Resend        bool    `json:"resend,omitempty"`
	TablesVersion uint64  `json:"tables_version"`
	Tables        []Table `json:"tables,omitempty"` // all of them, when newer than the node's
	// Roles are, by the table's id, for how many milliseconds after it sent the heartbeat the node may take writes of a table that needs a role.
	// What it was told before stays good until its own end.
	Roles map[int32]int64 `json:"roles,omitempty"`
	// Goals are of all links that go from one consistent point to the next.
	Goals   []LinkGoal       `json:"goals,omitempty"`
	Nodes   []NodeAddr       `json:"nodes"`
	Create  []CreateReplica  `json:"create,omitempty"`
	Remove  []RemoveReplica  `json:"remove,omitempty"`
	Steps   []Step           `json:"steps,omitempty"`
	Recover []RecoverReplica `json:"recover,omitempty"`
	Splits  []SplitPartition `json:"splits,omitempty"`
	// Until it is carried out, what Remove names does not take part in its group either.
	// Hold lists replicas of this node that must not run (send or answer raft messages, serve clients), because the node's disk was lost
	// or set back in time since they last ran: their votes may be forgotten. They are kept until a Remove order, as a last resort.
	Hold []keys.ReplicaID `json:"hold,omitempty"`
	// Metas are the current members of the control plane, with the address of their meta listener as ClientAddr.
	Metas []NodeAddr `json:"metas,omitempty"`
	// DiskMove is repeated until it is done. A reply without it cancels the move.
	DiskMove DiskMove `json:"disk_move,omitzero"`
	// ClusterVersion is the finalized one. The node stores it before it acts on the rest of the reply.
	ClusterVersion ClusterVersion `json:"cluster_version,omitempty"`
}

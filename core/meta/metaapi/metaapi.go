// Package metaapi declares the messages between nodes and the control plane, sent as JSON on the
// peer listener. Fields are only ever added, and readers ignore those that they do not know.
//
// This package is not meant for applications, which use package core/client.
package metaapi

import (
	"errors"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/damagelog"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/refusallog"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// Paths of the control calls on the node-to-node listener. Each is a POST with a JSON body.
const (
	PathHeartbeat = "/internal/v1/heartbeat" // Heartbeat -> HeartbeatReply
)

// NotLeaderError tells the caller to retry at the meta leader. Leader is its node-to-node address,
// "" if unknown.
type NotLeaderError struct{ Leader string }

func (e *NotLeaderError) Error() string {
	if e.Leader == "" {
		return "this meta member is not the leader, and no leader is known"
	}
	return "this meta member is not the leader, ask " + e.Leader
}

// ErrRefused is wrapped when meta permanently refuses a node (wrong cluster, node id in use). The
// node must not serve.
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

// Member is one member of a raft group. Number is its raft id, which the group never reuses.
type Member struct {
	Number  uint64      `json:"number"`
	Node    keys.NodeID `json:"node"`
	Learner bool        `json:"learner,omitempty"`
}

// ReplicaReport is a node's report on one of its replicas.
type ReplicaReport struct {
	Partition keys.PartitionID `json:"partition"`
	Member    uint64           `json:"member"`
	Role      Role             `json:"role"`
	Term      uint64           `json:"term"`
	Leader    uint64           `json:"leader,omitempty"` // member number of the known leader, 0 = none
	Applied   uint64           `json:"applied"`
	// Serving is true on a leader that has applied an entry of its own term and holds a lease.
	Serving bool `json:"serving,omitempty"`
	// Members is the applied configuration, from the entry at ConfIndex. Leaders report it, and
	// replicas that know no leader.
	Members   []Member `json:"members,omitempty"`
	ConfIndex uint64   `json:"conf_index,omitempty"`
	// Epoch counts the group's forced recoveries. Reports from an earlier epoch are ignored.
	Epoch uint64 `json:"epoch,omitempty"`
	// The end of the replica's log, and the time (microseconds since 1970) of its newest applied
	// entry. Set only if the replica knows no leader or is quarantined.
	LastIndex    uint64 `json:"last_index,omitempty"`
	LastTerm     uint64 `json:"last_term,omitempty"`
	NewestMicros uint64 `json:"newest_micros,omitempty"`
	// Lagging lists the members that are being probed, need a snapshot, or lag by thousands of
	// entries; leaders only.
	Lagging []uint64 `json:"lagging,omitempty"`
	// Quarantined is the reason why the replica does not run, "" when it does.
	Quarantined string `json:"quarantined,omitempty"`
	SizeBytes   uint64 `json:"size_bytes,omitempty"`
	LogBytes    uint64 `json:"log_bytes,omitempty"`
	// ReceivedBytes grows while a snapshot arrives. RefusedBytes is the size of a snapshot that does
	// not fit on the disk.
	ReceivedBytes uint64 `json:"received_bytes,omitempty"`
	RefusedBytes  uint64 `json:"refused_bytes,omitempty"`

	Split SplitReport `json:"split,omitzero"`
	// Load is set by a leader that has measured it. It changes only when the traffic has, by some percent.
	Load *Load `json:"load,omitempty"`
	// Dir is the Disk.Dir that holds the replica, on nodes with several disks.
	Dir string `json:"dir,omitempty"`
	// MovedBytes grows during an attempt to carry out a DiskMove.
	MovedBytes uint64 `json:"moved_bytes,omitempty"`
	// Timelines are the newest ones of a serving leader's log, as the bytes of a stream.Timelines.
	Timelines []byte `json:"timelines,omitempty"`
	// History is like Timelines, for a replica that is not a serving leader.
	History []byte `json:"history,omitempty"`
	// Follows has Inbound.Follows of a serving leader's applied descriptor, by source cluster.
	Follows map[uint8]int64 `json:"follows,omitempty"`
	// Condition says why the replica has stopped, and what it can still vouch for.
	Condition salvage.Condition `json:"condition,omitzero"`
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

// Heartbeat is sent by every data node to the meta leader each second, and immediately after a
// change of leadership, of a configuration, or of the set of replicas.
type Heartbeat struct {
	ClusterName string            `json:"cluster_name"`
	ClusterUUID string            `json:"cluster_uuid,omitempty"` // "" until the node has learned it
	ClusterID   uint8             `json:"cluster_id,omitempty"`   // as configured; 0 = unknown
	Node        keys.NodeID       `json:"node"`
	Incarnation string            `json:"incarnation"` // random id, generated with the data directory
	ClientAddr  string            `json:"client_addr"` // advertised IPv4:port of the data listener
	PeerAddr    string            `json:"peer_addr"`   // host:port of the node-to-node listener
	Labels      map[string]string `json:"labels,omitempty"`
	Version     string            `json:"version"`
	StartUnixMS int64             `json:"start_unix_ms"`
	// LogSequence counts the synced writes of the node's log store. It only grows, so a lower value
	// reveals a rolled-back disk.
	LogSequence uint64 `json:"log_sequence"`
	ClockMicros uint64 `json:"clock_micros"` // wall clock
	Disks       []Disk `json:"disks,omitempty"`
	// Draining means that the node is about to stop. It gets no new replicas or leaders, but keeps
	// its replicas unless an operator has drained it.
	Draining bool `json:"draining,omitempty"`
	// Impaired is why the node should not lead, or "": its disk is full or slow, or it has none for
	// new replicas. It gets no new replicas or leaders, and its leaderships move to healthy nodes.
	// With the code errcode.Certificate its disks are sound, and the node decides when they move.
	Impaired string `json:"impaired,omitempty"`
	// ImpairedCode is set for the causes that programs tell apart.
	ImpairedCode errcode.Code `json:"impaired_code,omitempty"`
	// Slow means that Impaired is due only to a slow disk or the certificate. New tables may still use
	// the node if needed.
	Slow bool `json:"slow,omitempty"`
	// Cut lists the nodes that answer others but not this one. Release 0.4.0 and earlier report none.
	Cut []uint32 `json:"cut_off_from,omitempty"`
	// Damage is what this process has found on its disks.
	Damage damagelog.Report `json:"damage,omitzero"`
	// Refusals are the current and recent periods in which the node has refused writes.
	Refusals []refusallog.Period `json:"refusals,omitempty"`
	// Replicas lists every replica that has a record or a directory on this node, even one that could
	// not be opened. A replica that was listed before and is now missing counts as lost.
	//
	// If Base is set, the heartbeat is incremental, relative to this process's heartbeat with that
	// Number. Replicas then has only the changed reports, and Gone the removed replicas. A node sets
	// Base only if the previous reply, from the same address, accepted its list
	// (HeartbeatReply.Taken). A leader that lacks that list ignores the heartbeat and replies with
	// Resend.
	Replicas []ReplicaReport  `json:"replicas"`
	Base     uint64           `json:"base,omitempty"` // 0 = Replicas is complete
	Gone     []keys.ReplicaID `json:"gone,omitempty"`
	// Copies is nil if the node's release neither verifies nor retires replicas.
	Copies *salvage.Report `json:"copies,omitempty"`
	// CanHold means that the node obeys HeartbeatReply.Hold. Other nodes are refused while they have
	// replicas to quarantine.
	CanHold bool `json:"can_hold,omitempty"`
	// Era is the highest HeartbeatReply.Era that this process has seen or chosen.
	Era uint64 `json:"era,omitempty"`
	// Number counts this process's heartbeats from 1, so that a reordered one is ignored. 0 =
	// unknown.
	Number uint64 `json:"number,omitempty"`
	// Detail is set when the node has found no meta leader for a while. All Replicas then include
	// their members, and Tables describes their tables, so that a lost control plane can be rebuilt.
	Detail bool    `json:"detail,omitempty"`
	Tables []Table `json:"tables,omitempty"`
	// TablesVersion is the version of the node's table list. The reply has the tables only if the
	// leader's version differs.
	TablesVersion uint64 `json:"tables_version"`
	// CanMergeTables means that the node understands HeartbeatReply.TablesBase.
	CanMergeTables bool `json:"can_merge_tables,omitempty"`
	// Links reports on all partitions that this node publishes or receives.
	Links []LinkReport `json:"links,omitempty"`
	// Versions are the cluster versions that the node supports and has stored.
	Versions Versions `json:"versions,omitzero"`
	// BackupKeys are the node's keys for encrypted backups, nil if its release does not report them.
	BackupKeys *BackupKeys `json:"backup_keys,omitempty"`
	// Demands has an entry for each limit of a table's throttles, under a name that all nodes use.
	Demands map[string]Demand `json:"demands,omitempty"`
	// Reloaded says, for the event log, when this process last changed its configuration, and which keys.
	Reloaded string `json:"reloaded,omitempty"`
	// MaxReplicas is how many replicas the node's limit of open files allows, 0 = unknown.
	MaxReplicas int `json:"max_replicas,omitempty"`
}

// BackupKeys names a node's keys by their ids, which reveal nothing about them.
type BackupKeys struct {
	Encrypts string   `json:"encrypts,omitempty"` // "" = the node writes unencrypted backups
	Decrypts []string `json:"decrypts,omitempty"` // includes Encrypts
}

// TableStatus is the lifecycle state of a table.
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
	// AtomicIdempotent is stored for clients that set it. It has no effect, because writes are always
	// replicated as their result.
	AtomicIdempotent bool `json:"atomic_idempotent,omitempty"`
	// Linked means that deletes leave tombstones, and that expired rows stay until every linked
	// cluster has them.
	Linked bool `json:"linked,omitempty"`
	// Filling is the job that loads the rows of a new table, "" = none. Until it ends, the table
	// serves no clients and is not swept.
	Filling string `json:"filling,omitempty"`
	// RestoredMicros is when the table was restored to an older state (microseconds since 1970), 0 =
	// never. The restored rows have that time in their timetags, and up to that time the table is
	// authoritative over other clusters.
	RestoredMicros uint64 `json:"restored_micros,omitempty"`
	// ClockAcceptedMicros is the limit (microseconds since 1970) up to which nodes accept timestamps
	// that are ahead of their wall clocks. It has no effect once their clocks pass it.
	ClockAcceptedMicros uint64 `json:"clock_accepted_micros,omitempty"`
	// ClockFloorMicros is a timestamp that the nodes issued before a rollback. New ones are above it.
	ClockFloorMicros uint64 `json:"clock_floor_micros,omitempty"`
	// ReadOnly says why clients may not write, "" = they may.
	ReadOnly string `json:"read_only,omitempty"`
	// Turn is the switchover state while another cluster takes over the table, which is then
	// read-only.
	Turn Turn `json:"turn,omitempty"`
	// NeedsRole means that clients may write only during a write lease from HeartbeatReply.Roles.
	NeedsRole bool `json:"needs_role,omitempty"`
	// OtherWriter limits what the table's backups have. It stays when the links are removed, and needs cluster version 5.
	OtherWriter writers.Other `json:"other_writer,omitzero"`
	// OriginalPartitionCount is the count before the first split, 0 if there was none.
	OriginalPartitionCount int32 `json:"original_partition_count,omitempty"`
	// Split is the partition split in progress, nil if there is none.
	Split *TableSplit `json:"split,omitempty"`
	// RefuseScansUnix is the time until which full scans are refused to clients that send no
	// partition count.
	RefuseScansUnix int64 `json:"refuse_scans_unix,omitempty"`
	// Streams are the table's outgoing streams and Inbound its incoming links, each sorted by name.
	Streams []Stream  `json:"streams,omitempty"`
	Inbound []Inbound `json:"inbound,omitempty"`
}

// NodeAddr is the addresses of one node.
type NodeAddr struct {
	Node       keys.NodeID `json:"node"`
	PeerAddr   string      `json:"peer_addr"`
	ClientAddr string      `json:"client_addr"`
	Site       string      `json:"site,omitempty"` // its site label; only in HeartbeatReply.Nodes
}

// CreateReplica orders a node to create a replica. For a new group, Initial lists the members. All
// of them derive the same first state from it, and the first one should campaign immediately.
// Without Initial, the replica starts empty and waits for its leader to add it and send it a
// snapshot. A node that has, or ever had, the replica ignores the order.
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

// RecoverReplica orders a forced recovery: the replica becomes the only voter of its group, in a
// new epoch, because an operator has declared the others lost.
type RecoverReplica struct {
	Partition keys.PartitionID `json:"partition"`
	Member    uint64           `json:"member"`
	Epoch     uint64           `json:"epoch"`
	// Lossless says that the replica has every committed entry. The control plane then needs no operator.
	Lossless bool `json:"lossless,omitempty"`
}

// StepKind is the type of one step of a placement operator, which a group's leader carries out.
type StepKind string

// The steps.
const (
	StepAddLearner     StepKind = "add-learner"
	StepPromote        StepKind = "promote"
	StepRemove         StepKind = "remove"
	StepTransferLeader StepKind = "transfer-leader"
)

// Step is an order to the leader of a partition. The leader ignores it if its applied configuration
// is newer than ConfIndex. It also refuses a removal that would leave no majority of active voters,
// since it notices a failure before meta does.
type Step struct {
	Partition keys.PartitionID `json:"partition"`
	Kind      StepKind         `json:"kind"`
	Member    Member           `json:"member"`
	ConfIndex uint64           `json:"conf_index"`
}

// HeartbeatReply is the meta leader's reply. Orders are repeated until reports show their effect.
type HeartbeatReply struct {
	ClusterUUID string `json:"cluster_uuid"`
	ClusterID   uint8  `json:"cluster_id"` // 1..127
	// Refused is why this node must not serve (wrong cluster, node id used by another incarnation),
	// normally "". It is decided for each heartbeat: an id becomes free once its holder is dead. A
	// reply without it confirms the node's identity and log sequence, and lets it send raft messages.
	Refused string `json:"refused,omitempty"`
	// RefusedForNow means that the refusal may be temporary. A node that was never confirmed retries;
	// a confirmed one must still exit.
	RefusedForNow bool `json:"refused_for_now,omitempty"`
	// Taken is the heartbeat's Number if the leader now has the node's full list of replicas, else 0.
	Taken uint64 `json:"taken,omitempty"`
	// Resend means that the leader lacks the heartbeat's Base and has ignored it. The rest of the
	// reply is empty, and the node immediately sends a full heartbeat.
	Resend        bool    `json:"resend,omitempty"`
	TablesVersion uint64  `json:"tables_version"`
	Tables        []Table `json:"tables,omitempty"` // all tables, if the node has another version
	// TablesBase, if not 0, says that Tables has only those that are new or changed since that version.
	TablesBase uint64 `json:"tables_base,omitempty"`
	// Roles are write leases by table id, for tables with NeedsRole, in milliseconds from when the
	// node sent the heartbeat. An earlier lease stays valid until it expires.
	Roles map[int32]int64 `json:"roles,omitempty"`
	// Era names a time in which the cluster cannot have lost acknowledged writes. It is never stored:
	// running processes pass it on, so a cluster that starts from old disks cannot have an old one.
	Era uint64 `json:"era,omitempty"`
	// Shares answers Heartbeat.Demands with the fraction of each rate that the node may use.
	Shares map[string]float64 `json:"shares,omitempty"`
	// Goals has one entry for each consistent link.
	Goals   []LinkGoal       `json:"goals,omitempty"`
	Nodes   []NodeAddr       `json:"nodes"`
	Create  []CreateReplica  `json:"create,omitempty"`
	Remove  []RemoveReplica  `json:"remove,omitempty"`
	Steps   []Step           `json:"steps,omitempty"`
	Recover []RecoverReplica `json:"recover,omitempty"`
	Splits  []SplitPartition `json:"splits,omitempty"`
	// Hold lists the node's quarantined replicas, which must neither use raft nor serve clients: the
	// node's disk was lost or rolled back, so they may have forgotten their votes. They are kept as a
	// last resort until a Remove order. Replicas in Remove also stop until they are deleted.
	Hold []keys.ReplicaID `json:"hold,omitempty"`
	// Copies are the orders that keep the best copy of each partition.
	Copies salvage.Orders `json:"copies,omitzero"`
	// Metas are the current members of the control plane, with the address of their meta listener as ClientAddr.
	Metas []NodeAddr `json:"metas,omitempty"`
	// DiskMove is repeated until it is done. A reply without it cancels the move.
	DiskMove DiskMove `json:"disk_move,omitzero"`
	// ClusterVersion is the finalized one. The node stores it before it acts on the rest of the reply.
	ClusterVersion ClusterVersion `json:"cluster_version,omitempty"`
}

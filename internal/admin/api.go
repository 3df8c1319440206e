package admin

import (
	"encoding/json"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
)

// The bodies of /api/v1, for both core/meta and the client. Their comments become the descriptions
// in docs/reference/openapi.yaml. The server sends the Detail types; the CLI prints the type that
// each embeds.

// Failure is the body of every response with a status of 400 or above.
type Failure struct {
	Error string       `json:"error"`           // for people; the wording may change
	Code  string       `json:"code"`            // for programs, such as ERR_APP_NOT_EXIST
	Cause errcode.Code `json:"cause,omitempty"` // tells refusals with the same code apart
}

// Info describes a cluster.
type Info struct {
	Name         string    `json:"name"`
	ID           uint8     `json:"id"` // 1 to 127, unique among linked clusters
	UUID         string    `json:"uuid,omitempty"`
	Leader       string    `json:"meta_leader"` // client address of the control plane's leader
	Metas        []Meta    `json:"metas"`
	RemovedMetas []uint32  `json:"removed_metas,omitempty"`   // nodes removed from the control plane
	Level        string    `json:"level,omitempty"`           // stopped, blind, freezed, steady or lively
	Acting       string    `json:"effective_level,omitempty"` // lower than level if too few nodes are alive
	Created      time.Time `json:"created,omitzero"`
	// The finalized cluster version, which all nodes support. Absent in old releases, where it is 1.
	ClusterVersion metaapi.ClusterVersion `json:"cluster_version,omitempty"`
	// Damage that running nodes cannot repair. Older releases report none.
	Damage []NodeDamage `json:"damage,omitempty"`
	// Tables that nodes have replicas of, and that the control plane has lost.
	UnknownTables []UnknownTable `json:"unknown_tables,omitempty"`
}

// InfoDetail describes a cluster, with its settings and balance.
type InfoDetail struct {
	Info
	Knobs   map[string]string `json:"knobs"`           // settings that can change at run time
	Version uint64            `json:"routing_version"` // grows with each change of routing
	Left    BalanceCount      `json:"balance_operations"`
}

// BalanceCount is the number of moves left until the cluster is balanced.
type BalanceCount struct {
	MovePri int `json:"move_pri"` // leadership transfers
	CopyPri int `json:"copy_pri"` // always 0
	CopySec int `json:"copy_sec"` // replica moves
	Total   int `json:"total"`
}

// Meta is a member of the control plane.
type Meta struct {
	Node   uint32 `json:"node"`
	Client string `json:"client"` // address for clients
	Leader bool   `json:"leader"`
	Alive  bool   `json:"alive"`
	Role   string `json:"role,omitempty"` // voter, learner or joining; absent in old releases
	spread.Member
}

// Votes says whether the member counts towards the quorum.
func (m Meta) Votes() bool { return m.Role == "" || m.Role == "voter" }

// SetLevel sets how much the control plane does on its own.
type SetLevel struct {
	Level string `json:"level"` // freezed, steady or lively; stopped and blind act as freezed
}

// SetKnob changes a run-time setting of the control plane.
type SetKnob struct {
	Value string `json:"value"`
}

// Node is a data node.
type Node struct {
	ID        uint32            `json:"id"`
	Addr      string            `json:"addr"`
	State     string            `json:"state"`              // alive or dead
	Draining  bool              `json:"draining,omitempty"` // its replicas are being moved away
	Labels    map[string]string `json:"labels,omitempty"`
	Leaders   int               `json:"leaders"`
	Replicas  int               `json:"replicas"` // including joining ones and those of dropped tables
	Version   string            `json:"version,omitempty"`
	Started   time.Time         `json:"started,omitzero"`
	LastHeard time.Time         `json:"last_heard,omitzero"`
	DiskBytes uint64            `json:"disk_bytes,omitempty"`
	FreeBytes uint64            `json:"free_bytes,omitempty"`
	Reason    string            `json:"reason,omitempty"`   // why it is not alive
	Impaired  string            `json:"impaired,omitempty"` // why a live node leads nothing, such as a full disk
	// For programs: disk-full or other.
	ImpairedCode errcode.Code `json:"impaired_code,omitempty"`
	Wiped        string       `json:"wiped,omitempty"`       // why its disk counts as replaced or rolled back
	DrainWaits   string       `json:"drain_waits,omitempty"` // why a draining node cannot give up its replicas now
	// Why the rule against a majority in one site would keep replicas on it in a drain.
	HeldAtSite string `json:"held_at_site,omitempty"`
	// It no longer reports the site in its labels, which only placement still uses.
	SiteUnconfirmed bool `json:"site_unconfirmed,omitempty"`
	// Its missing data directories, while it has raft logs of replicas that may be in them.
	AbsentDirs []string `json:"absent_dirs,omitempty"`
	// The running nodes that it does not reach, as of its last heartbeat.
	Cut []uint32 `json:"cut_off_from,omitempty"`
}

// NodeDetail is a data node, with its peer address and generation.
type NodeDetail struct {
	Node
	PeerAddr string `json:"peer_addr"`
	Life     uint32 `json:"life"` // generation; grows when its disk is replaced or rolled back
}

// Drain starts or stops moving replicas off a node.
type Drain struct {
	Draining bool `json:"draining"`
}

// Table is a table.
type Table struct {
	ID         int32             `json:"id"`
	Name       string            `json:"name"`
	Status     string            `json:"status"` // creating, available or dropped
	Partitions int               `json:"partitions"`
	Replicas   int               `json:"replicas"`
	Envs       map[string]string `json:"envs,omitempty"` // table settings
	Created    time.Time         `json:"created"`
	Dropped    *time.Time        `json:"dropped,omitempty"`
	Expires    *time.Time        `json:"expires,omitempty"`   // when a dropped table's data is deleted
	Linked     bool              `json:"linked,omitempty"`    // deletes leave tombstones for other clusters
	ReadOnly   string            `json:"read_only,omitempty"` // why clients may not write; absent if they may
	// When the table was restored. It overrides other clusters for rows written up to then.
	Restored *time.Time `json:"restored,omitempty"`
	// The count before the first split; absent if there was none.
	OriginalPartitions int `json:"original_partitions,omitempty"`
	// The phase of a running partition split: preparing, dividing or purging.
	Split string `json:"split,omitempty"`
	// Up to when the nodes accept timestamps that a fast clock has left ahead.
	ClockAccepted time.Time `json:"clock_accepted,omitzero"`
	// Absent if no other cluster has been a writer, and below cluster version 5.
	OtherWriter writers.Other `json:"other_writer,omitzero"`
}

// Create describes a new table.
type Create struct {
	Name        string            `json:"name"`
	Partitions  int               `json:"partitions"`    // a power of two, at least 2
	Replicas    int               `json:"replicas"`      // 0 = the cluster's default
	Envs        map[string]string `json:"envs"`          // table settings
	IfNotExists bool              `json:"if_not_exists"` // succeed if an identical table exists
}

// Recall names a dropped table to bring back.
type Recall struct {
	ID   int32  `json:"id"`
	Name string `json:"name"` // empty = its old name
}

// Rename gives a table a new name.
type Rename struct {
	Name string `json:"name"`
}

// Swap names the table that replaces another.
type Swap struct {
	By string `json:"by"`
}

// SetReplicas sets a table's replica count.
type SetReplicas struct {
	Replicas int `json:"replicas"`
}

// EditEnvs changes table settings atomically.
type EditEnvs struct {
	Set   map[string]string `json:"set,omitempty"`
	Unset []string          `json:"unset,omitempty"`
}

// Partition is one partition of a table.
type Partition struct {
	Table      string    `json:"table"`
	TableID    int32     `json:"table_id"`
	Index      int32     `json:"index"`
	Wanted     int       `json:"replicas_wanted"`
	Serving    bool      `json:"serving"` // its leader accepts requests
	Replicas   []Replica `json:"replicas"`
	SizeBytes  uint64    `json:"size_bytes"`
	LogBytes   uint64    `json:"log_bytes"`
	Operator   string    `json:"operator,omitempty"` // the membership change in progress
	Waiting    string    `json:"waiting,omitempty"`  // what that change, or a needed one, waits for
	NoSpace    bool      `json:"no_space,omitempty"` // no node has disk space for a missing replica
	NoSite     bool      `json:"no_site,omitempty"`  // a needed change waits, because it would give one site a majority
	Unreported bool      `json:"-"`                  // a survey has found a serving leader that the control plane does not know of
	// Since when it has had no serving leader; absent if it has one, or that is unknown.
	DownSince time.Time `json:"down_since,omitzero"`
	// Its table's split is paused.
	SplitPaused bool `json:"split_paused,omitempty"`
	// When all its replicas were last found to have the same rows; absent if never.
	Compared time.Time `json:"compared,omitzero"`
	// They have not been found equal for twice meta.compare_every.
	CompareOverdue bool `json:"compare_overdue,omitempty"`
	// Its replicas have different rows, and no majority agrees.
	Disputed bool `json:"disputed,omitempty"`
	// The stopped replicas that only an operator deletes.
	Aside []SetAside `json:"aside,omitempty"`
	// The nodes that keep a former replica until another one is verified.
	Retired []uint32 `json:"retired,omitempty"`
	// The nodes whose replica may have writes that the leader lacks, and is not set aside yet.
	Uncompared []uint32 `json:"uncompared,omitempty"`
	// The number of key ranges that a recovery could read on no replica.
	LostRanges int `json:"lost_ranges,omitempty"`
	// What an unsafe recovery would do; absent unless it has lost its quorum.
	Recovery *Recovery `json:"recovery,omitempty"`
	// Such a recovery is under way.
	Recovering bool `json:"recovering,omitempty"`
}

// PartitionDetail is one partition of a table, with its raft state.
type PartitionDetail struct {
	Partition
	Replicas  []ReplicaDetail `json:"replicas"`
	Healthy   bool            `json:"healthy"`    // it serves, and all its replicas are alive and caught up
	Term      uint64          `json:"term"`       // raft term of the newest leader
	ConfIndex uint64          `json:"conf_index"` // log index of its current membership
}

// Replica is one copy of a partition.
type Replica struct {
	Node   uint32 `json:"node"`
	Addr   string `json:"addr"`
	Role   string `json:"role"` // leader, follower or learner
	Alive  bool   `json:"alive"`
	Behind bool   `json:"behind,omitempty"` // it lags behind the leader
	Broken string `json:"broken,omitempty"` // why it does not run; absent if it does
	// For programs: such as not-created, old-membership, damaged, held or other.
	BrokenCode errcode.Code `json:"broken_code,omitempty"`
}

// ReplicaDetail is a Replica with its raft member number.
type ReplicaDetail struct {
	Replica
	Member uint64 `json:"member"`
}

// Operate asks for a new leader, a new replica, the removal of one, or a move (add and remove).
type Operate struct {
	Lead   uint32 `json:"lead"`   // id of the node that is to lead
	Add    uint32 `json:"add"`    // id of the node that gets a replica
	Remove uint32 `json:"remove"` // id of the node that loses its replica
}

// Recovery is what an unsafe recovery of a partition would keep and lose.
type Recovery struct {
	Partition      string    `json:"partition"`
	Table          string    `json:"table"`
	Index          int32     `json:"index"`
	Node           uint32    `json:"node,omitempty"` // has the surviving replica; absent if none survives
	Member         uint64    `json:"member,omitempty"`
	Why            string    `json:"why,omitempty"`             // why no replica survives
	OnHold         bool      `json:"on_hold,omitempty"`         // the surviving replica's disk was rolled back
	LastIndex      uint64    `json:"last_index,omitempty"`      // end of the surviving log; later writes are lost
	Newest         time.Time `json:"newest,omitzero"`           // time of its newest applied entry
	MissingEntries uint64    `json:"missing_entries,omitempty"` // lower bound on the entries lost
	Lost           []Gone    `json:"lost"`
	// The surviving replica provably has every acknowledged write.
	Lossless bool `json:"lossless,omitempty"`
	// The nodes whose replicas are merged into a new one; absent if the surviving replica restarts as it is.
	Merged []uint32 `json:"merged,omitempty"`
	// Too few of those have whole raft logs to show that no later write was acknowledged.
	LogsDamaged bool `json:"logs_damaged,omitempty"`
	// The merged nodes that lack the replica's files, as with an unmounted disk. Only their raft logs are read.
	FilesMissing []uint32 `json:"files_missing,omitempty"`
	// There is no plan until some node has reported.
	Pending bool `json:"pending,omitempty"`
}

// Gone is a member that an unsafe recovery discards.
type Gone struct {
	Node   uint32 `json:"node"`
	Member uint64 `json:"member"`
	Why    string `json:"why"`
}

// Recover confirms the surviving replicas of an unsafe recovery.
type Recover struct {
	Partitions []Survivor `json:"partitions"`
}

// Survivor names the replica that a partition continues from.
type Survivor struct {
	Partition string `json:"partition"` // TABLE_ID.INDEX
	Member    uint64 `json:"member"`
}

// Rebuild is one member's plan for rebuilding the control plane from the data nodes.
type Rebuild struct {
	Addr     string         `json:"addr,omitempty"`   // of the member; set by the client
	Node     uint32         `json:"node"`             // the member that answers
	Leader   uint32         `json:"leader,omitempty"` // if there is a leader, there is nothing to rebuild
	UUID     string         `json:"uuid,omitempty"`
	Nodes    []RebuiltNode  `json:"nodes"`
	Tables   []RebuiltTable `json:"tables"`
	Problems []string       `json:"problems"`          // what would be lost or inconsistent
	Refused  string         `json:"refused,omitempty"` // why a rebuild is impossible
}

// RebuiltNode is a data node that sends heartbeats.
type RebuiltNode struct {
	ID       uint32 `json:"id"`
	Addr     string `json:"addr"`
	Replicas int    `json:"replicas"`
}

// RebuiltTable is a table that the data nodes describe.
type RebuiltTable struct {
	ID         int32  `json:"id"`
	Name       string `json:"name"`
	Status     string `json:"status"`
	Partitions int    `json:"partitions"`
	Found      int    `json:"found"` // partitions that have a replica
}

// ConfirmRebuild confirms a Rebuild.
type ConfirmRebuild struct {
	Tables []int32 `json:"tables"` // ids of the tables in the plan, ascending
}

// NewJob starts a job.
type NewJob struct {
	ID   string          `json:"id"` // optional; makes the request idempotent
	Kind string          `json:"kind"`
	Spec json.RawMessage `json:"spec"` // depends on the kind
}

// NewSchedule starts jobs periodically.
type NewSchedule struct {
	Kind string          `json:"kind"`
	Cron string          `json:"cron"` // five fields, in UTC
	Spec json.RawMessage `json:"spec"` // of each job
}

// Reason says why a job is cancelled or a schedule is paused.
type Reason struct {
	Reason string `json:"reason"`
}

// MaxPartitions is the most partitions that a table can have.
const MaxPartitions = 4096

// TableList lists tables by id.
type TableList struct {
	Tables []Table `json:"tables"`
}

// NodeList lists data nodes.
type NodeList[T Node | NodeDetail] struct {
	Nodes []T `json:"nodes"`
}

// PartitionList lists partitions.
type PartitionList[T Partition | PartitionDetail | Recovery | LostRanges] struct {
	Partitions []T `json:"partitions"`
}

// JobList lists jobs, newest first. The server sends job.Job, of which Job is a subset.
type JobList[T any] struct {
	Jobs []T `json:"jobs"`
}

// ScheduleList lists schedules. The server sends ScheduleDetail, of which Schedule is a subset.
type ScheduleList[T any] struct {
	Schedules []T `json:"schedules"`
}

// ScheduleDetail is a stored schedule with its next run.
type ScheduleDetail struct {
	*job.Schedule
	NextUnix int64 `json:"next_unix"`
}

// Clock is the wall clock of a node.
type Clock struct {
	UnixMicros int64 `json:"unix_micros"`
}

// Package admin is what the operator's verbs need of the control plane: its answers, a judgement of them, and HTTP, the client of its
// JSON API (/api/v1 on the meta listeners).
//
// The types are the bodies of that API. Their fields are what scripts read, and are only ever added to.
package admin

import (
	"context"
	"time"
)

// Tables changes and lists tables.
type Tables interface {
	// Tables lists tables by id; those that were dropped and are still kept only when dropped is true.
	Tables(ctx context.Context, dropped bool) ([]Table, error)
	// CreateTable makes a table; its partitions begin to serve a moment later.
	CreateTable(ctx context.Context, spec Create) (Table, error)
	// DropTable keeps the data for hold, 0 = the cluster's default.
	DropTable(ctx context.Context, name string, hold time.Duration) error
	// RecallTable brings a dropped table back, as name ("" = its old one).
	RecallTable(ctx context.Context, id int32, name string) (Table, error)
	RenameTable(ctx context.Context, from, to string) error
	// SwapTable gives the table by the name of another one, which is dropped under the name by.
	SwapTable(ctx context.Context, name, by string) error
	SetReplicas(ctx context.Context, table string, replicas int) error
	// SetEnvs sets all or none; UnsetEnvs skips those that are not set.
	SetEnvs(ctx context.Context, table string, envs map[string]string) error
	UnsetEnvs(ctx context.Context, table string, names []string) error
}

// Cluster looks at the cluster and its nodes, and moves work between them.
type Cluster interface {
	Info(ctx context.Context) (Info, error)
	// Partitions lists the partitions of a table, of all tables for "".
	Partitions(ctx context.Context, table string) ([]Partition, error)
	Nodes(ctx context.Context) ([]Node, error)
	// Drain moves everything off a node; undrain lets it have replicas again.
	Drain(ctx context.Context, node uint32, drain bool) error
	// Remove forgets a node that is drained, or dead for good; with force also one that partitions without a quorum need.
	Remove(ctx context.Context, node uint32, force bool) error
	// AddMember and RemoveMember start a change of the control plane's members; dryRun only checks it.
	AddMember(ctx context.Context, node uint32, dryRun bool) error
	RemoveMember(ctx context.Context, node uint32, dryRun bool) error
	// Probe asks the node at the address of a meta or data listener for its own state.
	Probe(ctx context.Context, addr string) (NodeStatus, error)
}

// Control is the whole control plane.
type Control interface {
	Tables
	Cluster
	Links
	Jobs
	Schedules
	Streams
	Unsafe
}

// Create describes a table to be made.
type Create struct {
	Name        string            `json:"name"`
	Partitions  int               `json:"partitions"`
	Replicas    int               `json:"replicas"` // 0 = the cluster's default
	Envs        map[string]string `json:"envs"`
	IfNotExists bool              `json:"if_not_exists"` // it is no error when the same table exists
}

// Table is a table.
type Table struct {
	ID         int32             `json:"id"`
	Name       string            `json:"name"`
	Status     string            `json:"status"` // creating, available or dropped
	Partitions int               `json:"partitions"`
	Replicas   int               `json:"replicas"`
	Envs       map[string]string `json:"envs,omitempty"`
	Created    time.Time         `json:"created"`
	Dropped    *time.Time        `json:"dropped,omitempty"`
	Expires    *time.Time        `json:"expires,omitempty"` // of a dropped one: its data is deleted then
	// Linked: deletes leave tombstones, since other clusters may not have heard of them. ReadOnly is why clients may not write, "" = they may.
	Linked   bool   `json:"linked,omitempty"`
	ReadOnly string `json:"read_only,omitempty"`
	// Restored is when the table was set back to an older state: about what was written up to then it is right, whatever other clusters have.
	Restored *time.Time `json:"restored,omitempty"`
}

// Info is what a cluster says about itself.
type Info struct {
	Name   string `json:"name"`
	ID     uint8  `json:"id"`
	UUID   string `json:"uuid,omitempty"`
	Leader string `json:"meta_leader"` // address for clients
	Metas  []Meta `json:"metas"`
	// RemovedMetas are the nodes that operators have removed from the control plane.
	RemovedMetas []uint32 `json:"removed_metas,omitempty"`
	// Level is what the control plane does by itself, as it was set; Acting is lower where too few nodes are alive for it.
	Level   string    `json:"level,omitempty"`
	Acting  string    `json:"effective_level,omitempty"`
	Created time.Time `json:"created,omitzero"`
}

// Meta is a member of the control plane.
type Meta struct {
	Node   uint32 `json:"node"`
	Client string `json:"client"`
	Leader bool   `json:"leader"`
	Alive  bool   `json:"alive"`
	// Role is voter, learner, or joining for a node that is not in the raft group. Older leaders send none.
	Role string `json:"role,omitempty"`
}

// Votes says whether the member counts towards the quorum.
func (m Meta) Votes() bool { return m.Role == "" || m.Role == "voter" }

// Replica is one copy of a partition.
type Replica struct {
	Node   uint32 `json:"node"`
	Addr   string `json:"addr"`
	Role   string `json:"role"` // leader, follower, learner
	Alive  bool   `json:"alive"`
	Behind bool   `json:"behind,omitempty"` // by more than a few seconds of log
	// Broken says why the replica does not run, "" when it does.
	Broken string `json:"broken,omitempty"`
}

// Partition is one partition of a table.
type Partition struct {
	Table     string    `json:"table"`
	TableID   int32     `json:"table_id"`
	Index     int32     `json:"index"`
	Wanted    int       `json:"replicas_wanted"`
	Serving   bool      `json:"serving"` // has a leader that takes requests
	Replicas  []Replica `json:"replicas"`
	SizeBytes uint64    `json:"size_bytes"`
	LogBytes  uint64    `json:"log_bytes"`
	// Operator is the change of members that is under way, Waiting what it, or a needed one, waits for; "" for neither.
	Operator string `json:"operator,omitempty"`
	Waiting  string `json:"waiting,omitempty"`
	// NoSpace: the partition needs a replica that is too large for every node.
	NoSpace bool `json:"no_space,omitempty"`
}

// Node is a node.
type Node struct {
	ID        uint32            `json:"id"`
	Addr      string            `json:"addr"`
	State     string            `json:"state"` // alive, dead, refused
	Draining  bool              `json:"draining,omitempty"`
	Labels    map[string]string `json:"labels,omitempty"`
	Leaders   int               `json:"leaders"`
	Replicas  int               `json:"replicas"`
	Version   string            `json:"version,omitempty"`
	Started   time.Time         `json:"started,omitzero"`
	LastHeard time.Time         `json:"last_heard,omitzero"`
	DiskBytes uint64            `json:"disk_bytes,omitempty"`
	FreeBytes uint64            `json:"free_bytes,omitempty"`
	Reason    string            `json:"reason,omitempty"` // why it is not alive
	// Impaired says why the node leads nothing although it is alive: its disk is full or slow, or it has none for new replicas.
	Impaired string `json:"impaired,omitempty"`
	// Wiped says why the node's data is not what it once had: it came with a new disk, or with an older state of one.
	Wiped string `json:"wiped,omitempty"`
}

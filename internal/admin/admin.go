// Package admin declares the bodies of the admin API (/api/v1 on the meta listeners), for both the
// server in core/meta and the client, HTTP. It also judges a cluster's health from the responses.
//
// Scripts read these fields, so they are only ever added. Run make docs after a change.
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
	Upgrades
	Clocks
	Balancing
	Protections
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

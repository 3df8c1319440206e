// Package clitest runs command lines in tests, against an in-memory cluster or a single real node.
// It imports the whole command tree, so tests that use it are external (package x_test).
package clitest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
	"github.com/pegasuskv/pegasus/internal/basics/access"
)

// Fake is a cluster in memory. The real client calls its routes, and Answer says what a route returns.
// TestFakeConforms compares its own answers with those of a real cluster.
type Fake struct {
	*admin.HTTP
	answers map[*routes.Declaration]func(routes.Request) (any, error)
	checks  map[*routes.Declaration]func(routes.Request) error

	// Calls has the changes that were requested, such as: PUT tables/users/name {"name":"people"}
	Calls []string
	// Protections are the answers to Protection, in turn. The last one repeats.
	Protections []admin.Protection
	// PlanErr fails ProtectionRoute and PlanRestoreRoute.
	PlanErr error
	// OlderLeader is the newest version that the leader supports; 0 = that of this release.
	OlderLeader metaapi.ClusterVersion
	// Probes are what nodes say of themselves, by address.
	Probes map[string]admin.NodeStatus

	TableList     []admin.Table
	NodeList      []admin.Node
	PartitionList []admin.Partition
	RecoveryList  []admin.Recovery
	Rebuild       admin.Rebuild
	ClusterInfo   admin.Info
	LinkList      []admin.Link
	Paired        *admin.Pair
	LinkProblems  []admin.LinkProblem // that each node finds
	RemovedList   []admin.RemovedLink
	DecidedFor    map[string]admin.SourceHistory // of the last links that were applied
	FeedList      []admin.Feed
	Identity      admin.Identity
	RemoteList    []admin.Remote
	JobList       []admin.Job
	StreamList    []admin.Stream
	Access        access.Policy
	Rows          []client.Row             // of table users, whenever it is opened
	OnRequest     func(clienttest.Request) // sees the requests for rows
	opened        []func()
	Elections     int // how many questions for a job find no leader
	Outages       int // calls of Job that reach nobody, once the job was answered
	jobAnswered   bool
	Leaderless    bool // partitions of new tables never serve
}

// NewFake has one table, users, on three nodes; everything is well.
func NewFake() *Fake {
	created := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	f := &Fake{
		answers:     map[*routes.Declaration]func(routes.Request) (any, error){},
		checks:      map[*routes.Declaration]func(routes.Request) error{},
		Probes:      map[string]admin.NodeStatus{},
		TableList:   []admin.Table{{ID: 2, Name: "users", Status: "available", Partitions: 4, Replicas: 3, Created: created, Envs: map[string]string{"default_ttl": "60"}}},
		ClusterInfo: admin.Info{Name: "test", ID: 1, UUID: "u-1", Leader: "10.0.0.1:34601"},
		JobList: []admin.Job{
			{ID: "b1", Kind: "backup", Phase: "running", State: "upload", Why: "3 nodes write", Completed: 1, Total: 4, Unit: "MiB"},
			{ID: "b1", Kind: "backup", Phase: "done", State: "upload", Why: "all is written"},
			{ID: "r1", Kind: "restore", Phase: "failed", State: "check", Why: "a file is missing", CreateUnix: 1},
			{ID: "c1", Kind: "backup", Phase: "cancelled", State: "undo", Why: "cancelled: enough"},
		},
	}
	for id := uint32(1); id <= 3; id++ {
		addr := fmt.Sprintf("10.0.0.%d:34601", id)
		f.ClusterInfo.Metas = append(f.ClusterInfo.Metas, admin.Meta{Node: id, Client: addr, Leader: id == 1, Alive: true})
		f.NodeList = append(f.NodeList, admin.Node{
			ID: id, Addr: fmt.Sprintf("10.0.0.%d:34801", id), State: "alive", Leaders: 1, Replicas: 4,
			Labels: map[string]string{"rack": fmt.Sprintf("r%d", id)}, DiskBytes: 100 << 30, FreeBytes: 60 << 30,
		})
	}
	for i := int32(0); i < 4; i++ {
		f.PartitionList = append(f.PartitionList, admin.Partition{Table: "users", TableID: 2, Index: i, Wanted: 3, Serving: true, SizeBytes: 5 << 20, Replicas: []admin.Replica{
			{Node: 1, Role: "leader", Alive: true}, {Node: 2, Role: "follower", Alive: true}, {Node: 3, Role: "follower", Alive: true},
		}})
	}
	f.HTTP = &admin.HTTP{Members: []string{f.ClusterInfo.Leader}, Timeout: time.Minute, Via: leader{f}}
	f.answerCluster()
	f.answerTables()
	f.answerLinks()
	show(f, admin.PairRoute, func() admin.PairAnswer { return admin.PairAnswer{Pair: f.Paired} })
	f.answerJobs()
	f.answerSecurity()
	f.addRefusals()
	return f
}

// Open serves Rows from the SDK's fake cluster, until Close.
func (f *Fake) Open(ctx context.Context, name string) (*client.Table, error) {
	cluster, err := clienttest.Start(clienttest.Options{Nodes: 1})
	if err != nil {
		return nil, err
	}
	f.opened = append(f.opened, cluster.Close)
	c, err := client.Open(ctx, client.Options{Metas: cluster.Metas()})
	if err = errors.Join(err, cluster.CreateTable("users", 4)); err != nil {
		return nil, err
	}
	f.opened = append(f.opened, func() { _ = c.Close() })
	table, err := c.Table(ctx, name)
	if err == nil && len(f.Rows) > 0 {
		err = table.BatchSet(ctx, f.Rows)
	}
	if f.OnRequest != nil {
		cluster.SetFault(func(r clienttest.Request) clienttest.Action { f.OnRequest(r); return clienttest.Action{} })
	}
	return table, err
}

func (f *Fake) Close() error {
	for _, end := range f.opened {
		end()
	}
	f.opened = nil
	return nil
}

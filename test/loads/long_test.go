package loads

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/internal/testenv/jobtest"
)

func TestTableIsSwappedAfterTheDecision(t *testing.T) {
	c := newTableCluster(t, 2)
	url, _ := writeSet(t, "l1", 2, 50)
	p := c.with(func(p *control, nodes load.Nodes) load.Nodes {
		return &calling{Nodes: nodes, step: load.Ingest, call: sync.OnceFunc(func() {
			c.become(metaapi.TableDropped)
			p.mu.Lock()
			defer p.mu.Unlock()
			p.swapped = true
		})}
	})
	p.create("j1", url)
	if j := p.end("j1"); j.Phase != job.Failed || !strings.Contains(j.Why, "was replaced") {
		t.Fatalf("%s: %s", j.Phase, j.Why)
	}
	c.become(metaapi.TableAvailable)
	if n := len(c.rows()); n != 50 {
		t.Errorf("the recalled table has %d rows of 50", n)
	}
}

// Clients write more than the limit during every attempt to follow another cluster's load.
//
//suite:norace
func TestFollowedLoadOutgrowsSteadyWrites(t *testing.T) {
	c := newTableCluster(t, 1)
	url, _ := writeSet(t, "l1", 1, 50)
	p := c.newControl(&calling{Nodes: c.control(), step: load.Seal, call: func() { c.write(1, strings.Repeat("x", 300)) }})
	spec, err := json.Marshal(intake.Spec{
		From: url, Table: "users", MaxTouchedBytes: 100,
		Follow: &intake.Followed{Link: "l", Load: "l1", Timetag: hlc.NewTimetag(hlc.Of(time.Now()), 2, false)},
	})
	must(t, err)
	p.board.Create(time.Now(), "j1", intake.FollowKind, spec, func(_ *job.Job, err error) { must(t, err) })
	if j := p.end("j1"); j.Phase != job.Done || len(c.rows()) != 50 {
		t.Errorf("%s: %s, with %d rows", j.Phase, j.Why, len(c.rows()))
	}
}

// ingestedLeader is a leader that has ingested a load, and waits for node 2.
type ingestedLeader struct {
	node.Loader
	ended func()
}

func (ingestedLeader) ID() keys.ReplicaID               { return keys.ReplicaID{} }
func (ingestedLeader) IngestedLoad() (load.State, bool) { return load.State{ID: "l"}, true }
func (ingestedLeader) LackingLoad() (load.State, bool)  { return load.State{}, false }
func (ingestedLeader) ActiveLoad() (load.State, bool)   { return load.State{}, false }
func (ingestedLeader) Serving() (uint64, bool)          { return 1, true }
func (ingestedLeader) AwaitsFiles(string) bool          { return false }
func (ingestedLeader) Status() replica.Status {
	return replica.Status{Members: []replica.Member{{Node: 2}}}
}
func (l ingestedLeader) EndLoad(string, func(load.State, error)) { l.ended() }

// copyingPeer is a member that copies files until it dies.
type copyingPeer struct {
	node.Peers
	dies time.Time
}

func (p copyingPeer) Call(_ context.Context, _, _ string, _, reply any) error {
	if time.Now().After(p.dies) {
		return errors.New("connection refused")
	}
	*reply.(*load.Reply) = load.Reply{Load: load.State{Phase: load.Sealed}, Missing: 1}
	return nil
}

func TestStagedFilesStayWhileAMemberCopiesThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Hour)
		defer cancel()
		dies := time.Now().Add(2 * time.Hour)
		must(t, node.NewLoads(node.LoadsOptions{
			Self: 1, Peers: copyingPeer{dies: dies}, Book: network{},
			Each: func(visit func(node.Loader)) { visit(ingestedLeader{ended: cancel}) },
		}).Run(ctx))
		if kept := time.Since(dies).Round(time.Minute); kept != time.Hour {
			t.Errorf("the files were released %s after the member stopped copying, want 1h", kept)
		}
	})
}

// slowNode makes the files of one partition in ten days, unless it stops advancing before.
type slowNode struct {
	began      time.Time
	advanceFor time.Duration
}

const day = 24 * time.Hour

func (slowNode) Leaders(int32) ([]keys.NodeID, error) { return []keys.NodeID{1}, nil }

func (n slowNode) Ask(context.Context, keys.NodeID, *load.Query) (*load.Reply, error) {
	worked := min(time.Since(n.began), n.advanceFor)
	done := worked >= 10*day
	return &load.Reply{
		Clock: 1, Members: []keys.NodeID{1}, Load: load.State{Phase: load.Started, Made: done},
		Making: &load.Making{Done: done, Completed: int64(worked), Total: int64(10 * day)},
	}, nil
}

func TestStagingDeadlineMeasuresProgress(t *testing.T) {
	url, _ := writeSet(t, "l1", 1, 0)
	for advanceFor, want := range map[time.Duration]job.Phase{10 * day: job.Done, day: job.Failed} {
		synctest.Test(t, func(t *testing.T) {
			p := &control{c: &cluster{t: t, partitions: 1, id: 1}, stored: map[string]job.Job{}}
			p.board = jobtest.NewBoard(p, jobtest.Workers{intake.Kind: &intake.Worker{
				Cluster: p, Nodes: slowNode{time.Now(), advanceFor}, Open: openLocal,
				Driver: func(d *load.Driver) { d.Pause = time.Hour },
			}})
			p.create("j1", url)
			for end := time.Now().Add(11 * day); time.Now().Before(end); time.Sleep(30 * time.Minute) {
				for range 10 {
					p.board.Step(time.Now())
					synctest.Wait()
				}
			}
			p.board.Drop()()
			if j := p.look("j1"); j.Phase != want {
				t.Errorf("with progress for %s the job is %s, want %s: %s", advanceFor, j.Phase, want, j.Why)
			}
		})
	}
}

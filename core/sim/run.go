package sim

import (
	"crypto/rand"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/metagroup"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/wire"
)

// Actor does something to a cluster, or in it: a load, a source of faults, a checker. It acts through events.
type Actor interface {
	Start(c *Cluster)
}

// Plan is one run.
type Plan struct {
	Seed    uint64
	Verbose io.Writer // gets the trace as it grows, nil = nobody
	// Faults are the kinds that happen, by name; none = the seed chooses.
	Faults []string
	// Splits is how often the table is split during the run.
	Splits int
	// Brief runs begin their splits at once, and have faults for only about as long as one takes.
	Brief bool
	// Actors are added to those that every run has; they are made anew for each run.
	Actors func(c *Cluster) []Actor
}

// Result of a run.
type Result struct {
	Seed    uint64
	Err     error // a *Failure, nil if all checkers agreed
	Hash    uint64
	Lines   uint64
	Trace   *Trace
	Options Options
	Stats   Stats
	Faults  map[string]int
	Done    int // operations with an outcome
	Unknown int
	Failed  int
	// Recovered is how long after the last fault every partition served again.
	Recovered time.Duration
}

// replicas that every table has.
const replicas = 3

// Parts of a run, in simulated time.
const (
	settleLimit = 20 * time.Second // for a new cluster to serve
	recoverIn   = 30 * time.Second // for one without faults to serve again, with all its replicas
	splitLimit  = 90 * time.Second // for all splits, without faults
	auditLimit  = 60 * time.Second
)

// seedRaft makes the randomness of raft's election times, which it takes from crypto/rand, follow from the seed. It changes the whole
// process: one world at a time.
func seedRaft(seed uint64) (restore func()) {
	old := rand.Reader
	rand.Reader = randomBytes{mathrand.New(mathrand.NewPCG(seed, 77))}
	return func() { rand.Reader = old }
}

// InWorld runs fn in a new world: what a feature's own simulation does in place of Run. Only one runs at a time in a process.
func InWorld(seed uint64, verbose io.Writer, fn func(*World)) {
	defer seedRaft(seed)()
	w := NewWorld(seed)
	w.Trace.Verbose = verbose
	fn(w)
}

// Run runs a plan. Only one runs at a time in a process.
func Run(p Plan) (res *Result) {
	InWorld(p.Seed, p.Verbose, func(w *World) { res = run(p, w) })
	return res
}

func run(p Plan, w *World) (res *Result) {
	options := RandomOptions(w)
	w.Trace.Printf("seed %d: %+v", p.Seed, options)
	c := NewCluster(w, options)
	defer c.End()
	r := &runner{c: c, w: w, plan: p}
	r.run()
	res = &Result{Seed: p.Seed, Err: w.Err(), Hash: w.Trace.Hash(), Lines: w.Trace.Len(), Trace: w.Trace, Options: options, Stats: c.Stats, Recovered: r.recovered}
	if l := r.load; l != nil {
		res.Done = l.Done
		res.Unknown = l.unknown
		res.Failed = l.Failed
		res.Faults = r.faults.Counts
	}
	return res
}

// End stops whatever still runs.
func (c *Cluster) End() {
	c.ended = true
	for _, n := range c.All() {
		if n.Process != nil {
			n.Disk.freeze()
			n.Process.end()
			n.Process = nil
		}
	}
}

// runner takes a cluster through a run.
type runner struct {
	c         *Cluster
	w         *World
	plan      Plan
	load      *Load
	faults    *Faults
	recovered time.Duration
	splits    int // that have not ended
}

func (r *runner) run() {
	w, c := r.w, r.c
	table := r.createTable("t", []int32{2, 4}[w.Rand.IntN(2)])
	if table == nil {
		return
	}
	r.load = &Load{Table: table, Clients: 3 + w.Rand.IntN(6), Think: w.Between(20*time.Millisecond, 120*time.Millisecond)}
	r.load.Start(c)
	r.faults = NewFaults(w, r.plan.Faults...)
	r.faults.Start(c)
	r.splits = r.plan.Splits
	r.split(table)
	if r.plan.Actors != nil {
		for _, a := range r.plan.Actors(c) {
			a.Start(c)
		}
	}
	least, most := 10*time.Second, 25*time.Second
	if r.plan.Brief {
		least, most = 5*time.Second, 10*time.Second
	}
	if w.Run(w.Now()+w.Between(least, most)) != nil {
		return
	}
	r.recover(table)
	if w.Err() == nil {
		r.audit()
	}
}

// split splits the table after a while, again and again as the plan says.
func (r *runner) split(table *Table) {
	if r.splits == 0 {
		return
	}
	latest := 6 * time.Second
	if r.plan.Brief {
		latest = time.Second
	}
	r.w.After(r.w.Between(0, latest), func() {
		r.c.Split(table, func() {
			r.splits--
			r.split(table)
		})
	})
}

func (r *runner) await(limit time.Duration, what string, ok func() (string, bool)) bool {
	return r.w.Await(CheckServing, limit, what, ok)
}

// Await runs the world until ok says so, or something has failed. When the limit has passed the checker fails, with what was waited for, and
// why ok said no.
func (w *World) Await(checker string, limit time.Duration, what string, ok func() (string, bool)) bool {
	end := w.Now() + limit
	why := ""
	for w.Now() < end {
		if w.Run(w.Now()+50*time.Millisecond) != nil {
			return false
		}
		var good bool
		if why, good = ok(); good {
			return true
		}
	}
	w.Fail(checker, "%s: not within %v: %s", what, limit, why)
	return false
}

// createTable asks the control plane for a table, again and again.
func (r *runner) createTable(name string, partitions int32) *Table {
	t := &Table{Name: name, Partitions: partitions}
	r.c.CreateTable(t)
	r.await(settleLimit, "create the first table", func() (string, bool) { return "no answer", t.ID != 0 })
	if t.ID == 0 {
		return nil
	}
	return t
}

// CreateTable asks the control plane for a table, again and again, and sets its ID once it is there.
func (c *Cluster) CreateTable(t *Table) {
	metas := slices.DeleteFunc(c.All(), func(n *Node) bool { return !n.Meta })
	at := 0
	var ask func()
	ask = func() {
		at++
		c.Ask(metas[at%len(metas)], wire.RPCCreateApp, &wire.CreateAppRequest{AppName: t.Name, Options: wire.CreateAppOptions{
			PartitionCount: t.Partitions, ReplicaCount: min(replicas, int32(len(c.All()))), AppType: "pegasus", IsStateful: true, SuccessIfExist: true,
		}}, func(m wire.Message) {
			if resp, ok := m.(*wire.CreateAppResponse); ok && resp.Err == wire.ErrOK {
				t.ID = resp.AppID
				c.W.Trace.Printf("table %s is there with id %d", t.Name, t.ID)
				return
			}
			c.W.After(100*time.Millisecond, ask)
		})
	}
	ask()
}

// recover takes all faults away and waits until the cluster is whole again.
func (r *runner) recover(table *Table) {
	c := r.c
	r.w.Trace.Printf("no faults from here on")
	r.faults.Stop()
	c.Heal()
	began := r.w.Now()
	if !r.await(recoverIn, "service after the last fault", func() (string, bool) { return c.serving(table) }) {
		return
	}
	r.recovered = r.w.Now() - began
	if r.plan.Splits > 0 {
		r.await(splitLimit, "the end of the splits", func() (string, bool) { return c.splitStatus(table), r.splits == 0 })
		r.await(recoverIn, "the purge on all nodes", func() (string, bool) { return c.purged(table) })
	}
	r.await(recoverIn, "full strength after the last fault", func() (string, bool) { return c.whole(table) })
}

// Heal takes everything away that hinders the nodes.
func (c *Cluster) Heal() {
	c.Net.Heal()
	for _, n := range c.All() {
		n.Resume()
		n.SlowDisk = 0
		n.Start()
	}
}

// Serving says whether every partition of a table has a leader that serves, and if not, which one has none.
func (c *Cluster) Serving(t *Table) (why string, ok bool) { return c.serving(t) }

func (c *Cluster) serving(t *Table) (why string, ok bool) {
	for i := range t.Partitions {
		id := keys.PartitionID{Table: t.ID, Index: i}
		if leader, _ := c.leaderOf(id); leader == nil {
			return fmt.Sprintf("nobody serves partition %s", id), false
		}
	}
	return "", true
}

func (c *Cluster) leaderOf(id keys.PartitionID) (*replica.Group, *Node) {
	for _, n := range c.All() {
		if g := n.Group(id); g != nil && holdsLease(g) {
			return g, n
		}
	}
	return nil, nil
}

// whole says whether every partition has all its replicas, as voters, the control plane too, and nothing is left of tables that were dropped.
func (c *Cluster) whole(t *Table) (why string, ok bool) {
	for _, id := range c.groupsOf(t) {
		g, _ := c.leaderOf(id)
		if g == nil {
			return fmt.Sprintf("nobody serves partition %s", id), false
		}
		st := g.Status()
		voters := 0
		for _, m := range st.Members {
			if n := c.nodes[m.Node]; !m.Learner && n != nil && n.Group(id) != nil && n.Group(id).ID().Member == m.Number {
				voters++
			}
		}
		if voters != 3 || len(st.Members) != voters {
			return fmt.Sprintf("partition %s has %d of its voters: %+v", id, voters, st.Members), false
		}
	}
	return c.leftovers()
}

// groupsOf lists the partitions of a table, and the control plane.
func (c *Cluster) groupsOf(t *Table) []keys.PartitionID {
	ids := []keys.PartitionID{metagroup.Partition}
	for i := range t.Partitions {
		ids = append(ids, keys.PartitionID{Table: t.ID, Index: i})
	}
	return ids
}

// leftovers says whether replicas of dropped tables are left.
func (c *Cluster) leftovers() (why string, ok bool) {
	for _, n := range c.All() {
		if n.Process == nil {
			continue
		}
		n.Process.host.Each(func(g *replica.Group) {
			if name := c.dropped[g.ID().Partition.Table]; name != "" {
				why = fmt.Sprintf("node %d has replica %s of table %s, which was dropped", n.ID, g.ID(), name)
			}
		})
	}
	return why, why == ""
}

// audit stops the clients, reads everything, and compares all replicas at one index.
func (r *runner) audit() {
	idle, audited := false, false
	r.load.Stop(func() { idle = true })
	if !r.await(auditLimit, "end of the load", func() (string, bool) { return fmt.Sprintf("%d operations under way", r.load.busy), idle }) {
		return
	}
	r.load.Audit(func() { audited = true })
	if !r.await(auditLimit, "reading every row", func() (string, bool) { return "still reading", audited }) {
		return
	}
	r.await(recoverIn, "all replicas at one index", r.c.converged(r.load.Table))
	if r.w.Err() == nil {
		r.load.Check()
	}
}

// converged says whether all replicas of a table, and of the control plane, stand at one index and hold the same.
func (c *Cluster) converged(t *Table) func() (string, bool) {
	return func() (string, bool) {
		for _, id := range c.groupsOf(t) {
			var at []uint64
			for _, n := range c.All() {
				if g := n.Group(id); g != nil {
					at = append(at, g.Status().Applied)
					c.compareReplica(n, g)
				}
			}
			if len(at) == 0 || slices.Min(at) != slices.Max(at) {
				return fmt.Sprintf("partition %s stands at %v", id, at), false
			}
		}
		return "", true
	}
}

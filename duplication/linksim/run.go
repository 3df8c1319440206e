package linksim

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/sim"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/collect"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/duplication/position"
	"github.com/pegasuskv/pegasus/internal/testenv/linkplane"
)

// Names of checkers.
const (
	CheckConverged = "converged"
	CheckStream    = "stream"
	CheckKept      = "kept"
	CheckDrained   = "drained"
	CheckWriters   = "writers"
	CheckLoss      = "loss"
)

// Plan is one run.
type Plan struct {
	Seed    uint64
	Profile Profile
	Verbose io.Writer // gets the trace as it grows, nil = nobody
}

// Result of a run.
type Result struct {
	Err       error // a *sim.Failure, nil if all checkers agreed
	Trace     *sim.Trace
	Clusters  int
	Writes    int // that were acknowledged
	Records   int // in the topics, duplicates included
	Applied   uint64
	Conflicts uint64
	Refused   uint64
	Failed    uint64
	Crashes   int
	Seeds     int    // that have ended
	Fills     int    // loads that a seed has ingested
	Upset     string // what was done to links, "" = nothing
	Lost      bool   // one cluster was given up
	Back      bool   // and has come back
	Switched  bool   // a switchover has finished
	Resumed   int    // jobs that were killed and resumed
	Splits    int    // that have ended
	Doubts    int    // Deprecated: always 0, because no link resyncs as a precaution.
	// Converged is how long after the last fault and the last write all clusters were equal.
	Converged time.Duration
	Rows      uint64
}

// Parts of a run, in simulated time.
const (
	settleLimit   = 30 * time.Second
	convergeLimit = 150 * time.Second // clocks that are 20 s apart are waited for, and a topic that was made anew is given its time
	maxOffset     = 10 * time.Second
	hotKeys       = 100
)

// site is one of the clusters.
type site struct {
	*sim.Cluster
	id      uint8
	table   *sim.Table
	faults  *sim.Faults
	topics  []*topic // by partition
	out     outgoing
	plane   *linkplane.Plane // its control plane's links
	exports *export.Client
	// has is what other clusters are known to have, by the id of the cluster: see collect.
	has map[uint8]collect.Target

	had      map[string]sim.Row // its live rows when checkKept saw them last
	mayLose  bool               // the operator has confirmed that it may lose rows
	unlinked bool               // its table is being replaced
	opened   bool               // its clients write, although it is a standby
	wrote    bool               // they have, at some time
	down     bool               // it was rolled back, and has not started again

	linkedAt  int32 // its table's partition count when the links were applied
	splitting bool

	guard *guard // nil unless the profile is Witnessed
}

type world struct {
	*sim.World
	sites []*site
	ways  []*way
	res   *Result
	seen  map[pair]stream.Position
	runs  []*run         // all that ever were
	quiet bool           // no faults of topics and calls any more
	done  bool           // no writes
	lost  *site          // a cluster that is given up, or is to be; nil = none
	ended map[pair]int32 // have confirmed that they take nothing more of it, under this count of their table
	last  int64          // see number
	model *model

	profile    Profile
	direction  links.Direction // of all links; the first cluster is their source
	copies     bool            // the links to the third cluster are one-way
	disaster   bool            // the run has one, and no failover
	failover   bool            // the run has one for certain
	switchover bool            // the run has one if it has two clusters
	struck     bool            // it has happened
	restarted  hlc.Timestamp   // when the first cluster came back from a rollback

	returned bool        // the lost cluster answers again
	jobs     []*sim.Task // all attempts of switchovers, failovers and failbacks

	witness *witness // nil unless the profile is Witnessed

	making  map[making]bool
	seedsAt time.Duration // no seed begins earlier

	pending int    // things that have to come to their end
	missing string // what the last one waits for
}

// Run runs a plan. Only one runs at a time in a process.
func Run(p Plan) *Result {
	res := &Result{}
	sim.InWorld(p.Seed, p.Verbose, func(w *sim.World) {
		x := &world{World: w, res: res, seen: map[pair]stream.Position{}, ended: map[pair]int32{}, model: newModel(), profile: p.Profile}
		x.making = map[making]bool{}
		res.Trace = w.Trace
		x.disaster = p.Seed%4 != 3
		x.failover = p.Seed%8 == 7
		x.switchover = p.Seed%16 == 11
		x.disaster = x.disaster && p.Profile != LightSplits
		if p.Profile == switchovers {
			x.disaster, x.failover = false, false
		}
		if p.Profile == standbys {
			x.disaster = false
			x.failover = true
			x.switchover = false
			x.copies = p.Seed%2 == 0
		}
		if p.Profile == fills {
			x.disaster, x.switchover = p.Seed%4 == 0, false
		}
		defer x.end()
		if p.Profile == Witnessed {
			x.disaster = false
			x.failover = false
			x.switchover = false
			x.runWitnessed()
		} else {
			x.run()
		}
		res.Err = w.Err()
	})
	return res
}

func (x *world) end() {
	for _, t := range x.jobs {
		t.Kill()
	}
	for _, s := range x.sites {
		x.res.Crashes += s.Stats.Crashes
		s.End()
	}
	for _, a := range x.runs {
		s := a.Status()
		x.res.Applied += s.Mutations
		x.res.Conflicts += s.Conflicts
		x.res.Refused += s.Refused
		x.res.Failed += s.Failed
	}
}

func (x *world) run() {
	x.open()
	if !x.await("tables", settleLimit, x.made) {
		return
	}
	x.quiet = true
	x.link()
	for _, s := range x.sites {
		x.attach(s)
	}
	before := x.Chance(0.2) || x.profile == fills // there is something to be seeded
	if before {
		x.writeAll()
	}
	if before && x.profile.splits() { // during the initial sync
		x.split(x.sites[x.Rand.IntN(len(x.sites))], func() {})
	}
	if x.profile == fills {
		if x.seedsAt = x.Now() + x.Between(2*time.Second, 6*time.Second); x.Run(x.seedsAt) != nil {
			return
		}
		x.disturbFill()
	} else if !x.await("tables that are linked", convergeLimit, x.linked) || x.Run(x.Now()+100*time.Millisecond) != nil { // what is on its way arrives
		return
	}
	x.quiet = false
	for _, w := range x.ways {
		w.upset = x.profile == fills
	}
	x.watch()
	x.watchRows()
	if x.direction != links.Both {
		x.watchWriters()
	}
	for _, s := range x.sites {
		s.faults.Start(s.Cluster)
	}
	if !before {
		x.writeAll()
	}
	x.upset()
	busy := x.Between(8*time.Second, 15*time.Second)
	if x.profile.splits() {
		x.planSplits()
	}
	if x.profile == LightSplits {
		busy /= 2
	}
	if x.disaster {
		busy += 6 * time.Second // clients write while the cluster is refilled
	}
	if x.profile == standbys {
		busy += 15 * time.Second // clients write at each new writer
	}
	if x.failover {
		busy += 8 * time.Second // a failover waits for a source that keeps sending
	}
	if x.Run(x.Now()+busy) != nil {
		return
	}
	x.settle()
}

// faults are the kinds that the clusters meet: all, but for a clock that jumps by an hour, and for those that take long to recover from.
var faults = []string{
	"loss", "delay", "duplicate", "reorder", "partition", "isolated leader", "crash", "crash of several", "crash of all", "crash of a leader",
	"restart", "pause", "pause of a leader", "slow disk", "transfer", "transfer and isolation", "move",
}

func (x *world) open() {
	clusters := 2 + x.Rand.IntN(3)/2
	if x.profile == LightSplits || x.profile == Witnessed || x.profile == switchovers || x.profile == fills {
		clusters = 2
	}
	x.direction = links.Both
	if x.profile == standbys {
		clusters, x.direction = 3, links.Standby
	}
	x.res.Clusters = clusters
	if x.disaster && clusters == 2 {
		x.direction = []links.Direction{links.Both, links.Both, links.Standby, links.OneWay}[x.Rand.IntN(4)]
	}
	counts := make([]int32, clusters)
	for i := range counts {
		counts[i] = []int32{2, 4, 8}[x.Rand.IntN(3)]
		if x.profile == LightSplits {
			counts[i] = 2 << (x.Rand.IntN(8) / 7)
		} else if x.profile == Witnessed || x.profile == switchovers || x.profile == standbys {
			counts[i] = 2
		} else if x.profile == Splits {
			counts[i] = max(2, counts[i]/2)
		}
	}
	if x.profile == fills {
		x.direction = []links.Direction{links.Standby, links.Standby, links.OneWay}[x.Rand.IntN(3)]
		counts[1] = min(counts[0], 2)
		if x.failover {
			x.direction = links.Standby
		}
	}
	for i := range clusters {
		o := sim.RandomOptions(x.World)
		o.Name = fmt.Sprintf("site %d", i+1)
		o.ID = uint8(i + 1)
		o.Nodes = 3
		o.ClockOffset = x.Between(-maxOffset, maxOffset)
		if x.profile == Witnessed || x.profile == standbys {
			// The faults are between the sites. Targets wait for a source whose clock is ahead.
			o.Nodes = 1
			o.Metas = 1
			o.ClockOffset = o.ClockOffset / 20
			o.ClockDrift = 0.0002
			o.Tick = 100 * time.Millisecond
		}
		s := &site{id: o.ID, table: &sim.Table{Name: "t", Partitions: counts[i]}, out: outgoing{generation: 1}, has: map[uint8]collect.Target{}}
		x.Trace.Printf("cluster %d: %+v, %d partitions", s.id, o, counts[i])
		s.plane = linkplane.New(s.id, func() time.Time { return time.Unix(1e9, 0).Add(x.Now()) })
		s.plane.Idle = s.refuses
		x.boot(s, o)
		s.linkedAt = counts[i]
		s.topic(counts[i] - 1)
		var kinds []string
		for _, k := range faults {
			if x.Chance(0.4) {
				kinds = append(kinds, k)
			}
		}
		if x.profile == standbys { // of one node
			kinds = []string{"delay", "reorder", "duplicate", "slow disk"}
		}
		s.faults = sim.NewFaults(x.World, kinds...)
		x.sites = append(x.sites, s)
		s.CreateTable(s.table)
	}
}

// boot starts a cluster on empty disks.
func (x *world) boot(s *site, o sim.Options) {
	s.Cluster = sim.NewCluster(x.World, o)
	s.DescribeTables(func(t *metaapi.Table) { x.describe(s, t) })
	s.CollectTombstones(func(p *sim.Process, id keys.PartitionID, origin uint8) hlc.Timestamp {
		return x.collectable(s, p, id, origin)
	})
	s.exports = s.Exports(x.fault)
}

// attach runs publishers and appliers on all present and future processes of a cluster.
func (x *world) attach(s *site) {
	s.OnStart(x.started(s))
	for _, n := range s.All() {
		if n.Process != nil {
			x.started(s)(n.Process)
		}
	}
}

// rest are the clusters that are to be equal in the end.
func (x *world) rest() []*site {
	return slices.DeleteFunc(slices.Clone(x.sites), func(s *site) bool { return s == x.lost })
}

func (x *world) await(what string, limit time.Duration, ok func() (string, bool)) bool {
	return x.Await(sim.CheckServing, limit, what, ok)
}

// made says whether every cluster has its table.
func (x *world) made() (string, bool) {
	for _, s := range x.sites {
		if s.table.ID == 0 {
			return fmt.Sprintf("cluster %d has no table", s.id), false
		}
	}
	return "", true
}

// linked says whether every way has begun.
func (x *world) linked() (string, bool) {
	for _, w := range x.ways {
		if why := x.unseeded(w); why != "" {
			return why, false
		}
	}
	for _, r := range x.runs {
		if r.proc.Dead() { // a split has crashed its node
			continue
		}
		if s := r.Status(); !r.stopped && s.State != applier.Running && s.State != applier.ClockSkew && s.State != applier.Splitting {
			return fmt.Sprintf("the applier of partition %s is %s", s.Source, s.State), false
		}
		if r.seeding != nil {
			return fmt.Sprintf("partition %s is seeded once more", r.job.Source), false
		}
	}
	return "", true
}

func (s *site) leader(partition int32) (*sim.Group, *sim.Process) {
	return s.Leader(keys.PartitionID{Table: s.table.ID, Index: partition})
}

// leaderFor is the leader of a key's partition, nil if there is none or the table is not there yet.
func (s *site) leaderFor(t *sim.Table, key []byte) (*sim.Group, *sim.Process) {
	if t.ID == 0 {
		return nil, nil
	}
	index := keys.PartitionOf(keys.RouteHash(key), t.Partitions)
	g, proc := s.Leader(keys.PartitionID{Table: t.ID, Index: index})
	if g == nil && s.splitting { // a parent takes its child's writes until it splits
		g, proc = s.Leader(keys.PartitionID{Table: t.ID, Index: keys.ParentOf(index, t.Partitions)})
	}
	if g == nil || !g.Owner().Owns(keys.RouteHash(key)) {
		return nil, nil
	}
	return g, proc
}

// source is a partition of a cluster, as the others name it.
func (s *site) source(partition int32) stream.PartitionOf {
	return stream.PartitionOf{Cluster: s.id, Table: s.table.ID, Partition: partition}
}

func (s *site) shapeTo(target *site) position.Shape {
	return position.Shape{Sources: s.table.Partitions, Targets: target.table.Partitions}
}

// pair is a partition of one cluster and a partition of another one that its rows go to.
type pair struct {
	*way
	source stream.PartitionOf
	holder int32
}

// pairs of all ways that connect clusters which are to be equal in the end.
func (x *world) pairs() (out []pair) {
	for _, w := range x.ways {
		if x.lost == nil || w.from != x.lost && w.to != x.lost {
			out = append(out, w.pairs()...)
		}
	}
	return out
}

func (w *way) pairs() (out []pair) {
	for p := range w.from.table.Partitions {
		for _, q := range w.from.shapeTo(w.to).Holders(p) {
			out = append(out, pair{w, w.from.source(p), q})
		}
	}
	return out
}

// watchEvery is the time between two looks at positions.
const watchEvery = 50 * time.Millisecond

// watch sees to it that no position goes back, but by a seed, and that nothing leads on from the end of a stream.
func (x *world) watch() {
	for _, w := range x.ways {
		for _, p := range w.pairs() {
			x.look(p)
		}
	}
	x.After(watchEvery, x.watch)
}

func (x *world) look(p pair) {
	g, _ := p.to.leader(p.holder)
	if g == nil {
		return
	}
	at, _, known := g.Position(p.source)
	if last := x.seen[p]; at.Compare(last) < 0 && !p.upset {
		x.Fail(CheckStream, "partition %d of cluster %d stood at %s of partition %s and stands at %s now", p.holder, p.to.id, last, p.source, at)
	}
	if _, serving := g.Serving(); x.hasEnded(p) && serving && known && !at.Ended() {
		x.Fail(CheckStream, "partition %d of cluster %d takes what partition %s sends, which was given up: it stands at %s", p.holder, p.to.id, p.source, at)
	}
	x.seen[p] = at
}

func (x *world) writeAll() {
	for _, s := range x.sites {
		x.After(x.Between(0, time.Second), func() { x.write(s) })
	}
}

// write is a client of a cluster: it puts, with and without a time to live, and deletes.
func (x *world) write(s *site) {
	if x.done {
		return
	}
	pause := x.Between(2*time.Millisecond, 40*time.Millisecond)
	if s.guard != nil {
		pause *= 8
	} else if x.profile == standbys { // later writes would hide a row that differs
		pause *= 6
	}
	x.After(pause, func() { x.write(s) })
	hashKey := fmt.Appendf(nil, "hot%d", x.Rand.IntN(hotKeys))
	if x.disaster && x.Chance(0.2) || x.profile == fills && x.Chance(0.4) { // most of these are written once: nothing excuses their loss
		hashKey = fmt.Appendf(nil, "cold%d", x.Rand.IntN(10*hotKeys))
	}
	m := mutation.Mutation{Op: mutation.OpPut, Key: keys.Encode(hashKey, []byte("s")), Value: fmt.Appendf(nil, "%d.%d", s.id, x.res.Writes)}
	g, proc := s.leaderFor(s.table, m.Key)
	if g == nil || s.unlinked || x.direction != links.Both && !s.plane.Writer() && !s.opened || s.guard != nil && !s.guard.mayWrite() {
		return
	}
	switch x.Rand.IntN(10) {
	case 0, 1:
		m.Op, m.Value = mutation.OpDelete, nil
	case 2, 3:
		m.ExpireTS = keys.ExpiryNow(proc.Node().Wall()) + 1 + uint32(x.Rand.IntN(30))
	}
	x.model.begin(&m)
	proc.Do(func() {
		g.Propose(&sim.Write{RouteKey: hashKey, Mutations: []mutation.Mutation{m}, Done: func(r sim.WriteResult) {
			if r.Err == nil && (s.guard == nil || s.guard.acknowledges(proc)) {
				x.res.Writes++
				x.After(0, func() { proc.Do(func() { x.model.note(s, g, &m) }) })
			}
		}})
	})
}

// settle takes the faults away, ends the writes, and waits until every partition has what the others have written.
func (x *world) settle() {
	x.Trace.Printf("no faults and no writes from here on")
	x.done, x.quiet = true, true
	for _, s := range x.sites {
		s.faults.Stop()
		if !x.struck || s != x.sites[0] { // the disaster ends in its own time
			s.Heal()
		}
	}
	if !x.await("links that are as they should be", convergeLimit, x.mended) {
		return
	}
	for _, s := range x.rest() {
		if !x.await("service after the last fault", settleLimit, func() (string, bool) { return s.Serving(s.table) }) {
			return
		}
	}
	began := x.Now()
	// A seed that ends may call for others, and a write that waits for a slow disk is not in the log yet. So a
	// round counts only if neither has ended during it.
	for seeds, writes := -1, -1; seeds != x.res.Seeds || writes != x.res.Writes; {
		seeds, writes = x.res.Seeds, x.res.Writes
		if !x.catchUp() {
			return
		}
	}
	x.res.Converged = x.Now() - began
	x.compare()
}

// catchUp waits until every partition has what the others have logged so far.
func (x *world) catchUp() bool {
	ends := map[stream.PartitionOf]uint64{}
	ready := x.await("the ends of all logs", settleLimit, func() (string, bool) {
		for _, s := range x.rest() {
			for p := range s.table.Partitions {
				if g, _ := s.leader(p); g != nil && ends[s.source(p)] == 0 {
					ends[s.source(p)] = g.Status().LastIndex
				}
			}
		}
		for _, p := range x.pairs() {
			if ends[p.source] == 0 {
				return fmt.Sprintf("partition %s is not served", p.source), false
			}
		}
		return "", true
	})
	return ready && x.Await(CheckConverged, convergeLimit, "what was written to be everywhere", func() (string, bool) {
		if why, ok := x.mended(); !ok {
			return why, false
		}
		return x.arrived(ends)
	})
}

// arrived says whether every holder has the logs up to some index.
func (x *world) arrived(ends map[stream.PartitionOf]uint64) (string, bool) {
	for _, p := range x.pairs() {
		g, _ := p.to.leader(p.holder)
		if g == nil {
			return fmt.Sprintf("partition %d of cluster %d is not served", p.holder, p.to.id), false
		}
		if at, _, _ := g.Position(p.source); at.Generation != p.from.out.generation || at.Index < ends[p.source] {
			return fmt.Sprintf("partition %d of cluster %d has %s of partition %s, want entry %d; %s", p.holder, p.to.id, at, p.source, ends[p.source], x.states()), false
		}
		// After a rollback an index may be one of the lost history.
		if _, closed, _ := g.Position(p.source); p.from == x.sites[0] && closed < x.restarted {
			return fmt.Sprintf("cluster %d has nothing new of partition %s; %s", p.to.id, p.source, x.states()), false
		}
	}
	return "", true
}

// states are those of some of the appliers that do not run.
func (x *world) states() (text string) {
	n := 0
	for _, a := range slices.Backward(x.runs) {
		if s := a.Status(); s.State != applier.Running && n < 4 {
			text += fmt.Sprintf("%s: %s, %s; ", s.Source, s.State, s.Why)
			n++
		}
	}
	return text
}

// compare compares what all clusters hold, at a moment before the first and behind the last time to live.
func (x *world) compare() {
	for _, s := range x.rest() {
		x.checkKept(s)
	}
	one := x.rest()[0]
	for _, at := range []uint32{1, keys.ExpiryNow(one.All()[0].Wall()), 1 << 31} {
		first, err := one.Digest(one.table, at)
		for _, s := range x.rest()[1:] {
			other, oerr := s.Digest(s.table, at)
			switch {
			case err != nil || oerr != nil:
				x.Fail(CheckConverged, "read the rows: %v, %v", err, oerr)
				return
			case other != first:
				x.Fail(CheckConverged, "clusters %d and %d differ at %d: %v and %v\n%s", one.id, s.id, at, first, other, differences(one, s))
				return
			}
		}
		x.res.Rows = max(x.res.Rows, first.Rows)
	}
	x.checkModel(one)
}

func differences(one, s *site) (text string) {
	a, err := one.Rows(one.table)
	b, berr := s.Rows(s.table)
	if err != nil || berr != nil {
		return fmt.Sprint(err, berr)
	}
	all := maps.Clone(a)
	maps.Copy(all, b)
	for _, key := range slices.Sorted(maps.Keys(all)) {
		if a[key] != b[key] {
			text += fmt.Sprintf("  %q: %s in cluster %d, %s in cluster %d\n", key, a[key], one.id, b[key], s.id)
		}
	}
	return text
}

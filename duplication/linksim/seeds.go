package linksim

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/sim"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/collect"
	"github.com/pegasuskv/pegasus/duplication/seed"
)

// fault is what becomes of a request to another cluster's nodes, or of its answer.
func (x *world) fault() sim.Way {
	if x.quiet {
		return sim.Way{}
	}
	way := sim.Way{Lost: x.Chance(0.01)}
	if x.Chance(0.02) {
		way.Delay = x.Between(0, 5*time.Second)
	}
	return way
}

// keepSeed begins the seed that an applier waits for, and ends one that it does not wait for any more.
func (as *appliers) keepSeed(w *way, r *run, wanted bool) {
	switch {
	case !wanted && r.seeding != nil:
		r.seeding()
	case wanted && r.seeding == nil && !as.proc.Node().Steady().Before(r.seedAt) && as.x.Now() >= as.x.seedsAt && !as.fillsHolderOf(r):
		as.proc.Go(func(t *sim.Task) { as.seed(t, w, r) })
	}
}

// fillsHolderOf reports whether a seed had better wait for another one that may bring its rows. A seed.Scheduler always
// waits. A former leader's seed does not.
func (as *appliers) fillsHolderOf(r *run) bool {
	j := &r.job
	same := func(o *run) bool {
		return o.seeding != nil && o.proc == r.proc && o.job.Shape.Runner(o.job.Source.Partition) == j.Shape.Runner(j.Source.Partition)
	}
	return as.x.profile == fills && slices.ContainsFunc(as.x.runs, same) && as.x.Chance(0.98)
}

// siblingsOf returns seed.Options.Siblings. Unlike those of a seed.Scheduler, they may begin meanwhile.
func (as *appliers) siblingsOf(r *run) iter.Seq2[int32, bool] {
	return func(yield func(int32, bool) bool) {
		for _, o := range slices.Clone(as.x.runs) {
			source, j := o.job.Source, &r.job
			source.Partition = j.Source.Partition
			sibling := o != r && o.proc == r.proc && source == j.Source && o.job.Shape == j.Shape &&
				j.Shape.Runner(o.job.Source.Partition) == j.Shape.Runner(j.Source.Partition)
			if status := o.Status(); sibling && !o.stopped && o.job.Seed == j.Seed && status.WantsSeed(as.proc.Node().Steady()) &&
				!yield(o.job.Source.Partition, status.State == applier.Regression) {
				return
			}
		}
	}
}

// seedSettle is how long an applier may take to go on from a seed that has ended.
const seedSettle = 12 * time.Second

func (as *appliers) seed(t *sim.Task, w *way, r *run) {
	x, j := as.x, &r.job
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	r.seeding = cancel
	opts := seed.Options{
		Source: w.from.exports, Target: w.to.exports, Of: j.Source, Sources: j.Shape.Sources, Stream: streamName, Table: j.Table, Targets: j.Shape.Targets,
		Existing: seed.Merge, Yield: j.Yield, Number: j.Seed, InTurn: true, Clock: as.proc.Node().Wall,
		OneWay: x.way(w.to.id, w.from) == nil, Withdrawn: j.Withdrawn, Resolution: j.Resolution, Forked: r.Status().State == applier.Regression,
		Renew: func(_ context.Context, above uint32) error { x.renew(w.from, above); return nil },
	}
	opts.Siblings, opts.Shared = as.siblingsOf(r), &as.digests
	if x.profile == fills {
		opts.Loads = simLoads{x, w, as.proc, t}
	}
	for _, o := range x.sites {
		if o != w.from && o != w.to {
			opts.Keep = append(opts.Keep, o.id)
		}
	}
	result, err := seed.Run(ctx, opts)
	if as.proc.Dead() {
		return
	}
	r.seeding, r.seedAt = nil, as.proc.Node().Steady().Add(seedSettle)
	if errors.Is(err, seed.ErrDiverged) {
		x.diverged(w)
	}
	if err != nil {
		r.seedAt = as.proc.Node().Steady().Add(x.Between(100*time.Millisecond, 2*time.Second))
		x.Trace.Printf("node %d: seed of partition %s at cluster %d: %v", as.proc.Node().ID, j.Source, w.to.id, err)
		return
	}
	x.res.Seeds++
	x.Trace.Printf("node %d: partition %s is seeded at cluster %d: %s, at %s", as.proc.Node().ID, j.Source, w.to.id, result.Progress, result.Position)
	r.Recheck()
}

// head asks a cluster for the header of a partition, for some seconds at most.
func (x *world) head(s *site, partition export.Partition) (*export.Header, error) {
	ctx, cancel := context.WithCancel(context.Background())
	x.After(5*time.Second, cancel)
	return export.Head(ctx, s.exports, partition)
}

// Times of the collection of tombstones.
const (
	sweepEvery = 200 * time.Millisecond
	askEvery   = 3 * time.Second
)

// sweep removes tombstones that nobody needs any more (S3). In the end all rows are compared, so that nothing is removed then.
func (x *world) sweep(p *sim.Process) {
	if !x.quiet {
		p.Sweep()
	}
}

// ask learns what those have that a cluster ships to.
func (x *world) ask(t *sim.Task, s *site) {
	for t.Sleep(x.Between(0, askEvery)) {
		for _, w := range x.ways {
			peer := w.to
			if x.copies && w.to == s && x.way(s.id, w.from) == nil {
				peer = w.from
			} else if w.from != s || w.removed {
				continue
			}
			if heads := x.heads(peer); heads != nil && x.hear(s, peer) {
				s.has[peer.id] = heads
			}
		}
	}
}

// hear stands for the wait of a collect.Collector until its control plane has heard a peer.
func (x *world) hear(s, peer *site) bool {
	if len(x.sites) < 3 {
		return true
	}
	reached := x.answers(s) && x.answers(peer)
	if reached {
		x.store(s, func() { s.plane.Ask(peer.plane) })
	}
	return reached
}

// heads says where the partitions of a cluster stand, nil if not all can be asked.
func (x *world) heads(s *site) collect.Target {
	heads, known := make(collect.Target, s.table.Partitions), 0
	for _, n := range s.All() {
		list, err := s.exports.Heads(context.Background(), n.ClientAddr(), export.HeadsQuery{Table: s.table.ID})
		if err != nil {
			return nil
		}
		for _, h := range list {
			if int(h.Partitions) != len(heads) { // as direct.Cluster.Heads
				return nil
			}
			if heads[h.Partition].Version == 0 {
				known++
			}
			heads[h.Partition] = h
		}
	}
	if known < len(heads) {
		return nil
	}
	return heads
}

// collectable is up to where tombstones may go in a partition that a process of a cluster leads.
func (x *world) collectable(s *site, p *sim.Process, id keys.PartitionID, origin uint8) hlc.Timestamp {
	tables, groups := p.Tables(), p.Groups()
	t := slices.IndexFunc(tables, func(t metaapi.Table) bool { return t.ID == id.Table })
	g := slices.IndexFunc(groups, func(g *sim.Group) bool { return g.ID().Partition == id })
	if t < 0 || g < 0 || s.unlinked {
		return 0
	}
	if s.wrote && s.out.removed { // a table without links keeps its tombstones, and a standby's deletes have no other record
		return 0
	}
	for _, in := range tables[t].Inbound { // as a collect.Collector
		if k := s.plane.Named(linkName(s, x.sites[in.Cluster-1])); k != nil && in.Seed < k.SyncID {
			return 0
		}
	}
	here, err := collect.Of(&tables[t], id.Index, groups[g].Positions(), groups[g].Seeds(), p.Node().Wall())
	if err != nil {
		x.Fail(CheckStream, "%v", err)
		return 0
	}
	here.Partitions = groups[g].Owner().Count
	var targets, sources []collect.Target
	for _, w := range x.ways {
		if w.from == s && !s.out.removed {
			targets = append(targets, s.has[w.to.id])
		} else if w.to == s && x.way(s.id, w.from) == nil {
			sources = append(sources, s.has[w.from.id])
		}
	}
	return min(collect.Bound(here, targets, origin), collect.Relayed(here, sources, origin))
}

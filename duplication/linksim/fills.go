package linksim

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/sim"
	"github.com/pegasuskv/pegasus/duplication/internal/syncfiles"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/rules/fill"
)

// In the profile fills, the source has rows before its target is synced, and all faults begin with that sync. The
// sync's rules, the maker of its files and the replicas are the product's. This file stands for package load's Driver,
// and for the nodes' copying of files, which run on goroutines.

// disturbFill schedules one thing that meets the first sync.
func (x *world) disturbFill() {
	source := x.sites[0]
	target := x.sites[1]
	w := x.ways[0]
	x.later(x.Between(0, 3*time.Second), func() {
		switch n := x.Rand.IntN(5); {
		case x.lost != nil || x.struck || x.quiet || w.held():
		case n == 0:
			x.split(source, func() {})
		case n == 1:
			x.split(target, func() {})
		case n < 4 && x.direction == links.Standby && !x.disaster: // as after a removal of the link; the rows then go to the source
			x.res.Upset += "open the target, "
			target.opened, target.wrote = true, true
			target.Described()
			x.later(x.Between(time.Second, 3*time.Second), func() {
				target.opened = false
				target.Described()
			})
		}
	})
}

// simLoads implements fill.Loads for one attempt of a sync.
type simLoads struct {
	x    *world
	way  *way
	proc *sim.Process
	task *sim.Task
}

// step may crash a node at a step of a load.
func (l simLoads) step(name string, n *sim.Node) {
	if x := l.x; !x.quiet && x.Chance(0.04) {
		x.Trace.Printf("node %d of cluster %d crashes at the step %s of a load", n.ID, l.way.to.id, name)
		x.After(x.Between(0, 5*time.Millisecond), n.Crash)
		x.later(x.Between(100*time.Millisecond, 2*time.Second), n.Start)
	}
}

// await polls until ready returns true.
func (l simLoads) await(ctx context.Context, ready func() bool) error {
	for !ready() {
		if !l.task.Sleep(20*time.Millisecond) || ctx.Err() != nil {
			return errKilled
		}
	}
	return nil
}

// propose has the leader on this process carry out a step.
func (l simLoads) propose(ctx context.Context, name string, p keys.PartitionID, do func(*sim.Group, func(load.State, error))) (s load.State, err error) {
	g, answered := l.proc.Host().Group(p), false
	if g == nil {
		return s, errNoAnswer
	}
	l.step(name, l.proc.Node())
	do(g, func(got load.State, failed error) {
		s = got
		err = failed
		answered = true
	})
	l.proc.Kick()
	if killed := l.await(ctx, func() bool { return answered }); killed != nil {
		return load.State{}, killed
	}
	l.x.Trace.Printf("node %d: step %s of load %s in partition %s: %s, %v", l.proc.Node().ID, name, s.ID, p, s.Phase, err)
	return s, err
}

func (l simLoads) Stage(ctx context.Context, p keys.PartitionID, id string, o *fill.Order, _ func(int64)) (string, error) {
	s, err := l.propose(ctx, "start", p, func(g *sim.Group, done func(load.State, error)) { g.StartLoad(load.State{ID: id, Sync: true}, done) })
	if err != nil || s.Phase != load.Started {
		return s.Sum, err
	}
	if !s.Made || l.way.to.holders(p, &s) == 0 {
		files, err := l.make(ctx, p, s, o)
		if err == nil {
			s, err = l.propose(ctx, "made", p, func(g *sim.Group, done func(load.State, error)) { g.MadeLoad(s, files, done) })
		}
		if err != nil {
			return "", err
		}
	}
	until := l.x.Now() + 5*time.Second
	if err := l.await(ctx, func() bool { return l.way.to.holders(p, &s) > 1 || l.x.Now() > until }); err != nil || l.x.Now() > until {
		return "", cmp.Or(err, load.ErrMissing)
	}
	s, err = l.propose(ctx, "seal", p, func(g *sim.Group, done func(load.State, error)) { g.SealLoad(id, 0, done) })
	return s.Sum, err
}

func (l simLoads) Ingest(ctx context.Context, p keys.PartitionID, id string) error {
	s, err := load.State{}, sim.ErrBusy
	for errors.Is(err, sim.ErrBusy) && l.task.Sleep(l.x.Between(0, 50*time.Millisecond)) {
		s, err = l.propose(ctx, "ingest", p, func(g *sim.Group, done func(load.State, error)) { g.IngestLoad(id, 0, done) })
	}
	if err == nil && s.Phase != load.Ingested && s.Phase != load.Ended {
		return load.ErrRestarted
	} else if err == nil {
		l.x.res.Fills++
	}
	return err
}

// making identifies the files that a process makes.
type making struct {
	proc      *sim.Process
	partition keys.PartitionID
}

// make has any replica make the files. It continues there if the sync's attempt ends.
func (l simLoads) make(ctx context.Context, p keys.PartitionID, s load.State, o *fill.Order) (files load.Files, err error) {
	x, nodes := l.x, l.way.to.All()
	n := nodes[x.Rand.IntN(len(nodes))]
	proc := n.Process
	g := n.Group(p)
	ended := false
	if g == nil || x.making[making{proc, p}] {
		return files, errNoAnswer
	} else if known, _ := g.Load(s.ID); !known.SameStart(&s) {
		return files, load.ErrUnknown
	}
	x.making[making{proc, p}] = true
	order := load.Order{Load: s.ID, Partition: p, Partitions: l.way.to.table.Partitions, Started: s.Index}
	proc.Do(func() {
		proc.Go(func(t *sim.Task) {
			m := syncfiles.Maker{
				Rows: l.way.from.exports.Rows, Stage: slowStage{g, l, t, n}, Load: order, Order: o, Progress: func(int64) {},
				Pace:      func(context.Context, int, time.Duration) error { return nil },
				FileBytes: 1 + x.Rand.Uint64N(1000), RoundBytes: 4 + x.Rand.Int64N(4000),
			}
			files, err = m.Make(context.Background())
			ended, x.making[making{proc, p}] = true, false
		})
	})
	if killed := l.await(ctx, func() bool { return ended || proc.Dead() }); killed != nil || !ended {
		return load.Files{}, cmp.Or(killed, errNoAnswer)
	}
	return files, err
}

// slowStage lets time pass before the notes of each file.
type slowStage struct {
	*sim.Group
	loads simLoads
	task  *sim.Task
	node  *sim.Node
}

func (s slowStage) SaveNotes(id string, notes []byte) error {
	s.loads.step("file", s.node)
	if !s.task.Sleep(s.loads.x.Between(0, 400*time.Millisecond)) {
		return errKilled
	}
	return s.Group.SaveNotes(id, notes)
}

// holders counts the running replicas that have all files of a load.
func (s *site) holders(p keys.PartitionID, l *load.State) (count int) {
	for _, n := range s.All() {
		if g := n.Group(p); g != nil {
			if missing, err := g.Missing(l.ID, l.Files); err == nil && len(missing) == 0 {
				count++
			}
		}
	}
	return count
}

// tendLoads copies the files that the replicas of a process lack, and ends the loads that all members have ingested.
func (x *world) tendLoads(s *site, proc *sim.Process) {
	proc.Host().EachLoading(func(g *sim.Group) {
		p := g.ID().Partition
		l, lacking := g.LackingLoad()
		if !lacking {
			l, _ = g.ActiveLoad()
		}
		missing, _ := g.Missing(l.ID, l.Files)
		for _, f := range missing {
			if err := s.copyFile(g, l.ID, f); errors.Is(err, load.ErrMissing) && lacking {
				g.GiveUpLoad(err)
			}
		}
		l, ingested := g.IngestedLoad()
		behind := func(n *sim.Node) bool {
			if other := n.Group(p); other != nil {
				known, _ := other.Load(l.ID)
				return known.Phase != load.Ingested
			}
			return !n.Up()
		}
		if _, serving := g.Serving(); ingested && serving && !slices.ContainsFunc(s.All(), behind) {
			g.EndLoad(l.ID, func(load.State, error) {})
		}
	})
}

// copyFile returns load.ErrMissing if all nodes run, and none has the file.
func (s *site) copyFile(to *sim.Group, id string, f load.File) error {
	data, err := make([]byte, f.Bytes), fmt.Errorf("file %s: %w", f.XXH64, load.ErrMissing)
	for _, n := range s.All() {
		if from := n.Group(to.ID().Partition); !n.Up() {
			err = errNoAnswer
		} else if from != nil {
			if _, failed := from.ReadStaged(id, f.XXH64, 0, data); failed == nil {
				return to.StageFile(id, f, bytes.NewReader(data))
			}
		}
	}
	return err
}

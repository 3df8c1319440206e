package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
)

const (
	partitionCount   = 3
	rowsPerPartition = 10
	clusterID        = 7
)

var errUnreachable = errors.New("unreachable")

// table implements Nodes for partitions on nodes 1 to 3. It follows the state rules of package
// replica (loadset.go), which test/loads checks on real replicas.
type table struct {
	mu    sync.Mutex // guards what follows
	parts [partitionCount]partition
	// before and after run around each call. An error replaces the reply.
	before, after func(p *partition, node keys.NodeID, q *Query) error
}

type partition struct {
	state          State // a partition knows one load
	leader, routed keys.NodeID
	stamped        hlc.Timestamp
	index          uint64
	staged         bool // the members have the files
	makers         []keys.NodeID
	ingests        int
}

func (f *table) Leaders(int32) (leaders []keys.NodeID, _ error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range f.parts {
		leaders = append(leaders, f.parts[i].routed)
	}
	return leaders, nil
}

func (f *table) Ask(_ context.Context, node keys.NodeID, q *Query) (*Reply, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p, reply := &f.parts[q.Partition.Index], &Reply{Members: []keys.NodeID{1, 2, 3}}
	var err error
	if f.before != nil {
		err = f.before(p, node, q)
	}
	switch {
	case err != nil, q.Step == Look:
	case q.Step == Make:
		p.makers, p.staged = append(p.makers, node), true
		reply.Making = &Making{Done: true, Result: Files{Rows: rowsPerPartition}}
	case node != p.leader:
		err = errors.New("not the leader")
	default:
		err = p.apply(q.Step, q.Load)
	}
	if node == p.leader {
		reply.Clock = max(p.stamped, hlc.Of(time.Now()))
	}
	if p.state.ID == q.Load.ID {
		reply.Load = p.state
	}
	if p.state.Made && !p.staged {
		reply.Missing, reply.FilesLost = 1, true
	}
	if err == nil && f.after != nil {
		err = f.after(p, node, q)
	}
	if errors.Is(err, errUnreachable) {
		return nil, err
	}
	reply.SetError(err)
	return reply, nil
}

func (p *partition) apply(step Step, want State) error {
	s := &p.state
	p.index++
	switch known := s.ID == want.ID; {
	case step == Start:
		return p.start(want)
	case step == Cancel && !known:
	case !known:
		return ErrLost
	case step == Cancel && s.Phase.Active() && s.ByReference:
		s.Phase = Forgone
	case step == Cancel && s.Phase.Active():
		*s = State{}
	case step == Cancel && s.Phase != Forgone:
		return fmt.Errorf("the load is %s", s.Phase)
	case s.Phase == Overrun:
		return ErrOverrun
	case step == Ingest && s.Phase == Sealed:
		s.Phase, s.Decided = Ingested, want.Decided
		p.ingests++
	case s.Phase != Started:
	case step == Ingest:
		return ErrUnsealed
	case step == Made && s.SameStart(&want):
		s.Made, s.Rows = true, want.Rows
	case step == Seal && s.Made && s.Timetag == want.Timetag:
		s.Phase = Sealed
	default:
		return ErrRestarted
	}
	return nil
}

func (p *partition) start(want State) error {
	s, at := &p.state, want.Timetag.Timestamp()
	known := s.ID == want.ID
	if !want.ByReference && want.Timetag != 0 && p.stamped >= at &&
		(!known || s.Phase == Started && s.Timetag != want.Timetag) {
		return &LateError{Newest: p.stamped}
	}
	p.stamped = max(p.stamped, at)
	switch {
	case !known && s.Phase.Active():
		return ErrOther
	case !known, s.ByReference && s.Phase == Overrun:
		*s = want
		s.Phase, s.Index = Started, p.index
	case s.Phase == Overrun:
		return ErrOverrun
	case s.Phase == Started && want.Timetag > s.Timetag:
		s.Timetag, s.Made, s.Rows = want.Timetag, false, 0
	}
	return nil
}

// scenario is a Driver on a fake table, in virtual time.
type scenario struct {
	*testing.T
	*table
	ctx context.Context
	d   *Driver
}

func run(t *testing.T, name string, body func(s scenario)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := new(table)
			for i := range f.parts {
				f.parts[i] = partition{leader: 1, routed: 1}
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			body(scenario{t, f, ctx, &Driver{Nodes: f, Load: "l", Cluster: clusterID, From: "file:///set"}})
		})
	})
}

func (s scenario) want(err, want error) {
	s.Helper()
	if !errors.Is(err, want) {
		s.Fatalf("got %v, want %v", err, want)
	}
	if want != context.DeadlineExceeded && s.ctx.Err() != nil {
		s.Fatalf("%v was retried until the deadline", err)
	}
}

func (s scenario) wantPhases(want ...Phase) {
	s.Helper()
	var got []Phase
	for _, p := range s.parts {
		got = append(got, p.state.Phase)
	}
	if !slices.Equal(got, want) {
		s.Fatalf("phases %q, want %q", got, want)
	}
}

func (s scenario) start() error {
	_, err := s.d.Start(s.ctx, false, 100)
	return err
}

func (s scenario) make() error {
	rows, err := s.d.Make(s.ctx, "kind", nil, func(int64, int64, string) {})
	if err == nil && rows != partitionCount*rowsPerPartition {
		s.Errorf("Make counts %d rows", rows)
	}
	return err
}

func (s scenario) seal() error   { return s.d.Seal(s.ctx) }
func (s scenario) ingest() error { return s.d.Ingest(s.ctx, 42) }

func (s scenario) do(steps ...func() error) {
	s.Helper()
	for _, step := range steps {
		s.want(step(), nil)
	}
}

// wantIngested checks load.L1 and load.L3.
func (s scenario) wantIngested() {
	s.Helper()
	s.wantPhases(Ingested, Ingested, Ingested)
	for i, p := range s.parts {
		if p.ingests != 1 || p.state.Timetag != s.parts[0].state.Timetag || p.state.Decided != 42 {
			s.Errorf("partition %d: %+v; partition 0 has timetag %s", i, p, s.parts[0].state.Timetag)
		}
	}
}

// onceAt returns a hook that runs fn at the first call of a step in partition 1.
func onceAt(step Step, fn func(p *partition) error) func(*partition, keys.NodeID, *Query) error {
	done := false
	return func(p *partition, _ keys.NodeID, q *Query) error {
		if done || q.Step != step || q.Partition.Index != 1 {
			return nil
		}
		done = true
		return fn(p)
	}
}

func TestEveryStepCanBeRepeated(t *testing.T) {
	run(t, "twice", func(s scenario) {
		s.do(s.start, s.start, s.make, s.make, s.seal, s.seal, s.ingest, s.ingest)
		s.wantIngested()
		for i, p := range s.parts {
			if len(p.makers) != 1 || p.makers[0] == p.leader {
				s.Errorf("partition %d: files made by %v, want one follower", i, p.makers)
			}
		}
	})
}

func TestLoadSurvivesFaultsAtEachStep(t *testing.T) {
	for _, step := range []Step{Look, Start, Make, Made, Seal, Ingest} {
		run(t, "leader change at "+string(step), func(s scenario) {
			s.before = onceAt(step, func(p *partition) error {
				p.leader = 2 // the route is stale, then unknown, then right
				reroute := func(node keys.NodeID) func() {
					return func() {
						s.mu.Lock()
						defer s.mu.Unlock()
						p.routed = node
					}
				}
				time.AfterFunc(time.Second, reroute(0))
				time.AfterFunc(2*time.Second, reroute(2))
				return nil
			})
			s.do(s.start, s.make, s.seal, s.ingest)
			s.wantIngested()
		})
		run(t, "lost reply to "+string(step), func(s scenario) {
			s.after = onceAt(step, func(*partition) error { return errUnreachable })
			s.do(s.start, s.make, s.seal, s.ingest)
			s.wantIngested()
		})
	}
}

func TestFormerLeaderIsNotBelieved(t *testing.T) {
	run(t, "clock", func(s scenario) {
		s.parts[1].leader = 2
		_, err := s.d.Clock(s.ctx)
		s.want(err, context.DeadlineExceeded)
	})
}

func TestStartAgreesOnOneTimetag(t *testing.T) {
	check := func(s scenario, above hlc.Timestamp) {
		tag, err := s.d.Start(s.ctx, false, 100)
		s.want(err, nil)
		if tag.Timestamp() <= above || tag.Cluster() != clusterID {
			s.Errorf("timetag %s, want one of cluster %d above %s", tag, clusterID, above)
		}
		for i, p := range s.parts {
			if p.state.Timetag != tag || p.state.From != s.d.From || p.state.MaxTouchedBytes != 100 {
				s.Errorf("partition %d has %+v, want timetag %s", i, p.state, tag)
			}
		}
	}
	run(t, "one clock is ahead", func(s scenario) {
		s.parts[2].stamped = hlc.Of(time.Now().Add(time.Hour))
		check(s, s.parts[2].stamped)
	})
	run(t, "a write overtakes the start", func(s scenario) {
		write := hlc.Of(time.Now().Add(time.Second))
		s.before = onceAt(Start, func(p *partition) error { p.stamped = write; return nil })
		check(s, write)
	})
	run(t, "rows keep their own", func(s scenario) {
		_, err := s.d.Start(s.ctx, true, 0)
		s.want(err, nil)
		s.do(s.make, s.seal, s.ingest)
		if s.wantIngested(); s.parts[0].state.Timetag != 0 {
			s.Errorf("timetag %s, want none", s.parts[0].state.Timetag)
		}
	})
	run(t, "another load is active", func(s scenario) {
		s.parts[1].state = State{ID: "other", Phase: Sealed}
		s.want(s.start(), ErrOther)
		s.want(s.d.Cancel(s.ctx), nil)
		s.wantPhases("", Sealed, "")
	})
}

// An earlier driver may restart the load in some partitions, which must not break load.L1.
func TestDifferingTimetags(t *testing.T) {
	restart := func(p *partition) error {
		return p.start(State{ID: "l", Timetag: hlc.NewTimetag(p.stamped+1, clusterID, false)})
	}
	run(t, "before the seal", func(s scenario) {
		s.before = onceAt(Made, restart)
		s.do(s.start, s.make)
		if makers := s.parts[1].makers; len(makers) != 2 {
			s.Errorf("files made by %v, want them made again for the new timetag", makers)
		}
		s.want(s.seal(), ErrRestarted)
		s.wantPhases(Started, Started, Started)
		s.do(s.start, s.make, s.seal, s.ingest)
		s.wantIngested()
	})
	run(t, "during the seal", func(s scenario) {
		s.before = onceAt(Seal, restart)
		s.do(s.start, s.make)
		s.want(s.seal(), ErrRestarted)
		s.wantPhases(Sealed, Started, Sealed)
		s.want(s.seal(), ErrRefused)
	})
}

func TestOverrun(t *testing.T) {
	overrun := func(p *partition) error { p.state.Phase = Overrun; return nil }
	for _, step := range []Step{Look, Made, Seal} {
		run(t, "at "+string(step), func(s scenario) {
			s.do(s.start)
			s.before = onceAt(step, overrun)
			err := s.make()
			if step == Seal {
				s.want(err, nil)
				err = s.seal()
			}
			s.want(err, ErrOverrun)
			s.want(s.d.Cancel(s.ctx), nil)
			s.wantPhases("", "", "")
		})
	}
	run(t, "a load by reference starts over", func(s scenario) {
		past := hlc.NewTimetag(1, clusterID+1, false)
		follow := func() error { return s.d.Follow(s.ctx, past, 100) }
		s.before = onceAt(Made, overrun)
		s.do(follow)
		s.want(s.make(), ErrOverrun)
		s.do(follow, s.make, s.seal, s.ingest)
		if s.wantIngested(); s.parts[1].state.Timetag != past || !s.parts[1].state.ByReference {
			s.Errorf("%+v, want a load by reference with timetag %s", s.parts[1].state, past)
		}
	})
}

func TestStaging(t *testing.T) {
	run(t, "lost files are made again", func(s scenario) {
		s.after = onceAt(Made, func(p *partition) error { p.staged = false; return nil })
		s.do(s.start, s.make)
		if p := s.parts[1]; !p.staged || len(p.makers) != 2 {
			s.Errorf("staged: %t, made by %v", p.staged, p.makers)
		}
	})
	run(t, "refused input is not retried", func(s scenario) {
		s.before = onceAt(Make, func(*partition) error { return ErrRefused })
		s.do(s.start)
		s.want(s.make(), ErrRefused)
	})
	run(t, "a dead minority is left behind", func(s scenario) {
		s.before = func(_ *partition, node keys.NodeID, _ *Query) error {
			return map[keys.NodeID]error{2: errUnreachable}[node]
		}
		s.do(s.start, s.make, s.seal, s.ingest)
		s.wantIngested()
	})
	run(t, "a majority must have the files", func(s scenario) {
		s.before = func(p *partition, node keys.NodeID, _ *Query) error {
			if p.state.Made && node != p.leader {
				return errUnreachable
			}
			return nil
		}
		s.do(s.start)
		s.want(s.make(), context.DeadlineExceeded)
	})
}

func TestCancelBeforeTheDecision(t *testing.T) {
	for done := range 4 {
		run(t, fmt.Sprint("after steps: ", done), func(s scenario) {
			s.do([]func() error{s.start, s.make, s.seal}[:done]...)
			s.after = onceAt(Cancel, func(*partition) error { return errUnreachable })
			s.want(s.d.Cancel(s.ctx), nil)
			s.wantPhases("", "", "")
			s.do(s.start, s.make, s.seal, s.ingest)
			s.wantIngested()
		})
	}
}

func TestAfterTheDecision(t *testing.T) {
	run(t, "cancel cannot undo an ingest", func(s scenario) {
		s.do(s.start, s.make, s.seal, s.ingest)
		s.want(s.d.Cancel(s.ctx), context.DeadlineExceeded)
		s.wantIngested()
	})
	// A forced recovery sets partition 1 back, while partition 2 needs a retry.
	for phase, want := range map[Phase]error{"": ErrLost, Started: ErrUnsealed, Overrun: ErrOverrun} {
		run(t, "set back to "+cmp.Or(string(phase), "nothing"), func(s scenario) {
			s.do(s.start, s.make, s.seal)
			if s.parts[1].state.Phase = phase; phase == "" {
				s.parts[1].state = State{}
			}
			back := time.Now().Add(time.Second)
			s.before = func(_ *partition, _ keys.NodeID, q *Query) error {
				if q.Partition.Index == 2 && time.Now().Before(back) {
					return errUnreachable
				}
				return nil
			}
			s.want(s.ingest(), want)
			s.wantPhases(Ingested, phase, Ingested)
			if want == ErrUnsealed {
				s.do(s.make, s.seal, s.ingest)
				s.wantIngested()
				return
			}
			s.want(s.d.Abandon(s.ctx), nil)
			s.wantPhases(Ingested, "", Ingested)
		})
	}
}

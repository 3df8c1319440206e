package replica

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// ingestState records why a replica is stopped at the ingest of a load, if it is. The goroutine
// that applies entries writes it; any goroutine may read it.
type ingestState struct {
	lacking atomic.Pointer[load.State] // the next entry ingests this load, whose files are missing
	roomAt  atomic.Int64               // monotonic ns: when to retry an ingest that found the disk full; 0 = none did
	partial atomic.Bool                // the engine has a load's rows without the later writes: it must not be read
	queued  atomic.Bool                // another worker has the group; the applier leaves it alone
}

// awaitFiles notes that the files of s are missing, or with nil that none are. It reports whether
// nothing was missing before.
func (i *ingestState) awaitFiles(s *load.State) (first bool) { return i.lacking.Swap(s) == nil }

func (i *ingestState) lackingLoad() (load.State, bool) {
	if s := i.lacking.Load(); s != nil {
		return *s, true
	}
	return load.State{}, false
}

// roomPauseNanos is the delay before an ingest is retried on a full disk. Each attempt can be
// costly.
const roomPauseNanos = int64(1e9)

// awaitRoom schedules another attempt after a full disk, and reports whether this was the first.
// Nodes of one size fill up together, so quarantining here could cost a partition all its replicas.
func (i *ingestState) awaitRoom(now int64) (first bool) {
	return i.roomAt.Swap(now+roomPauseNanos) == 0
}

func (i *ingestState) foundRoom() { i.roomAt.Store(0) }

// backingOff reports whether the next attempt is not due yet.
func (i *ingestState) backingOff(now int64) bool { return now < i.roomAt.Load() }

// stuck reports whether the replica waits for files or disk space. It must not lead meanwhile.
func (i *ingestState) stuck() bool { return i.lacking.Load() != nil || i.roomAt.Load() != 0 }

func (i *ingestState) setPartial(partial bool) { i.partial.Store(partial) }
func (i *ingestState) isPartial() bool         { return i.partial.Load() }
func (i *ingestState) setQueued(queued bool)   { i.queued.Store(queued) }
func (i *ingestState) isQueued() bool          { return i.queued.Load() }

// mayIngest reports whether the files of an ingest are staged. Until they are, the replica stops
// before the entry and does not campaign.
func (g *Group) mayIngest(e *raftpb.Entry) (bool, error) {
	s, err := ingestOf(e, &g.scratch)
	if err != nil {
		return false, err
	}
	s, ok := g.Load(s.ID)
	if !ok || !ingestible(s.Phase) || g.scratch.Term != e.GetTerm() || g.loads.staging.complete(&s) == nil {
		g.loads.ingest.awaitFiles(nil)
		return true, nil
	}
	if g.loads.ingest.awaitFiles(&s) {
		g.logger.Warn("files of a load are missing: the replica stops applying until they are staged", "load", s.ID, "index", e.GetIndex())
		g.loads.watch()
		g.stepAside()
	}
	return false, nil
}

// ingestible reports whether an ingest has an effect on a load in phase p.
func ingestible(p load.Phase) bool { return p == load.Sealed || p == load.Ingesting }

func isIngest(e *raftpb.Entry) bool {
	return isNormal(e) && mutation.KindOf(e.GetData()) == mutation.KindIngest
}

// ingestOf decodes an ingest entry.
func ingestOf(e *raftpb.Entry, entry *mutation.Entry) (s load.State, err error) {
	if err := mutation.Decode(e.GetData(), entry); err != nil {
		return s, err
	}
	if len(entry.Batches) != 1 || len(entry.Batches[0].Mutations) != 1 {
		return s, fmt.Errorf("an ingest of %d batches, want one with one mutation", len(entry.Batches))
	}
	m := &entry.Batches[0].Mutations[0]
	name, ok := strings.CutPrefix(string(m.Key), string(keys.Own(ownLoad)))
	if !ok || m.Op != mutation.OpOwnPut {
		return s, fmt.Errorf("an ingest with operation %d on key %x", m.Op, m.Key)
	}
	return parseLoad(name, m.Value)
}

// ingests queues the groups whose next entry is an ingest. An ingest waits for the disk several
// times, so it runs outside the applier. Ingests run one at a time, because concurrent ones would
// make the clients of each wait for all.
type ingests struct {
	leaders   *scheduler // clients wait for them
	followers *scheduler
	ingested  *scheduler   // to be made durable
	taken     atomic.Int32 // ingests since the last settle
}

func newIngests() *ingests {
	return &ingests{leaders: newScheduler(), followers: newScheduler(), ingested: newScheduler()}
}

// put queues a group whose next task is an ingest.
func (i *ingests) put(g *Group) {
	g.loads.ingest.setQueued(true)
	if g.soft.Load().role == raft.StateLeader {
		i.leaders.push(g)
	} else {
		i.followers.push(g)
	}
}

func (i *ingests) run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return i.leaders.run(ctx, func() bool { return i.leaders.each((*Group).takeIn) }) })
	g.Go(func() error { return i.followers.run(ctx, func() bool { return i.followers.each((*Group).takeIn) }) })
	g.Go(func() error { return every(ctx, settleEvery, i.settle) })
	return g.Wait()
}

// settleEvery is the interval between checks for ingests to make durable.
const settleEvery = 2 * time.Second

// settle makes ingests durable once none has run for an interval. Earlier, the flushes would delay
// ingests that clients wait for.
func (i *ingests) settle() {
	if i.taken.Swap(0) == 0 {
		i.ingested.each((*Group).settle)
	}
}

// StepIngests runs the ingests that StepApply has stopped at. Call it after each StepApply.
func (h *Host) StepIngests() {
	h.ingests.leaders.each((*Group).takeIn)
	h.ingests.followers.each((*Group).takeIn)
	h.ingests.ingested.each((*Group).settle)
}

// takeIn applies the queued tasks, the first of which is an ingest.
func (g *Group) takeIn() {
	g.applyTasks(ingestWorker)
	g.loads.ingest.setQueued(false)
	g.host.wakeApply(g)
	if g.loads.ingest.backingOff(g.host.opts.Mono()) {
		return
	}
	g.host.ingests.taken.Add(1)
	g.host.ingests.ingested.push(g)
}

// settle makes an ingest durable. Otherwise a restart would ingest the files again, and compactions
// would rewrite all of them.
func (g *Group) settle() {
	g.checkpoints.finish() // a flush would wait for them
	_ = g.eng.flush()      // the engine reports its own failures
}

// ingest makes the rows of the staged files visible, and puts the writes made since the load
// started above them. It can be repeated after a crash or a full disk, because the applied index
// advances only at the end.
func (a *applier) ingest(want load.State, at hlc.Timestamp) (err error) {
	g := a.g
	s, known := a.meta.loads.get(want.ID)
	if !known || !ingestible(s.Phase) {
		a.applied.HLC = at
		return nil
	}
	first := g.host.opts.Mono()
	s.Phase = load.Ingesting
	a.storeLoad(s)
	if err := a.flushBatch(); err != nil {
		return err
	}
	g.checkpoints.finish() // a flush would wait for them
	var files []string
	for _, f := range s.Files {
		files = append(files, g.loads.staging.path(s.ID, f.XXH64))
	}
	touched, err := g.loads.touched.take(a.eng, &s)
	if err != nil {
		return err
	}
	defer func() {
		touched.close()
		if err != nil {
			g.loads.touched.removeTables(touched.tables) // the next attempt writes them again
		}
	}()
	begun, err := a.eng.BeginIngest(files) // flushes now, rather than while reads are blocked
	if err != nil {
		return err
	}
	// gofail: var crashBeforeIngest struct{}
	// crash()

	began := g.host.opts.Mono()
	// Only the applier swaps the engine, and close waits for it: the engine survives the lock upgrade.
	g.eng.mu.RUnlock()
	g.eng.mu.Lock()
	defer func() {
		g.eng.mu.Unlock()
		g.eng.mu.RLock()
	}()
	if err := begun.Finish(); err != nil {
		return err
	}
	g.loads.ingest.setPartial(true) // stays set if reapplying the concurrent writes fails
	// gofail: var crashAmidIngest struct{}
	// crash()
	if err := a.putTouched(touched); err != nil {
		return err
	}
	s.Phase = load.Ingested
	s.Decided = want.Decided
	s.Index = a.index
	a.storeLoad(s)
	a.g.loads.touched.forget(a.batch)
	a.breakStreams(&want)
	if s.Sync {
		a.finishFill()
	}
	a.applied.Index = a.index
	a.applied.Term = a.term
	a.applied.HLC = at
	a.applied.MaxTimetag = max(a.applied.MaxTimetag, s.MaxTimetag)
	if err := a.flushBatch(); err != nil {
		return err
	}
	g.loads.ingest.setPartial(false)
	now := g.host.opts.Mono()
	g.logger.Info("load ingested", "load", s.ID, "files", len(s.Files), "index", a.index, "reads_waited", time.Duration(now-began), "writes_waited", time.Duration(now-first))
	return nil
}

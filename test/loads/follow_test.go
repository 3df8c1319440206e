package loads

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/position"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// newLinkedCluster has a table that publishes.
func newLinkedCluster(t *testing.T, id uint8, size int, partitions int32) *cluster {
	t.Helper()
	c := &cluster{t: t, id: id, partitions: partitions, linked: true}
	far := func(ctx context.Context, f *intake.Followed, want intake.Want) ([]iter.Seq2[intake.Row, error], error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.far(ctx, f, want)
	}
	c.makers = map[string]load.Maker{intake.Kind: intake.Maker(intake.MakerOptions{Open: openLocal, Far: far})}
	return startCluster(c, size)
}

// loaded is intake.Far for who follows this cluster.
func (c *cluster) loaded(ctx context.Context, f *intake.Followed, want intake.Want) (parts []iter.Seq2[intake.Row, error], err error) {
	rows := export.Filter{Of: want.Count, Is: want.Index, Timetag: f.Timetag}
	for _, p := range (position.Shape{Sources: c.partitions, Targets: want.Count}).Held(want.Index) {
		parts = append(parts, func(yield func(intake.Row, error) bool) {
			snap, err := c.snapshotWith(ctx, p, f.Timetag)
			if err != nil {
				yield(intake.Row{}, err)
				return
			}
			defer snap.Close()
			it, err := snap.NewIter(engine.IterOptions{Lower: want.Behind})
			if err != nil {
				yield(intake.Row{}, err)
				return
			}
			defer it.Close()
			for it.First(); it.Valid(); it.Next() {
				v, err := it.Value()
				if rows.Takes(it.Key(), v.Timetag) && !bytes.Equal(it.Key(), want.Behind) && !yield(intake.Row{Key: it.Key(), Value: v}, err) {
					return
				}
			}
		})
	}
	return parts, nil
}

// snapshotWith is a leader's snapshot of a partition that has taken a load in.
func (c *cluster) snapshotWith(ctx context.Context, p int32, tag hlc.Timetag) (snap *engine.Snapshot, err error) {
	for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
		g := c.leading(p)
		if g == nil || g.TryRead(func(v replica.View) error {
			if snap != nil {
				snap.Close()
			}
			snap = v.Engine().NewSnapshot()
			return nil
		}) != nil {
			continue
		}
		if held, err := replica.ContentsOf(snap); err != nil || held.Closed >= tag.Timestamp() {
			return snap, err
		}
	}
	if snap != nil {
		snap.Close()
	}
	return nil, ctx.Err()
}

// logOf is the log of a partition, as its leader has it, in place of a topic.
type logOf struct {
	c      *cluster
	index  int32
	cutter *stream.Cutter
}

func (s *logOf) Next(ctx context.Context) (records []stream.Record, err error) {
	g := s.c.leading(s.index)
	if g == nil {
		return nil, errors.New("nobody leads")
	}
	entries, err := g.Entries(s.cutter.Next(), 64<<10)
	for i := range entries {
		made, cutErr := s.cutter.Cut(entries[i].Index, entries[i].Term, entries[i].Data)
		if cutErr != nil {
			return nil, cutErr
		}
		records = append(records, made...)
	}
	if len(records) == 0 && err == nil {
		select {
		case <-ctx.Done():
		case <-time.After(2 * time.Millisecond):
		}
	}
	return records, err
}

func (*logOf) Offset() int64                       { return 0 }
func (*logOf) Commit(context.Context, int64) error { return nil }

// Positions implements applier.Target.
func (c *cluster) Positions(_ context.Context, of stream.PartitionOf, targets []int32) (map[int32]stream.Stored, error) {
	out := map[int32]stream.Stored{}
	for _, q := range targets {
		g := c.leading(q)
		if g == nil {
			return nil, errors.New("nobody leads")
		}
		if err := g.TryRead(func(replica.View) error {
			for _, s := range g.Positions() {
				if s.Source == of {
					out[q] = s
				}
			}
			return nil
		}); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// Apply implements applier.Target.
func (c *cluster) Apply(ctx context.Context, of stream.PartitionOf, q int32, advances []applier.Advance) []applier.Result {
	out := make([]applier.Result, len(advances))
	for i, a := range advances {
		g, done := c.leading(q), make(chan replica.ReceivedResult, 1)
		if g == nil {
			out[i].Err = errors.New("nobody leads")
			continue
		}
		g.Receive(&replica.Received{
			Source: of, From: a.From, To: a.To, Closed: a.Closed, Batches: a.Batches, Done: func(r replica.ReceivedResult) { done <- r },
		})
		select {
		case r := <-done:
			out[i] = applier.Result(r)
		case <-ctx.Done():
			out[i].Err = ctx.Err()
		}
		if errors.Is(out[i].Err, replica.ErrUnseeded) {
			out[i].Err = fmt.Errorf("%w: %w", applier.ErrUnseeded, out[i].Err)
		}
	}
	return out
}

// follow creates the job by which p's cluster follows a load, as the node of an applier does.
func (p *control) follow(_ context.Context, l *stream.Load) (ended bool, err error) {
	followed := &intake.Followed{Load: l.ID, Timetag: l.Timetag}
	spec, err := json.Marshal(intake.Spec{From: l.From, Table: "users", Follow: followed})
	if err != nil {
		return false, err
	}
	p.mu.Lock()
	board := p.board
	p.mu.Unlock()
	id := followed.JobID(tableID)
	board.Create(time.Now(), id, intake.FollowKind, spec, func(*job.Job, error) {}) // it may be there
	j := p.look(id)
	if j.Ended() && j.Phase != job.Done {
		return false, fmt.Errorf("%w: %s", applier.ErrNoLoad, j.Why)
	}
	return j.Ended(), nil
}

// followed is the load that the job of follow is about, nil if there is none yet.
func (p *control) followed() *intake.Followed {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id := range p.stored {
		var spec intake.Spec
		must(p.c.t, json.Unmarshal(p.stored[id].Spec, &spec))
		return spec.Follow
	}
	return nil
}

// oneWay is a link: an applier for each partition of its source.
type oneWay struct {
	appliers []*applier.Applier
	stop     func()
}

// link brings what a's clients write to b, whose control plane is p, until it is stopped.
func link(t *testing.T, a, b *cluster, p *control) *oneWay {
	t.Helper()
	b.mu.Lock()
	if b.far == nil {
		b.far = a.loaded
	}
	b.mu.Unlock()
	shape := position.Shape{Sources: a.partitions, Targets: b.partitions}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	l := &oneWay{stop: sync.OnceFunc(func() { cancel(); running.Wait() })}
	t.Cleanup(l.stop)
	for i := range a.partitions {
		source := stream.Source{Cluster: a.id, Table: tableID, Partition: i, Partitions: a.partitions}
		var first *machine
		a.eventually("the source to lead", func() bool { first = a.leader(i); return first != nil })
		start := first.group(i).Streams()[0].Progress.Sent
		for _, q := range shape.Holders(i) {
			b.eventually("the target to hold a position", func() bool {
				g, done := b.leading(q), make(chan error, 1)
				if g == nil {
					return false
				}
				g.Receive(&replica.Received{Source: source.Of(), To: start, Set: true, Done: func(r replica.ReceivedResult) { done <- r.Err }})
				return <-done == nil
			})
		}
		app := applier.New(applier.Options{
			Source: source.Of(), Shape: shape, Target: b, Load: p.follow, RecheckEvery: 50 * time.Millisecond, RetryMax: 100 * time.Millisecond,
			Open: func(after stream.Position) (applier.Source, error) {
				return &logOf{c: a, index: i, cutter: stream.NewCutter(source, stream.Options{Origin: a.id}, stream.Progress{Sent: after, Scanned: after.Index})}, nil
			},
		})
		l.appliers = append(l.appliers, app)
		running.Go(func() { _ = app.Run(ctx) })
	}
	return l
}

// sameRows waits until both clusters have these live rows, with the same timetags.
func sameRows(t *testing.T, want map[string]string, a, b *cluster) {
	t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(5 * time.Millisecond) {
		atA, atB := a.values(), b.values()
		wrong := differences(want, atA, atB)
		if len(wrong) == 0 {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%d rows differ, among them:\n%s", len(wrong), strings.Join(wrong[:min(len(wrong), 20)], "\n"))
		}
	}
}

// values are all rows and tombstones.
func (c *cluster) values() map[string]mutation.Value {
	out := map[string]mutation.Value{}
	c.read(func(key string, v mutation.Value) {
		v.Data = bytes.Clone(v.Data)
		out[key] = v
	})
	return out
}

// differences names the rows that are not as wanted at a and at b, or have different timetags there. A tombstone is as good as nothing.
func differences(want map[string]string, a, b map[string]mutation.Value) (wrong []string) {
	text := func(v mutation.Value) string { return fmt.Sprintf("%q of %s", v.Data, v.Timetag) }
	all := map[string]bool{}
	for key := range want {
		all[key] = true
	}
	for _, rows := range []map[string]mutation.Value{a, b} {
		for key := range rows {
			all[key] = true
		}
	}
	for _, key := range slices.Sorted(maps.Keys(all)) {
		value, wanted := want[key]
		right := func(v mutation.Value) bool {
			return !wanted && !v.Live(1) || wanted && v.Live(1) && string(v.Data) == value
		}
		if v, w := a[key], b[key]; !right(v) || !right(w) || wanted && v.Timetag != w.Timetag {
			wrong = append(wrong, fmt.Sprintf("%q: want %q, there is %s at the first cluster, %s at the other one", key, value, text(v), text(w)))
		}
	}
	return wrong
}

// A load into one of two linked tables is taken in by the other from the same set, whichever number of partitions and replicas that has, while clients
// write and delete at both, and nodes of both lose their power at each step. Of each row the largest timetag stays at both. That is the load's, but where
// something was written at one of the clusters since this one has started with the load, or before, by a clock that had passed the load's timetag. It does not
// matter that the set is removed: once the first cluster has decided, or while the other one reads it.
//
//suite:norace
func TestLinkedTableFollowsALoad(t *testing.T) {
	testenv.Slow(t)
	const rows = 500
	a, b := newLinkedCluster(t, 1, 3, 4), newLinkedCluster(t, 2, 1, 6)
	var far atomic.Int32
	b.far = func(ctx context.Context, f *intake.Followed, want intake.Want) ([]iter.Seq2[intake.Row, error], error) {
		far.Add(1)
		return a.loaded(ctx, f, want)
	}
	for n, step := range []load.Step{load.Start, load.Make, load.Made, load.Seal, load.Ingest} {
		var once [2]sync.Once
		remove := func() {}
		removal := map[load.Step]load.Step{load.Start: load.Look, load.Made: load.Made}[step] // of the other cluster
		dying := func(c *cluster, i int) func(*control, load.Nodes) load.Nodes {
			return func(_ *control, nodes load.Nodes) load.Nodes {
				return &calling{Nodes: nodes, step: step, call: func() { once[i].Do(c.machines[keys.NodeID(n%len(c.machines)+1)].powerCut) }}
			}
		}
		var atA, atB *writer
		here := a.with(func(p *control, nodes load.Nodes) load.Nodes {
			return &calling{Nodes: dying(a, 0)(p, nodes), step: load.Seal, call: sync.OnceFunc(func() { atA.round() })}
		})
		there := b.with(func(p *control, nodes load.Nodes) load.Nodes {
			late := sync.OnceFunc(func() { // later than the load, and before this cluster begins with it
				time.Sleep(time.Until(p.followed().Timetag.Timestamp().Time()) + time.Millisecond)
				b.write(40, "late")
				b.write(41, "")
			})
			nodes = &calling{Nodes: dying(b, 1)(p, nodes), step: removal, call: func() { remove() }}
			nodes = &calling{Nodes: nodes, step: load.Seal, call: sync.OnceFunc(func() { atB.round() })}
			return &calling{Nodes: nodes, step: load.Look, call: late}
		})
		to, back := link(t, a, b, there), link(t, b, a, here)
		for i := range 60 {
			a.write(i, "before")
		}
		atA, atB = a.startWriter(3, 14, 15, 9), b.startWriter(26, 5, 35, 8)
		url, _ := writeSet(t, fmt.Sprint("l", n), 4, rows)
		remove = sync.OnceFunc(func() { must(t, os.RemoveAll(strings.TrimPrefix(url, "file://"))) })
		here.create("j", url)
		if j := here.end("j"); j.Phase != job.Done {
			t.Fatalf("%s: %s: %s", step, j.Phase, j.Why)
		}
		b.eventually("the load to arrive at the other cluster", func() bool { return there.followed() != nil })
		if j := there.end(there.followed().JobID(tableID)); j.Phase != job.Done || j.Kind != intake.FollowKind {
			t.Fatalf("%s: %s job: %s: %s", step, j.Kind, j.Phase, j.Why)
		}
		want := loadedRows(rows)
		for _, written := range []map[int]string{atA.end(), atB.end()} {
			for i, value := range written {
				if want[string(rowKey(i))] = value; value == "" {
					delete(want, string(rowKey(i)))
				}
			}
		}
		want[string(rowKey(40))] = "late"
		delete(want, string(rowKey(41)))
		sameRows(t, want, a, b)
		a.equalReplicas()
		b.equalReplicas()
		for _, l := range []*oneWay{to, back} {
			for _, app := range l.appliers {
				if s := app.Status(); s.State == applier.Gap || s.State == applier.Unseeded {
					t.Errorf("%s: %s: %s", step, s.State, s.Why)
				}
			}
			l.stop()
		}
		if removal == load.Look && far.Load() == 0 {
			t.Error("the set was gone, and the rows were not read from the other cluster")
		}
	}
}

// A load that is given up at the other cluster comes with a seed: where its stream has not gone on yet it stands in front of the load, and where it has
// nothing more is taken.
func TestLoadThatIsGivenUpNeedsASeed(t *testing.T) {
	a, b := newLinkedCluster(t, 1, 1, 2), newLinkedCluster(t, 2, 1, 2)
	url, _ := writeSet(t, "l1", 2, 100)
	here, there := a.newControl(a.control()), b.newControl(b.control())
	here.create("j", url)
	if j := here.end("j"); j.Phase != job.Done {
		t.Fatal(j.Why)
	}
	must(t, os.RemoveAll(strings.TrimPrefix(url, "file://")))
	b.far = func(context.Context, *intake.Followed, intake.Want) ([]iter.Seq2[intake.Row, error], error) {
		return nil, fmt.Errorf("%w: the link was removed", load.ErrRefused)
	}
	l := link(t, a, b, there)
	a.write(200, "after")
	for _, app := range l.appliers {
		b.eventually("the link to wait for a seed", func() bool { s := app.Status(); return s.State == applier.Gap || s.State == applier.Unseeded })
	}
	if got := b.rows(); len(got) != 0 {
		t.Errorf("%d rows behind a load that is missing", len(got))
	}
}

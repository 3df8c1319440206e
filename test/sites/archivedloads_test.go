package sites

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// loader brings sets of rows into the table, as bulk loads do, and tells the oracle.
type loader struct {
	a      *archived
	o      *oracle
	rng    *rand.Rand
	driver *load.Driver     // of the load that is under way, nil = there is none
	rows   map[string]known // that it brings
	since  hlc.Timestamp    // when the other cluster has begun it
	count  int
}

// openLoads has this node do its part in loads.
func (a *archived) openLoads() {
	a.loads = node.NewLoads(node.LoadsOptions{
		Self: 1,
		Find: func(p keys.PartitionID) node.Loader {
			if g := a.host.Group(p); g != nil {
				return g
			}
			return nil
		},
		Each: func(fn func(node.Loader)) { a.host.Each(func(g *replica.Group) { fn(g) }) },
		Leaders: func(int32) ([]keys.NodeID, error) {
			return slices.Repeat([]keys.NodeID{1}, int(a.partitions)), nil
		},
		Makers: map[string]load.Maker{"test": makeSet},
	})
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { _ = a.loads.Run(ctx) })
	a.t.Cleanup(func() { cancel(); wg.Wait() })
}

// staged is archive.Options.File.
func (a *archived) staged(ctx context.Context, table, partition int32, id string, f stream.LoadedFile) (io.ReadCloser, error) {
	return a.loads.OpenStaged(ctx, keys.PartitionID{Table: table, Index: partition}, id, f.XXH64)
}

type setRow struct {
	Key, Value []byte
	Expires    uint32
}

// makeSet makes the files of a partition, of a few rows each.
func makeSet(_ context.Context, s load.Stage, o load.Order, _ func(completed, total int64)) (out load.Files, err error) {
	var rows []setRow
	if err := json.Unmarshal(o.Spec, &rows); err != nil {
		return out, err
	}
	rows = slices.DeleteFunc(rows, func(r setRow) bool {
		return keys.PartitionOf(keys.RouteHash(r.Key), o.Partitions) != o.Partition.Index
	})
	slices.SortFunc(rows, func(a, b setRow) int { return bytes.Compare(a.Key, b.Key) })
	if o.ByReference {
		var all [][]byte
		for _, r := range rows {
			all = append(all, r.Key)
		}
		newer, err := s.Newer(o.Load, all)
		if err != nil {
			return out, err
		}
		n := -1
		rows = slices.DeleteFunc(rows, func(setRow) bool { n++; return newer[n] })
	}
	for some := range slices.Chunk(rows, 10) {
		f, makeErr := s.MakeFile(o.Load, func(w *engine.TableWriter) error {
			for _, r := range some {
				if err := w.Add(r.Key, mutation.Value{ExpireTS: r.Expires, Timetag: o.Timetag, Data: r.Value}); err != nil {
					return err
				}
			}
			return nil
		})
		if makeErr != nil {
			return out, makeErr
		}
		out.Files = append(out.Files, f)
	}
	out.Rows, out.MaxTimetag = uint64(len(rows)), o.Timetag
	return out, err
}

// step goes on with a load, or begins one: of this cluster, or, where another one has taken it in before, of that one's set.
func (l *loader) step() {
	t, ctx := l.a.t, l.a.t.Context()
	switch {
	case l.driver == nil && l.since == 0 && l.a.linked && l.rng.IntN(2) == 0: // it comes later: what clients write from now on is newer
		l.o.busy.Lock()
		defer l.o.busy.Unlock()
		at, err := (&load.Driver{Nodes: l.a.loads, Table: l.a.table}).Clock(ctx)
		must(t, err)
		l.since, l.o.touched = at, map[string]bool{}
	case l.driver == nil:
		l.begin(ctx)
	default:
		must(t, l.driver.Seal(ctx))
		decided, err := l.driver.Clock(ctx)
		must(t, err)
		must(t, l.driver.Ingest(ctx, decided))
		l.o.mu.Lock()
		defer l.o.mu.Unlock()
		for key, row := range l.rows {
			if !l.o.touched[key] {
				l.o.rows[key] = row
			}
		}
		l.o.touched, l.driver, l.since = nil, nil, 0
	}
}

func (l *loader) begin(ctx context.Context) {
	t := l.a.t
	l.count++
	l.rows = map[string]known{}
	for i := range 60 {
		key := fmt.Appendf(nil, "user%d-%d", l.rng.IntN(8), l.rng.IntN(12))
		if i%2 == 0 {
			key = fmt.Appendf(nil, "loaded%d", l.rng.IntN(100))
		}
		row := known{value: fmt.Sprintf("load%d.%d", l.count, i)}
		if l.rng.IntN(5) == 0 {
			row.expires = keys.ExpiryNow(time.Now()) + 1 + uint32(l.rng.IntN(2))
		}
		l.rows[string(keys.Encode(key, []byte("s")))] = row
	}
	d := &load.Driver{Nodes: l.a.loads, Load: fmt.Sprint("load", l.count), Table: l.a.table, Cluster: 1, Pause: 5 * time.Millisecond}
	if l.since != 0 {
		must(t, d.Follow(ctx, hlc.NewTimetag(l.since, 2, false), 1<<30))
	} else {
		l.o.busy.Lock()
		tag, err := d.Start(ctx, false, 1<<30)
		// The timetag is ahead of the clock. Until then, the far site's writes lose although they are later.
		time.Sleep(time.Until(tag.Timestamp().Time()) + time.Millisecond)
		l.o.touched = map[string]bool{}
		l.o.busy.Unlock()
		must(t, err)
	}
	var rows []setRow
	for key, row := range l.rows {
		rows = append(rows, setRow{Key: []byte(key), Value: []byte(row.value), Expires: row.expires})
	}
	spec, err := json.Marshal(rows)
	must(t, err)
	_, err = d.Make(ctx, "test", spec, func(int64, int64, string) {})
	must(t, err)
	l.driver = d
}

// sweep removes rows that have expired, as nodes do; here at once.
func (a *archived) sweep() {
	for i := range a.partitions {
		now, done := keys.ExpiryNow(time.Now()), make(chan error, 1)
		must(a.t, a.group(i).ReadApplied(func(v replica.View) error {
			rows, _, err := v.Engine().Sweep(nil, 1000, 1000, a.group(i).Sweepable(now))
			a.group(i).ProposeSweep(replica.SweepMutations(rows, now), func(err error) { done <- err })
			return err
		}))
		must(a.t, <-done)
	}
}

// Once the archive has the files of a load nobody needs them any more, and not before. One that is missing there is found, and no row is served without it.
func TestLoadedFilesWaitForTheArchive(t *testing.T) {
	testenv.Slow(t)
	a := newArchived(t, 2)
	base := a.backup()
	o := &oracle{rows: map[string]known{}}
	l := &loader{a: a, o: o, rng: rand.New(rand.NewPCG(1, 1))}
	l.step()
	l.step()
	phase := func() load.Phase {
		s, _ := a.group(0).Load("load1")
		return s.Phase
	}
	time.Sleep(3 * time.Second) // longer than a leader waits for before it looks again
	if got := phase(); got != load.Ingested {
		t.Errorf("the load is %s, and no archive has its files", got)
	}
	a.publish(20 * time.Millisecond)
	testenv.Await(t, "the expected rows", func() bool { return phase() == load.Ended })
	at := o.now()
	a.archivedUpTo(at.at)
	if got, err := a.restore(at.at, 4); err != nil || !maps.Equal(got, at.live()) {
		t.Errorf("%v%s", err, differences(got, at.live()))
	}
	loads, err := archive.Loads(t.Context(), a.store, base)
	must(t, err)
	if problems, err := a.store.Verify(t.Context(), loads, store.VerifyOptions{}); err != nil || len(problems) > 0 || len(loads.Tables[0].Partitions) != 2 {
		t.Errorf("%d partitions, %+v %v", len(loads.Tables[0].Partitions), problems, err)
	}
	if swept, err := a.store.Sweep(t.Context(), false); err != nil || swept.Removed+swept.Waiting > 0 {
		t.Errorf("%+v %v", swept, err)
	}
	lost := loads.Tables[0].Partitions[1].Files[0]
	must(t, a.files.Remove(t.Context(), "objects/"+lost.Object))
	if problems, err := a.store.Verify(t.Context(), loads, store.VerifyOptions{Quick: true}); err != nil || len(problems) != 1 || problems[0].Partition != 1 {
		t.Errorf("%+v %v", problems, err)
	}
	if _, err := a.restore(at.at, 2); !errors.Is(err, store.ErrDamaged) || !strings.Contains(err.Error(), lost.Object) {
		t.Errorf("without %s: %v", lost.Object, err)
	}
}

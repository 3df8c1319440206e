package sites

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/checkpoint"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func (s *site) cuts() *node.Cuts {
	return node.NewCuts(node.CutsOptions{
		Self: 1, Find: func(p keys.PartitionID) node.Cutter { return s.group(p.Index) },
		Leaders: func(int32) ([]keys.NodeID, error) {
			nodes := make([]keys.NodeID, s.partitions)
			for i := range nodes {
				nodes[i] = 1
			}
			return nodes, nil
		},
	})
}

func (s *site) all() (list []keys.PartitionID) {
	for i := range s.partitions {
		list = append(list, keys.PartitionID{Table: s.table, Index: i})
	}
	return list
}

// backupAtCut is a backup as the cluster makes them.
func (a *archived) backupAtCut() *manifest.Manifest {
	t := a.t
	cut, err := checkpoint.Make(t.Context(), a.cuts(), checkpoint.Options{Partitions: a.all(), Checkpoint: true})
	must(t, err)
	return a.backupOf(func(i int32) (dir string) {
		testenv.Await(t, "the expected rows", func() bool {
			cp, made, err := a.group(i).Checkpoint(cut.ID)
			must(t, err)
			dir = cp.Dir
			return made
		})
		return dir
	}, cut.Time.Time)
}

// unsteady leaders fail some cuts, and are left alone with others: by a coordinator that dies.
type unsteady struct {
	checkpoint.Leaders
	rng *rand.Rand

	left atomic.Bool // the last cut was not released
}

var errPlanted = errors.New("planted")

func (u *unsteady) Confirm(ctx context.Context, partitions []keys.PartitionID, cut string) error {
	if u.rng.IntN(4) == 0 {
		return errPlanted
	}
	return u.Leaders.Confirm(ctx, partitions, cut)
}

func (u *unsteady) Release(ctx context.Context, partitions []keys.PartitionID, cut string, counted bool) (time.Duration, error) {
	if u.left.Store(u.rng.IntN(8) == 0); u.left.Load() {
		return 0, errPlanted
	}
	if u.rng.IntN(4) == 0 { // it dies while it does
		partitions = partitions[:1]
	}
	return u.Leaders.Release(ctx, partitions, cut, counted)
}

// regular makes cuts until ctx ends, and returns those that count: of whom one partition at least was told so. It says each time how many there are.
func (a *archived) regular(ctx context.Context, so *atomic.Int64) (counted []*checkpoint.Cut, tried int) {
	u := &unsteady{Leaders: a.cuts(), rng: rand.New(rand.NewPCG(1, 2))}
	for ; ctx.Err() == nil; tried++ {
		cut, err := checkpoint.Make(context.WithoutCancel(ctx), u, checkpoint.Options{Partitions: a.all(), Attempts: 1, Hold: 100 * time.Millisecond})
		if err == nil && !u.left.Load() {
			counted = append(counted, cut)
			so.Add(1)
		}
		select {
		case <-ctx.Done():
		case <-time.After(20 * time.Millisecond):
		}
	}
	return counted, tried
}

// relay is numbers that writers hand to each other: who has seen n writes n+1, into another partition.
type relay struct {
	name      string
	byReading bool // the next one finds n in the table, maybe before the one who wrote it has an answer
	begun     atomic.Int64
}

func (r *relay) key(n int64) []byte {
	return keys.Encode(fmt.Appendf(nil, "%s%06d", r.name, n), []byte("s"))
}

func (r *relay) run(ctx context.Context, a *archived) {
	for n := int64(1); ctx.Err() == nil; n++ {
		r.begun.Store(n)
		for known := false; !known; {
			var err error
			if known, err = r.write(ctx, a, r.key(n)); err != nil && !errors.Is(err, replica.ErrNoLease) { // on a busy machine, as clients try again
				a.t.Errorf("%s: %v", r.name, err)
				return
			}
		}
	}
}

// write writes a number, and says whether the next writer knows of it.
func (r *relay) write(ctx context.Context, a *archived, key []byte) (known bool, err error) {
	done := make(chan error, 1)
	a.of(key).Propose(&replica.Write{
		RouteKey: key, Done: func(r replica.Result) { done <- r.Err }, Mutations: []mutation.Mutation{{Op: mutation.OpPut, Key: key, Value: []byte("x")}},
	})
	if !r.byReading {
		err := <-done
		return err == nil, err
	}
	for !known && err == nil {
		select {
		case err = <-done:
			done = nil
		default:
			err = a.of(key).Read(context.WithoutCancel(ctx), func(v replica.View) (err error) {
				_, known, err = v.Get(key)
				return err
			})
		}
	}
	return known, err
}

// torn says what a restored table has without what it follows from, "" = nothing.
func (r *relay) torn(rows map[string]string) (last int64, torn string) {
	for n := int64(1); n <= r.begun.Load(); n++ {
		if rows[string(r.key(n))] != "" {
			if last != n-1 {
				return n, fmt.Sprintf("%s: %d is there, and %d is not", r.name, n, last+1)
			}
			last = n
		}
	}
	return last, ""
}

// A table comes back as it was at the newest cut that counted up to the time that was asked for, and what writers have handed to each other across its
// partitions is never there without what it follows from.
//
//suite:norace
func TestRestoredMomentsAreNotTorn(t *testing.T) {
	testenv.Slow(t)
	a := newArchived(t, 4)
	stop := a.publish(50 * time.Millisecond)
	a.backupAtCut()
	relays := []*relay{{name: "ack"}, {name: "read", byReading: true}}
	ctx, end := context.WithCancel(t.Context())
	var writers, coordinator sync.WaitGroup
	for _, r := range relays {
		writers.Go(func() { r.run(ctx, a) })
	}
	var counted []*checkpoint.Cut
	var soFar atomic.Int64
	tried := 0
	cutting, endCutting := context.WithCancel(t.Context())
	coordinator.Go(func() { counted, tried = a.regular(cutting, &soFar) })
	type asked struct {
		at    hlc.Timestamp
		begun []int64
	}
	var times []asked
	for i := range 12 {
		testenv.Await(t, "the expected rows", func() bool { return soFar.Load() > int64(i) })
		time.Sleep(time.Duration(rand.IntN(50)) * time.Millisecond) // a cut may be under way, or not
		switch i {
		case 4: // another node leads
			stop()
			stop = a.publish(50 * time.Millisecond)
		case 8:
			a.backupAtCut()
		}
		one := asked{at: hlc.Of(time.Now())}
		time.Sleep(time.Millisecond)
		for _, r := range relays {
			one.begun = append(one.begun, r.begun.Load())
		}
		times = append(times, one)
	}
	end()
	writers.Wait()
	endCutting()
	coordinator.Wait()
	a.archivedUpTo(hlc.Of(time.Now()))
	t.Logf("report: %d of %d cuts counted", len(counted), tried)
	if tried == len(counted) {
		t.Error("no cut has failed: the test shows less than it should")
	}
	for i, one := range times {
		base, m, err := archive.Locate(t.Context(), a.store, users, one.at, false)
		must(t, err)
		want := hlc.Of(base.ID.Time())
		for _, c := range counted {
			if c.Time <= one.at {
				want = max(want, c.Time)
			}
		}
		if m == nil {
			m = &archive.Moment{At: hlc.Of(base.ID.Time())}
		}
		if m.At != want {
			t.Errorf("time %d, %s: brought back to %s, the newest cut is of %s", i, one.at, m.At, want)
		}
		rows, err := a.replay(base, m, []int32{4, 2, 8}[i%3])
		must(t, err)
		for j, r := range relays {
			if last, torn := r.torn(rows); torn != "" || last > one.begun[j] {
				t.Errorf("time %d, %s: %s; it ends with %d, %d was the last one begun", i, one.at, torn, last, one.begun[j])
			}
		}
	}
}

// Without cuts only an exact time can be asked for, unless a backup was made shortly before. Its barriers are in the log as well.
func TestATableThatIsNotCut(t *testing.T) {
	a := newArchived(t, 2)
	a.publish(20 * time.Millisecond)
	m := a.backup() // which leaves none there
	a.load(0, 20, func(int) string { return "x" })
	at := hlc.Of(time.Now())
	a.archivedUpTo(at)
	if base, moment, err := archive.Locate(t.Context(), a.store, users, at, false); err != nil || moment != nil || base.ID != m.ID {
		t.Errorf("shortly after a backup: %v, %v", moment, err)
	}
	if rows, err := a.restore(at, 2); err != nil || len(rows) != 20 {
		t.Errorf("exactly: %d rows, %v", len(rows), err)
	}
	old := *m // as if it had been made some minutes ago
	old.CutMicros -= (5 * time.Minute).Microseconds()
	old.ID = manifest.NewID(old.CutMicros)
	pin := "create-" + string(old.ID)
	must(t, a.store.Pin(t.Context(), pin, "a test"))
	must(t, a.store.Commit(t.Context(), pin, &old))
	must(t, a.store.Unpin(t.Context(), pin))
	must(t, a.store.Remove(t.Context(), m.ID))
	if _, _, err := archive.Locate(t.Context(), a.store, users, at, false); !errors.Is(err, archive.ErrOutside) || !strings.Contains(err.Error(), "has no consistent cut of the table") {
		t.Errorf("without a cut: %v", err)
	}
	if rows, err := a.restore(at, 2); err != nil || len(rows) != 20 {
		t.Errorf("exactly, with the old backup: %d rows, %v", len(rows), err)
	}
}

package comparejob

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/admin/comparison"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// group is a partition on real engines, and its control plane.
type group struct {
	Control
	tb       testing.TB
	p        comparison.Partition
	voters   []*voter
	node     Node
	outvoted []int
	before   func(q *Request) error
}

type voter struct {
	*group
	at      int
	eng     *engine.Engine
	reached func(*engine.Snapshot)
}

func (v *voter) ExpectMark(_ string, reached func(*engine.Snapshot)) { v.reached = reached }
func (v *voter) Outvote(string)                                      { v.outvoted = append(v.outvoted, v.at) }

func (v *voter) Verify(wait func(int) error) error { return v.eng.Scrub(wait) }

func (g *group) ProposeMark(_ string, done func(error)) {
	for _, v := range g.voters {
		v.reached(v.eng.NewSnapshot())
	}
	done(nil)
}

func (g *group) Comparison(keys.PartitionID) (comparison.Partition, error) { return g.p, nil }

func (g *group) RecordComparison(_ context.Context, p comparison.Partition) error {
	g.p = p
	return nil
}

func (v *voter) write(fill func(*engine.Batch)) {
	b := v.eng.NewBatch()
	defer b.Close()
	fill(b)
	b.SetApplied(engine.Applied{Index: 1, Term: 1})
	testenv.Must(v.tb, v.eng.Commit(b))
}

func key(i int) []byte { return keys.Encode(fmt.Appendf(nil, "%010d", i), nil) }

func (v *voter) put(i int, value mutation.Value) {
	v.write(func(b *engine.Batch) { b.Put(key(i), value) })
}

var right, wrong = mutation.Value{Data: make([]byte, pieceBytes/2)}, mutation.Value{Data: []byte("x")}

// newGroup has the rows 0 to 5, in three ranges.
func newGroup(tb testing.TB, voters int) *group {
	g := &group{tb: tb, before: func(*Request) error { return nil }}
	g.node.Find = func(id keys.ReplicaID) Replica { return g.voters[id.Member] }
	for at := range voters {
		eng, err := engine.Open(tb.TempDir(), engine.Options{})
		testenv.Must(tb, err)
		tb.Cleanup(func() { testenv.Must(tb, eng.Close()) })
		g.voters = append(g.voters, &voter{group: g, at: at, eng: eng})
		g.p.Voters = append(g.p.Voters, metaapi.Member{Number: uint64(at), Node: keys.NodeID(at)})
		for i := range 6 {
			g.voters[at].put(i, right)
		}
	}
	return g
}

// compare runs on a new leader of the control plane.
func (g *group) compare(job string) (string, error) {
	c := &Comparer{Control: g, Call: func(ctx context.Context, _ keys.NodeID, q *Request) (*Response, error) {
		q.Range.MaxBytes = min(q.Range.MaxBytes, pieceBytes)
		if err := g.before(q); err != nil {
			return nil, err
		}
		return g.node.Serve(ctx, q)
	}}
	return c.compare(g.tb.Context(), g.p.ID, job)
}

func TestOnlyAMajorityForTheWholePartitionOutvotes(t *testing.T) {
	for name, c := range map[string]struct {
		voters   int
		plant    func(v []*voter)
		outvoted []int
		disputed bool
	}{
		"equal":       {3, func([]*voter) {}, nil, false},
		"a tombstone": {3, func(v []*voter) { v[1].put(-1, mutation.Value{Timetag: hlc.NewTimetag(1, 1, true), Data: right.Data}) }, nil, false},
		"the leader":  {3, func(v []*voter) { v[0].put(5, wrong) }, []int{0}, false},
		"a lost row":  {3, func(v []*voter) { v[1].write(func(b *engine.Batch) { b.Delete(key(2)) }) }, []int{1}, false},
		"a last row":  {3, func(v []*voter) { v[2].put(9, wrong) }, []int{2}, false},
		"an expiry":   {3, func(v []*voter) { v[2].put(0, mutation.Value{ExpireTS: 1, Data: right.Data}) }, []int{2}, false},
		"two ranges":  {3, func(v []*voter) { v[1].put(0, wrong); v[0].put(5, wrong) }, nil, true},
		"one of two":  {2, func(v []*voter) { v[1].put(0, wrong) }, nil, true},
		"two of four": {4, func(v []*voter) { v[1].put(0, wrong); v[2].put(0, wrong) }, nil, true},
		"two of five": {5, func(v []*voter) { v[1].put(0, wrong); v[4].put(5, wrong) }, []int{1, 4}, false},
	} {
		g := newGroup(t, c.voters)
		c.plant(g.voters)
		found, err := g.compare("job")
		r, differs := g.p.Record, c.disputed || c.outvoted != nil
		if err != nil || !slices.Equal(g.outvoted, c.outvoted) || r.Disputed != c.disputed ||
			(found != "") != differs || (r.EqualUnix == 0) != differs {
			t.Errorf("%s: outvoted %v, record %+v, error %v", name, g.outvoted, r, err)
		}
	}
}

func TestAJobFindsDamageUnderTheCache(t *testing.T) {
	g := newGroup(t, 3)
	eng := g.voters[1].eng
	testenv.Must(t, eng.Flush())
	_, err := g.compare("first")
	testenv.Must(t, err)
	tables, _ := filepath.Glob(filepath.Join(eng.Dir(), "*.sst"))
	for _, name := range tables {
		f, err := os.OpenFile(name, os.O_WRONLY, 0)
		testenv.Must(t, err)
		_, err = f.WriteAt([]byte("damage"), 20)
		testenv.Must(t, errors.Join(err, f.Close()))
	}
	if found, err := g.compare("second"); err != nil || !strings.Contains(found, "damaged on node 1,") {
		t.Fatalf("found %q, error %v", found, err)
	}
}

// endless has files that take for ever to read.
type endless struct{ Replica }

func (endless) Verify(wait func(int) error) (err error) {
	for ; err == nil; err = wait(1) {
		time.Sleep(time.Second)
	}
	return err
}

func TestAVerificationLastsWhileItIsAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		starts := 0
		n := Node{Find: func(keys.ReplicaID) Replica { starts++; return endless{} }}
		for began := time.Now(); time.Since(began) < 2*holdFor; {
			if r, err := n.Serve(t.Context(), &Request{Step: stepVerify}); err != nil || r.Done || starts != 1 {
				t.Fatalf("%+v after %d starts: %v", r, starts, err)
			}
		}
		time.Sleep(2 * idleFor) // synctest fails if it still runs then
	})
}

func TestAVanishedDifferenceOutvotesNobody(t *testing.T) {
	g := newGroup(t, 3)
	g.voters[1].put(0, wrong)
	g.before = func(q *Request) error {
		if q.Range.From != nil {
			g.voters[1].put(0, right)
		}
		return nil
	}
	if _, err := g.compare(""); err == nil || g.outvoted != nil {
		t.Fatalf("outvoted %v, error %v", g.outvoted, err)
	}
}

func TestAMissedReplicaPostponesTheComparison(t *testing.T) {
	defer func(d time.Duration) { saveEvery = d }(saveEvery)
	saveEvery = 0
	g := newGroup(t, 3)
	g.before = func(q *Request) error {
		if q.Member == 2 && q.Range.From != nil {
			return errors.New("down")
		}
		return nil
	}
	_, err := g.compare("first")
	if err = outcome([]result{{err: err}}); errcode.Of(err) != errcode.Other || g.p.Record.EqualUnix != 0 {
		t.Fatalf("record %+v, error %v", g.p.Record, err)
	}
	stopped := g.p
	g.before = func(*Request) error { return nil }
	g.voters[0].put(0, wrong) // before the cursor
	for _, c := range []struct {
		job       string
		confIndex uint64
		resumes   bool
	}{{"first", 0, true}, {"", 0, true}, {"second", 0, false}, {"first", 7, false}} {
		g.p = stopped
		g.p.ConfIndex = c.confIndex
		if _, err := g.compare(c.job); err != nil || g.p.Record.Differed == c.resumes {
			t.Errorf("%+v: record %+v, error %v", c, g.p.Record, err)
		}
	}
}

func TestAnAbandonedSnapshotIsReleased(t *testing.T) {
	g := newGroup(t, 1)
	snap := g.voters[0].eng.NewSnapshot()
	synctest.Test(t, func(t *testing.T) {
		_, err := g.node.Serve(t.Context(), &Request{Step: stepExpect})
		testenv.Must(t, err)
		g.voters[0].reached(snap)
		time.Sleep(2 * idleFor)
		if _, err := snap.Applied(); !errors.Is(err, engine.ErrClosed) {
			t.Fatalf("the snapshot answers %v", err)
		}
	})
}

// alwaysDue has partitions on one node whose comparisons fail after an hour.
type alwaysDue struct {
	Control
	mu    sync.Mutex
	tried []int32
}

func (*alwaysDue) DueComparisons(time.Duration) (due []comparison.Partition) {
	for i := range int32(4) {
		due = append(due, comparison.Partition{ID: keys.PartitionID{Index: i}, Voters: []metaapi.Member{{Node: 1}}})
	}
	return due
}

func (a *alwaysDue) Comparison(id keys.PartitionID) (comparison.Partition, error) {
	a.mu.Lock()
	a.tried = append(a.tried, id.Index)
	a.mu.Unlock()
	time.Sleep(time.Hour)
	return comparison.Partition{}, errors.New("failed")
}

func TestRegularComparisonsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Hour)
		defer cancel()
		control := new(alwaysDue)
		(&Comparer{Control: control, Logger: slog.New(slog.DiscardHandler)}).RunRegularly(ctx, 24*time.Hour)
		if !slices.Equal(control.tried, []int32{0, 1, 2, 3, 0}) {
			t.Fatalf("tried %v", control.tried)
		}
	})
}

func BenchmarkCompare(b *testing.B) {
	for _, size := range []int{100, 1000} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			g, value, random := newGroup(b, 1), make([]byte, size), rand.NewChaCha8([32]byte{})
			rows := 0
			for rows*size < 256<<20 {
				g.voters[0].write(func(batch *engine.Batch) {
					for end := rows + 1000; rows < end; rows++ {
						_, _ = random.Read(value[:size/2])
						batch.Put(key(rows), mutation.Value{Data: value})
					}
				})
			}
			testenv.Must(b, g.voters[0].eng.Flush())
			total, before := rows*(size+len(key(0))), testenv.CPUTime()
			for b.Loop() {
				_, err := g.compare("")
				testenv.Must(b, err)
			}
			b.ReportMetric((testenv.CPUTime()-before).Seconds()/float64(b.N*total)*(1<<30), "cpu-s/GiB")
		})
	}
}

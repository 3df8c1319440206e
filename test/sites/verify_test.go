package sites

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/duplication/seed"
	"github.com/pegasuskv/pegasus/duplication/verify"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// verifyRows is how many rows the comparison has to find a planted difference among; `make soak` sets more.
func verifyRows(t *testing.T) int {
	text := os.Getenv("PEGASUS_VERIFY_ROWS")
	if text == "" {
		return 40_000 // each partition has more than a range that is not divided further
	}
	n, err := strconv.Atoi(text)
	must(t, err)
	return n
}

func compare(t *testing.T, a, b *site, change func(*verify.Options)) *verify.Report {
	t.Helper()
	o := verify.Options{
		Source: verify.Side{Reader: a.client, Table: a.table, Partitions: a.partitions},
		Target: verify.Side{Reader: b.client, Table: b.table, Partitions: b.partitions}, Patience: time.Minute,
	}
	if change != nil {
		change(&o)
	}
	r, err := verify.Run(t.Context(), o)
	must(t, err)
	return r
}

// settle waits until b has got everything that a has written so far.
func settle(t *testing.T, a, b *site) {
	t.Helper()
	now := hlc.Of(time.Now())
	testenv.Await(t, "the expected rows", func() bool {
		for q := range b.partitions {
			for _, at := range b.group(q).Positions() {
				if at.Source.Cluster == a.cluster && at.Closed <= now {
					return false
				}
			}
		}
		return true
	})
}

// A link that goes one way is compared up to now, also where the source once got rows of the target by a link that is no more.
func TestVerifyOneWayAfterBothWays(t *testing.T) {
	testenv.Slow(t)
	a, b := newSite(t, 1, 2), newSite(t, 2, 4)
	a.load(0, 100, value)
	a.closed()
	seedAll(t, a, b, nil)
	seedAll(t, b, a, func(o *seed.Options) { o.Existing = seed.Merge })
	defer link(t, a, b)()
	back := link(t, b, a)
	b.load(100, 200, value)
	b.closed()
	settle(t, b, a)
	back()
	since := hlc.Of(time.Now())
	a.load(200, 300, value)
	a.closed()
	settle(t, a, b)
	if r := compare(t, a, b, func(o *verify.Options) { o.OneWay = true }); !r.Equal() || r.Rows != 300 || r.AsOf < since {
		t.Errorf("compared up to %s, want %s: %+v", r.AsOf, since, r)
	}
}

// (V4) What a target has of another source is no difference, and a repair leaves it alone.
func TestVerifyOfOneOfTwoSources(t *testing.T) {
	testenv.Slow(t)
	a, b, c := newSite(t, 1, 2), newSite(t, 2, 1), newSite(t, 3, 1)
	a.load(0, 20, value)
	b.load(10, 30, func(int) string { return "of b" })
	b.put(rowKey(0), "")
	for _, source := range []*site{a, b} {
		source.closed()
		seedAll(t, source, c, func(o *seed.Options) { o.Existing, o.OneWay = seed.Merge, true })
	}
	want := c.digest()
	older, _ := a.stored(rowKey(15))
	c.force(rowKey(15), &older) // b's write of it is lost
	for different, source := range []*site{a, b} {
		source.closed()
		r := compare(t, source, c, func(o *verify.Options) { o.OneWay, o.Repair, o.Settle = true, c.client, time.Millisecond })
		if r.Different != different || !r.Equal() {
			t.Errorf("%d keys differ, want %d; %d are undecided", r.Different, different, r.Undecided)
		}
	}
	if got := c.digest(); got != want {
		t.Errorf("%v after the repairs, want %v", got, want)
	}
}

// Both ways, what the seed back has yet to bring is no difference, and a repair does not remove it.
func TestVerifyBeforeTheSeedBack(t *testing.T) {
	testenv.Slow(t)
	a, b := newSite(t, 1, 1), newSite(t, 2, 1)
	b.load(0, 10, value)
	b.closed()
	a.closed()
	seedAll(t, a, b, func(o *seed.Options) { o.Existing = seed.Merge })
	r := compare(t, a, b, func(o *verify.Options) { o.Repair, o.Settle, o.Patience = b.client, time.Millisecond, time.Millisecond })
	if r.Different != 0 || r.Undecided != 10 {
		t.Errorf("%d keys differ, %d were repaired, %d are undecided", r.Different, r.Repaired, r.Undecided)
	}
}

// One byte, one row that is missing, one that is back from the dead: each is found and named, and nothing else.
//
//suite:norace
func TestVerifyFindsWhatIsPlanted(t *testing.T) {
	testenv.Slow(t)
	rows := verifyRows(t)
	for _, shape := range [][2]int32{{4, 8}, {8, 4}} {
		t.Run(fmt.Sprint(shape), func(t *testing.T) {
			a, b := newSite(t, 1, shape[0]), newSite(t, 2, shape[1])
			began := time.Now()
			a.load(0, rows, value)
			a.load(10, 20, func(int) string { return "" })
			t.Logf("%d rows loaded, %.0f rows/s", rows, float64(rows)/time.Since(began).Seconds())
			a.closed()
			t.Logf("seed: %s", seedAll(t, a, b, func(o *seed.Options) { o.OneWay = true }))
			defer link(t, a, b)()
			settle(t, a, b)
			r := compare(t, a, b, nil)
			t.Logf("verify: %d rows in %s, %.0f rows/s", r.Rows, r.Elapsed, float64(r.Rows)/r.Elapsed.Seconds())
			if !r.Equal() || r.Rows != uint64(rows-10) || r.Different != 0 || r.AsOf == 0 {
				t.Fatalf("before anything was planted: %+v", r)
			}
			flipped, dropped, risen, stray := rowKey(rows/3), rowKey(rows/2), rowKey(15), rowKey(rows+5)
			v, _ := b.stored(flipped)
			v.Data[7] ^= 0x10
			b.force(flipped, &v)
			b.force(dropped, nil)
			b.force(risen, &mutation.Value{Timetag: hlc.NewTimetag(hlc.Of(time.Now().Add(-time.Minute)), 1, false), Data: []byte("alive")})
			b.put(stray, "written at the target")
			b.closed()
			settle(t, a, b)
			r = compare(t, a, b, func(o *verify.Options) { o.OneWay = true })
			want := map[string]bool{string(flipped): true, string(dropped): true, string(risen): true, string(stray): true}
			for _, d := range r.Differences {
				if !want[string(d.Key)] {
					t.Errorf("false alarm: %q %s", d.Key, d.Why)
				}
				delete(want, string(d.Key))
				t.Logf("%q: %s", d.Key, d.Why)
			}
			if len(want) != 0 || r.Different != 4 || r.Equal() {
				t.Errorf("not found: %v; %+v", want, r)
			}
			r = compare(t, a, b, func(o *verify.Options) { o.OneWay, o.Repair = true, b.client })
			if r.Equal() || r.Repaired != 3 || r.Protected != 1 || b.live(stray) == "" { // the source has never had it
				t.Errorf("repair: %+v", r)
			}
			a.put(stray, "deleted and forgotten at the source")
			testenv.Await(t, "the expected rows", func() bool { x, _ := a.stored(stray); y, _ := b.stored(stray); return x.Timetag == y.Timetag })
			a.force(stray, nil)
			settle(t, a, b)
			r = compare(t, a, b, func(o *verify.Options) { o.OneWay, o.Repair = true, b.client })
			if !r.Equal() || r.Repaired != 1 || r.Removable != 1 {
				t.Errorf("repair of a row that the source has had: %+v", r)
			}
			if r = compare(t, a, b, nil); !r.Equal() || r.Different != 0 || a.digest() != b.digest() {
				t.Errorf("after the repair: %+v", r)
			}
		})
	}
}

// While both sides are written, with hot keys, deletes and rows that expire, nothing but what is planted is ever named.
//
//suite:norace
func TestVerifyUnderLoad(t *testing.T) {
	testenv.Slow(t)
	a, b := newSite(t, 1, 4), newSite(t, 2, 8)
	const rows = 12_000
	a.load(0, rows, value)
	a.closed()
	seedAll(t, a, b, nil)
	b.closed()
	seedAll(t, b, a, func(o *seed.Options) { o.Existing = seed.Merge })
	defer link(t, a, b)()
	defer link(t, b, a)()
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	var mu sync.Mutex
	written := 0
	for i, s := range []*site{a, b, a, b} {
		writers.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(i), 1))
			for ctx.Err() == nil {
				n := rng.IntN(rows)
				if rng.IntN(2) == 0 {
					n = rng.IntN(200) // hot on both sides
				}
				text := fmt.Sprintf("at %d: %d", i, rng.Uint64())
				if rng.IntN(4) == 0 {
					text = ""
				}
				s.put(rowKey(n), text)
				mu.Lock()
				written++
				mu.Unlock()
				time.Sleep(4 * time.Millisecond) // less than the link of this test can bring
			}
		})
	}
	enough := func() bool {
		mu.Lock()
		defer mu.Unlock()
		return written >= 1000
	}
	// What is on its way for as long as the comparison looks is undecided: that depends on the machine, and is no alarm.
	rounds, suspects, undecided := 0, 0, 0
	for ; rounds < 3 || suspects == 0 || !enough(); rounds++ {
		r := compare(t, a, b, nil)
		suspects += r.Suspects
		undecided += r.Undecided
		if r.Different != 0 {
			t.Fatalf("a false alarm in round %d: %d differ\n%v", rounds, r.Different, r.Differences)
		}
	}
	// Nor does the load hide anything: a row that nobody writes any more.
	quiet := rowKey(rows + 1)
	a.put(quiet, "quiet")
	settle(t, a, b)
	v, _ := b.stored(quiet)
	b.force(quiet, &mutation.Value{Timetag: v.Timetag, Data: []byte("quieT")})
	r := compare(t, a, b, nil)
	if r.Different != 1 || !bytes.Equal(r.Differences[0].Key, quiet) {
		t.Errorf("planted under load: %+v", r)
	}
	mu.Lock()
	defer mu.Unlock()
	t.Logf("%d comparisons beside %d writes, %d suspects in the first looks, %d undecided", rounds, written, suspects, undecided)
}

// What does not arrive is not decided while it may be on its way, and is no success; a filter leaves the other rows alone.
func TestVerifyWithoutALink(t *testing.T) {
	a, b := newSite(t, 1, 2), newSite(t, 2, 2)
	a.load(0, 100, value)
	a.closed()
	seedAll(t, a, b, func(o *seed.Options) { o.OneWay = true })
	a.put(rowKey(5), "never shipped")
	a.put(keys.Encode([]byte("other"), nil), "none of the link's")
	r := compare(t, a, b, func(o *verify.Options) {
		o.Settle, o.Patience, o.Prefixes = 1, 300*time.Millisecond, [][]byte{[]byte("user")}
	})
	if r.Suspects == 0 && r.Equal() {
		return // nothing up to the frontier differs, which is what was asked
	}
	if r.Equal() || r.Different != 0 || r.Undecided != 1 || !bytes.Equal(r.Open[0].Key, rowKey(5)) {
		t.Errorf("%+v", r)
	}
}

// A copy has the last writes of a lost cluster, and the new writer does not.
func TestVerifyFindsAbandonedWritesAtACopy(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	lost, writer, c := newSite(t, 1, 1), newSite(t, 2, 1), newSite(t, 3, 1)
	copies := func(o *seed.Options) { o.Existing, o.OneWay = seed.Merge, true }
	lost.load(0, 3, value)
	lost.closed()
	seedAll(t, lost, writer, nil)
	lost.put(rowKey(0), "")
	lost.load(2, 4, func(int) string { return "abandoned" })
	lost.closed()
	seedAll(t, lost, c, copies)
	must(t, (&handover.Table{Cluster: 1, ID: lost.table, Partitions: 1}).End(t.Context(), writer.client, writer.table, 1))
	writer.closed()
	seedAll(t, writer, c, copies)
	r := compare(t, writer, c, func(o *verify.Options) {
		o.OneWay, o.Repair, o.Settle, o.Patience = true, c.client, time.Millisecond, time.Millisecond
	})
	if r.Different != 3 || r.Protected != 3 {
		t.Errorf("%d keys differ, %d are protected, %d undecided", r.Different, r.Protected, r.Undecided)
	}
	seedAll(t, writer, c, func(o *seed.Options) { copies(o); o.Number, o.Resolution = 1, "discard" })
	if x, y := writer.digest(), c.digest(); x != y {
		t.Errorf("after the discard: %v at the writer, %v at the copy", x, y)
	}
}

// A standby has missed writes, and the direction from it is repaired first. A share that went back
// below its reset would ignore increments, and a lock that went back would be granted twice.
func TestRepairRollsNoCounterOrLockBack(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	writer, standby := newSite(t, 1, 1), newSite(t, 2, 1)
	key := func(sortKey string) []byte { return keys.Encode([]byte("k"), []byte(sortKey)) }
	share, lock := key("counter/0/+1.7.a"), key("lock")
	writer.put(share, "100")
	older, _ := writer.stored(share)
	writer.put(share, "150")
	writer.put(key("counter/0/=1.7.a"), `{"+1.7.a":150}`)
	writer.put(lock, `{"token":7,"holder":"A","until_us":9}`)
	writer.closed()
	standby.closed()
	seedBothWays(t, writer, standby, true, func(o *seed.Options) { o.Existing = seed.Merge })
	want := writer.digest()
	standby.force(share, &older)
	standby.force(lock, nil)
	for _, way := range [][2]*site{{standby, writer}, {writer, standby}} {
		compare(t, way[0], way[1], func(o *verify.Options) { o.Repair, o.Settle = way[1].client, time.Millisecond })
		if to := way[1]; to.digest() != want {
			t.Errorf("cluster %d has share %q and lock %q", to.cluster, to.live(share), to.live(lock))
		}
	}
}

// readOnly makes the site a standby.
func (s *site) readOnly() {
	s.t.Helper()
	table := s.descriptor()
	table.ReadOnly = "a standby"
	must(s.t, s.setTable(table))
}

// damageable links two sites both ways. damage has one of them silently lose a row, an overwrite and
// a delete of each site.
func damageable(t *testing.T) (a, b *site, damage func(*site)) {
	t.Helper()
	a, b = newSite(t, 1, 1), newSite(t, 2, 1)
	a.closed()
	b.closed()
	before := map[int]*mutation.Value{}
	for i, s := range []*site{a, b} {
		s.load(3*i, 3*i+3, value)
		overwritten, _ := s.stored(rowKey(3*i + 1))
		deleted, _ := s.stored(rowKey(3*i + 2))
		before[3*i], before[3*i+1], before[3*i+2] = nil, &overwritten, &deleted
		s.put(rowKey(3*i+1), "new")
		s.put(rowKey(3*i+2), "")
		s.closed()
	}
	seedBothWays(t, a, b, true, func(o *seed.Options) { o.Existing = seed.Merge })
	return a, b, func(s *site) {
		for i, v := range before {
			s.force(rowKey(i), v)
		}
	}
}

// (V6) Whichever side is damaged, and whichever direction is repaired first.
func TestTwoWayRepairLosesNothing(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, damaged := range []string{"writer", "standby", "active"} {
		for first := range 2 {
			t.Run(fmt.Sprint(damaged, first), func(t *testing.T) {
				t.Parallel()
				a, b, damage := damageable(t)
				want := a.digest()
				damage(a)
				switch damaged {
				case "writer":
					b.readOnly()
				case "standby":
					a.readOnly()
					a.corrupt(b, rowKey(1))
				}
				sites := []*site{a, b, a, b}[first:]
				for i := range 2 {
					compare(t, sites[i], sites[i+1], func(o *verify.Options) { o.Repair, o.Settle = sites[i+1].client, time.Millisecond })
				}
				if x, y := a.digest(), b.digest(); x != want || y != want {
					t.Errorf("%v and %v, want %v", x, y, want)
				}
			})
		}
	}
}

// corrupt stores a peer's row with other contents under the same timetag.
func (s *site) corrupt(peer *site, key []byte) {
	s.t.Helper()
	v, _ := peer.stored(key)
	v.Data = []byte("corrupt")
	s.force(key, &v)
}

// While a rename or swap is on its way, one name stands for different tables at the two clusters.
func TestRepairCopiesNothingFromAnotherTable(t *testing.T) {
	other := &site{t: t, cluster: 1, table: 11, partitions: 1}
	other.published.Store(1)
	other.start(vfs.NewMem(), ".", time.Now)
	other.load(200, 210, value)
	_, b := seededPair(t, 1)
	other.closed()
	b.closed()
	before := b.digest()
	_, err := verify.Run(t.Context(), verify.Options{
		Source: verify.Side{Reader: other.client, Table: other.table, Partitions: 1},
		Target: verify.Side{Reader: b.client, Table: b.table, Partitions: b.partitions},
		OneWay: true, Repair: b.client, Settle: time.Nanosecond, Patience: time.Second,
	})
	if err == nil || !strings.Contains(err.Error(), "nothing was repaired") || b.digest() != before {
		t.Errorf("%v; the target has %d rows, and had %d", err, b.digest().Rows, before.Rows)
	}
}

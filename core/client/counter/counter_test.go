package counter_test

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/client/counter"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

var key = []byte("k")

func newSite(t *testing.T, id int32) *client.Table {
	fake, err := clienttest.Start(clienttest.Options{})
	testenv.Must(t, err)
	t.Cleanup(fake.Close)
	testenv.Must(t, fake.CreateTable("t", 2))
	fake.SetSite("t", wire.TableSite{ClusterID: id, State: wire.SiteWriter})
	c, err := client.Open(t.Context(), client.Options{Metas: fake.Metas(), Timeout: testenv.Patience})
	testenv.Must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	table, err := c.Table(t.Context(), "t")
	testenv.Must(t, err)
	return table
}

// deliver copies the rows that a site has written, as a link does.
func deliver(t *testing.T, from int, sites []*client.Table, to int) {
	for row, err := range sites[from].Scan(t.Context(), key, client.SortKeyRange{}, client.ScanOptions{}) {
		if testenv.Must(t, err); strings.HasPrefix(string(row.SortKey[len("counter/0/+"):]), fmt.Sprint(from+1, ".")) {
			testenv.Must(t, sites[to].Set(t.Context(), key, row.SortKey, row.Value))
		}
	}
}

func wantValue(t *testing.T, c counter.Counter, want int64) {
	t.Helper()
	if got, err := c.Value(t.Context()); err != nil || got != want {
		t.Fatalf("got %d, %v; want %d", got, err, want)
	}
}

// The model knows each increment, who has it, and who has a reset that saw it (counter.N1).
func TestCountersMerge(t *testing.T) {
	type increment struct {
		delta      int64
		origin     int
		has, reset [3]bool
		resetBy    [3]bool
	}
	for seed := range uint64(5) {
		rng, sites := rand.New(rand.NewPCG(seed, 0)), []*client.Table{newSite(t, 1), newSite(t, 2), newSite(t, 3)}
		var all []*increment
		for range 300 {
			at, from := rng.IntN(3), rng.IntN(3)
			c := counter.New(sites[at], key)
			switch n := rng.IntN(10); {
			case n < 5:
				in := &increment{delta: rng.Int64N(20) - 5, origin: at}
				in.has[at], all = true, append(all, in)
				testenv.Must(t, c.Add(t.Context(), in.delta))
			case n < 6:
				testenv.Must(t, c.Reset(t.Context()))
				for _, in := range all {
					in.reset[at] = in.has[at] || in.reset[at]
					in.resetBy[at] = in.reset[at]
				}
			default:
				deliver(t, from, sites, at)
				for _, in := range all {
					in.has[at], in.reset[at] = in.has[at] || in.origin == from, in.reset[at] || in.resetBy[from]
				}
			}
			want := int64(0)
			for _, in := range all {
				if in.has[at] && !in.reset[at] {
					want += in.delta
				}
			}
			wantValue(t, c, want)
		}
	}
}

func TestCountersOfDifferentExpiriesAreIndependent(t *testing.T) {
	forGood := counter.New(newSite(t, 1), key)
	end := time.Now().Add(time.Hour)
	for i, c := range []counter.Counter{forGood, forGood.Until(end), forGood.Window(1000 * 24 * time.Hour)} {
		testenv.Must(t, c.Add(t.Context(), int64(i+1)))
		wantValue(t, c, int64(i+1))
	}
	past := forGood.Until(time.Now().Add(-time.Hour))
	testenv.Must(t, past.Add(t.Context(), 5))
	wantValue(t, past, 0)
	wantValue(t, forGood.Until(end), 2)
}

func TestCountersRefuseWhatTheyCannotCount(t *testing.T) {
	sites := []*client.Table{newSite(t, 1), newSite(t, 2)}
	c := counter.New(sites[0], key)
	for _, site := range sites {
		testenv.Must(t, counter.New(site, key).Add(t.Context(), math.MaxInt64))
	}
	deliver(t, 1, sites, 0)
	_, overflow := c.Value(t.Context())
	testenv.Must(t, c.Reset(t.Context()))
	wantValue(t, c, 0)
	testenv.Must(t, sites[0].Set(t.Context(), key, []byte("counter/0/x"), nil))
	_, foreign := c.Value(t.Context())
	for i, err := range []error{overflow, foreign, c.Add(t.Context(), math.MinInt64), counter.New(sites[0], nil).Add(t.Context(), 1)} {
		if !errors.Is(err, client.ErrInvalid) {
			t.Errorf("case %d: %v", i, err)
		}
	}
}

func TestResetRepairsAShareBelowItsCopy(t *testing.T) {
	ctx, table := t.Context(), newSite(t, 1)
	c := counter.New(table, key)
	share, err := table.IncrShare(ctx, key, []byte("counter/0/+"), 150)
	testenv.Must(t, errors.Join(err, c.Add(ctx, -20), c.Reset(ctx),
		table.Set(ctx, key, []byte("counter/0/+"+share), []byte("100")), table.Delete(ctx, key, []byte("counter/0/-"+share)),
		c.Reset(ctx), c.Add(ctx, 10), c.Add(ctx, -3)))
	wantValue(t, c, 7)
}

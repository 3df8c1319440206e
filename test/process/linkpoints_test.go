package process

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
)

// relay is two writers of a table that hand numbers to each other: each writes the next one when it is told that the one before was acknowledged.
type relay struct {
	table *client.Table
	last  atomic.Int64 // that was acknowledged
}

func relayKey(n int64) []byte { return fmt.Appendf(nil, "n%07d", n) }

func (r *relay) run(ctx context.Context) {
	there, back := make(chan int64, 1), make(chan int64, 1)
	var wg sync.WaitGroup
	wg.Go(func() { r.write(ctx, there, back) })
	wg.Go(func() { r.write(ctx, back, there) })
	there <- 1
	wg.Wait()
}

func (r *relay) write(ctx context.Context, told <-chan int64, tell chan<- int64) {
	for {
		select {
		case <-ctx.Done():
			return
		case n := <-told:
			for r.table.Set(ctx, relayKey(n), []byte("s"), []byte("x")) != nil {
				if ctx.Err() != nil {
					return
				}
			}
			r.last.Store(n)
			tell <- n + 1
		}
	}
}

// gap is a number that is missing at a site although the one after it is there, 0 = none. Other rows do not matter.
func gap(ctx context.Context, table *client.Table) (missing, last int, err error) {
	there, most := map[string]bool{}, 0
	for row, err := range table.ScanAll(ctx, client.ScanOptions{}) {
		if err != nil {
			return 0, 0, err
		}
		if row.HashKey[0] == 'n' {
			there[string(row.HashKey)] = true
		}
	}
	for n := 1; most < len(there); n++ {
		if there[string(relayKey(int64(n)))] {
			most++
			last = n
		} else if missing == 0 {
			missing = n
		}
	}
	return missing, last, nil
}

// The source is killed while writers hand numbers to each other. A target that goes by consistent points says at which it is, and has no number without those
// before it. One that is fresh is looked at as well: it may tear.
func TestLinkConsistentWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file, _ := linkSitesAt(t, "", 1, 4, 8)
	a, b := sites[0], sites[1]
	modes := map[string]string{"whole": "mode: consistent, cut_every: 1s", "torn": "mode: fresh"}
	for name, mode := range modes {
		for s, partitions := range map[*linkSite]int{a: 4, b: 8} {
			testenv.Eventually(t, "create "+name, func(ctx context.Context) error {
				_, err := s.client.CreateTable(ctx, name, client.TableSpec{Partitions: partitions, Replicas: 1, IfNotExists: true})
				return err
			})
		}
		file.add(linksfile.Link{Table: name, Keys: mode})
	}
	if code, out := a.link("apply", "-f", file.save(), "--all"); code != exitPrecondition || !strings.Contains(out, "at: site2") {
		t.Fatalf("a Kafka that may be lost with the source: code %d\n%s", code, out)
	}
	file.Kafka.Keys = "at: site2"
	a.does("apply", "-f", file.save(), "--all")

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	relays := map[string]*relay{}
	b.runs("torn") // else its partitions may not have been seeded when the source is lost
	for name := range modes {
		a.runs(name)
		table, err := a.client.Table(ctx, name)
		if err != nil {
			t.Fatal(err)
		}
		r := &relay{table: table}
		relays[name] = r
		wg.Go(func() { r.run(ctx) })
	}
	testenv.Eventually(t, "the target gets on from point to point", func(ctx context.Context) error {
		k, err := b.status("whole")
		if err != nil || k.Point == nil || k.Point.At.IsZero() {
			return fmt.Errorf("%w, %+v", err, k.Point)
		}
		table, err := b.client.Table(ctx, "whole")
		if err != nil {
			return err
		}
		if _, last, err := gap(ctx, table); err != nil || last < 30 {
			return fmt.Errorf("%d numbers have arrived of %d, %w", last, relays["whole"].last.Load(), err)
		}
		return nil
	})
	time.Sleep(rand.N(3 * time.Second)) // at any moment of a step
	a.nodes[0].Kill()
	cancel()
	wg.Wait()

	if out := b.must("failover", "whole", "--dry-run"); !strings.Contains(out, "at its consistent point of") {
		t.Error(out)
	}
	for name := range modes {
		out := b.must("failover", name, "--yes", "--why", "a test")
		table, err := b.client.Table(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		missing, last, err := gap(t.Context(), table)
		t.Logf("%s: %d numbers acknowledged, the last that arrived is %d, missing %d\n%s", name, relays[name].last.Load(), last, missing, out)
		if err != nil || name == "whole" && (missing != 0 || last < 30) {
			t.Errorf("%s: %v, %d is missing and %d is there", name, err, missing, last)
		}
		if err := table.Set(t.Context(), []byte("after"), []byte("s"), []byte("x")); err != nil {
			t.Errorf("%s takes no writes: %v", name, err)
		}
	}
}

// A bulk load into the source of a link that goes by consistent points, while writers hand numbers to each other. Its rows are not in the stream, and come with
// a seed, behind which the target finds its way to a consistent point again: one that has the whole load, and no number without those before it.
func TestLinkConsistentTakesALoadWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file, _ := linkSitesAt(t, "", 1, 4, 2)
	a, b := sites[0], sites[1]
	file.Kafka.Keys = "at: site2"
	file.add(linksfile.Link{Name: "whole", Keys: "mode: consistent, cut_every: 1s"})
	a.does("apply", "-f", file.save(), "--all")
	a.runs("whole")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	numbers := &relay{table: a.table}
	wg.Go(func() { numbers.run(ctx) })
	reaches := func(what string, after time.Time) {
		t.Helper()
		testenv.Eventually(t, what, func(context.Context) error {
			k, err := b.status("whole")
			if err != nil || k.Point == nil || !k.Point.At.After(after) {
				return fmt.Errorf("%w, %+v, %+v", err, k.Point, k.In)
			}
			return nil
		})
	}
	reaches("a consistent point before the load", time.Time{})

	const rows = 5000
	a.loadUsers(writeUsers(t, 4, rows))
	reaches("a consistent point behind the load", time.Now())
	cancel()
	wg.Wait()
	a.nodes[0].Kill()
	t.Log(b.must("failover", "whole", "--yes", "--why", "a test"))
	missing, last, err := gap(t.Context(), b.table)
	if err != nil || missing != 0 || last == 0 {
		t.Errorf("%v, %d is missing and %d is there", err, missing, last)
	}
	loaded, err := b.rows(t.Context())
	if err != nil || len(loaded) != rows+last {
		t.Errorf("%d rows, %v, want the %d of the load and %d numbers", len(loaded), err, rows, last)
	}
}

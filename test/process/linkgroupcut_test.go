package process

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
)

// cutTables get each number in this order.
var cutTables = []string{"users", "orders"}

// countUp writes the numbers after from. stop returns the last one that both tables have acknowledged.
func (s *linkSite) countUp(from int) (stop func() int) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var last atomic.Int64
	var wg sync.WaitGroup
	tables := s.cutTables()
	wg.Go(func() {
		for n := int64(from) + 1; ; n++ {
			for _, table := range tables {
				for table.Set(ctx, relayKey(n), []byte("s"), []byte("x")) != nil {
					if ctx.Err() != nil {
						return
					}
				}
			}
			last.Store(n)
		}
	})
	s.t.Cleanup(wg.Wait)
	return func() int { cancel(); wg.Wait(); return int(last.Load()) }
}

func (s *linkSite) cutTables() (tables []*client.Table) {
	for _, name := range cutTables {
		testenv.Eventually(s.t, "open "+name, func(ctx context.Context) error {
			table, err := s.client.Table(ctx, name)
			if err == nil {
				tables = append(tables, table)
			}
			return err
		})
	}
	return tables
}

// atOneCut checks that no write lacks an earlier one, and returns the last number in both tables.
func (s *linkSite) atOneCut(least int) int {
	s.t.Helper()
	var lasts []int
	for i, table := range s.cutTables() {
		missing, last, err := gap(s.t.Context(), table)
		if lasts = append(lasts, last); err != nil || missing != 0 {
			s.t.Fatalf("%s lacks number %d of %d: %v", cutTables[i], missing, last, err)
		}
	}
	if ahead := lasts[0] - lasts[1]; ahead < 0 || ahead > 1 || lasts[1] < least {
		s.t.Fatalf("%v end at %v, want one cut from %d on", cutTables, lasts, least)
	}
	return lasts[1]
}

// awaitGroupCut waits until both tables have passed the present.
func (s *linkSite) awaitGroupCut() {
	s.t.Helper()
	now := time.Now()
	for _, name := range cutTables {
		s.awaitLink(name, "a new cut", func(k admin.Link) bool { return k.Point != nil && k.Point.At.After(now) && k.Point.Apart == "" })
	}
}

func (s *linkSite) moveSite(args ...string) {
	s.t.Helper()
	code, out := s.pegasus(append([]string{"site"}, args...)...)
	if s.t.Log(out); code != exitOK || strings.Contains(out, "NOT AT THE CUT") {
		s.t.Fatalf("site %v: status %d", args, code)
	}
}

// The intervals differ, so tables that are cut alone end at different numbers.
func TestGroupFailsOverToOneCut(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file, _ := linkSitesAt(t, "", 1, 2, 2)
	a, b := sites[0], sites[1]
	for _, s := range sites {
		_, err := s.client.CreateTable(t.Context(), "orders", client.TableSpec{Partitions: 2, Replicas: 1})
		testenv.Must(t, err)
	}
	file.Kafka.Keys = "at: third-site"
	for i, every := range []string{"1s", "1700ms"} {
		file.add(linksfile.Link{Name: cutTables[i], Table: cutTables[i], Direction: "standby", Keys: "group: shop, mode: consistent, cut_every: " + every})
	}
	a.does("apply", "-f", file.save(), "--all")
	stop := a.countUp(0)
	a.awaitGroupCut()
	b.awaitGroupCut()
	last := stop()
	b.moveSite("switch", "--to", b.name)
	last = b.atOneCut(last)

	stop = b.countUp(last)
	a.awaitGroupCut()
	a.awaitGroupCut()
	b.nodes[0].Kill()
	stop()
	a.moveSite("failover", "--yes")
	last = a.atOneCut(last + 1)

	testenv.Must(t, b.nodes[0].Start())
	b.awaitLink("orders", fmt.Sprint(b.name, " hears of the failover"), func(k admin.Link) bool { return k.AwaitsFailback })
	a.moveSite("failback", "--yes")
	b.awaitGroupCut()
	a.awaitGroupCut()
	b.moveSite("switch", "--to", b.name)
	if got := b.atOneCut(last); got != last {
		t.Errorf("the failback has kept %d numbers, want %d", got, last)
	}
}

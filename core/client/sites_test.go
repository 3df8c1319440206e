package client_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// pair is two fake sites with a table t, and a client of both.
type pair struct {
	t     *testing.T
	sites [2]*clienttest.Cluster
	table *client.Table

	mu    sync.Mutex
	moves []client.Move
}

func newPair(t *testing.T, first, second string) *pair {
	t.Parallel()
	p := &pair{t: t}
	for i, state := range []string{first, second} {
		c, err := clienttest.Start(clienttest.Options{})
		testenv.Must(t, err)
		t.Cleanup(c.Close)
		testenv.Must(t, c.CreateTable("t", 2<<i))
		p.sites[i] = c
		p.set(i, state, wire.SitePeer{})
	}
	return p
}

func (p *pair) set(i int, state string, peer wire.SitePeer) {
	names := []string{"east", "west"}
	peer.Cluster, peer.ClusterID = names[1-i], int32(2-i)
	p.sites[i].SetSite("t", wire.TableSite{Cluster: names[i], ClusterID: int32(1 + i), State: state, Serving: true, Peers: []wire.SitePeer{peer}})
}

func (p *pair) open(opts client.Options) {
	if opts.Metas == nil {
		opts.Sites = []client.Site{{Metas: p.sites[0].Metas()}, {Metas: p.sites[1].Metas()}}
	}
	opts.Timeout = testenv.Patience
	opts.OnMove = func(m client.Move) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.moves = append(p.moves, m)
	}
	c, err := client.Open(p.t.Context(), opts)
	testenv.Must(p.t, err)
	p.t.Cleanup(func() { _ = c.Close() })
	p.table, err = c.Table(p.t.Context(), "t")
	testenv.Must(p.t, err)
}

func (p *pair) write(ctx context.Context, key string) error {
	return p.table.Set(ctx, []byte(key), nil, []byte("v"))
}

func (p *pair) wantRows(east, west int) {
	p.t.Helper()
	if a, b := p.sites[0].Rows("t"), p.sites[1].Rows("t"); a != east || b != west {
		p.t.Fatalf("the sites have %d and %d rows, want %d and %d", a, b, east, west)
	}
}

func (p *pair) awaitMove(n int, want client.Move) {
	p.t.Helper()
	testenv.Await(p.t, "a move", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return len(p.moves) >= n
	})
	testenv.Await(p.t, "its route", func() bool {
		at, _ := p.table.Locate(p.t.Context())
		return at.Site == want.To
	})
	p.mu.Lock()
	defer p.mu.Unlock()
	if want.Table = "t"; len(p.moves) != n || p.moves[n-1] != want {
		p.t.Fatalf("moves %+v, want %+v as number %d", p.moves, want, n)
	}
}

func TestSitesFollowASwitchover(t *testing.T) {
	p := newPair(t, wire.SiteStandby, wire.SiteWriter)
	p.open(client.Options{})
	testenv.Must(t, p.write(t.Context(), "a"))
	p.wantRows(0, 1)
	p.set(1, wire.SitePaused, wire.SitePeer{})
	done := make(chan error)
	go func() { done <- p.write(t.Context(), "b") }()
	p.set(0, wire.SitePromoted, wire.SitePeer{})
	testenv.Must(t, <-done)
	p.wantRows(1, 1)
}

func TestSitesLeaveAWriterThatDoesNotKnowOfItsFailover(t *testing.T) {
	p := newPair(t, wire.SiteWriter, wire.SiteStandby)
	p.open(client.Options{})
	for _, key := range []string{"a", "b", "c", "d"} {
		testenv.Must(t, p.write(t.Context(), key))
	}
	var scanned error
	for _, scanned = range p.table.ScanAll(t.Context(), client.ScanOptions{BatchRows: 1}) {
		if scanned == nil {
			p.set(1, wire.SitePromoted, wire.SitePeer{Fence: 7})
			p.awaitMove(1, client.Move{From: "east", To: "west"})
		}
	}
	if !errors.Is(scanned, client.ErrTableChanged) {
		t.Errorf("a scan across the move: %v", scanned)
	}
	testenv.Must(t, p.write(t.Context(), "e"))
	p.wantRows(4, 1)
}

func TestSitesStartWithoutTheWriterAndReadNoStandby(t *testing.T) {
	p := newPair(t, wire.SiteWriter, wire.SiteStandby)
	p.sites[0].Close()
	p.open(client.Options{})
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	_, err := p.table.Get(ctx, []byte("a"), nil)
	if e, _ := errors.AsType[*client.Error](err); e == nil || !errors.Is(err, client.ErrUnavailable) || e.Code != client.CodeNoWriter {
		t.Errorf("a read without a writer: %v", err)
	}
	p.set(1, wire.SitePromoted, wire.SitePeer{Fence: 7})
	testenv.Must(t, p.write(t.Context(), "a"))
	p.wantRows(0, 1)
}

func TestSitesReportThatTheWriterRefusesTheCredentials(t *testing.T) {
	p := newPair(t, wire.SiteWriter, wire.SiteStandby)
	p.sites[0].SetFault(func(clienttest.Request) clienttest.Action { return clienttest.Answer(wire.ErrUnauthenticated) })
	p.open(client.Options{})
	if err := p.write(t.Context(), "a"); !errors.Is(err, client.ErrDenied) || errors.Is(err, client.ErrUnavailable) {
		t.Errorf("with a revoked token: %v", err)
	}
	p.sites[0].SetFault(nil)
	testenv.Eventually(t, "a write with a new token", func(ctx context.Context) error { return p.write(ctx, "a") })
	p.wantRows(1, 0)
}

func TestSitesNeverRepeatAnUnknownWriteElsewhere(t *testing.T) {
	p := newPair(t, wire.SiteWriter, wire.SiteStandby)
	p.open(client.Options{RepeatUnknown: true, AttemptTimeout: 50 * time.Millisecond})
	var frozen atomic.Bool
	p.sites[0].SetFault(func(r clienttest.Request) clienttest.Action {
		if !r.Meta && !frozen.Swap(true) {
			p.set(1, wire.SitePromoted, wire.SitePeer{Fence: 7})
		}
		return clienttest.Action{Silent: frozen.Load()}
	})
	if err := p.write(t.Context(), "a"); !errors.Is(err, client.ErrOutcomeUnknown) {
		t.Errorf("got %v", err)
	}
	p.wantRows(1, 0)
}

// An application that writes in a loop must not wait out its deadline at a frozen site.
func TestSitesAbandonAnAttemptAtASiteThatWasLeft(t *testing.T) {
	p := newPair(t, wire.SiteWriter, wire.SiteStandby)
	p.open(client.Options{AttemptTimeout: 50 * time.Millisecond})
	p.sites[0].SetFault(func(r clienttest.Request) clienttest.Action {
		if !r.Meta {
			p.set(1, wire.SitePromoted, wire.SitePeer{Fence: 7})
		}
		return clienttest.Action{Silent: true}
	})
	if err := p.write(t.Context(), "a"); !errors.Is(err, client.ErrOutcomeUnknown) || errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v", err)
	}
}

func TestRedirectedClientOutlivesTheOldSite(t *testing.T) {
	p := newPair(t, wire.SiteWriter, wire.SiteStandby)
	p.set(0, wire.SiteRedirects, wire.SitePeer{Metas: p.sites[1].Metas(), Table: "t"})
	p.set(1, wire.SitePromoted, wire.SitePeer{})
	p.open(client.Options{Metas: p.sites[0].Metas()})
	p.sites[0].Close()
	testenv.Eventually(t, "a write at the new site", func(ctx context.Context) error { return p.write(ctx, "a") })
	p.wantRows(0, 1)
}

func TestSitesNeedTheirOwnOptions(t *testing.T) {
	site := client.Site{Metas: []string{"a:1"}}
	for _, opts := range []client.Options{{Sites: []client.Site{site}, Metas: site.Metas}, {Sites: []client.Site{site, site}}, {Sites: []client.Site{site, {}}}} {
		if _, err := client.Open(t.Context(), opts); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("%+v: %v", opts, err)
		}
	}
}

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/twosites"
)

const writeEvery = 50 * time.Millisecond

// applications are one writer on the SDK for each table, and one on a Redis client. All have default
// settings, and none is ever restarted.
type applications struct {
	sites   *twosites.Sites
	sdk     *client.Client
	gateway harness.Process
	redis   *redis.Client
	writers []*writer
	stop    context.CancelFunc
	running sync.WaitGroup
}

// writer writes one new row after the other.
type writer struct {
	name, table string
	set         func(ctx context.Context, key string) error

	mu     sync.Mutex // guards writes
	writes []write    // that were acknowledged, and not found lost
}

type write struct {
	key          string
	began, ended time.Time
	checked      bool // it has survived a round
}

// startApplications returns a value to close also after an error.
func startApplications(ctx context.Context, s *twosites.Sites) (a *applications, err error) {
	a = &applications{sites: s}
	ctx, a.stop = context.WithCancel(ctx)
	if a.sdk, err = openSDK(ctx, s); err != nil {
		return a, err
	}
	for i := range s.Tables {
		table, err := a.sdk.Table(ctx, twosites.Table(i))
		if err != nil {
			return a, err
		}
		a.writers = append(a.writers, &writer{name: "sdk", table: table.Name(), set: func(ctx context.Context, key string) error {
			return table.Set(ctx, []byte(key), nil, []byte(key))
		}})
	}
	if a.redis, err = startGateway(ctx, s, &a.gateway, "gateway"); err != nil {
		return a, err
	}
	a.writers = append(a.writers, &writer{name: "redis", table: twosites.Table(0), set: func(ctx context.Context, key string) error {
		return a.redis.Set(ctx, key, key, 0).Err()
	}})
	for _, w := range a.writers {
		a.running.Go(func() { w.run(ctx, a.interval()) })
	}
	return a, nil
}

// openSDK returns a client of both sites.
func openSDK(ctx context.Context, s *twosites.Sites) (*client.Client, error) {
	var opts client.Options
	for site := range s.Clusters {
		own := s.As(twosites.Application, site).SDK()
		opts.Sites = append(opts.Sites, client.Site{Metas: own.Metas, TLS: own.TLS, Token: own.Token})
	}
	return client.Open(ctx, opts)
}

// startGateway starts p as a gateway of both sites, and returns its client once it listens. The caller
// kills p, also after an error.
func startGateway(ctx context.Context, s *twosites.Sites, p *harness.Process, name string) (*redis.Client, error) {
	addr, err := testenv.ReserveAddr()
	if err != nil {
		return nil, err
	}
	token, err := s.As(twosites.Application, 0).Token()
	if err != nil {
		return nil, err
	}
	cmd := s.Command(context.WithoutCancel(ctx), "redis", "--context", twosites.Both, "--table", twosites.Table(0), "--listen", addr)
	if err := p.Exec(name, filepath.Join(s.Dir, name+".log"), cmd); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, testenv.Patience)
	defer cancel()
	if err := p.Await(ctx, 50*time.Millisecond, func() error {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	}); err != nil {
		return nil, err
	}
	return redis.NewClient(&redis.Options{Addr: addr, Password: token}), nil
}

// interval is a writer's pause between two rows. Beyond ten tables, all write 100 rows a second together.
func (a *applications) interval() time.Duration {
	if a.sites.Tables > 10 {
		return time.Duration(a.sites.Tables) * time.Second / 100
	}
	return writeEvery
}

func (w *writer) run(ctx context.Context, every time.Duration) {
	for n := 0; retry.Sleep(ctx, every) == nil; n++ {
		if next := (write{key: fmt.Sprint(w.name, n), began: time.Now()}); w.set(ctx, next.key) == nil {
			next.ended = time.Now()
			w.mu.Lock()
			w.writes = append(w.writes, next)
			w.mu.Unlock()
		}
	}
}

// resume waits until every application has written after a time, and returns when the last one did.
func (a *applications) resume(ctx context.Context, after time.Time) (last time.Time, err error) {
	err = a.sites.Await(ctx, func() error {
		for _, w := range a.writers {
			w.mu.Lock()
			i := slices.IndexFunc(w.writes, func(x write) bool { return x.ended.After(after) })
			if i >= 0 && w.writes[i].ended.After(last) {
				last = w.writes[i].ended
			}
			w.mu.Unlock()
			if i < 0 {
				return fmt.Errorf("the %s application of table %s does not write", w.name, w.table)
			}
		}
		return nil
	})
	return last, err
}

// loss counts the acknowledged writes of a round.
type loss struct {
	lost, written int
	span          time.Duration // the longest time from an application's first lost write to its last
}

// check reads all tables, and holds the failover to what it has stated. Without one, no row may be lost.
func (a *applications) check(ctx context.Context, failover *handover.SiteState) (all loss, err error) {
	for _, w := range a.writers {
		table, err := a.sdk.Table(ctx, w.table)
		if err != nil {
			return loss{}, err
		}
		read, rows := time.Now(), map[string]bool{}
		for row, err := range table.ScanAll(ctx, client.ScanOptions{NoValues: true}) {
			if err != nil {
				return loss{}, err
			}
			rows[string(row.HashKey)] = true
		}
		var recovery time.Time
		var bound time.Duration
		if failover != nil {
			recovery, bound = failover.Links[w.table].Failover.Oldest, failover.MaxLoss
		}
		w.mu.Lock()
		l, err := w.judge(rows, read, recovery, bound)
		w.mu.Unlock()
		all = (loss{all.lost + l.lost, all.written + l.written, max(all.span, l.span)})
		if err != nil {
			return loss{}, err
		}
	}
	return all, nil
}

// judge accepts only the loss of writes that were made within bound after the recovery point. It
// forgets them, and counts the writes since the last call. The caller holds mu.
func (w *writer) judge(rows map[string]bool, read, recovery time.Time, bound time.Duration) (l loss, err error) {
	var kept []write
	var first time.Time
	for _, x := range w.writes {
		if x.ended.After(read) {
			kept = append(kept, x)
			continue
		}
		if !x.checked {
			l.written++
		}
		switch {
		case rows[x.key]:
			x.checked = true
			kept = append(kept, x)
		case x.checked || x.ended.Before(recovery) || x.began.After(recovery.Add(bound)):
			return loss{}, fmt.Errorf("LOST: row %s of table %s, written at %s; the failover has stated a loss from %s, of %s",
				x.key, w.table, x.ended.UTC().Format(time.StampMilli), recovery.UTC().Format(time.StampMilli), bound)
		default:
			first = cmp.Or(first, x.began)
			l.lost, l.span = l.lost+1, x.ended.Sub(first)
		}
	}
	w.writes = kept
	return l, nil
}

func (a *applications) close() (err error) {
	a.stop()
	a.gateway.Kill()
	if a.redis != nil {
		err = a.redis.Close()
	}
	a.running.Wait()
	if a.sdk != nil {
		err = errors.Join(err, a.sdk.Close())
	}
	return err
}

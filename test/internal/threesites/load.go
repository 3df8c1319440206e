package threesites

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/history"
)

const (
	thinkTime = 200 * time.Millisecond
	// register is the sort key that all sites overwrite and read, and where a gateway keeps a key's value.
	// Each write of the SDK also adds a row that is named after its value, so that a later write cannot
	// hide its loss.
	register = ""
)

// load is a writer and a reader at each site for one hash key of each partition.
// They are separate, so that a site that is cut off keeps reading while its writes hang.
type load struct {
	began   time.Time
	keys    map[string]*client.Table
	callers []caller
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu    sync.Mutex // guards calls
	calls calls
}

// startLoad uses the tables of some homes, and hash keys that begin with prefix. With redis, each key
// also has a writer and a reader at its gateway.
func (c *cluster) startLoad(ctx context.Context, prefix string, redis bool, homes ...int) *load {
	wanted, cancel := context.WithCancel(ctx)
	l := &load{began: time.Now(), keys: map[string]*client.Table{}, cancel: cancel}
	start := func(who caller, send func(*call)) {
		l.callers = append(l.callers, who)
		l.running.Go(func() {
			for retry.Sleep(wanted, retry.Jitter(thinkTime)) == nil {
				l.record(who, send)
			}
		})
	}
	for _, home := range homes {
		for partition := range int32(partitions) {
			key := string(harness.KeysOf(fmt.Sprint(prefix, "-", names[home], ".", partition), partition, partitions, 1)[0])
			l.keys[key] = c.tables[home][home]
			for _, kind := range []history.Kind{history.Put, history.Get} {
				for site := range sites {
					start(caller{site: site, kind: kind, key: key}, func(next *call) { send(ctx, c.tables[site][home], next) })
				}
				if redis {
					start(caller{site: secondHome(home), kind: kind, key: key, redis: true}, func(next *call) { c.gateways[home].send(ctx, next) })
				}
			}
		}
	}
	return l
}

func (l *load) now() time.Duration { return time.Since(l.began) }

// record makes a caller's next call. send fills in the result.
func (l *load) record(who caller, send func(*call)) {
	c := call{Op: history.Op{Client: who.site, Input: history.Input{Kind: who.kind, Key: who.key}, Call: l.now()}, redis: who.redis}
	if c.Kind == history.Put {
		c.New = fmt.Sprint(names[who.site], "@", c.Call)
	}
	send(&c)
	c.Return = l.now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.calls = append(l.calls, c)
}

func send(ctx context.Context, table *client.Table, c *call) {
	if c.Kind == history.Put {
		c.err = table.MultiSet(ctx, []byte(c.Key), []client.KeyValue{
			{SortKey: []byte(register), Value: []byte(c.New)}, {SortKey: []byte(c.New)},
		})
		c.Unknown = errors.Is(c.err, client.ErrOutcomeUnknown)
	} else if value, err := table.Get(ctx, []byte(c.Key), []byte(register)); !errors.Is(err, client.ErrNotFound) {
		c.Value, c.err = string(value), err
	}
}

// awaitProgress waits until each writer and reader at some sites has succeeded with a new call.
func (l *load) awaitProgress(ctx context.Context, at ...int) error {
	since := l.now()
	awaited := slices.DeleteFunc(slices.Clone(l.callers), func(who caller) bool { return !slices.Contains(at, who.site) })
	return testenv.Retry(ctx, testenv.Patience, func(context.Context) (last error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		served := map[caller]bool{}
		for _, c := range l.calls {
			switch {
			case c.Call < since || !slices.Contains(at, c.Client):
			case c.err == nil:
				served[c.caller()] = true
			default:
				last = c.err
			}
		}
		if stuck := len(awaited) - len(served); stuck > 0 {
			return errors.Join(fmt.Errorf("%d writers and readers make no progress", stuck), last)
		}
		return nil
	})
}

// stop lets the running calls finish.
func (l *load) stop() {
	l.cancel()
	l.running.Wait()
}

// finish stops the load, and checks and returns its history.
func (l *load) finish(ctx context.Context) (calls, error) {
	l.stop()
	rows, err := l.rows(ctx)
	if err != nil {
		return nil, err
	}
	return l.calls, l.calls.check(rows)
}

// rows reads the rows that the writes have added.
func (l *load) rows(ctx context.Context) (map[string]bool, error) {
	rows := map[string]bool{}
	for key, table := range l.keys {
		for row, err := range table.ReadRange(ctx, []byte(key), client.SortKeyRange{}, client.ReadOptions{}) {
			if err != nil {
				return nil, err
			}
			if string(row.SortKey) != register {
				rows[rowName(key, string(row.SortKey))] = true
			}
		}
	}
	return rows, nil
}

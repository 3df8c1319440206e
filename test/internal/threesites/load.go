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
	// register is the sort key that all sites overwrite and read. Each write also adds a row that is
	// named after its value, so that a later write cannot hide its loss.
	register = "register"
)

// load is a writer and a reader at each site for one hash key of each partition. They are separate,
// so that a site that is cut off keeps reading while its writes hang.
type load struct {
	began   time.Time
	keys    map[string]*client.Table
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu    sync.Mutex // guards calls
	calls calls
}

// startLoad uses hash keys that begin with prefix.
func (c *cluster) startLoad(ctx context.Context, prefix string) *load {
	wanted, cancel := context.WithCancel(ctx)
	l := &load{began: time.Now(), keys: map[string]*client.Table{}, cancel: cancel}
	for home, name := range names {
		for partition := range int32(partitions) {
			key := string(harness.KeysOf(fmt.Sprint(prefix, "-", name, ".", partition), partition, partitions, 1)[0])
			l.keys[key] = c.tables[home][home]
			for site := range sites {
				for _, kind := range []history.Kind{history.Put, history.Get} {
					l.running.Go(func() {
						for retry.Sleep(wanted, retry.Jitter(thinkTime)) == nil {
							l.send(ctx, c.tables[site][home], site, history.Input{Kind: kind, Key: key})
						}
					})
				}
			}
		}
	}
	return l
}

func (l *load) now() time.Duration { return time.Since(l.began) }

func (l *load) send(ctx context.Context, table *client.Table, site int, in history.Input) {
	c := call{Op: history.Op{Client: site, Input: in, Call: l.now()}}
	if in.Kind == history.Put {
		c.New = fmt.Sprint(names[site], "@", c.Call)
		c.err = table.MultiSet(ctx, []byte(in.Key), []client.KeyValue{
			{SortKey: []byte(register), Value: []byte(c.New)}, {SortKey: []byte(c.New)},
		})
		c.Unknown = errors.Is(c.err, client.ErrOutcomeUnknown)
	} else if value, err := table.Get(ctx, []byte(in.Key), []byte(register)); !errors.Is(err, client.ErrNotFound) {
		c.Value, c.err = string(value), err
	}
	c.Return = l.now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.calls = append(l.calls, c)
}

// awaitProgress waits until each writer and reader at some sites has succeeded with a new call.
func (l *load) awaitProgress(ctx context.Context, at ...int) error {
	since := l.now()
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
		if stuck := 2*len(l.keys)*len(at) - len(served); stuck > 0 {
			return errors.Join(fmt.Errorf("%d writers and readers make no progress", stuck), last)
		}
		return nil
	})
}

// stop lets the running calls finish, and returns all calls.
func (l *load) stop() calls {
	l.cancel()
	l.running.Wait()
	return l.calls
}

// rows reads the rows that the writes have added.
func (l *load) rows(ctx context.Context) (map[string]bool, error) {
	rows := map[string]bool{}
	for key, table := range l.keys {
		for row, err := range table.Range(ctx, []byte(key), client.SortKeyRange{}, client.ReadOptions{}) {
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

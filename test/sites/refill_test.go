package sites

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/duplication/seed"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// oldSource is a source of a release without RowsQuery.Within.
type oldSource struct{ seed.Reader }

func (s oldSource) Rows(ctx context.Context, q export.RowsQuery) (*export.Rows, error) {
	if q.Within != nil {
		return nil, &export.RefusedError{Status: http.StatusBadRequest}
	}
	return s.Reader.Rows(ctx, q)
}

// Every large range differs, and so a resync that moved whole ranges would send the table again.
//
//suite:norace
func TestResyncSendsOnlyTheRowsThatDiffer(t *testing.T) {
	testenv.Slow(t)
	for name, c := range map[string]struct {
		rows, bytes int
		old         bool
		share       float64
	}{
		"small rows": {20000, 100, false, 0.1}, "large rows": {1000, 3000, false, 0.05}, "an old source": {20000, 100, true, 0.5},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := newSite(t, 1, 2), newSite(t, 2, 4)
			for from := 0; from < c.rows; from += 200 {
				a.load(from, from+200, func(int) string { return strings.Repeat("x", c.bytes) })
			}
			a.closed()
			whole := seedAll(t, a, b, nil).Bytes
			for i := 0; i < c.rows; i += 1000 {
				a.put(rowKey(i), "changed")
				a.put(rowKey(i+1), "")
				a.put(rowKey(c.rows+i), "new")
			}
			a.closed()
			got := seedAll(t, a, b, func(o *seed.Options) {
				if c.old {
					o.Source = oldSource{o.Source}
				}
			})
			if a.digest() != b.digest() || got.Rows != uint64(3*c.rows/1000) || float64(got.Bytes) > c.share*float64(whole) {
				t.Errorf("equal: %t; of %d bytes: %s", a.digest() == b.digest(), whole, got)
			}
		})
	}
}

// filling is a source that gets its rows after its first digests were taken.
type filling struct {
	seed.Reader
	fill func()
}

func (s filling) Digests(ctx context.Context, q export.DigestsQuery) (*export.Digests, error) {
	defer s.fill()
	return s.Reader.Digests(ctx, q)
}

// The two sites of a rebuilt pair sync from each other at the same time.
//
//suite:norace
func TestResyncFromASourceThatIsBeingRefilled(t *testing.T) {
	testenv.Slow(t)
	const rows = 20000
	rebuilt, survivor := newSite(t, 1, 1), newSite(t, 2, 1)
	survivor.load(0, rows, value)
	survivor.closed()
	rebuilt.put(rowKey(rows), "its own")
	rebuilt.closed()
	got := seedAll(t, rebuilt, survivor, func(o *seed.Options) {
		o.Existing = seed.Merge
		o.Source = filling{o.Source, sync.OnceFunc(func() {
			seedAll(t, survivor, rebuilt, func(o *seed.Options) { o.Existing = seed.Merge })
		})}
	})
	if rebuilt.digest() != survivor.digest() || got.Rows > rows/10 {
		t.Errorf("equal: %t; %s", rebuilt.digest() == survivor.digest(), got)
	}
}

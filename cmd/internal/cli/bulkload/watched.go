package bulkload

import (
	"fmt"
	"sync/atomic"

	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/services/storage/putback"
)

// watchedRows warns of the first row of a counter or a lock. A load replaces rows without reading them,
// which is right for these only in a table that does not use them yet.
type watchedRows struct {
	build.Source
	app    *app.App
	warned atomic.Bool
}

func (w *watchedRows) Next() (build.Row, error) {
	row, err := w.Source.Next()
	if err == nil {
		w.watch(row)
	}
	return row, err
}

// watch may be called from several goroutines.
func (w *watchedRows) watch(row build.Row) {
	if !w.warned.Load() && putback.IsCounterOrLock(client.Row{HashKey: row.HashKey, SortKey: row.SortKey, Value: row.Value}) && !w.warned.Swap(true) {
		w.app.Warn(fmt.Sprintf("row %q %q belongs to a counter or a lock. Over one that is in use, a load can free the lock, or make "+
			"the counter ignore increments: load into a new table, or use pegasus restore rows or link undelete", row.HashKey, row.SortKey))
	}
}

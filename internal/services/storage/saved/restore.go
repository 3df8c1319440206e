package saved

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/export"
)

// writers is how many rows are written at the same time.
const writers = 64

// Restore writes the saved rows of a table back. Repeating it does no harm.
type Restore struct {
	Client     *export.Client
	Nodes      []string // addresses of their data listeners
	Table      int32
	Partitions int32 // of the table
	// Elsewhere says that the rows go to an unrelated table.
	Elsewhere bool
	// Since leaves out rows that were removed earlier.
	Since time.Time
	// Overwrite replaces current values. Without it only absent keys are written.
	Overwrite bool
	// Progress is called once for each row, on the goroutine of Run. It may be nil.
	Progress func()
}

// Table is the destination of a Restore.
type Table interface {
	Replacer
	// Put writes a row, and reports whether it did. Without overwrite it skips a key that exists.
	Put(ctx context.Context, row *Row, ttl time.Duration, overwrite bool) (bool, error)
}

// Report counts saved rows.
type Report struct {
	Rows     int64    `json:"rows"`
	Restored int64    `json:"restored"`
	Present  int64    `json:"present"` // skipped: the key has a value
	Expired  int64    `json:"expired"` // skipped
	Minutes  []Minute `json:"minutes"` // in ascending order
	// Superseded is the part of Present that Overwrite does not restore: unapplied writes whose key has
	// been written or deleted since.
	Superseded int64 `json:"superseded,omitempty"`
	// Unchecked counts the rows that would be written even if a client has deleted their key since.
	Unchecked int64 `json:"unchecked,omitempty"`
	// Earlier says that Restore.Since has left rows out.
	Earlier bool `json:"earlier,omitempty"`
}

// Minute counts the rows that were removed in one minute.
type Minute struct {
	Start time.Time `json:"start"`
	Rows  int64     `json:"rows"`
}

func (r *Report) count(removed time.Time) {
	start := removed.Truncate(time.Minute)
	i, found := slices.BinarySearchFunc(r.Minutes, start, func(m Minute, t time.Time) int { return m.Start.Compare(t) })
	if !found {
		r.Minutes = slices.Insert(r.Minutes, i, Minute{Start: start})
	}
	r.Minutes[i].Rows++
	r.Rows++
}

type file struct {
	node    string
	started time.Time
}

// Run writes the rows to a table, or only counts them if that is nil.
func (r *Restore) Run(ctx context.Context, to Table) (Report, error) {
	report := Report{Minutes: []Minute{}}
	files, err := r.files(ctx)
	if err == nil { // first, or a restored older row would count as a newer write
		err = r.restoreUnapplied(ctx, to, &report)
	}
	if err != nil {
		return report, err
	}
	for _, f := range files {
		if !f.started.Add(FileSpan).After(r.Since) {
			report.Earlier = true
			continue
		}
		if err := r.restoreFile(ctx, f, to, &report); err != nil {
			return report, fmt.Errorf("restore %s%s of node %s: %w", prefix(r.Table), f.started.Format(nameLayout), f.node, err)
		}
	}
	return report, nil
}

// files are in the order in which, of a key that is in several, the newest file wins.
func (r *Restore) files(ctx context.Context) (files []file, err error) {
	for _, node := range r.Nodes {
		list, err := r.Client.SavedFiles(ctx, node, r.Table)
		if err != nil {
			return nil, err
		}
		for _, started := range list {
			files = append(files, file{node, started})
		}
	}
	slices.SortFunc(files, func(a, b file) int { return a.started.Compare(b.started) })
	if !r.Overwrite {
		slices.Reverse(files)
	}
	return files, nil
}

func (r *Restore) restoreFile(ctx context.Context, f file, to Table, report *Report) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(writers)
	body, err := r.Client.OpenSaved(ctx, f.node, export.SavedQuery{Table: r.Table, File: f.started})
	if err != nil {
		return cmp.Or(g.Wait(), err)
	}
	defer body.Close()
	for row, err := range Read(body) {
		if err != nil {
			return cmp.Or(g.Wait(), err)
		}
		if row.Removed.Before(r.Since) {
			report.Earlier = true
			continue
		}
		report.count(row.Removed)
		if r.Progress != nil {
			r.Progress()
		}
		if !row.Expires.IsZero() && time.Until(row.Expires) <= 0 {
			report.Expired++
			continue
		}
		if !r.Elsewhere {
			report.Unchecked++
		}
		if to != nil {
			g.Go(func() error { return r.write(ctx, to, &row, report) })
		}
	}
	return g.Wait()
}

func (r *Restore) write(ctx context.Context, to Table, row *Row, report *Report) error {
	var ttl time.Duration
	if !row.Expires.IsZero() {
		ttl = max(time.Until(row.Expires).Round(time.Second), time.Second)
	}
	switch written, err := to.Put(ctx, row, ttl, r.Overwrite); {
	case err != nil:
		return fmt.Errorf("write row %q %q: %w", row.HashKey, row.SortKey, err)
	case written:
		atomic.AddInt64(&report.Restored, 1)
	default:
		atomic.AddInt64(&report.Present, 1)
	}
	return nil
}

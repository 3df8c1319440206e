package restore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/rows"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
	"github.com/pegasuskv/pegasus/internal/shared/salvage/refill"
)

// Row is a row that is written back. TTL is what is left of its time to live, 0 when it has none.
type Row struct {
	HashKey, SortKey, Value []byte
	TTL                     time.Duration
}

// Put writes a row and says whether it did: it may leave alone what is there. It is called by several goroutines and may be repeated.
type Put func(ctx context.Context, r Row) (written bool, err error)

// ErrTooLarge is returned by a Put for a row that exceeds the cluster's limit for one write, as a
// bulk-loaded row can. WriteBack restores all other rows, and then fails with it.
var ErrTooLarge = errors.New("too large for one write")

// Written counts rows that were written back.
type Written struct {
	Rows    int64 `json:"rows"`    // that were written
	Kept    int64 `json:"kept"`    // that are there, and were left as they are
	Expired int64 `json:"expired"` // whose time to live was over meanwhile
}

const (
	// putsAtOnce is how many rows are written at a time.
	putsAtOnce = 64
	// maxNamed is how many oversized rows an error names.
	maxNamed = 20
)

// Wanted are the rows that are written back.
type Wanted struct {
	Table      *manifest.Table // in the backup
	Moment     *archive.Moment // of the rows, see archive.Locate; nil is that of the backup
	HashPrefix []byte          // of the hash keys, empty = all
	Lost       *refill.Filter  // nil = all
}

// has reports whether a row of a partition is wanted.
func (w *Wanted) has(ctx context.Context, p *manifest.Partition, stored rows.Row, hashKey []byte) (bool, error) {
	if matches := bytes.HasPrefix(hashKey, w.HashPrefix); !matches || w.Lost == nil {
		return matches, nil
	}
	saved := salvage.Saved{Key: stored.Key, Timetag: stored.Value.Timetag, AsOf: hlc.Timestamp(p.HLCMicros)}
	if w.Moment != nil {
		saved.AsOf = w.Moment.At
	}
	return w.Lost.Lost(ctx, saved)
}

// WriteBack reads the rows of a table that are wanted, and has each put. work is where partitions are fetched to, "" for the system's temporary folder.
// progress is told of each row.
func WriteBack(ctx context.Context, s *store.Store, want Wanted, work string, put Put, progress func(rows int64)) (Written, error) {
	w, t := &writing{want: want, put: put, progress: progress}, want.Table
	if want.Moment != nil {
		var err error
		if w.log, err = archive.Find(ctx, s, t.ID, t.Sources(0, 1), *want.Moment); err != nil {
			return Written{}, err
		}
	}
	for i := range t.Partitions {
		if want.Lost != nil && !want.Lost.Begin(t.Partitions[i].Index, int32(len(t.Partitions))) {
			continue
		}
		p, err := w.open(ctx, s, &t.Partitions[i], work)
		if errors.Is(err, store.ErrDamaged) && !errors.Is(err, archive.ErrDamaged) {
			err = errors.Join(err, noteDamage(ctx, s, &t.Partitions[i]))
		}
		if err != nil {
			return w.written(), err
		}
		if err := errors.Join(w.partition(ctx, &t.Partitions[i], p, seconds(t, want.Moment)), p.Close()); err != nil {
			return w.written(), err
		}
	}
	return w.written(), w.oversized.err()
}

// noteDamage finds and records the damaged objects of a partition, so that the next plan avoids them.
func noteDamage(ctx context.Context, s *store.Store, p *manifest.Partition) error {
	only := &manifest.Manifest{Tables: []manifest.Table{{Partitions: []manifest.Partition{*p}}}}
	problems, err := s.Verify(ctx, only, store.VerifyOptions{})
	return errors.Join(err, s.NoteDamaged(ctx, problems...))
}

// writing is one WriteBack.
type writing struct {
	want     Wanted
	log      *archive.History // nil: rows are as they are in the backup
	put      Put
	progress func(rows int64)

	wrote, kept, expired atomic.Int64
	oversized            oversized
}

// oversized collects the rows that were refused for their size.
type oversized struct {
	mu           sync.Mutex // guards what follows
	rows         int
	largestBytes int
	named        []string
}

func (o *oversized) add(r Row) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.rows++
	o.largestBytes = max(o.largestBytes, len(r.HashKey)+len(r.SortKey)+len(r.Value))
	if o.rows <= maxNamed {
		o.named = append(o.named, fmt.Sprintf("%.100q %.100q", r.HashKey, r.SortKey))
	}
}

func (o *oversized) err() error {
	if o.rows == 0 {
		return nil
	}
	return fmt.Errorf("did not restore %s of up to %d bytes: %w; among them (hash key, sort key) %s",
		units.Plural(o.rows, "row"), o.largestBytes, ErrTooLarge, strings.Join(o.named, ", "))
}

func (w *writing) written() Written {
	return Written{w.wrote.Load(), w.kept.Load(), w.expired.Load()}
}

// open fetches a partition, as it was at the moment that is wanted.
func (w *writing) open(ctx context.Context, s *store.Store, p *manifest.Partition, work string) (*rows.Partition, error) {
	if w.log == nil {
		return rows.Fetch(ctx, s, p, work)
	}
	return rows.FetchAnd(ctx, s, p, work, func(dir string) (string, error) {
		then := filepath.Join(dir, "then")
		return then, w.log.Replay(ctx, engine.OSFS, dir, then, p.Index, archive.ReplayOptions{})
	})
}

func (w *writing) partition(ctx context.Context, of *manifest.Partition, p *rows.Partition, atSeconds uint32) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(putsAtOnce)
	for stored, err := range p.Rows(ctx, rows.Range{AtSeconds: atSeconds}) {
		if err != nil {
			return errors.Join(err, g.Wait())
		}
		row, live, err := rowOf(stored, time.Now())
		if err != nil {
			return errors.Join(err, g.Wait())
		}
		switch wanted, err := w.want.has(ctx, of, stored, row.HashKey); {
		case err != nil:
			return errors.Join(err, g.Wait())
		case !wanted:
			continue
		case !live:
			w.expired.Add(1)
			continue
		}
		g.Go(func() error { return w.row(ctx, row) })
	}
	return g.Wait()
}

func (w *writing) row(ctx context.Context, row Row) error {
	done, err := w.put(ctx, row)
	if errors.Is(err, ErrTooLarge) {
		w.oversized.add(row)
		return nil
	}
	if err != nil {
		return err
	}
	if done {
		w.wrote.Add(1)
	} else {
		w.kept.Add(1)
	}
	w.progress(1)
	return nil
}

// rowOf copies a stored row. It is not live if its time is over now.
func rowOf(stored rows.Row, now time.Time) (r Row, live bool, err error) {
	hashKey, sortKey, err := keys.Split(stored.Key)
	if err != nil {
		return r, false, err
	}
	r = Row{HashKey: bytes.Clone(hashKey), SortKey: bytes.Clone(sortKey), Value: bytes.Clone(stored.Value.Data)}
	if e := stored.Value.ExpireTS; e != 0 {
		left := int64(e) - int64(keys.ExpiryNow(now))
		r.TTL = time.Duration(left) * time.Second
		return r, left > 0, nil
	}
	return r, true, nil
}

package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/core/blob"
)

// The manifests of a folder may all have been moved, so without any manifest an object is garbage only if a
// record covers it (B9). The removal of the last backup writes one, and so does a job that ends without a first
// backup. Objects that arrive in another way, from a copy or an earlier release, have none. A lost record keeps
// the data. Records are empty files, for which a folder at its space quota has room.
const (
	unneededFolder = "unneeded"
	unneededName   = unneededFolder + "/%d_%d"

	// noteLateFor bounds how long unreachable storage delays the end of a cancelled upload.
	noteLateFor = 5 * time.Second
)

// period is a closed range of modification times, in Unix microseconds of the storage's clock.
type period struct{ from, to int64 }

func (p period) name() string { return fmt.Sprintf(unneededName, p.from, p.to) }

func (p period) has(at int64) bool { return p.from <= at && at <= p.to }

// unneededPeriods returns the folder's records. If the folder has a manifest, they are out of date.
func (s *Store) unneededPeriods(ctx context.Context) (all []period, _ error) {
	for info, err := range s.List(ctx, unneededFolder) {
		if err != nil {
			return nil, err
		}
		var p period
		if _, err := fmt.Sscanf(info.Name, unneededName, &p.from, &p.to); err == nil {
			all = append(all, p)
		}
	}
	return all, nil
}

// objectTimes returns the modification times of the objects that were stored since a time.
func (s *Store) objectTimes(ctx context.Context, since int64) (all []int64, _ error) {
	for info, err := range s.List(ctx, objectsFolder) {
		if err != nil {
			return nil, err
		}
		if at := max(info.Modified.UnixMicro(), 1); at >= since {
			all = append(all, at)
		}
	}
	return all, nil
}

// accountsForData reports whether each object is unneeded or from a running job. Any record covers the log,
// which an archive also writes while there is no backup. Pins are read before the records that replace them.
func (s *Store) accountsForData(ctx context.Context) (bool, error) {
	if has, err := s.hasFileIn(ctx, objectsFolder, layout.Log); !has {
		return true, err
	}
	times, err := s.objectTimes(ctx, 0)
	if err != nil {
		return false, err
	}
	pins, err := s.pinFiles(ctx)
	if err != nil {
		return false, err
	}
	periods, err := s.unneededPeriods(ctx)
	if len(periods) == 0 {
		return false, err
	}
	for _, f := range pins {
		if !f.invalid || f.holds() {
			periods = append(periods, period{f.Modified.UnixMicro(), math.MaxInt64})
		}
	}
	return !slices.ContainsFunc(times, func(at int64) bool {
		return !slices.ContainsFunc(periods, func(p period) bool { return p.has(at) })
	}), nil
}

func (s *Store) notePeriod(ctx context.Context, p period) error {
	if _, err := s.files.Create(ctx, p.name(), blob.Bytes(nil)); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return s.noteBackups(ctx) // a job may have committed meanwhile
}

// noteUnused precedes a folder's first data, with a record that covers no object.
func (s *Store) noteUnused(ctx context.Context) error {
	if has, err := s.hasFileIn(ctx, backupsFolder, CopiesFolder, unneededFolder, objectsFolder, layout.Log); has || err != nil {
		return err
	}
	return s.notePeriod(ctx, period{})
}

// noteUnneeded records the objects that were stored since a time, if the folder has no manifest.
func (s *Store) noteUnneeded(ctx context.Context, since int64) error {
	if has, err := s.hasManifests(ctx); has || err != nil {
		return err
	}
	times, err := s.objectTimes(ctx, since)
	if err != nil {
		return err
	} else if len(times) == 0 {
		return s.notePeriod(ctx, period{})
	}
	return s.notePeriod(ctx, period{slices.Min(times), slices.Max(times)})
}

// firstJobSince returns the time of a pin's file, or 0 if the folder has no record, as after its first backup.
func (s *Store) firstJobSince(ctx context.Context, pinFile string) (int64, error) {
	if has, err := s.hasFileIn(ctx, unneededFolder); !has {
		return 0, err
	}
	pin, err := s.files.Stat(ctx, pinFile)
	return pin.Modified.UnixMicro(), err
}

// removePin removes a pin's file. In a folder without a backup, a record takes its place.
func (s *Store) removePin(ctx context.Context, name string) error {
	since, err := s.firstJobSince(ctx, name)
	if err == nil && since != 0 {
		err = s.noteUnneeded(ctx, since)
	}
	full := errors.Is(err, blob.ErrFull)
	if err != nil && !full {
		return err
	}
	if err = s.files.Remove(ctx, name); err == nil && full {
		_ = s.noteUnneeded(ctx, since) // there may be room for a name now; at worst, the data stays
	}
	return err
}

// noteLate records the objects of an upload that has outlasted its job, as on a node that was cut off.
func (w *Writer) noteLate(ctx context.Context) {
	if w.firstSince == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), noteLateFor)
	defer cancel()
	if pinned, err := w.store.hasFile(ctx, pinName(w.pin)); !pinned && err == nil {
		_ = w.store.noteUnneeded(ctx, w.firstSince) // at worst, the data stays
	}
}

// noteBackups removes the records if the folder has a manifest.
func (s *Store) noteBackups(ctx context.Context) error {
	periods, err := s.unneededPeriods(ctx)
	if len(periods) == 0 {
		return err
	}
	if has, err := s.hasManifests(ctx); !has {
		return err
	}
	return s.removePeriods(ctx, periods)
}

// noteSwept ends the records whose objects are gone, so that they do not cover a later copy of old files.
func (s *Store) noteSwept(ctx context.Context) error {
	periods, err := s.unneededPeriods(ctx)
	if len(periods) == 0 {
		return err
	}
	times, err := s.objectTimes(ctx, 0)
	periods = slices.DeleteFunc(periods, func(p period) bool { return p == period{} || slices.ContainsFunc(times, p.has) })
	if err != nil || len(periods) == 0 {
		return err
	}
	if err := s.notePeriod(ctx, period{}); err != nil {
		return err
	}
	return s.removePeriods(ctx, periods)
}

func (s *Store) removePeriods(ctx context.Context, periods []period) error {
	for _, p := range periods {
		if err := s.files.Remove(ctx, p.name()); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

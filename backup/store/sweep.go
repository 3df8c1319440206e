package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
)

const (
	marksFolder = "marks"
	marksFile   = "objects.json"
	waitsFile   = "waits.json"
	sweptFile   = "swept.json"

	// markSweptFor is how long marks stay after their objects were removed. Another sweep that is slow may still be at it; each ends within
	// sweepFor. Only then may the names be used again.
	markSweptFor = 24 * time.Hour
	sweepFor     = 12 * time.Hour
	// pinSlack is how much the clocks of two machines may differ before a sweep takes the objects of a job that still runs.
	pinSlack = time.Hour
	// maxMarks keeps a file of marks readable (manifest.MaxBytes). The rest is left to the next sweep.
	maxMarks = 4 << 20
)

// ErrPinned: a job relies on the backup.
var ErrPinned = errors.New("a job is using it")

// SweepResult says what a sweep did, or would do.
type SweepResult struct {
	Removed      int      `json:"removed"` // objects
	RemovedBytes int64    `json:"removed_bytes"`
	Waiting      int      `json:"waiting"` // objects that nothing needs, but a job that runs may
	WaitingFor   []string `json:"waiting_for"`
	// Orphans are the objects that nothing needs, and that stay because no record names them.
	Orphans     int   `json:"orphans,omitempty"`
	OrphanBytes int64 `json:"orphan_bytes,omitempty"`
}

// Remove removes a backup; its objects go with the next Sweep. The error is ErrPinned while a job relies on it, and ErrNoBackup if there is
// none.
func (s *Store) Remove(ctx context.Context, id manifest.ID) error {
	if _, err := manifest.ParseID(string(id)); err != nil {
		return err
	}
	pins, err := s.Pins(ctx)
	if err != nil {
		return err
	}
	for _, pin := range pins {
		if slices.Contains(pin.Backups, id) {
			return fmt.Errorf("backup %s: %w: %s (%s)", id, ErrPinned, pin.Name, pin.Why)
		}
	}
	found, err := s.discardList(ctx, backupName(id), &retention.Span{From: id.Time().Add(-retention.Slack), To: time.Now()})
	if err == nil && !found {
		err = fmt.Errorf("%w: %s in %s", ErrNoBackup, id, s)
	}
	return err
}

// Sweep removes the objects that a record names and nothing needs (B9, C2):
//
//   - Marks are written first. A job that pins from then on finds them, and does not use what is marked.
//   - Then the pins are read. Jobs of before may have seen the objects without a mark: nothing goes until all of those pins are gone.
//   - Then the manifests are read: what those jobs have committed is among them. Marked objects that none of them names are removed.
//
// So a sweep waits for jobs by coming back later, and never for a time. It may die at any step and run several times at once. dryRun changes
// nothing. In a folder too full for marks, objects are removed by way of renaming them: see trash.go.
func (s *Store) Sweep(ctx context.Context, dryRun bool) (SweepResult, error) {
	ctx, cancel := context.WithTimeout(ctx, sweepFor)
	defer cancel()
	w := newSweep(s, dryRun)
	if err := w.run(ctx); err != nil && !errors.Is(err, errUnclaimed) { // Warnings has that
		return w.result, fmt.Errorf("sweep %s: %w", s, err)
	}
	w.result.WaitingFor = slices.Sorted(maps.Keys(w.waits))
	return w.result, nil
}

// sweep is one run of Sweep.
type sweep struct {
	store  *Store
	dryRun bool
	result SweepResult
	waits  map[string]bool // pins that marks wait for

	read   map[string]bool // the files whose objects are in needed, and their copies
	needed map[string]bool

	trash []trashed // that other sweeps have left
}

func newSweep(s *Store, dryRun bool) *sweep {
	return &sweep{store: s, dryRun: dryRun, read: map[string]bool{}, needed: map[string]bool{}, waits: map[string]bool{}}
}

func (w *sweep) run(ctx context.Context) error {
	if err := w.store.checkMarker(ctx); err != nil {
		return err
	}
	sets, err := w.store.markSets(ctx)
	if err != nil {
		return err
	}
	for _, set := range sets {
		if err := w.proceed(ctx, set); err != nil {
			return err
		}
	}
	if err := w.removeExpiredPins(ctx); err != nil {
		return err
	}
	records, err := w.store.removals(ctx)
	if err != nil {
		return err
	}
	unneeded, later, err := w.unneeded(ctx, records)
	if err != nil {
		return err
	} else if w.dryRun {
		return w.dry(ctx, unneeded)
	}
	if err := w.settle(ctx, w.trash); err != nil {
		return err
	}
	if done, err := w.mark(ctx, unneeded); !done || err != nil {
		return err
	}
	for _, r := range records { // an object that is needed now is named again when that need ends
		ongoing := w.read[r.Of] || w.read[copyOf(r.Of)]
		if !ongoing && !slices.ContainsFunc(r.Objects, func(object string) bool { return later[object] && !w.needed[object] }) {
			err = errors.Join(err, w.store.folder.remove(ctx, r.name))
		}
	}
	return err
}

// mark begins the removal of objects. done says that each is marked or gone.
func (w *sweep) mark(ctx context.Context, unneeded map[string]int64) (done bool, _ error) {
	if len(unneeded) == 0 {
		return true, nil
	}
	name, objects := uniqueName(), slices.Sorted(maps.Keys(unneeded))
	marks := &manifest.Marks{Format: manifest.Format, CreatedUnixMs: time.Now().UnixMilli(), Objects: objects[:min(len(objects), maxMarks)]}
	err := w.store.folder.write(ctx, path.Join(marksFolder, name, marksFile), marks)
	if errors.Is(err, blob.ErrFull) {
		err = w.removeUnmarked(ctx, objects, unneeded)
		return w.result.Waiting == 0, err
	} else if err != nil {
		return false, err
	}
	return len(objects) <= maxMarks, w.proceed(ctx, markSet{name: name, files: map[string]bool{marksFile: true}})
}

// removeExpiredPins removes what dead jobs have left. A job that lives would be refused by its own pin.
func (w *sweep) removeExpiredPins(ctx context.Context) error {
	if w.dryRun {
		return nil
	}
	pins, err := w.store.pinFiles(ctx)
	if err != nil {
		return err
	}
	for _, f := range pins {
		if !f.invalid && !f.holds() && time.Since(f.Modified) > PinFor {
			if err := w.store.Unpin(ctx, f.pin.Name); err != nil {
				return err
			}
		}
	}
	return nil
}

func (w *sweep) dry(ctx context.Context, unneeded map[string]int64) error {
	if len(unneeded) == 0 {
		return nil
	}
	pins, err := w.store.Pins(ctx)
	if err != nil {
		return err
	}
	for _, pin := range pins {
		w.waits[pin.Name] = true
	}
	if len(pins) > 0 {
		w.result.Waiting += len(unneeded)
		return nil
	}
	for _, bytes := range unneeded {
		w.result.Removed++
		w.result.RemovedBytes += bytes
	}
	return nil
}

// markSet is a folder in marks/, with those of its files that are there.
type markSet struct {
	name  string
	files map[string]bool
}

func (m markSet) file(name string) string { return path.Join(marksFolder, m.name, name) }

func (s *Store) markSets(ctx context.Context) ([]markSet, error) {
	var sets []markSet
	for info, err := range s.List(ctx, marksFolder) {
		if err != nil {
			return nil, err
		}
		name, file := path.Base(path.Dir(info.Name)), path.Base(info.Name)
		if len(sets) == 0 || sets[len(sets)-1].name != name {
			sets = append(sets, markSet{name, map[string]bool{}})
		}
		sets[len(sets)-1].files[file] = true
	}
	return sets, nil
}

// marked returns the objects that a sweep may remove.
func (s *Store) marked(ctx context.Context) (map[string]bool, error) {
	sets, err := s.markSets(ctx)
	if err != nil {
		return nil, err
	}
	all := map[string]bool{}
	for _, set := range sets {
		if !set.files[marksFile] {
			continue // the last of them: its objects are free
		}
		var marks manifest.Marks
		err := s.folder.read(ctx, set.file(marksFile), manifest.MaxBytes, &marks)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if errors.Is(err, manifest.ErrInvalid) { // a sweep may have read it while it was intact
			marks.Objects, err = s.removable(ctx)
		}
		if err != nil {
			return nil, err
		}
		for _, object := range marks.Objects {
			all[object] = true
		}
	}
	return all, nil
}

// removable returns all objects that nothing needs.
func (s *Store) removable(ctx context.Context) ([]string, error) {
	all, err := s.Inventory(ctx)
	if err != nil {
		return nil, err
	}
	w := newSweep(s, true)
	err = w.readNeeds(ctx, time.Time{})
	return slices.DeleteFunc(slices.Collect(maps.Keys(all)), func(object string) bool { return w.needed[object] }), err
}

// proceed brings marks as far as they can come now.
func (w *sweep) proceed(ctx context.Context, set markSet) error {
	if w.dryRun {
		return nil
	}
	if set.files[sweptFile] || !set.files[marksFile] {
		return w.forget(ctx, set)
	}
	var marks manifest.Marks
	err := w.store.folder.read(ctx, set.file(marksFile), manifest.MaxBytes, &marks)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // another sweep has finished it
	}
	if errors.Is(err, manifest.ErrInvalid) { // its objects become orphans
		return w.remove(ctx, set, nil)
	}
	if err != nil {
		return err
	}
	waiting, err := w.waiting(ctx, set)
	if err != nil {
		return err
	}
	if len(waiting) > 0 {
		w.result.Waiting += len(marks.Objects)
		for _, pin := range waiting {
			w.waits[pin] = true
		}
		return nil
	}
	return w.remove(ctx, set, marks.Objects)
}

// waiting returns the pins that were there when the marks were new, and still are.
func (w *sweep) waiting(ctx context.Context, set markSet) ([]string, error) {
	pins, err := w.store.Pins(ctx)
	if err != nil {
		return nil, err
	}
	now := make([]string, len(pins))
	for i, pin := range pins {
		now[i] = pin.Name
	}
	if !set.files[waitsFile] {
		err := w.store.folder.write(ctx, set.file(waitsFile), &manifest.Waits{Format: manifest.Format, Pins: now})
		if errors.Is(err, blob.ErrFull) {
			return now, nil // without the record, each sweep waits for all pins that it finds
		}
		if err == nil || !errors.Is(err, fs.ErrExist) {
			return now, err
		}
	}
	var waits manifest.Waits
	err = w.store.folder.read(ctx, set.file(waitsFile), smallBytes, &waits)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, manifest.ErrInvalid) {
		return now, nil // another sweep has finished it, or the record is lost
	}
	return slices.DeleteFunc(now, func(pin string) bool { return !slices.Contains(waits.Pins, pin) }), err
}

// remove removes the marked objects that no backup needs. No job can come to need one: its mark is there.
func (w *sweep) remove(ctx context.Context, set markSet, objects []string) error {
	if err := w.readNeeds(ctx, time.Time{}); err != nil {
		return err
	}
	if held, err := w.heldByReader(ctx); held || err != nil {
		w.result.Waiting += len(objects)
		return err
	}
	// A job may have made a backup out of one that was removed, and let go of both between the two looks: once more.
	if err := w.readNeeds(ctx, time.Time{}); err != nil {
		return err
	}
	swept := manifest.Swept{Format: manifest.Format}
	for _, object := range objects {
		if w.needed[object] {
			swept.Kept++
			continue
		}
		bytes, err := w.store.removeObject(ctx, object)
		if err != nil {
			return err
		}
		swept.Removed++
		swept.FreeBytes += bytes
	}
	w.result.Removed += swept.Removed
	w.result.RemovedBytes += swept.FreeBytes
	swept.AtUnixMs = time.Now().UnixMilli()
	err := w.store.folder.write(ctx, set.file(sweptFile), &swept)
	if errors.Is(err, fs.ErrExist) || errors.Is(err, blob.ErrFull) { // a later sweep records it
		return nil
	}
	return err
}

func (s *Store) removeObject(ctx context.Context, object string) (bytes int64, err error) {
	name := path.Join(objectsFolder, object)
	info, err := s.folder.files.Stat(ctx, name)
	if err == nil {
		err = s.folder.files.Remove(ctx, name)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	return info.Bytes, err
}

// heldByReader says whether a job reads a backup that was removed meanwhile: only that job knows what it needs.
func (w *sweep) heldByReader(ctx context.Context) (bool, error) {
	pins, err := w.store.Pins(ctx)
	if err != nil {
		return false, err
	}
	held := false
	for _, pin := range pins {
		if slices.ContainsFunc(pin.Backups, func(id manifest.ID) bool { return !w.read[backupName(id)] }) {
			w.waits[pin.Name], held = true, true
		}
	}
	return held, nil
}

// forget ends marks whose objects are gone for long, so that their names can be used again.
func (w *sweep) forget(ctx context.Context, set markSet) error {
	if set.files[sweptFile] && set.files[marksFile] {
		var swept manifest.Swept
		err := w.store.folder.read(ctx, set.file(sweptFile), smallBytes, &swept)
		if errors.Is(err, manifest.ErrInvalid) {
			var info blob.Info
			info, err = w.store.folder.files.Stat(ctx, set.file(sweptFile))
			swept.AtUnixMs = info.Modified.UnixMilli()
		}
		if errors.Is(err, fs.ErrNotExist) || err == nil && time.Since(time.UnixMilli(swept.AtUnixMs)) < markSweptFor {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return w.store.folder.remove(ctx, set.file(marksFile), set.file(waitsFile), set.file(sweptFile)) // the one that counts first
}

// unneeded returns the objects that are to be marked, and counts the orphans. later has those that cannot be
// judged now: they are marked or hidden, or are younger than a pin, whose job has probably stored them.
func (w *sweep) unneeded(ctx context.Context, records []removal) (found map[string]int64, later map[string]bool, err error) {
	marked, err := w.store.marked(ctx)
	if err != nil {
		return nil, nil, err
	}
	pins, err := w.store.pinFiles(ctx)
	if err != nil {
		return nil, nil, err
	}
	pinned := time.Now().Add(pinSlack)
	for _, f := range pins {
		if (!f.invalid || f.holds()) && f.Modified.Before(pinned) {
			pinned = f.Modified
		}
	}
	all, err := w.store.Inventory(ctx)
	if err == nil {
		err = w.readNeeds(ctx, time.Time{})
	}
	if err != nil {
		return nil, nil, err
	}
	found, later = map[string]int64{}, map[string]bool{}
	recorded := map[string]bool{}
	for _, r := range records {
		for _, object := range r.Objects {
			recorded[object] = true
		}
	}
	for object, info := range all {
		fate := retention.FateOf(w.needed[object], recorded[object] || w.store.orphans)
		if t, is := parseTrashed(object, info.Bytes); is {
			w.trash, later[t.object] = append(w.trash, t), true
		} else if _, err := manifest.CheckObject(object); err != nil {
			w.store.folder.strays.add(info.Name)
		} else if marked[object] || !info.Modified.Before(pinned) {
			later[object] = true
		} else if fate == retention.Goes {
			found[object] = info.Bytes
		} else if fate == retention.Orphan {
			w.result.Orphans++
			w.result.OrphanBytes += info.Bytes
		}
	}
	return found, later, nil
}

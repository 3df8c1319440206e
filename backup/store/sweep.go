package store

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/blob"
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
	return s.removeManifest(ctx, id)
}

// Sweep removes objects that no backup needs (C2):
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
	if w.result.Removed > 0 && !dryRun {
		_ = unlessReadOnly(ctx, s.noteSwept)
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

	read   map[manifest.ID]bool // manifests whose objects are in needed
	kept   map[string]bool      // likewise, files of KeptFolder
	needed map[string]bool

	trash []trashed // that other sweeps have left
}

func newSweep(s *Store, dryRun bool) *sweep {
	return &sweep{store: s, dryRun: dryRun, read: map[manifest.ID]bool{}, kept: map[string]bool{}, needed: map[string]bool{}, waits: map[string]bool{}}
}

func (w *sweep) run(ctx context.Context) error {
	if !w.dryRun {
		_ = unlessReadOnly(ctx, w.store.noteBackups) // for the backups of earlier releases
	}
	if err := w.store.CheckClaimed(ctx); errors.Is(err, errUnclaimed) && !w.dryRun {
		_ = unlessReadOnly(ctx, w.store.noteUnclaimed) // the manifests may come back one by one
		return cmp.Or(w.restoreTrash(ctx), err)
	} else if err != nil {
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
	unneeded, err := w.unneeded(ctx)
	if err == nil && !w.dryRun {
		err = w.settle(ctx, w.trash)
	}
	if err != nil || len(unneeded) == 0 {
		return err
	}
	if w.dryRun {
		return w.dry(ctx, unneeded)
	}
	name := time.Now().UTC().Format("20060102T150405Z-") + strings.ToLower(rand.Text()[:8])
	marks := &manifest.Marks{Format: manifest.Format, CreatedUnixMs: time.Now().UnixMilli(), Objects: slices.Sorted(maps.Keys(unneeded))}
	marks.Objects = marks.Objects[:min(len(marks.Objects), maxMarks)]
	err = w.store.write(ctx, path.Join(marksFolder, name, marksFile), marks)
	if errors.Is(err, blob.ErrFull) {
		return w.removeUnmarked(ctx, unneeded)
	}
	if err != nil {
		return err
	}
	return w.proceed(ctx, markSet{name: name, files: map[string]bool{marksFile: true}})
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
			if err := w.store.removePin(ctx, f.Name); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

func (w *sweep) dry(ctx context.Context, unneeded map[string]int64) error {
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
		err := s.read(ctx, set.file(marksFile), manifest.MaxBytes, &marks)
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
	if err = w.readManifests(ctx); errors.Is(err, errUnclaimed) {
		err = nil
	}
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
	err := w.store.read(ctx, set.file(marksFile), manifest.MaxBytes, &marks)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // another sweep has finished it
	}
	if errors.Is(err, manifest.ErrInvalid) { // a later sweep marks its objects again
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
		err := w.store.write(ctx, set.file(waitsFile), &manifest.Waits{Format: manifest.Format, Pins: now})
		if errors.Is(err, blob.ErrFull) {
			return now, nil // without the record, each sweep waits for all pins that it finds
		}
		if err == nil || !errors.Is(err, fs.ErrExist) {
			return now, err
		}
	}
	var waits manifest.Waits
	err = w.store.read(ctx, set.file(waitsFile), smallBytes, &waits)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, manifest.ErrInvalid) {
		return now, nil // another sweep has finished it, or the record is lost
	}
	return slices.DeleteFunc(now, func(pin string) bool { return !slices.Contains(waits.Pins, pin) }), err
}

// remove removes the marked objects that no backup needs. No job can come to need one: its mark is there.
func (w *sweep) remove(ctx context.Context, set markSet, objects []string) error {
	if err := w.readManifests(ctx); err != nil {
		return err
	}
	if held, err := w.heldByReader(ctx); held || err != nil {
		w.result.Waiting += len(objects)
		return err
	}
	// A job may have made a backup out of one that was removed, and let go of both between the two looks: once more.
	if err := w.readManifests(ctx); err != nil {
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
	err := w.store.write(ctx, set.file(sweptFile), &swept)
	if errors.Is(err, fs.ErrExist) || errors.Is(err, blob.ErrFull) { // a later sweep records it
		return nil
	}
	return err
}

func (s *Store) removeObject(ctx context.Context, object string) (bytes int64, err error) {
	name := path.Join(objectsFolder, object)
	info, err := s.files.Stat(ctx, name)
	if err == nil {
		err = s.files.Remove(ctx, name)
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
		if slices.ContainsFunc(pin.Backups, func(id manifest.ID) bool { return !w.read[id] }) {
			w.waits[pin.Name], held = true, true
		}
	}
	return held, nil
}

// forget ends marks whose objects are gone for long, so that their names can be used again.
func (w *sweep) forget(ctx context.Context, set markSet) error {
	if set.files[sweptFile] && set.files[marksFile] {
		var swept manifest.Swept
		err := w.store.read(ctx, set.file(sweptFile), smallBytes, &swept)
		if errors.Is(err, manifest.ErrInvalid) {
			var info blob.Info
			info, err = w.store.files.Stat(ctx, set.file(sweptFile))
			swept.AtUnixMs = info.Modified.UnixMilli()
		}
		if errors.Is(err, fs.ErrNotExist) || err == nil && time.Since(time.UnixMilli(swept.AtUnixMs)) < markSweptFor {
			return nil
		}
		if err != nil {
			return err
		}
	}
	for _, name := range []string{marksFile, waitsFile, sweptFile} { // the one that counts first
		if err := w.store.files.Remove(ctx, set.file(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// readManifests adds what new backups need to needed, and what was kept without one. What a removed one needed stays there: it goes with the next sweep.
func (w *sweep) readManifests(ctx context.Context) error {
	if err := w.readKept(ctx); err != nil {
		return err
	}
	if err := w.readMissing(ctx); err != nil {
		return err
	}
	misnamed, err := w.store.Misnamed(ctx) // first, so that one which gets its name back is in either list
	if err != nil {
		return err
	}
	for _, m := range misnamed {
		for object := range m.Objects {
			w.needed[object] = true
		}
	}
	ids, err := w.store.Backups(ctx)
	if err != nil {
		return err
	}
	for _, id := range ids {
		if w.read[id] {
			continue
		}
		m, err := w.store.Manifest(ctx, id)
		if errors.Is(err, ErrNoBackup) {
			continue
		}
		if err != nil {
			return fmt.Errorf("%w: the files it needs are unknown, so nothing is removed: remove that backup with pegasus backup rm", err)
		}
		w.read[id] = true
		for object := range m.Objects {
			w.needed[object] = true
		}
	}
	return w.store.CheckClaimed(ctx) // the manifests may have gone since the sweep began
}

func (w *sweep) readKept(ctx context.Context) error {
	for info, err := range w.store.files.List(ctx, KeptFolder) {
		if err != nil {
			return err
		}
		if w.kept[info.Name] {
			continue
		}
		k, err := w.store.keptBy(ctx, info)
		if err != nil {
			return err
		} else if k == nil {
			continue
		}
		w.kept[info.Name] = true
		for i := range k.Files {
			w.needed[k.Files[i].Object] = true
		}
	}
	return w.readKeptCopies(ctx)
}

// unneeded returns the objects that neither a backup needs nor a mark names. Those that are younger than a pin are left out: its job has
// probably stored them just now.
func (w *sweep) unneeded(ctx context.Context) (map[string]int64, error) {
	marked, err := w.store.marked(ctx)
	if err != nil {
		return nil, err
	}
	pins, err := w.store.pinFiles(ctx)
	if err != nil {
		return nil, err
	}
	pinned := time.Now().Add(pinSlack)
	for _, f := range pins {
		if (!f.invalid || f.holds()) && f.Modified.Before(pinned) {
			pinned = f.Modified
		}
	}
	found := map[string]int64{}
	for info, err := range w.store.List(ctx, objectsFolder) {
		if err != nil {
			return nil, err
		}
		object := strings.TrimPrefix(info.Name, objectsFolder+"/")
		if t, ok := parseTrashed(object, info.Bytes); ok {
			w.trash = append(w.trash, t)
			continue
		}
		if _, err := manifest.CheckObject(object); err != nil {
			w.store.strays.add(info.Name)
			continue
		}
		if !marked[object] && info.Modified.Before(pinned) {
			found[object] = info.Bytes
		}
	}
	if err := w.readManifests(ctx); err != nil {
		return nil, err
	}
	maps.DeleteFunc(found, func(object string, _ int64) bool { return w.needed[object] })
	return found, nil
}

// write writes one of the folder's own files.
func (s *Store) write(ctx context.Context, name string, content manifest.Document) error {
	data, err := manifest.Encode(content)
	if err != nil {
		return err
	}
	_, err = s.files.Create(ctx, name, blob.Bytes(data))
	return err
}

package store

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/blob"
)

// A full folder has no room for marks. Deleting without them is not safe: the first deletion makes
// room for a backup to start, which may reuse an object that is about to go. A rename needs no room
// and hides an object as well as a mark does:
//
//  1. While there is no pin, rename unneeded objects to unique trash names. A job that pins from now
//     on does not find them, and uploads its own.
//  2. Read the pins, then the manifests. A job that saw an object before it was renamed is still
//     pinned or has committed.
//  3. If there is no pin, delete what no manifest names. Rename everything else back.
//
// Any sweep does steps 2 and 3 for the trash that it finds, so one that dies loses no content.

const (
	trashInfix = ".trash-"
	// trashBatch bounds how many objects are hidden at a time.
	trashBatch = 256
)

// trashed is a renamed object. Both names are below objects/.
type trashed struct {
	object, name string
	bytes        int64
}

func parseTrashed(name string, bytes int64) (trashed, bool) {
	object, _, found := strings.Cut(name, trashInfix)
	if !found {
		return trashed{}, false
	}
	_, err := manifest.CheckObject(object)
	return trashed{object, name, bytes}, err == nil
}

// removeUnmarked removes objects without creating a file. Their sizes are only for the result.
func (w *sweep) removeUnmarked(ctx context.Context, objects []string, bytes map[string]int64) error {
	for batch := range slices.Chunk(objects, trashBatch) {
		pinned, err := w.refresh(ctx)
		if err != nil {
			return err
		}
		if pinned {
			w.result.Waiting += len(batch)
			continue
		}
		hidden, err := w.hide(ctx, batch, bytes)
		// An interrupt must not leave a needed object hidden.
		if err := errors.Join(err, w.settle(context.WithoutCancel(ctx), hidden)); err != nil {
			return err
		}
	}
	return nil
}

// hide is step 1. After an error, the result includes the rename whose outcome is unknown.
func (w *sweep) hide(ctx context.Context, objects []string, bytes map[string]int64) (hidden []trashed, _ error) {
	for _, object := range objects {
		if w.needed[object] {
			continue
		}
		t := trashed{object, object + trashInfix + strings.ToLower(rand.Text()), bytes[object]}
		hidden = append(hidden, t)
		if err := w.store.renameObject(ctx, t.object, t.name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return hidden, err
		}
	}
	return hidden, nil
}

// refresh is step 2.
func (w *sweep) refresh(ctx context.Context) (pinned bool, err error) {
	pins, err := w.store.Pins(ctx)
	if err != nil {
		return false, err
	}
	for _, pin := range pins {
		w.waits[pin.Name] = true
	}
	return len(pins) > 0, w.readNeeds(ctx, time.Time{})
}

// settle deletes or restores objects that were hidden before the call.
func (w *sweep) settle(ctx context.Context, hidden []trashed) error {
	if len(hidden) == 0 {
		return nil
	}
	pinned, unknown := w.refresh(ctx)
	for _, t := range hidden {
		var err error
		if pinned || unknown != nil || w.needed[t.object] {
			err = w.unhide(ctx, t)
		} else if err = w.store.folder.files.Remove(ctx, path.Join(objectsFolder, t.name)); err == nil {
			w.result.Removed++
			w.result.RemovedBytes += t.bytes
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // else another sweep has settled it
			return errors.Join(unknown, err)
		}
	}
	return unknown
}

func (w *sweep) unhide(ctx context.Context, t trashed) error {
	if !w.needed[t.object] {
		w.result.Waiting++
	}
	err := w.store.renameObject(ctx, t.name, t.object)
	if errors.Is(err, fs.ErrExist) { // a job has uploaded the same content again
		return w.store.folder.files.Remove(ctx, path.Join(objectsFolder, t.name))
	}
	return err
}

func (s *Store) renameObject(ctx context.Context, from, to string) error {
	files, ok := s.folder.files.(blob.Renamer)
	if !ok {
		return fmt.Errorf("%w, and this storage cannot rename files: free space for one file and try again", blob.ErrFull)
	}
	return files.Rename(ctx, path.Join(objectsFolder, from), path.Join(objectsFolder, to))
}

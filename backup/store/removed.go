package store

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
)

// removedFolder has the records of B9. Each is deleted once it has served, so that it cannot name the
// data of a manifest that is lost later.
const (
	removedFolder = "removed"
	removedLog    = removedFolder + "/log-%d-%d" // empty, so it fits under a full space quota
)

// removal names the objects that a manifest, a file of KeptFolder or a pin has retained.
type removal struct {
	manifest.Marks
	Of string `json:"of"` // that file

	log  *retention.Span // what a backup has kept
	name string          // of the record, once it was read
}

func uniqueName() string {
	return time.Now().UTC().Format("20060102T150405Z-") + strings.ToLower(rand.Text()[:8])
}

func spanName(s retention.Span) string {
	return fmt.Sprintf(removedLog, max(0, s.From.UnixMicro()), s.To.UnixMicro())
}

func (s *Store) record(ctx context.Context, r *removal) error {
	if r.log != nil {
		if err := layout.Create(ctx, s.folder.files, spanName(*r.log), blob.Bytes(nil)); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	if len(r.Objects) == 0 {
		return nil
	}
	slices.Sort(r.Objects)
	r.Marks = manifest.Marks{Format: manifest.Format, CreatedUnixMs: time.Now().UnixMilli(), Objects: slices.Compact(r.Objects)}
	return s.folder.write(ctx, path.Join(removedFolder, uniqueName()+jsonSuffix), r)
}

// discard writes a record, and then deletes files. If the folder stays too full for the record, discard
// deletes the unneeded objects itself. Those that it cannot delete become orphans.
func (s *Store) discard(ctx context.Context, r *removal, files ...string) error {
	unrecorded := s.record(ctx, r)
	if unrecorded != nil && !errors.Is(unrecorded, blob.ErrFull) {
		return unrecorded
	}
	if err := s.folder.remove(ctx, files...); err != nil {
		return err
	}
	if unrecorded != nil && s.record(ctx, r) != nil && s.checkMarker(ctx) == nil {
		_ = newSweep(s, false).removeUnmarked(ctx, r.Objects, nil)
		_ = s.record(ctx, r)
	}
	return nil
}

// discardList removes a manifest or a file of KeptFolder. Its copy goes first, so that a crash does not look
// like a loss, and again last, because copyManifests may have run in between.
func (s *Store) discardList(ctx context.Context, name string, log *retention.Span) (found bool, _ error) {
	r := &removal{Of: name, log: log}
	for _, file := range []string{name, copyOf(name)} {
		objects, err := s.objectsOf(ctx, file)
		if errors.Is(err, blob.ErrUnavailable) { // any other unreadable file must be removable
			return false, err
		}
		r.Objects, found = append(r.Objects, objects...), found || !errors.Is(err, fs.ErrNotExist)
	}
	if !found {
		return false, nil
	}
	return true, s.discard(ctx, r, copyOf(name), name, copyOf(name))
}

// removals reads the records of objects. A damaged one names none.
func (s *Store) removals(ctx context.Context) (all []removal, _ error) {
	for info, err := range s.List(ctx, removedFolder) {
		if err != nil {
			return nil, err
		} else if !strings.HasSuffix(info.Name, jsonSuffix) {
			continue
		}
		var r removal
		if err := s.folder.read(ctx, info.Name, manifest.MaxBytes, &r); errors.Is(err, manifest.ErrInvalid) {
			r = removal{}
		} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		r.name = info.Name
		all = append(all, r)
	}
	return all, nil
}

// RemovedLog returns the log that removed backups have kept.
func (s *Store) RemovedLog(ctx context.Context) (all []retention.Span, _ error) {
	for info, err := range s.List(ctx, removedFolder) {
		if err != nil {
			return nil, err
		}
		var from, to int64
		if _, err := fmt.Sscanf(info.Name, removedLog, &from, &to); err == nil {
			all = append(all, retention.Span{From: time.UnixMicro(from), To: time.UnixMicro(to)})
		}
	}
	if s.orphans {
		all = append(all, retention.Span{To: time.UnixMicro(math.MaxInt64)})
	}
	return all, nil
}

// ForgetLog deletes the record of a span of RemovedLog.
func (s *Store) ForgetLog(ctx context.Context, span retention.Span) error {
	return s.folder.remove(ctx, spanName(span))
}

// WithOrphans returns a store for which every object and all log count as named by a record.
func (s *Store) WithOrphans() *Store {
	all := *s
	all.orphans = true
	return &all
}

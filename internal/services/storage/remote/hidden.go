package remote

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/services/storage/s3"
)

// ReadHidden finds the manifests, segments and bulk loads of a backup folder that are deleted or
// replaced, but still locked. For each hour in which such locks end, it calls read with the last end and
// a read-only folder that lists only those files. It fails if locks may exist and cannot be checked.
func (s *Storage) ReadHidden(ctx context.Context, url string, read func(files blob.Store, until time.Time) error) error {
	if !strings.HasPrefix(url, s3.Scheme) || s3.IsView(url) {
		return nil
	}
	files, err := s.s3For(url).Present(ctx, url)
	var groups map[int64]*hiddenFiles
	if err == nil {
		defer files.Close() // nothing is written
		files.Rescue(func(context.Context, s3.Original) (bool, error) { return true, nil })
		groups, err = findHidden(ctx, files)
	}
	refused := errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, s3.ErrNoLocks) || refused && s.unversioned(ctx, url) {
		return nil
	}
	for _, g := range groups {
		slices.SortFunc(g.listed, func(a, b blob.Info) int { return strings.Compare(a.Name, b.Name) })
		err = errors.Join(err, read(g, g.until))
	}
	return err
}

// unversioned reports whether a folder's newest backup, or else its root, is known to have been stored
// without versioning, which locks need.
func (s *Storage) unversioned(ctx context.Context, url string) bool {
	files, err := s.s3For(url).Open(ctx, url, s3.Existing, nil)
	if err != nil {
		return false
	}
	defer files.Close() // nothing is written
	newest := blob.Info{Name: store.RootFile}
	for info, err := range files.List(ctx, manifestsFolder) {
		if err != nil {
			return false
		} else if !info.Modified.Before(newest.Modified) {
			newest = info
		}
	}
	versioned, err := files.Versioned(ctx, newest.Name)
	return err == nil && !versioned
}

func findHidden(ctx context.Context, files *s3.Store) (map[int64]*hiddenFiles, error) {
	locks, err := everLocked(ctx, files)
	if err != nil {
		return nil, err
	}
	standsIn := func(ctx context.Context, merged s3.Original) (bool, error) { // for its sources, and their locks
		lock, err := files.RetentionOf(ctx, merged)
		return !locks || !lock.Until.IsZero(), err
	}
	found := hiddenGroups{files: files, byHour: map[int64]*hiddenFiles{}}
	for _, folder := range []string{manifestsFolder, archive.Folder, store.KeptFolder} {
		for all, err := range byFolder(files.Originals(ctx, folder)) {
			var merged []s3.Original
			if err == nil {
				merged, err = filter(ctx, mergedSegments(all), standsIn)
			}
			if err == nil {
				_, err = filter(ctx, withoutSources(all, merged), found.add)
			}
			if err != nil {
				return nil, err
			}
		}
	}
	return found.byHour, nil
}

type hiddenGroups struct {
	files  *s3.Store
	mu     sync.Mutex // guards byHour
	byHour map[int64]*hiddenFiles
}

// add reports whether a file is hidden and locked, and then puts it into its group.
func (h *hiddenGroups) add(ctx context.Context, o s3.Original) (bool, error) {
	if o.Deleted.IsZero() && !o.Replaced {
		return false, nil
	}
	lock, err := h.files.RetentionOf(ctx, o)
	if !lock.Active {
		return false, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	hour := lock.Until.Truncate(time.Hour).Unix()
	if h.byHour[hour] == nil {
		h.byHour[hour] = &hiddenFiles{Store: h.files}
	}
	g := h.byHour[hour]
	g.listed = append(g.listed, o.Info)
	if lock.Until.After(g.until) {
		g.until = lock.Until
	}
	return true, nil
}

// hiddenFiles reads any file of a folder, and lists some.
type hiddenFiles struct {
	blob.Store
	listed []blob.Info
	until  time.Time
}

// List implements blob.Store.
func (h *hiddenFiles) List(_ context.Context, folder string) iter.Seq2[blob.Info, error] {
	return func(yield func(blob.Info, error) bool) {
		for _, info := range h.listed {
			if (folder == "" || strings.HasPrefix(info.Name, folder+"/")) && !yield(info, nil) {
				return
			}
		}
	}
}

package remote

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"log/slog"
	"path"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/services/storage/s3"
)

// asksAtOnce bounds the concurrent requests for locks.
const asksAtOnce = 32

// view is a backup folder as of a time, with the files that were deleted by then but still locked.
type view struct {
	*s3.Store
	locks bool // the folder was locked at some time, and the credentials may see that
}

// openView accepts only a backup folder. A dataset's names can be reused, and a view would show the
// first one that had them.
func (s *Storage) openView(ctx context.Context, url string, mode s3.Mode, logger *slog.Logger) (blob.Store, error) {
	files, err := s.s3For(url).Open(ctx, url, mode, logger)
	if err != nil {
		return nil, err
	}
	v := &view{Store: files}
	files.Rescue(v.rescues)
	if v.locks, err = everLocked(ctx, files); errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) {
		err = nil // a view needs no locks
	}
	if err == nil {
		err = v.checkBackups(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, files.Close())
	}
	return v, nil
}

func (v *view) checkBackups(ctx context.Context) error {
	_, err := v.Stat(ctx, store.RootFile)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if _, failed := store.Open(ctx, v); !errors.Is(failed, store.ErrNoStore) {
		return failed
	}
	return fmt.Errorf("%w: only backup folders have views; if it is one, choose a time before it was deleted", err)
}

// everLocked asks about the root, which is locked before any other file.
func everLocked(ctx context.Context, files *s3.Store) (bool, error) {
	root, err := files.Original(ctx, store.RootFile)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	lock, err := files.RetentionOf(ctx, root)
	return !lock.Until.IsZero(), err
}

func (v *view) rescues(ctx context.Context, o s3.Original) (bool, error) {
	if rule := rescueOf(o.Name); rule != whileLocked || !v.locks {
		return rule == always, nil
	}
	lock, err := v.RetentionOf(ctx, o)
	return lock.Active, err
}

// List implements blob.Store.
func (v *view) List(ctx context.Context, folder string) iter.Seq2[blob.Info, error] {
	return func(yield func(blob.Info, error) bool) {
		for files, err := range byFolder(v.Originals(ctx, folder)) {
			if err == nil {
				files, err = v.shown(ctx, files)
			}
			if err != nil {
				yield(blob.Info{}, err)
				return
			}
			for _, f := range files {
				if !yield(f.Info, nil) {
					return
				}
			}
		}
	}
}

// shown returns those of a folder's files that the view has.
func (v *view) shown(ctx context.Context, files []s3.Original) ([]s3.Original, error) {
	merged, err := filter(ctx, mergedSegments(files), v.shows)
	if err != nil {
		return nil, err
	}
	return filter(ctx, withoutSources(files, merged), v.shows)
}

func (v *view) shows(ctx context.Context, o s3.Original) (bool, error) {
	if o.Deleted.IsZero() {
		return true, v.CheckReadable(ctx, o)
	}
	if rescued, err := v.rescues(ctx, o); !rescued {
		return false, err
	}
	err := v.CheckReadable(ctx, o)
	if errors.Is(err, s3.ErrArchived) { // a rule for noncurrent versions must not block the current ones
		return false, nil
	}
	return true, err
}

// filter returns the files that keep accepts, in order. It calls keep concurrently.
func filter(ctx context.Context, files []s3.Original, keep func(context.Context, s3.Original) (bool, error)) ([]s3.Original, error) {
	kept := make([]s3.Original, len(files))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(asksAtOnce)
	for i, f := range files {
		g.Go(func() error {
			ok, err := keep(ctx, f)
			if ok {
				kept[i] = f
			}
			return err
		})
	}
	err := g.Wait()
	return slices.DeleteFunc(kept, func(f s3.Original) bool { return f.Name == "" }), err
}

// byFolder groups a listing. The largest group is one day of a table's log.
func byFolder(all iter.Seq2[s3.Original, error]) iter.Seq2[[]s3.Original, error] {
	return func(yield func([]s3.Original, error) bool) {
		var files []s3.Original
		for f, err := range all {
			if err != nil {
				yield(nil, err)
				return
			}
			if len(files) > 0 && path.Dir(f.Name) != path.Dir(files[0].Name) {
				if !yield(files, nil) {
					return
				}
				files = nil
			}
			files = append(files, f)
		}
		yield(files, nil)
	}
}

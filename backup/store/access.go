package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"sync"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/core/blob"
)

// WithAccessCheck returns a store whose List and Stat fail at a file that the caller may not read. It is for callers that
// judge files without reading them. It reads a byte of one file for each combination of owner, group and mode.
func (s *Store) WithAccessCheck() *Store {
	checked := *s
	checked.folder.files = &accessCheck{Store: s.folder.files}
	return checked.assemble(s.objects.packs)
}

type accessCheck struct {
	blob.Store
	readable sync.Map // the values of blob.Info.Access
}

// Unwrap is for blob.LockerOf.
func (c *accessCheck) Unwrap() blob.Store { return c.Store }

func (c *accessCheck) List(ctx context.Context, folder string) iter.Seq2[blob.Info, error] {
	return func(yield func(blob.Info, error) bool) {
		for info, err := range c.Store.List(ctx, folder) {
			if err == nil {
				err = c.check(ctx, info)
			}
			if !yield(info, err) || err != nil {
				return
			}
		}
	}
}

func (c *accessCheck) Stat(ctx context.Context, name string) (blob.Info, error) {
	info, err := c.Store.Stat(ctx, name)
	if err == nil {
		err = c.check(ctx, info)
	}
	return info, err
}

func (c *accessCheck) check(ctx context.Context, info blob.Info) error {
	if _, known := c.readable.Load(info.Access); known || info.Access == "" || info.Bytes == 0 || layout.KindOf(info.Name) == layout.Stray {
		return nil
	}
	r, err := c.Open(ctx, info.Name, 0, 1)
	if err == nil {
		_, err = io.Copy(io.Discard, r)
		_ = r.Close() // nothing was written
	}
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w: let the nodes' user read the files whose owner, group and mode are %s", err, info.Access)
	} else if !errors.Is(err, fs.ErrNotExist) { // other errors are for those who need the content
		c.readable.Store(info.Access, true)
	}
	return nil
}

package layout

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"

	"github.com/pegasuskv/pegasus/core/blob"
)

// Create stores a file of a backup folder. Unlike blob.Store.Create, it returns fs.ErrExist only if that file is there, so
// that a caller may count the file as stored.
func Create(ctx context.Context, files blob.Store, name string, content blob.Content) error {
	for range 2 { // the file that took the name may have been removed just afterwards
		_, err := files.Create(ctx, name, content)
		if !errors.Is(err, fs.ErrExist) {
			return err
		}
		if _, statErr := files.Stat(ctx, name); statErr == nil {
			return err
		} else if !errors.Is(statErr, fs.ErrNotExist) {
			return statErr
		}
	}
	stray := "folder " + name
	for above := path.Dir(name); above != "."; above = path.Dir(above) {
		if _, err := files.Stat(ctx, above); err == nil {
			stray = "file " + above
		}
	}
	return fmt.Errorf("cannot create %s: the stray %s is in the way: move that out of %s", name, stray, files)
}

package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"strings"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/blob"
)

// folder reads and writes the files of a store by their names, and notes the stray ones that it meets.
type folder struct {
	files  blob.Store
	strays *strayNames
}

func newFolder(files blob.Store) folder { return folder{files: files, strays: new(strayNames)} }

func (f folder) String() string { return f.files.String() }

// read reads one of the folder's own files.
func (f folder) read(ctx context.Context, name string, limit int64, into manifest.Document) error {
	_, err := f.readBytes(ctx, name, limit, into)
	return err
}

// readBytes is read, and also returns the file.
func (f folder) readBytes(ctx context.Context, name string, limit int64, into manifest.Document) ([]byte, error) {
	data, err := blob.ReadAll(ctx, f.files, name, limit)
	if errors.Is(err, blob.ErrCorrupt) { // the remote files have found it before we could
		return nil, fmt.Errorf("%s: %w: %w", f.address(name), manifest.ErrInvalid, err)
	}
	if err != nil {
		return nil, err
	}
	return data, manifest.Decode(f.address(name), data, into)
}

// write writes one of the folder's own files.
func (f folder) write(ctx context.Context, name string, content manifest.Document) error {
	data, err := manifest.Encode(content)
	if err != nil {
		return err
	}
	err = layout.Create(ctx, f.files, name, blob.Bytes(data))
	return err
}

// ensure gives a file a content, and replaces one that differs or is corrupt.
func (f folder) ensure(ctx context.Context, name string, data []byte) error {
	there, err := blob.ReadAll(ctx, f.files, name, manifest.MaxBytes)
	if err == nil && !bytes.Equal(there, data) || errors.Is(err, blob.ErrCorrupt) {
		if err = f.files.Remove(ctx, name); err == nil {
			err = fs.ErrNotExist
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = layout.Create(ctx, f.files, name, blob.Bytes(data))
	}
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}

// remove deletes files in order. One that is gone is a success.
func (f folder) remove(ctx context.Context, names ...string) error {
	for _, name := range names {
		if err := f.files.Remove(ctx, name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// list yields the files below a subfolder, without the stray ones.
func (f folder) list(ctx context.Context, below string) iter.Seq2[blob.Info, error] {
	return func(yield func(blob.Info, error) bool) {
		for info, err := range f.files.List(ctx, below) {
			if err == nil && layout.KindOf(info.Name) == layout.Stray {
				f.strays.add(info.Name)
			} else if !yield(info, err) {
				return
			}
		}
	}
}

// namesIn lists a subfolder, with names that are relative to it.
func (f folder) namesIn(ctx context.Context, below string) (map[string]bool, error) {
	names := map[string]bool{}
	for info, err := range f.list(ctx, below) {
		if err != nil {
			return nil, err
		}
		names[strings.TrimPrefix(info.Name, below+"/")] = true
	}
	return names, nil
}

// address names a file in messages.
func (f folder) address(name string) string { return f.files.String() + "/" + name }

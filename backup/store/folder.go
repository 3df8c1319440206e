package store

import (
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

// read reads one of the folder's own files.
func (s *Store) read(ctx context.Context, name string, limit int64, into manifest.Document) error {
	_, err := s.readBytes(ctx, name, limit, into)
	return err
}

// readBytes is read, and also returns the file.
func (s *Store) readBytes(ctx context.Context, name string, limit int64, into manifest.Document) ([]byte, error) {
	data, err := blob.ReadAll(ctx, s.files, name, limit)
	if errors.Is(err, blob.ErrCorrupt) { // the remote files have found it before we could
		return nil, fmt.Errorf("%s: %w: %w", s.address(name), manifest.ErrInvalid, err)
	}
	if err != nil {
		return nil, err
	}
	return data, manifest.Decode(s.address(name), data, into)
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

func (s *Store) removeFiles(ctx context.Context, names ...string) error {
	for _, name := range names {
		if err := s.files.Remove(ctx, name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// List is Files().List without the stray files, which it notes for Warnings (B7).
func (s *Store) List(ctx context.Context, folder string) iter.Seq2[blob.Info, error] {
	return func(yield func(blob.Info, error) bool) {
		for info, err := range s.files.List(ctx, folder) {
			if err == nil && layout.KindOf(info.Name) == layout.Stray {
				s.strays.add(info.Name)
			} else if !yield(info, err) {
				return
			}
		}
	}
}

// namesIn lists a subfolder, with names that are relative to it.
func (s *Store) namesIn(ctx context.Context, folder string) (map[string]bool, error) {
	names := map[string]bool{}
	for info, err := range s.List(ctx, folder) {
		if err != nil {
			return nil, err
		}
		names[strings.TrimPrefix(info.Name, folder+"/")] = true
	}
	return names, nil
}

// address names a file in messages.
func (s *Store) address(name string) string { return s.files.String() + "/" + name }

package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/blob"
)

// KeptFolder holds what stays without a backup, in files that name it. Whoever keeps something has a folder of its own there, whose name begins those
// that it uses.
const KeptFolder = "kept"

// Content stores what a file of that name has, whose bytes and XXH64 are known, unless it is there already. It is read once for the name of its object, and
// once more to be sent. Content that turns out to be something else is an error. rest is for the reading.
func (w *Writer) Content(ctx context.Context, name, xxh64 string, bytes int64, content blob.Content, rest Rest) (manifest.File, Uploaded, error) {
	f := manifest.File{Name: name, Bytes: bytes, XXH64: xxh64}
	proven := func() (io.ReadCloser, error) {
		from, err := content()
		if err != nil {
			return nil, err
		}
		return &checked{ReadCloser: from, proof: quick(&f), name: name}, nil
	}
	from, err := proven()
	if err == nil {
		var sums hashes
		sums, err = hashAll(ctx, from, rest)
		f.SHA256, err = sums.sha256, errors.Join(err, from.Close())
	}
	if err == nil {
		f.Object, err = w.place(ctx, f, proven)
	}
	if err != nil {
		return f, Uploaded{}, fmt.Errorf("store %s in %s: %w", name, w.store, err)
	}
	return f, w.count(&f), nil
}

// Keep has files stay that a Writer has stored under that pin, until Release. Nothing is written where the name is taken: what it says is then to be
// read with Kept.
func (s *Store) Keep(ctx context.Context, pin, name string, k *manifest.Kept) error {
	ctx, cancel, err := s.under(ctx, pin)
	if err != nil {
		return err
	}
	defer cancel()
	k.Format = manifest.Format
	if err := s.folder.write(ctx, path.Join(KeptFolder, name), k); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	_ = unlessReadOnly(ctx, func(ctx context.Context) error { return s.copyKept(ctx, name) }) // the next backup tries again
	return nil
}

// Kept reads what Keep has written. The error is fs.ErrNotExist if there is nothing.
func (s *Store) Kept(ctx context.Context, name string) (*manifest.Kept, error) {
	k := new(manifest.Kept)
	if err := s.folder.read(ctx, path.Join(KeptFolder, name), manifest.MaxBytes, k); err != nil {
		return nil, err
	}
	if s.ring.isStrict() && slices.ContainsFunc(k.Files, func(f manifest.File) bool { return !encrypted(&f) }) {
		return nil, fmt.Errorf("%s: %w: %w", s.folder.address(path.Join(KeptFolder, name)), manifest.ErrInvalid, errUnsigned)
	}
	return k, nil
}

// Release ends a Keep. The objects go with the next Sweep, unless something else needs them.
func (s *Store) Release(ctx context.Context, name string) error {
	_, err := s.discardList(ctx, path.Join(KeptFolder, name), nil)
	return err
}

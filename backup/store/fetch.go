package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/manifest"
)

// ErrDamaged: an object is not what the manifest says, or is missing. The error names it.
var ErrDamaged = errors.New("damaged")

// FetchOptions may be left zero.
type FetchOptions struct {
	// AtOnce is how many files are fetched at a time. Default 4.
	AtOnce int
	// Link makes hard links to objects where they are files of this file system. Whoever changes such a file changes the backup: use it for
	// what is only read. It is a wish: what can't be linked is copied.
	Link bool
	// Progress is told of the bytes of files that are there. It is called by several goroutines.
	Progress func(bytes int64)
}

// objectReader reads the files that a manifest names, decrypts them, and checks their content (B3).
type objectReader struct {
	folder folder
	ring   *Key // nil if there is no key
	packs  *packCache
}

// Fetch makes dir a copy of a partition's directory, which core/engine opens read-only and RocksDB's tools as well. dir is made if it is
// missing. A file that is there already with the right content is kept, so that a Fetch can be repeated. Every content is checked (B3).
func (s *Store) Fetch(ctx context.Context, files []manifest.File, dir string, opts FetchOptions) error {
	return s.objects.fetchAll(ctx, files, dir, opts)
}

func (r objectReader) fetchAll(ctx context.Context, files []manifest.File, dir string, opts FetchOptions) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(atOnce(opts.AtOnce))
	for i := range files {
		g.Go(func() error {
			if err := r.fetch(ctx, &files[i], filepath.Join(dir, files[i].Name), opts.Link); err != nil {
				return fmt.Errorf("fetch %s: %w", files[i].Name, err)
			}
			if opts.Progress != nil {
				opts.Progress(files[i].Bytes)
			}
			return nil
		})
	}
	return g.Wait()
}

func (r objectReader) fetch(ctx context.Context, f *manifest.File, to string, link bool) error {
	if f.Sealed {
		return ErrNoKey
	}
	if f.Object == "" {
		return os.WriteFile(to, f.Inline, 0o644)
	}
	if f.PackBytes != 0 {
		return r.download(ctx, f, to)
	}
	if checkFile(f, to) == nil {
		return nil
	}
	if err := os.Remove(to); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if link && !encrypted(f) && r.ring == nil && r.link(ctx, f, to) == nil {
		return r.checkLinked(f, to)
	}
	return r.download(ctx, f, to)
}

// linker is a store whose files are files of this machine.
type linker interface {
	Link(ctx context.Context, name, to string) error
}

func (r objectReader) link(ctx context.Context, f *manifest.File, to string) error {
	l, ok := r.folder.files.(linker)
	if !ok {
		return errors.ErrUnsupported
	}
	return l.Link(ctx, path.Join(objectsFolder, f.Object), to)
}

func (r objectReader) checkLinked(f *manifest.File, to string) error {
	if err := checkFile(f, to); err != nil {
		return errors.Join(fmt.Errorf("%s: %w", r.folder.address(path.Join(objectsFolder, f.Object)), err), os.Remove(to))
	}
	return nil
}

func checkFile(f *manifest.File, path string) error {
	in, err := os.Open(path)
	if err != nil {
		return err
	}
	defer in.Close()
	return CheckContent(f, in)
}

func (r objectReader) download(ctx context.Context, f *manifest.File, to string) error {
	from, err := r.open(ctx, f, quick)
	if err != nil {
		return err
	}
	defer from.Close()
	partial := to + ".partial"
	out, err := os.Create(partial)
	if err != nil {
		return err
	}
	_, err = io.CopyBuffer(struct{ io.Writer }{out}, from, make([]byte, hashChunkBytes))
	if err := errors.Join(err, out.Close()); err != nil {
		return errors.Join(err, os.Remove(partial))
	}
	return os.Rename(partial, to)
}

// Object opens the content of a file, inline or not. The reader fails instead of reaching the end if the content is not what the manifest
// says (ErrDamaged). The error is ErrNoKey if it is encrypted with a key that the store lacks. The caller closes it.
func (s *Store) Object(ctx context.Context, f *manifest.File) (io.ReadCloser, error) {
	return s.objects.open(ctx, f, quick)
}

func (r objectReader) open(ctx context.Context, f *manifest.File, by func(*manifest.File) proof) (io.ReadCloser, error) {
	if f.Sealed {
		return nil, ErrNoKey
	}
	if f.Object == "" {
		return io.NopCloser(bytes.NewReader(f.Inline)), nil
	}
	if f.PackBytes != 0 {
		pack, err := r.packs.get(ctx, f.Whole(), r.readPack)
		if err != nil {
			return nil, err
		}
		return io.NopCloser(bytes.NewReader(pack[f.Offset:][:f.Bytes])), nil
	}
	if err := r.look(ctx, f); err != nil {
		return nil, err
	}
	name := path.Join(objectsFolder, f.Object)
	key := r.ring.of(f)
	if encrypted(f) && key == nil {
		return nil, fmt.Errorf("%s: %w", r.folder.address(name), ErrNoKey)
	}
	if !encrypted(f) && r.ring != nil { // XXH64 can be forged, and nothing else vouches for plain content
		by = strict
	}
	from, err := r.folder.files.Open(ctx, name, 0, -1)
	if err == nil && encrypted(f) {
		from, err = key.open(from, r.folder.address(name), "")
	}
	if err != nil {
		return nil, err
	}
	return &checked{ReadCloser: from, proof: by(f), name: r.folder.address(name)}, nil
}

// encrypted says whether a file's object is a ciphertext: it is not named by the hash of the content then.
func encrypted(f *manifest.File) bool { return !strings.Contains(f.Object, f.SHA256) }

// look says whether a file's object is there and has its size. It needs no key.
func (r objectReader) look(ctx context.Context, f *manifest.File) error {
	name, want := path.Join(objectsFolder, f.Object), objectBytes(f)
	info, err := r.folder.files.Stat(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s: %w: it is missing", r.folder.address(name), ErrDamaged)
	}
	if err == nil && info.Bytes != want {
		err = fmt.Errorf("%s: %w: it has %d bytes, want %d", r.folder.address(name), ErrDamaged, info.Bytes, want)
	}
	return err
}

func (r objectReader) verify(ctx context.Context, f *manifest.File, quick bool) error {
	if quick {
		return r.look(ctx, f)
	}
	from, err := r.open(ctx, f, strict)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %w", ErrDamaged, err) // removed since it was looked at
	}
	if err != nil {
		return err
	}
	_, err = io.CopyBuffer(struct{ io.Writer }{io.Discard}, struct{ io.Reader }{from}, make([]byte, hashChunkBytes))
	return errors.Join(err, from.Close())
}

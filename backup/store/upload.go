package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/pace"
)

const (
	defaultAtOnce = 4
	// maxGenerations bounds the search for a free name. A generation is used up by a sweep, or by an object that is damaged.
	maxGenerations = 1000
)

// Writer stores directories. It may be used by several goroutines.
type Writer struct {
	store   *Store
	pin     string
	shunned map[string]bool // objects that a sweep may remove, or that are damaged: they count as absent
	mirrors bool            // what it copies is read back

	mu      sync.Mutex                  // guards what follows
	folders map[string]map[string]int64 // first two digits of a hash -> object -> bytes, as listed when first needed, and what was stored since
	// made are the objects that this writer has stored, or may have, since the answer was lost, and that no Uploaded counts yet: an upload may fail behind
	// them, and then the next one finds them there.
	made map[string]bool
}

// UploadOptions may be left zero.
type UploadOptions struct {
	// AtOnce is how many files are worked on at a time. Default 4.
	AtOnce int
	// Hashes remembers what files were hashed to, so that the next backup does not read them again.
	Hashes *Hashes
	// Share is what the hashing of files may take of the processors, nil for no bound. What sending takes is the meter's of the remote files.
	Share *pace.Share
	// Progress is told of bytes that have found their place, stored or there already. It is called by several goroutines.
	Progress func(bytes int64)
	// Sending is told of bytes as Upload hands them to the storage, repeated attempts included. It is
	// called by several goroutines.
	Sending func(bytes int64)
	// Open, if set, opens a file for the reading that defines its content, and may verify it meanwhile.
	Open func(path string) (io.ReadCloser, error)
}

func (o UploadOptions) open(path string) (io.ReadCloser, error) {
	if o.Open != nil {
		return o.Open(path)
	}
	return os.Open(path)
}

func (o UploadOptions) progress(bytes int64) {
	if o.Progress != nil {
		o.Progress(bytes)
	}
}

// Uploaded says what an upload came to.
type Uploaded struct {
	Bytes      int64 `json:"bytes"`     // of all files
	NewBytes   int64 `json:"new_bytes"` // that were not there: of new objects, and of small files, which Upload returns inline
	NewObjects int64 `json:"new_objects"`
}

// Add returns the sum of both.
func (u Uploaded) Add(v Uploaded) Uploaded {
	return Uploaded{u.Bytes + v.Bytes, u.NewBytes + v.NewBytes, u.NewObjects + v.NewObjects}
}

// Writer returns a writer under a pin that is there already. The error is ErrNoPin if it is not.
func (s *Store) Writer(ctx context.Context, pin string) (*Writer, error) {
	_, cancel, err := s.under(ctx, pin)
	if err != nil {
		return nil, err
	}
	cancel()
	// Marks are read after the pin was there: a sweep that marks from now on sees the pin, and waits for it.
	marked, err := s.marked(ctx)
	if err != nil {
		return nil, err
	}
	damaged, err := s.damage.current(ctx)
	if err != nil {
		return nil, err
	}
	maps.Copy(marked, damaged)
	return &Writer{store: s, pin: pin, shunned: marked, folders: map[string]map[string]int64{}, made: map[string]bool{}}, nil
}

// Upload stores the files of a directory, a checkpoint of core/engine, and returns them as the manifest has them. What is stored already
// is not sent again. The directory must not change meanwhile.
func (w *Writer) Upload(ctx context.Context, dir string, opts UploadOptions) ([]manifest.File, Uploaded, error) {
	ctx, cancel, err := w.store.under(ctx, w.pin)
	if err != nil {
		return nil, Uploaded{}, err
	}
	defer cancel()
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, Uploaded{}, err
	}
	files := make([]manifest.File, len(entries))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(atOnce(opts.AtOnce))
	for i, entry := range entries {
		g.Go(func() (err error) {
			files[i], err = w.file(ctx, filepath.Join(dir, entry.Name()), opts)
			if err == nil {
				opts.progress(files[i].Bytes)
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, Uploaded{}, fmt.Errorf("store %s in %s: %w", dir, w.store, err)
	}
	var sum Uploaded
	for i := range files {
		sum = sum.Add(w.count(&files[i]))
	}
	return files, sum, nil
}

// count says what the storing of a file came to. An object is new once.
func (w *Writer) count(f *manifest.File) Uploaded {
	if f.Object == "" {
		return Uploaded{Bytes: f.Bytes, NewBytes: f.Bytes}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.made[f.Object] {
		return Uploaded{Bytes: f.Bytes}
	}
	delete(w.made, f.Object)
	return Uploaded{Bytes: f.Bytes, NewBytes: f.Bytes, NewObjects: 1}
}

func atOnce(asked int) int {
	if asked <= 0 {
		return defaultAtOnce
	}
	return asked
}

// file stores one file.
func (w *Writer) file(ctx context.Context, from string, opts UploadOptions) (manifest.File, error) {
	info, err := os.Stat(from)
	if err != nil {
		return manifest.File{}, err
	}
	if !info.Mode().IsRegular() {
		return manifest.File{}, fmt.Errorf("%s is not a file", from)
	}
	f := manifest.File{Name: info.Name(), Bytes: info.Size()}
	if f.Bytes <= manifest.InlineBytes {
		f.Inline, err = readWhole(from, f.Bytes, opts)
		return f, err
	}
	sums, err := opts.Hashes.of(ctx, from, info, opts)
	if err != nil {
		return manifest.File{}, err
	}
	f.SHA256, f.XXH64 = sums.sha256, sums.xxh64
	f.Object, err = w.place(ctx, f, func() (io.ReadCloser, error) {
		content, err := os.Open(from)
		if err != nil {
			return nil, err
		}
		return &checked{ReadCloser: content, proof: quick(&f), name: from, progress: opts.Sending}, nil
	})
	return f, err
}

func readWhole(from string, bytes int64, opts UploadOptions) ([]byte, error) {
	f, err := opts.open(from)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(f)
	if err == nil && int64(len(data)) != bytes {
		err = fmt.Errorf("%s changed while it was read: it had %d bytes, now %d", from, bytes, len(data))
	}
	return data, err
}

// place finds the object that holds a file's content, or stores it: in the first generation that is neither marked nor known to be damaged nor of a wrong size.
func (w *Writer) place(ctx context.Context, f manifest.File, content blob.Content) (object string, err error) {
	for generation := 1; generation <= maxGenerations; generation++ {
		object = objectName(w.store.key.objectHash(f.SHA256), generation)
		if w.shunned[object] {
			continue
		}
		size, there, err := w.look(ctx, object)
		if err != nil {
			return "", err
		}
		if !there {
			err := layout.Create(ctx, w.store.folder.files, path.Join(objectsFolder, object), w.store.sealed(content))
			if !errors.Is(err, fs.ErrExist) {
				w.mu.Lock()
				w.made[object] = true
				w.mu.Unlock()
				if err == nil {
					w.found(object, w.store.key.storedBytes(f.Bytes))
				}
				return object, err
			}
			info, err := w.store.folder.files.Stat(ctx, path.Join(objectsFolder, object)) // somebody else was faster
			if err != nil {
				return "", err
			}
			size = info.Bytes
			w.found(object, size)
		}
		if size == w.store.key.storedBytes(f.Bytes) {
			return object, nil
		}
	}
	return "", fmt.Errorf("%d objects with SHA-256 %s are marked for deletion or damaged: run pegasus backup gc, then pegasus backup verify", maxGenerations, f.SHA256)
}

// sealed encrypts a content if there is a key.
func (s *Store) sealed(content blob.Content) blob.Content {
	return func() (io.ReadCloser, error) {
		from, err := content()
		if err != nil {
			return nil, err
		}
		return s.key.seal(from, "")
	}
}

// objectName is the name below objects/.
func objectName(hash string, generation int) string {
	if generation == 1 {
		return hash[:2] + "/" + hash
	}
	return fmt.Sprintf("%s/%s.g%d", hash[:2], hash, generation)
}

// Has says whether the objects of these files are all there, in their sizes, and stay as long as the pin. It does not read them.
func (w *Writer) Has(ctx context.Context, files []manifest.File) (bool, error) {
	for _, f := range files {
		if f.Object == "" {
			continue
		}
		size, there, err := w.look(ctx, f.Object)
		if err != nil || !there || w.shunned[f.Object] || size != w.store.key.storedBytes(f.Whole().Bytes) {
			return false, err
		}
	}
	return true, nil
}

// found notes an object that is there since its folder was listed.
func (w *Writer) found(object string, bytes int64) {
	prefix, _, _ := strings.Cut(object, "/")
	w.mu.Lock()
	defer w.mu.Unlock()
	w.folders[prefix][object] = bytes
}

// look says whether an object is there, and its size. What was there and not marked when the folder was listed stays as long as the pin.
func (w *Writer) look(ctx context.Context, object string) (bytes int64, there bool, err error) {
	prefix, _, _ := strings.Cut(object, "/")
	w.mu.Lock()
	defer w.mu.Unlock()
	listed := w.folders[prefix]
	if listed == nil {
		listed = map[string]int64{}
		for info, err := range w.store.folder.files.List(ctx, path.Join(objectsFolder, prefix)) {
			if err != nil {
				return 0, false, err
			}
			listed[strings.TrimPrefix(info.Name, objectsFolder+"/")] = info.Bytes
		}
		w.folders[prefix] = listed
	}
	bytes, there = listed[object]
	return bytes, there, nil
}

package store

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/manifest"
)

// Copy copies a backup into another folder, which must belong to the same cluster: Create it with the cluster of from.Root. What is there is
// not sent again, and a backup of that ID that is there already is left as it is: the error is ErrDamaged if
// it is known to be. The source may be read-only.
func Copy(ctx context.Context, from *Store, id manifest.ID, to *Store, opts UploadOptions) (Uploaded, error) {
	if there, err := to.Manifest(ctx, id); err == nil {
		return Uploaded{}, to.checkCopy(ctx, there, from)
	} else if !errors.Is(err, ErrNoBackup) {
		return Uploaded{}, err
	}
	return copyBackup(ctx, from, id, to, "copy-"+rand.Text(), false, opts)
}

// copyBackup copies under the pin job. A mirror's copy is read back, and replaces one that is there.
func copyBackup(ctx context.Context, from *Store, id manifest.ID, to *Store, job string, mirror bool, opts UploadOptions) (_ Uploaded, err error) {
	source, err := from.Borrow(ctx, job, "copy to "+to.String(), id)
	if err != nil {
		return Uploaded{}, err
	}
	defer func() { err = errors.Join(err, source.Return(ctx)) }()
	m := source.Manifest
	if mirror && m.Encryption != nil && to.key == nil {
		return Uploaded{}, fmt.Errorf("backup %s: %w: its copy would be in the clear: set backup.key_file", id, ErrNoKey)
	}
	if err := to.Pin(ctx, job, "copy from "+from.String()); err != nil {
		return Uploaded{}, err
	}
	defer func() { err = errors.Join(err, to.Unpin(context.WithoutCancel(ctx), job)) }()
	w, err := to.Writer(ctx, job)
	if err != nil {
		return Uploaded{}, err
	}
	w.mirrors = mirror
	sum, err := w.copyFiles(ctx, from, m.Files, opts)
	if err != nil {
		return Uploaded{}, fmt.Errorf("copy backup %s to %s: %w", id, to, source.Explain(ctx, err))
	}
	if err := copyWriters(ctx, from, to, map[string]bool{}); err != nil {
		return Uploaded{}, err
	}
	m.ForgetPartitionKeys()
	for i := range m.Tables {
		m.Tables[i].Archived = m.Tables[i].Archived && mirror // else the log is not copied
	}
	if mirror {
		_, err := to.discardList(ctx, backupName(id), nil)
		if err := errors.Join(err, to.RetractFinding(ctx, RecheckFinding(id))); err != nil {
			return Uploaded{}, err
		}
	} else {
		_ = to.removeCheck(ctx, copyName(id)) // it may name other generations; a folder may deny deletes
	}
	// A copy vouches for no more than its original.
	if err := to.commit(ctx, job, m, m.Authenticated()); !errors.Is(err, fs.ErrExist) {
		return sum, err
	}
	return sum, nil // somebody else has copied it meanwhile
}

// checkCopy fails if a copy is known to be damaged. It may then still be the better of the two.
func (s *Store) checkCopy(ctx context.Context, m *manifest.Manifest, from *Store) error {
	if damaged, err := s.knownDamaged(ctx, m); !damaged {
		return err
	}
	remedy := fmt.Sprintf("keep it, because no intact one was found in %s", from)
	if original, err := from.Manifest(ctx, m.ID); err == nil {
		if damaged, err := from.knownDamaged(ctx, original); err == nil && !damaged {
			remedy = fmt.Sprintf("check the one in %s with pegasus backup verify, then remove the copy with pegasus backup rm, "+
				"and copy it again", from)
		}
	}
	return fmt.Errorf("%s already has backup %s, which is %w there: %s", s, m.ID, ErrDamaged, remedy)
}

// knownDamaged reports whether a backup lacks an object, or needs one that was found damaged.
func (s *Store) knownDamaged(ctx context.Context, m *manifest.Manifest) (bool, error) {
	noted, err := s.NotedDamaged(ctx)
	if err != nil {
		return false, err
	}
	slices.Sort(noted)
	for object := range m.Objects {
		if _, found := slices.BinarySearch(noted, object); found {
			return true, nil
		}
	}
	problems, err := s.Verify(ctx, m, VerifyOptions{Quick: true})
	return len(problems) > 0, err
}

// copyFiles stores the content of every file, and puts the objects' new names into the files.
func (w *Writer) copyFiles(ctx context.Context, from *Store, files iter.Seq[*manifest.File], opts UploadOptions) (Uploaded, error) {
	ctx, cancel, err := w.store.under(ctx, w.pin)
	if err != nil {
		return Uploaded{}, err
	}
	defer cancel()
	var sum Uploaded
	var objects []string
	sharers := map[string][]*manifest.File{} // by object
	for f := range files {
		switch {
		case f.Sealed:
			return Uploaded{}, ErrNoKey
		case f.Object == "":
			sum = sum.Add(w.count(f))
			opts.progress(f.Bytes)
			continue
		case sharers[f.Object] == nil:
			objects = append(objects, f.Object)
		}
		sharers[f.Object] = append(sharers[f.Object], f)
	}
	var mu sync.Mutex // guards sum
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(atOnce(opts.AtOnce))
	for _, object := range objects {
		g.Go(func() error {
			whole := *sharers[object][0].Whole()
			u, err := w.copyObject(ctx, from, &whole)
			if err != nil {
				return err
			}
			u.Bytes = 0
			for _, f := range sharers[object] {
				f.Object, u.Bytes = whole.Object, u.Bytes+f.Bytes
			}
			opts.progress(u.Bytes)
			mu.Lock()
			defer mu.Unlock()
			sum = sum.Add(u)
			return nil
		})
	}
	err = g.Wait()
	return sum, err
}

// copyObject stores the object that f describes whole, and puts its new name into f.
func (w *Writer) copyObject(ctx context.Context, from *Store, f *manifest.File) (Uploaded, error) {
	source := *f
	object, err := w.place(ctx, source, func() (io.ReadCloser, error) { return from.objects.open(ctx, &source, strict) })
	if w.mirrors && errors.Is(err, ErrDamaged) { // so that the next backup stores it again
		_ = from.NoteDamaged(ctx, from.Problem(&source, err.Error())) // the origin may be read-only
	}
	if err != nil {
		return Uploaded{}, err
	}
	f.Object = object
	stored := w.count(f)
	if w.mirrors && stored.NewObjects > 0 {
		err = w.store.readBack(ctx, f)
	}
	return stored, err
}

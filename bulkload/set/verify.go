package set

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/engine/digest"
)

// VerifyOptions say how a set is verified.
type VerifyOptions struct {
	Scratch  string            // folder for copies of files; "" is the system's for temporary files. It needs room for Parallel files
	Parallel int               // files at a time; 0: one per processor
	Progress func(bytes int64) // told of the bytes of each file that was read, from several goroutines; may be nil
}

// maxComplaints is how many wrong files Verify names: a set that was built wrongly is wrong everywhere.
const maxComplaints = 10

// Verify reads every row of every file of a set, and compares what it finds with the manifest. It names each wrong file, up to ten.
func Verify(ctx context.Context, store blob.Store, m *Manifest, opts VerifyOptions) error {
	scratch, err := os.MkdirTemp(opts.Scratch, "pegasus-verify-")
	if err != nil {
		return fmt.Errorf("verify %s: %w", store, err)
	}
	defer os.RemoveAll(scratch)
	if opts.Parallel <= 0 {
		opts.Parallel = runtime.GOMAXPROCS(0)
	}
	v := verifier{store: store, set: m, opts: opts, scratch: scratch}
	if err := v.files(ctx); err != nil {
		return err
	}
	if len(v.complaints) > 0 {
		return errors.Join(v.complaints...)
	}
	want, err := m.Digest()
	if err != nil {
		return err
	}
	if v.digest != want {
		return invalidManifest("its content digest is %s, but the rows have %s: rebuild the dataset", want, v.digest)
	}
	return nil
}

type verifier struct {
	store   blob.Store
	set     *Manifest
	opts    VerifyOptions
	scratch string

	mu         sync.Mutex // guards what follows
	digest     digest.Digest
	complaints []error
}

func (v *verifier) files(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(v.opts.Parallel)
	n := 0
	for _, p := range v.set.Partitions {
		for _, f := range p.Files {
			n++
			path := filepath.Join(v.scratch, fmt.Sprint(n))
			g.Go(func() error { return v.file(ctx, p.Index, f, path) })
			if ctx.Err() != nil || v.enough() {
				return g.Wait()
			}
		}
	}
	return g.Wait()
}

func (v *verifier) enough() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return len(v.complaints) >= maxComplaints
}

// file notes what is wrong with a file. Its error is one of the storage or of the scratch folder.
func (v *verifier) file(ctx context.Context, partition int32, f File, path string) error {
	defer os.Remove(path)
	hasher := digest.NewHasher(digest.Options{Stored: true, Content: true})
	err := Fetch(ctx, v.store, f, nil, path)
	if err == nil {
		err = v.set.ReadRows(nil, path, partition, f, hasher.Add)
	}
	if err != nil && !errors.Is(err, ErrInvalid) {
		return err
	}
	if v.opts.Progress != nil {
		v.opts.Progress(f.Bytes)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if err != nil {
		if len(v.complaints) < maxComplaints {
			v.complaints = append(v.complaints, err)
		}
		return nil
	}
	v.digest = v.digest.Merge(hasher.Digest())
	return nil
}

package create_test

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"iter"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
)

// bucket is a folder in memory, whose times follow a simulated clock. As in S3, a lock only grows, and a
// locked file can be hidden.
type bucket struct {
	mu    sync.Mutex
	files map[string]*object
}

type object struct {
	blob.Info
	data  []byte
	until time.Time
}

func (b *bucket) Create(ctx context.Context, name string, content blob.Content) (blob.Info, error) {
	r, err := content()
	if err != nil {
		return blob.Info{}, err
	}
	defer r.Close()
	data, err := io.ReadAll(r)
	if err != nil {
		return blob.Info{}, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.files[name] != nil {
		return blob.Info{}, fs.ErrExist
	}
	b.files[name] = &object{blob.Info{Name: name, Bytes: int64(len(data)), Modified: time.Now()}, data, blob.LockOf(ctx)}
	return b.files[name].Info, nil
}

// with returns a file after a change, which may be nil.
func (b *bucket) with(name string, change func(*object)) (object, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	o := b.files[name]
	if o == nil {
		return object{}, fs.ErrNotExist
	}
	if change != nil {
		change(o)
	}
	return *o, nil
}

func (b *bucket) Open(_ context.Context, name string, offset, n int64) (io.ReadCloser, error) {
	o, err := b.with(name, nil)
	if err != nil {
		return nil, err
	}
	if n < 0 {
		n = o.Bytes - offset
	}
	if offset < 0 || n < 0 || offset+n > o.Bytes {
		return nil, fs.ErrInvalid
	}
	return io.NopCloser(bytes.NewReader(o.data[offset : offset+n])), nil
}

func (b *bucket) Stat(_ context.Context, name string) (blob.Info, error) {
	o, err := b.with(name, nil)
	return o.Info, err
}

func (b *bucket) List(_ context.Context, folder string) iter.Seq2[blob.Info, error] {
	return func(yield func(blob.Info, error) bool) {
		var all []blob.Info
		prefix := strings.TrimPrefix(folder+"/", "/")
		b.mu.Lock()
		for name, o := range b.files {
			if strings.HasPrefix(name, prefix) {
				all = append(all, o.Info)
			}
		}
		b.mu.Unlock()
		slices.SortFunc(all, func(a, b blob.Info) int { return strings.Compare(a.Name, b.Name) })
		for _, info := range all {
			if !yield(info, nil) {
				return
			}
		}
	}
}

func (b *bucket) Remove(_ context.Context, name string) error {
	_, err := b.with(name, func(*object) { delete(b.files, name) })
	return err
}

func (b *bucket) Lock(_ context.Context, name string, until time.Time) error {
	_, err := b.with(name, func(o *object) {
		if until.After(o.until) {
			o.until = until
		}
	})
	return err
}

func (b *bucket) LockedUntil(_ context.Context, name string) (time.Time, error) {
	o, err := b.with(name, nil)
	return o.until, err
}

func (b *bucket) Recreated(context.Context, string) (bool, error) { return false, nil }
func (b *bucket) String() string                                  { return "s3://memory" }
func (b *bucket) Close() error                                    { return nil }

package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/blob"
)

// Problem is a file of a backup that is not what the manifest says.
type Problem struct {
	Table     string `json:"table"`
	Partition int32  `json:"partition"`
	File      string `json:"file"`
	Object    string `json:"object"` // its address
	What      string `json:"what"`

	object string // its name below objects/, "" where the problem is not that of an object
}

// VerifyOptions may be left zero.
type VerifyOptions struct {
	// Quick looks whether the objects are there and of the right size, and does not read them.
	Quick bool
	// AtOnce is how many objects are read at a time. Default 4.
	AtOnce int
	// Progress is told of the bytes of objects that were looked at. It is called by several goroutines.
	Progress func(bytes int64)
}

// VerifiedBytes is the size of what Verify vouches for: of the objects of a backup, each counted once, which it reads, and of the small files
// in the manifest, which were verified with it.
func VerifiedBytes(m *manifest.Manifest) (objects, inline int64) {
	seen := map[string]bool{}
	for f := range m.Files {
		switch {
		case f.Object == "":
			inline += f.Bytes
		case !seen[f.Object]:
			seen[f.Object] = true
			objects += f.Whole().Bytes
		}
	}
	return objects, inline
}

// maxLost is how many objects may be out of reach, each after it was tried for a while, before Verify gives up.
const maxLost = 16

// Verify reads every object of a backup and returns all files that are damaged, in the order of the manifest. The manifest itself was
// verified when it was read. An object that cannot be read, not even after others were, is damaged: its blocks may be lost, which a NameNode does not
// tell. An error means that the folder could not be read, not that something is damaged; what was found up to then is returned with it.
func (s *Store) Verify(ctx context.Context, m *manifest.Manifest, opts VerifyOptions) ([]Problem, error) {
	x := examination{objects: s.objects, opts: &opts, damaged: map[string]string{}}
	var rest []*manifest.File
	seen := map[string]bool{}
	for f := range m.Files {
		if f.Object != "" && !seen[f.Object] {
			seen[f.Object] = true
			rest = append(rest, f.Whole())
		}
	}
	var err error
	for range 2 { // what was out of reach together with all else is there the second time
		err = x.run(ctx, rest)
		if err == nil && len(x.lost) > 0 {
			_, err = Open(ctx, s.folder.files)
		}
		if rest = x.lost; err != nil || len(rest) == 0 {
			break
		}
	}
	if err != nil {
		return s.problems(m, x.damaged), fmt.Errorf("verify backup %s: %w", cmp.Or(m.ID, "files"), err)
	}
	for _, f := range x.lost {
		x.damaged[f.Object] = x.why
	}
	if !opts.Quick {
		maps.DeleteFunc(seen, func(object string, _ bool) bool { return x.damaged[object] != "" })
		s.damage.forgive(ctx, seen)
	}
	return s.problems(m, x.damaged), nil
}

// examination is what a Verify has found.
type examination struct {
	objects objectReader
	opts    *VerifyOptions

	mu      sync.Mutex // guards what follows
	damaged map[string]string
	lost    []*manifest.File // that could not be read in this run
	why     string           // the last of them could not
}

// run looks at objects, some at a time.
func (x *examination) run(ctx context.Context, files []*manifest.File) error {
	x.lost = nil
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(atOnce(x.opts.AtOnce))
	for _, f := range files {
		g.Go(func() error { return x.take(f, x.objects.verify(ctx, f, x.opts.Quick)) })
	}
	return g.Wait()
}

// take takes in what has become of an object.
func (x *examination) take(f *manifest.File, err error) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	switch {
	case err == nil:
	case errors.Is(err, ErrDamaged) || errors.Is(err, blob.ErrCorrupt):
		x.damaged[f.Object] = err.Error()
	case errors.Is(err, blob.ErrUnavailable) && len(x.lost) < maxLost:
		x.lost, x.why = append(x.lost, f), err.Error()
		return nil
	default:
		return err
	}
	if x.opts.Progress != nil {
		x.opts.Progress(f.Bytes)
	}
	return nil
}

// problems names every file that needs a damaged object.
func (s *Store) problems(m *manifest.Manifest, found map[string]string) []Problem {
	var all []Problem
	for _, t := range m.Tables {
		for _, p := range t.Partitions {
			for _, f := range p.Files {
				if what, bad := found[f.Object]; bad {
					one := s.Problem(&f, what)
					one.Table, one.Partition = t.Name, p.Index
					all = append(all, one)
				}
			}
		}
	}
	return all
}

// NewestGood returns the newest backup that is older than id, holds the table ("" for any) and whose objects are all there, "" if there is
// none. It does not read the objects, so damaged says which ones are known to be no good: backups share them.
func (s *Store) NewestGood(ctx context.Context, id manifest.ID, table string, damaged func(object string) bool) (manifest.ID, error) {
	ids, err := s.Backups(ctx)
	if err != nil {
		return "", err
	}
	for _, older := range slices.Backward(ids) {
		if older >= id {
			continue
		}
		m, err := s.Manifest(ctx, older)
		if errors.Is(err, manifest.ErrInvalid) || errors.Is(err, ErrNoBackup) || err == nil && table != "" && m.Table(table) == nil {
			continue
		}
		if err != nil {
			return "", err
		}
		if slices.ContainsFunc(slices.Collect(m.Objects), damaged) {
			continue
		}
		problems, err := s.Verify(ctx, m, VerifyOptions{Quick: true})
		if err != nil {
			return "", err
		}
		if len(problems) == 0 {
			return older, nil
		}
	}
	return "", nil
}

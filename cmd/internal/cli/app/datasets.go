package app

import (
	"context"
	"errors"
	"io/fs"
	"runtime/debug"

	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/cmd/internal/progress"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/apache"
)

// WithSet runs a command's body with the folder of a set. write makes the folder if it is missing.
func (a *App) WithSet(ctx context.Context, url string, write bool, body func(files blob.Store) error) error {
	open := a.Storage().OpenExisting
	if write {
		open = a.Storage().Open
	}
	files, err := open(ctx, url, nil)
	if err == nil {
		err = errors.Join(body(files), files.Close())
	}
	if coded, ok := errors.AsType[*CodeError](err); ok {
		return coded
	}
	for _, precondition := range []error{set.ErrInvalid, apache.ErrBackup, fs.ErrNotExist, fs.ErrExist} {
		if errors.Is(err, precondition) {
			return WithCode(ExitPrecondition, err)
		}
	}
	return err
}

// besideBytes is the memory that a build needs beside the rows that it sorts.
const besideBytes = 192 << 20

// WriteSet builds a set in the folder to, and shows how that gets on.
func (a *App) WriteSet(ctx context.Context, to string, opts build.Options, source build.Source, reading *progress.Bar) (report build.Report, err error) {
	writing := a.Progress("writing rows", 0)
	opts.Sorting, opts.Written = func(int64) { reading.Done() }, writing.Add
	// The collector would else let garbage grow to the size of what is being sorted.
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(int64(opts.MemoryBytes) + besideBytes))
	err = a.WithSet(ctx, to, true, func(files blob.Store) (err error) {
		report, err = build.Build(ctx, source, files, opts)
		return err
	})
	reading.Done()
	writing.Done()
	return report, err
}

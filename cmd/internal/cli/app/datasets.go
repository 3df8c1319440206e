package app

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/bulkload/ancestor"
	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/cmd/internal/progress"
	"github.com/pegasuskv/pegasus/core/blob"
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
	for _, precondition := range []error{set.ErrInvalid, ancestor.ErrBackup, fs.ErrNotExist, fs.ErrExist} {
		if errors.Is(err, precondition) {
			return WithCode(ExitPrecondition, err)
		}
	}
	return err
}

// OnMisplaced is the flag for ancestor.Table.OnMisplaced.
type OnMisplaced string

// Add adds the flag to a command.
func (m *OnMisplaced) Add(cmd *cobra.Command) {
	cmd.Flags().StringVar((*string)(m), "on-misplaced", "fail",
		"with --from-pegasus: what to do with rows in the wrong partition that no split explains: keep, skip, or fail")
}

// Check validates the flag, given the value of --from-pegasus.
func (m OnMisplaced) Check(from string) error {
	switch {
	case m == "fail":
	case m != "keep" && m != "skip":
		return Usagef("--on-misplaced %s: want keep, skip, or fail", m)
	case from == "":
		return Usagef("--on-misplaced needs --from-pegasus")
	}
	return nil
}

// LeftOutLine is the line of a result that shows ancestor.Rows.LeftOut.
func LeftOutLine(rows int64) []string {
	return []string{"rows left out", fmt.Sprint(rows, " (in a partition that does not own their key, as after a split)")}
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

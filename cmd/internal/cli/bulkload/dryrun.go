package bulkload

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// tryBuild is the dry run of a build.
func tryBuild(ctx context.Context, a *app.App, f *buildFlags, source build.Source, bad *badRows) (err error) {
	if err := checkDestination(ctx, a, f); err != nil {
		return err
	}
	var rows int64
	if f.onDuplicate == "fail" {
		rows, err = sortRows(ctx, a, f.build, source)
	} else {
		rows, err = countRows(ctx, source)
	}
	if err != nil {
		return err
	}
	what := fmt.Sprintf("use %s, and skip %s", units.Plural(rows, "row"), units.Plural(bad.count, "bad row"))
	if file := bad.made(); file != "" {
		what += ", listed in " + file
	}
	return a.Change(true, what, nil)
}

// checkDestination checks --to for a dry run, if it is given.
func checkDestination(ctx context.Context, a *app.App, f *buildFlags) error {
	if f.to == "" {
		return nil
	}
	return a.CheckDestination(ctx, f.to, func(files blob.Store) error { return checkUnused(ctx, files, f.build.Set.Replace) })
}

// checkUnused refuses a folder with a dataset, or the rest of one.
func checkUnused(ctx context.Context, files blob.Store, replace bool) error {
	if replace {
		return nil
	}
	const used = "%s already has %s: choose another folder, or replace its dataset (--replace)"
	if _, err := files.Stat(ctx, set.ManifestName); err == nil {
		return app.Preconditionf(used, files, set.ManifestName)
	}
	for file, err := range files.List(ctx, "data") {
		if err != nil {
			return err
		}
		return app.Preconditionf(used, files, file.Name)
	}
	return nil
}

func countRows(ctx context.Context, source build.Source) (rows int64, _ error) {
	for ; ctx.Err() == nil; rows++ {
		if _, err := source.Next(); err == io.EOF {
			return rows, nil
		} else if err != nil {
			return rows, err
		}
	}
	return rows, context.Cause(ctx)
}

// sortRows builds a dataset in the scratch directory and discards it, because only a sort finds duplicates.
func sortRows(ctx context.Context, a *app.App, opts build.Options, source build.Source) (rows int64, _ error) {
	dir, err := os.MkdirTemp(opts.Set.Scratch, "pegasus-dry-run-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	if dir, err = filepath.Abs(dir); err != nil {
		return 0, err
	}
	report, err := a.WriteSet(ctx, "file://"+dir, opts, source, a.Progress("sorting", 0))
	if err != nil {
		return 0, err
	}
	return int64(report.Manifest.Rows), nil
}

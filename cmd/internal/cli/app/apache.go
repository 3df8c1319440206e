package app

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/apache"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// Apache holds the flags that say how to read data of Apache Pegasus.
type Apache struct {
	From        string
	onMisplaced string
	dataVersion string
}

// AddFlags adds the flags to a command. instead is the flag that --from-pegasus replaces.
func (f *Apache) AddFlags(cmd *cobra.Command, instead string) {
	flags := cmd.Flags()
	flags.StringVar(&f.From, "from-pegasus", "", "read the Apache Pegasus backup or bulk-load folder at `URL` instead of "+instead)
	flags.StringVar(&f.onMisplaced, "on-misplaced", "fail",
		"with --from-pegasus: what to do with rows in the wrong partition that no split explains: keep, skip, or fail")
	flags.StringVar(&f.dataVersion, "data-version", "", "with --from-pegasus: `VERSION` of the values in a bulk-load folder, 0 or 1")
}

// Check validates the flags.
func (f *Apache) Check() error {
	switch {
	case f.onMisplaced != "fail" && f.onMisplaced != "keep" && f.onMisplaced != "skip":
		return Usagef("--on-misplaced %s: want keep, skip, or fail", f.onMisplaced)
	case f.dataVersion != "" && f.dataVersion != "0" && f.dataVersion != "1":
		return Usagef("--data-version %s: want 0 or 1; pegasus-spark's createV1 writes 0, and its createV2 writes 1", f.dataVersion)
	case f.From == "" && f.onMisplaced != "fail":
		return Usagef("--on-misplaced needs --from-pegasus")
	case f.From == "" && f.dataVersion != "":
		return Usagef("--data-version needs --from-pegasus")
	}
	return nil
}

// WithApache runs a command's body with the table that the flags and the name choose. All files of the table are there.
func (a *App) WithApache(ctx context.Context, f *Apache, name string, body func(*apache.Table) error) error {
	return a.WithSet(ctx, f.From, false, func(files blob.Store) error {
		t, err := apache.Find(ctx, files, name)
		switch {
		case err != nil:
			return err
		case t.BulkLoad && f.dataVersion == "":
			return Usagef("%s is a bulk-load folder, which does not state the layout of its values: specify --data-version 1 "+
				"if pegasus-spark's createV2 or pegasus backup export wrote it, or --data-version 0 for createV1", f.From)
		case !t.BulkLoad && f.dataVersion != "":
			return Usagef("%s is a backup, which states its data version: omit --data-version", f.From)
		case f.dataVersion == "1":
			t.DataVersion = 1
		}
		t.OnMisplaced = f.onMisplaced
		if err := t.CheckFiles(ctx); err != nil {
			return err
		}
		return body(t)
	})
}

// WarnOfLostEnvs says that the table's settings do not arrive. remedy says how to give them.
func (a *App) WarnOfLostEnvs(remedy string) {
	a.Warn("Apache Pegasus stores no table envs with its data. Without default_ttl new rows never expire, and the allowed users " +
		"and throttles are lost too: list them with get_app_envs in its shell, and " + remedy)
}

// Converted is the result of Convert.
type Converted struct {
	build.Report
	apache.Summary
}

// Convert writes a dataset of a table to the folder to, and shows how that gets on. watch is told of each row, by several goroutines.
func (a *App) Convert(ctx context.Context, t *apache.Table, to string, opts build.Options, watch func(build.Row)) (c Converted, err error) {
	reading := a.Progress("converting "+t.Name, t.Bytes)
	if t.InOrder(opts.Set.Table.PartitionCount) {
		err = a.WithSet(ctx, to, true, func(files blob.Store) (err error) {
			c.Manifest, c.Summary, err = t.Convert(ctx, files, opts.Set, reading.Add, watch)
			if err != nil && !errors.Is(err, fs.ErrExist) && hasFiles(context.WithoutCancel(ctx), files) {
				a.Warn("the rows that were converted stay in " + to + ": repeat the command to continue, or delete that folder")
			}
			return err
		})
		reading.Done()
	} else {
		a.Warn("rows change their partition, so they are sorted again: that needs scratch space for all rows, and starts over if it is interrupted")
		rows := t.Rows(ctx, opts.Set.Scratch, reading.Add)
		c.Report, err = a.WriteSet(ctx, to, opts, watchedSource{rows, watch}, reading)
		c.Summary = rows.Summary()
		err = errors.Join(err, rows.Close())
	}
	if errors.Is(err, syscall.ENOSPC) && !errors.Is(err, blob.ErrFull) {
		err = fmt.Errorf("%w: choose a directory with more space with --scratch", err)
	}
	if err == nil && c.Unconfirmed > 0 && !t.BulkLoad {
		a.Warn(fmt.Sprintf("in %s, the newest write belongs to another partition. That is right if nothing was written there since a split. "+
			"Otherwise the folders are swapped or copied, and the rows are wrong: check their numbers", units.Plural(c.Unconfirmed, "partition")))
	}
	if err == nil && c.Tagged {
		a.Warn("every value starts with 8 bytes that look like a timetag. If they are not your data, convert again with --data-version 1")
	}
	return c, err
}

func hasFiles(ctx context.Context, files blob.Store) bool {
	for _, err := range files.List(ctx, "data") {
		return err == nil
	}
	return false
}

type watchedSource struct {
	build.Source
	watch func(build.Row)
}

func (w watchedSource) Next() (build.Row, error) {
	row, err := w.Source.Next()
	if err == nil {
		w.watch(row)
	}
	return row, err
}

// ApacheCounts is the part of a result that tells of a conversion.
type ApacheCounts struct {
	LeftOut int64 `json:"rows_left_out"`
	Resumed int64 `json:"rows_resumed,omitempty"`
}

// Counts returns what a result shows of the conversion.
func (c Converted) Counts() ApacheCounts { return ApacheCounts{c.LeftOut, c.Resumed} }

// Lines returns the lines of a result.
func (c ApacheCounts) Lines() [][]string {
	lines := [][]string{{"rows left out", fmt.Sprint(c.LeftOut, " (in a partition that does not own their key, as after a split)")}}
	if c.Resumed > 0 {
		lines = append(lines, []string{"rows from an earlier run", units.Count(c.Resumed)})
	}
	return lines
}

package restore

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/bulkload/ancestor"
	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/node/env"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/server/envs"
	"github.com/pegasuskv/pegasus/internal/storage/remote"
)

// importFlags are those of `pegasus restore start` for a backup of Apache Pegasus.
type importFlags struct {
	from, via, scratch string
	onMisplaced        app.OnMisplaced
}

func (f *importFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.from, "from-pegasus", "", "`URL` of an Apache Pegasus backup, or of a table in it, instead of --from")
	cmd.Flags().StringVar(&f.via, "via", "", "with --from-pegasus: `URL` of a staging folder that this machine can write and the nodes can read")
	cmd.Flags().StringVar(&f.scratch, "scratch", "", "with --from-pegasus: local directory with space for all rows, or twice that for very large tables (default: $TMPDIR)")
	f.onMisplaced.Add(cmd)
}

// check sees to it that the flags name one backup, of either kind. own is --from.
func (f *importFlags) check(cmd *cobra.Command, own string) error {
	if err := f.onMisplaced.Check(f.from); err != nil {
		return err
	}
	if f.from == "" {
		if f.via != "" || f.scratch != "" {
			return app.Usagef("--via and --scratch need --from-pegasus")
		}
		return checkAddress("--from", own)
	}
	for _, flag := range []string{"from", "backup", "at", "exact", "prefix"} {
		if cmd.Flags().Changed(flag) {
			return app.Usagef("--from-pegasus cannot be combined with --%s", flag)
		}
	}
	if f.via == "" {
		return app.Usagef("--from-pegasus needs a staging folder for the converted rows: --via URL")
	}
	return cmp.Or(checkAddress("--from-pegasus", f.from), checkAddress("--via", f.via))
}

func checkAddress(flag, url string) error {
	if err := remote.Check(url); err != nil {
		return app.Usagef("%s: %v", flag, err)
	}
	return nil
}

// importMemoryBytes is for rows that are being sorted.
const importMemoryBytes = 512 << 20

// importTable converts a table of a backup of Apache Pegasus to a set, and hands that to a job. Before the job there is no table.
func importTable(ctx context.Context, a *app.App, c app.Cluster, f *importFlags, asked *restore.Spec, dryRun, wait bool) error {
	return a.WithSet(ctx, f.from, false, func(files blob.Store) error {
		old, err := ancestor.Find(ctx, files, asked.SourceName())
		if err != nil {
			return err
		}
		spec, err := planImport(ctx, a, c, old, asked)
		if err != nil {
			return err
		}
		if dryRun {
			spec.From = f.via
			return a.PlanJob(ctx, c, restore.ImportKind, spec, fmt.Sprintf("convert table %s (%s) to a dataset under %s, and create table %s from it, with %s and %s",
				old.Name, units.Bytes(uint64(old.Bytes)), f.via, spec.Table, units.Plural(spec.Partitions, "partition"), units.Plural(len(spec.Envs), "env")))
		}
		id := fmt.Sprintf("%s-%s-%.6s", restore.ImportKind, time.Now().UTC().Format("20060102T150405"), strings.ToLower(rand.Text()))
		spec.From = strings.TrimSuffix(f.via, "/") + "/" + id
		reading := a.Progress("reading "+old.Name, old.Bytes)
		old.OnMisplaced = string(f.onMisplaced)
		rows := old.Rows(ctx, f.scratch, reading.Add)
		_, err = a.WriteSet(ctx, spec.From, build.Options{MemoryBytes: importMemoryBytes, Duplicates: build.Fail, Set: set.Options{
			LoadID: id, CreatedBy: "pegasus restore start " + app.Version(), Scratch: f.scratch, Table: set.Table{Name: spec.Table, PartitionCount: spec.Partitions},
		}}, rows, reading)
		if errors.Is(err, build.ErrDuplicate) {
			err = fmt.Errorf("%w: --on-misplaced skip keeps the row of the partition that owns the key", err)
		}
		if err = errors.Join(err, rows.Close()); err != nil {
			return err
		}
		return startImport(ctx, a, c, id, spec, wait, rows.LeftOut())
	})
}

// imported is what an import prints.
type imported struct {
	app.JobInfo
	LeftOut int64 `json:"rows_left_out"`
}

func (i imported) Table() render.Table {
	t := i.JobInfo.Table()
	t.Rows = append(t.Rows, app.LeftOutLine(i.LeftOut))
	return t
}

// planImport says what the new table is to be like. What the cluster would refuse is refused here, before the long conversion.
func planImport(ctx context.Context, a *app.App, c app.Cluster, old *ancestor.Table, asked *restore.Spec) (*restore.ImportSpec, error) {
	if asked.Source != "" && asked.Source != old.Name {
		return nil, app.Preconditionf("the backup has table %s, not %s", old.Name, asked.Source)
	}
	spec := &restore.ImportSpec{
		Table: asked.Table, Partitions: cmp.Or(asked.Partitions, old.Partitions), Replicas: cmp.Or(asked.Replicas, old.Replicas), Envs: maps.Clone(old.Envs),
	}
	if err := app.CheckCreate(admin.Create{Partitions: int(spec.Partitions), Replicas: int(spec.Replicas)}); err != nil {
		return nil, app.Preconditionf("the partition or replica count of %s is not supported; specify another: %v", old.Name, err)
	}
	for _, key := range slices.Sorted(maps.Keys(old.Envs)) {
		if err := env.Check(key, old.Envs[key]); err != nil {
			fmt.Fprintf(a.Stderr, "env %s is skipped: %v\n", key, err)
			delete(spec.Envs, key)
		}
	}
	envs.WarnNoEffect(a.Stderr, spec.Envs)
	_, err := nodesFor(ctx, c, spec.Table, spec.Replicas)
	return spec, err
}

// startImport hands a set to its job. The set stays as long as there may be a job that reads it.
func startImport(ctx context.Context, a *app.App, c app.Cluster, id string, spec *restore.ImportSpec, wait bool, leftOut int64) error {
	j, err := c.CreateJob(ctx, id, restore.ImportKind, spec)
	if err != nil {
		return fmt.Errorf("%w; unless pegasus job ls shows %s, delete the dataset %s, or load it with pegasus bulkload start", err, id, spec.From)
	}
	if wait {
		j, err = a.WatchJob(ctx, c, id)
	}
	if j.ID == id && j.Ended() { // the nodes may not reach the set, or not be allowed to remove it
		left := a.WithSet(ctx, spec.From, false, func(files blob.Store) error { return set.Remove(ctx, files, id) })
		if left != nil && !errors.Is(left, fs.ErrNotExist) {
			fmt.Fprintf(a.Stderr, "could not delete %s, which is no longer needed: %v\n", spec.From, left)
		}
	}
	if err != nil {
		return err
	}
	return a.Out.Print(imported{app.JobInfo(j), leftOut})
}

package restore

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/node/env"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/apache"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/server/envs"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
)

// importFlags are those of `pegasus restore start` for data of Apache Pegasus.
type importFlags struct {
	app.Apache
	via, scratch string
	envPairs     []string
	envs         map[string]string // of envPairs
}

func (f *importFlags) add(cmd *cobra.Command) {
	f.AddFlags(cmd, "--from")
	cmd.Flags().StringVar(&f.via, "via", "", "with --from-pegasus: `URL` of a staging folder that this machine can write and the nodes can read")
	cmd.Flags().StringVar(&f.scratch, "scratch", "",
		"with --from-pegasus: local directory for the files being converted (default: $TMPDIR)")
	cmd.Flags().StringArrayVarP(&f.envPairs, "env", "e", nil, "with --from-pegasus: setting that the table opens with, `NAME=VALUE`; repeatable")
}

// check sees to it that the flags name one backup, of either kind. own is --from.
func (f *importFlags) check(cmd *cobra.Command, own string) (err error) {
	if err := f.Check(); err != nil {
		return err
	}
	if f.From == "" {
		if f.via != "" || f.scratch != "" || len(f.envPairs) > 0 {
			return app.Usagef("--via, --scratch and --env need --from-pegasus")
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
	if err := app.CheckNewFile(filepath.Join(cmp.Or(f.scratch, os.TempDir()), "pegasus-"+rand.Text())); err != nil {
		return app.Preconditionf("the scratch directory is unusable: %v: choose another with --scratch", err)
	}
	if f.envs, err = app.ParseEnvs(f.envPairs); err != nil {
		return err
	}
	return cmp.Or(checkAddress("--from-pegasus", f.From), checkAddress("--via", f.via))
}

func checkAddress(flag, url string) error {
	if err := remote.Check(url); err != nil {
		return app.Usagef("%s: %v", flag, err)
	}
	return nil
}

// importMemoryBytes is for rows that are being sorted.
const importMemoryBytes = 512 << 20

// importTable converts a table of Apache Pegasus to a set, and hands that to a job. Before the job there is no table.
func importTable(ctx context.Context, a *app.App, c app.Cluster, f *importFlags, asked *restore.Spec, dryRun, wait bool) error {
	return a.WithApache(ctx, &f.Apache, asked.SourceName(), func(old *apache.Table) error {
		spec, err := planImport(ctx, a, c, old, asked, f.envs)
		if err != nil {
			return err
		}
		if spec.From, err = stagingFolder(ctx, c, f.via, spec.Table); err != nil {
			return err
		}
		if dryRun {
			return a.PlanJob(ctx, c, restore.ImportKind, spec, fmt.Sprintf("convert table %s (%s) to a dataset under %s, and create table %s from it, with %s and %s; no rows were read",
				old.Name, units.Bytes(uint64(old.Bytes)), f.via, spec.Table, units.Plural(spec.Partitions, "partition"), units.Plural(len(spec.Envs), "env")))
		}
		id := fmt.Sprintf("%s-%s-%.6s", restore.ImportKind, time.Now().UTC().Format("20060102T150405"), strings.ToLower(rand.Text()))
		converted, err := a.Convert(ctx, old, spec.From, build.Options{MemoryBytes: importMemoryBytes, Duplicates: build.Fail, Set: set.Options{
			LoadID: id, CreatedBy: "pegasus restore start " + app.Version(), Scratch: f.scratch, Replace: true,
			Table: set.Table{Name: spec.Table, PartitionCount: datasetPartitions(old.Partitions, spec.Partitions)},
		}}, func(build.Row) {})
		if errors.Is(err, build.ErrDuplicate) {
			err = fmt.Errorf("%w: --on-misplaced skip keeps the row of the partition that owns the key", err)
		}
		if err != nil {
			return err
		}
		j, err := startImport(ctx, a, c, id, spec, wait)
		if err != nil {
			return err
		}
		return a.Out.Print(imported{j, converted.Counts(), converted.Manifest.Rows, converted.Manifest.ContentDigest})
	})
}

// datasetPartitions keeps the old count, which needs no sort, if the nodes can simply divide or merge its partitions.
func datasetPartitions(old, wanted int32) int32 {
	if max(old, wanted)%min(old, wanted) == 0 {
		return old
	}
	return wanted
}

// stagingFolder is the same for each attempt to import a table into a cluster, so that an attempt finds the work of the one before.
func stagingFolder(ctx context.Context, c app.Cluster, via, table string) (string, error) {
	info, err := c.Info(ctx)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%s/%s-%.8x", strings.TrimSuffix(via, "/"), restore.ImportKind, sha256.Sum256([]byte(info.UUID+"/"+table))), nil
}

// imported is what an import prints.
type imported struct {
	app.JobInfo
	app.ApacheCounts
	Rows   uint64 `json:"rows"` // with those that have expired
	Digest string `json:"content_digest"`
}

func (i imported) Table() render.Table {
	t := i.JobInfo.Table()
	t.Rows = append(t.Rows, []string{"rows", units.Count(int64(i.Rows))}, []string{"content digest", i.Digest})
	t.Rows = append(t.Rows, i.Lines()...)
	return t
}

// planImport says what the new table is to be like. What the cluster would refuse is refused here, before the long conversion.
func planImport(ctx context.Context, a *app.App, c app.Cluster, old *apache.Table, asked *restore.Spec, given map[string]string) (*restore.ImportSpec, error) {
	if asked.Source != "" && asked.Source != old.Name {
		return nil, app.Preconditionf("the backup has table %s, not %s", old.Name, asked.Source)
	}
	spec := &restore.ImportSpec{
		Table: asked.Table, Partitions: cmp.Or(asked.Partitions, old.Partitions), Replicas: cmp.Or(asked.Replicas, old.Replicas), Envs: map[string]string{},
	}
	if err := app.CheckCreate(admin.Create{Partitions: int(spec.Partitions), Replicas: int(spec.Replicas)}); err != nil {
		return nil, app.Preconditionf("the partition or replica count of %s is not supported; specify another: %v", old.Name, err)
	}
	for _, key := range slices.Sorted(maps.Keys(old.Envs)) {
		if err := env.Check(key, old.Envs[key]); err != nil {
			fmt.Fprintf(a.Stderr, "env %s is skipped: %v\n", key, err)
		} else {
			spec.Envs[key] = old.Envs[key]
		}
	}
	maps.Copy(spec.Envs, given)
	envs.WarnNoEffect(a.Stderr, spec.Envs)
	if _, err := nodesFor(ctx, c, spec.Table, spec.Replicas); err != nil {
		return nil, err
	}
	if len(given) > 0 {
		create := admin.Create{Name: spec.Table, Partitions: int(spec.Partitions), Replicas: int(spec.Replicas), Envs: spec.Envs}
		if err := a.CheckRequest(ctx, c, func(ctx context.Context) error { return admin.CreateTableRoute.Do(ctx, c, create) }); err != nil {
			return nil, err
		}
	}
	if !old.BulkLoad {
		a.WarnOfLostEnvs("give each with --env NAME=VALUE")
	}
	if value := given[env.DenyClientRequest]; value != "" {
		a.Warn(fmt.Sprintf("with %s=%s the table refuses requests until you delete that env", env.DenyClientRequest, value))
	}
	return spec, nil
}

// startImport hands a set to its job. The set stays as long as there may be a job that reads it.
func startImport(ctx context.Context, a *app.App, c app.Cluster, id string, spec *restore.ImportSpec, wait bool) (app.JobInfo, error) {
	j, err := c.CreateJob(ctx, id, restore.ImportKind, spec)
	if err != nil {
		return app.JobInfo{}, fmt.Errorf("%w; unless pegasus job ls shows %s, delete the dataset %s, or load it with pegasus bulkload start", err, id, spec.From)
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
	return app.JobInfo(j), err
}

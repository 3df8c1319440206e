package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/kv"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/services/storage/putback"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
	"github.com/pegasuskv/pegasus/internal/shared/salvage/refill"
)

// writtenBack is what `pegasus restore rows` prints.
type writtenBack struct {
	DryRun bool        `json:"dry_run,omitempty"`
	Backup manifest.ID `json:"backup"`
	Moment string      `json:"moment"` // of the rows
	Source string      `json:"source"`
	Into   string      `json:"table"`
	restore.Written
	NotLost int64 `json:"not_lost,omitempty"` // rows in lost ranges whose value or delete the merge has read
}

func (w writtenBack) Table() render.Table {
	verb := "wrote"
	if w.DryRun {
		verb = "dry run, would write"
	}
	t := render.Table{Rows: [][]string{{fmt.Sprintf("%s %s into %s from table %s of the backup, as of %s; skipped %s existing and %s", verb,
		units.Plural(w.Rows, "row"), w.Into, w.Source, w.Moment, units.Count(w.Kept), units.Plural(w.Expired, "expired row"))}}}
	if w.NotLost > 0 {
		t.Rows[0][0] += fmt.Sprintf(", and %s whose value or delete the merge has read", units.Count(w.NotLost))
	}
	switch {
	case w.Written == restore.Written{} && w.NotLost == 0:
		t.Note = "The backup has no matching rows. If it was made after they were lost, choose an older one: --backup ID.\n" +
			"If another cluster was the writer at that time, give its folder in --from"
	case w.Kept > 0:
		t.Note = "To also roll back rows that were changed, add --overwrite"
	}
	return t
}

func newRestoreRowsCmd(a *app.App) *cobra.Command {
	var spec restore.Spec
	var backup, prefix string
	var at moment
	var overwrite, all, lost bool
	cmd := &cobra.Command{
		Use: "rows", Short: "Restore selected rows into a live table", Args: cobra.NoArgs,
		Long: `Restore rows from a backup, or from a point in time, into a live table: for example a
range that was deleted by mistake. The rows are written as ordinary writes, so links and later
backups include them. This machine reads the folder.

Existing rows are kept. With --overwrite they are replaced, and their current values are LOST. A
counter is then replaced as a whole, but an existing lock is kept. See docs/runbooks/bad-write.md.`,
		Example: `  pegasus restore rows --prefix user0 --from hdfs://namenode:8020/backups/east --into users --dry-run
  pegasus restore rows --prefix user0 --from hdfs://namenode:8020/backups/east --into users --at 10m`,
	}
	dryRun, yes := app.DryRunFlag(cmd), app.YesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if all = all || lost && !cmd.Flags().Changed("prefix"); spec.Table == "" || all == cmd.Flags().Changed("prefix") {
			return app.Usagef("specify --into TABLE, and either --prefix P or --all, or --lost")
		}
		if !all && prefix == "" {
			if overwrite {
				return app.Usagef(`--prefix "" with --overwrite would roll back the whole table: give a prefix, or use --all`)
			}
			fmt.Fprintln(a.Stderr, `pegasus: --prefix "" selects ALL rows; it is deprecated, use --all`)
		}
		if err := remote.Check(spec.From); err != nil {
			return app.Usagef("--from: %v", err)
		}
		spec.HashPrefix = []byte(prefix)
		if err := at.set(&spec); err != nil {
			return err
		}
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
			into, err := c.Open(ctx, spec.Table)
			if err != nil {
				return err
			}
			if err := resolveBackup(ctx, a, &spec, backup); err != nil {
				return err
			}
			r := &rowsCmd{a: a, c: c, into: into, overwrite: overwrite, dryRun: *dryRun, yes: *yes}
			return a.WithBackups(ctx, spec.From, func(s *store.Store) (err error) {
				r.s = s
				if lost {
					r.losses, err = readLosses(ctx, c, spec.Table)
				}
				if err != nil {
					return err
				}
				return r.run(ctx, spec)
			})
		})
	}
	cmd.Flags().StringVar(&spec.Table, "into", "", "`TABLE` to write to")
	cmd.Flags().StringVar(&spec.From, "from", "", "`URL` of the backup folder: hdfs://HOST:PORT/PATH, s3://BUCKET/PATH or file:///PATH")
	cmd.Flags().StringVar(&backup, "backup", "", "`ID` of the backup; with --at or --exact, the one to replay the log on (default: the newest that has the table)")
	cmd.Flags().Int32Var(&spec.SourceID, "source-id", 0, "table `ID` of --source, if several tables have had that name")
	at.flags(cmd)
	cmd.Flags().StringVar(&spec.Source, "source", "", "`NAME` of the table in the backup (default: that of --into, or the only one)")
	cmd.Flags().StringVar(&prefix, "prefix", "", "restore rows whose hash key starts with `P`; this, --all or --lost is required")
	cmd.Flags().BoolVar(&all, "all", false, "restore all rows of the table")
	cmd.Flags().BoolVar(&lost, "lost", false, "restore only the key ranges that pegasus partition ls --lost lists, as they last were before their loss")
	cmd.Flags().BoolVar(&overwrite, "overwrite", false, "replace existing rows, and lose their current values")
	return cmd
}

// rowsCmd is one run of `pegasus restore rows`.
type rowsCmd struct {
	a                      *app.App
	c                      app.Cluster
	s                      *store.Store
	into                   *client.Table
	losses                 *losses // nil without --lost
	overwrite, dryRun, yes bool
}

func (r *rowsCmd) run(ctx context.Context, spec restore.Spec) (err error) {
	passes, left := []pass{{spec: spec}}, []refill.Loss(nil)
	if r.losses != nil {
		if passes, left, err = r.losses.passes(ctx, r.s, spec); err != nil {
			return err
		}
	}
	if r.overwrite { // the newest rows must win
		slices.Reverse(passes)
	}
	var out writtenBack
	for _, p := range passes {
		if err := r.write(ctx, p, p.spec.Backup == spec.Backup, &out); err != nil {
			return err
		}
	}
	if len(passes) > 0 {
		err = r.a.Out.Print(out)
	}
	if err == nil && len(left) > 0 {
		err = app.Preconditionf("the rows of partition %d stay LOST: %s has no usable backup of table %s from before their loss. "+
			"Try another folder, or a linked cluster: see %s", left[0].Index, spec.From, spec.Table, admin.DamageRunbook)
	}
	return err
}

// write adds its counts to out. chosen says that the user has selected the moment.
func (r *rowsCmd) write(ctx context.Context, p pass, chosen bool, out *writtenBack) error {
	a, spec := r.a, &p.spec
	m, want, err := source(ctx, a, r.c, r.s, spec)
	if err != nil {
		return err
	}
	if r.losses != nil && chosen {
		const late = "backup %s was made after the loss in partition %d, and lacks its rows: without --backup, --at and --exact, " +
			"the command uses the last time before each loss"
		if missed := r.losses.unfilled(r.s, m, want.Table); len(missed) == len(r.losses.list) {
			return app.Preconditionf(late, m.ID, missed[0].Index)
		} else if len(missed) > 0 {
			a.Warn(fmt.Sprintf(late, m.ID, missed[0].Index))
		}
	}
	if r.losses != nil {
		if want.Lost, err = lostRows(ctx, a, r.c, p.lost, spec.Table, r.yes || r.dryRun); err != nil {
			return err
		} else if r.overwrite {
			want.Lost.Live = r.into
		}
	}
	if r.overwrite && !r.dryRun {
		question := fmt.Sprintf("overwrite rows of table %s with those of table %s in backup %s, and LOSE their current values", spec.Table, want.Table.Name, m.ID)
		if err := a.Confirm(ctx, r.yes, question, spec.Table); err != nil {
			return err
		}
	}
	written, err := r.copyRows(ctx, m.ID, want, spec.Table)
	if err != nil {
		return err
	}
	out.DryRun = r.dryRun
	out.Backup = max(out.Backup, m.ID)
	out.Source = want.Table.Name
	out.Into = spec.Table
	out.Moment = strings.TrimPrefix(out.Moment+" and "+restore.Describe(m.ID, want.Moment), " and ")
	out.Rows += written.Rows
	out.Kept += written.Kept
	out.Expired += written.Expired
	if want.Lost != nil {
		out.NotLost += want.Lost.Skipped
	}
	return nil
}

func (r *rowsCmd) copyRows(ctx context.Context, id manifest.ID, want restore.Wanted, table string) (written restore.Written, _ error) {
	bar := r.a.Progress("restoring rows", 0)
	defer bar.Done()
	w := &putback.Writer{Table: r.into, Overwrite: r.overwrite, Whole: r.losses == nil, DryRun: r.dryRun}
	defer w.Close()
	err := r.a.WithPin(ctx, r.s, id, "write rows back into table "+table, func() (err error) {
		written, err = writeBack(ctx, r.s, want, w, bar.Add)
		return err
	})
	r.a.Warn(w.Notes()...)
	switch {
	case errors.Is(err, restore.ErrTooLarge):
		return written, fmt.Errorf("%w. All other rows are done (%d written). Raise limits.write_request_bytes on the nodes and run this again, "+
			"or use pegasus restore start --prefix, which has no such limit", err, written.Rows)
	case err != nil:
		return written, fmt.Errorf("stopped after %s; run the command again to resume: %w", units.Plural(written.Rows, "row"), err)
	case r.dryRun && written.Rows+written.Kept > 0:
		return written, kv.CheckWrite(ctx, r.into, nil)
	}
	return written, nil
}

// writeBack writes the wanted rows, and those of counters last.
func writeBack(ctx context.Context, s *store.Store, want restore.Wanted, w *putback.Writer, progress func(int64)) (restore.Written, error) {
	written, err := restore.WriteBack(ctx, s, want, "", putBack(w), progress)
	if err != nil && !errors.Is(err, restore.ErrTooLarge) {
		return written, err
	}
	counterRows, failed := w.Finish(ctx)
	written.Rows, written.Kept = written.Rows+counterRows, written.Kept-counterRows
	if failed != nil {
		return written, failed
	}
	return written, err
}

func putBack(w *putback.Writer) restore.Put {
	return func(ctx context.Context, r restore.Row) (bool, error) {
		written, err := w.Put(ctx, client.Row{HashKey: r.HashKey, SortKey: r.SortKey, Value: r.Value}, r.TTL)
		if errors.Is(err, client.ErrTooLarge) {
			err = restore.ErrTooLarge
		}
		return written, err
	}
}

package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/kv"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/services/storage/putback"
	"github.com/pegasuskv/pegasus/internal/services/storage/saved"
)

// undeleteFlags are those of `pegasus link undelete`.
type undeleteFlags struct {
	since, into            *string
	overwrite, dryRun, yes *bool
	access                 *direct.Access
}

func newLinkUndeleteCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "undelete TABLE",
		Short: "Restore rows that a resync or a repair has removed",
		Long: `Restore rows that a resync, a failback or link verify --repair has removed. Run this
at the cluster that removed them (--meta): its nodes keep them under removed/ in their data
directories.

The rows are written as new writes with their remaining TTL, so links duplicate them. If the table
is read-only here, they are written at the source of its link. Keys that have a value keep it,
unless --overwrite is given. A counter gets back only resets that fit its current rows, and an
existing lock is always kept.

This also restores the writes and deletes that a failover has left in Kafka, once its save-backlog
job has saved them. They replace older values, but never those written since the failover: use
--into to see them all.

A resync also removes rows that clients deleted on purpose. Use --dry-run to see when rows were
removed, and --since to restore only those of one incident.`,
		Example: "  pegasus link undelete users --dry-run\n  pegasus link undelete users --since 2h",
		Args:    cobra.ExactArgs(1),
	}
	f := undeleteFlags{
		since:     cmd.Flags().String("since", "", "only rows removed since `TIME`, such as 2026-12-01T10:14:59Z, or 2h for two hours ago"),
		into:      cmd.Flags().String("into", "", "write the rows to another `TABLE` of this cluster"),
		overwrite: cmd.Flags().Bool("overwrite", false, "replace current values, including those written after the removal"),
		dryRun:    app.DryRunFlag(cmd), yes: app.YesFlag(cmd), access: accessFlags(cmd, "this cluster's nodes, if they require one"),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		r := &saved.Restore{Overwrite: *f.overwrite}
		if cmd.Flags().Changed("since") {
			if r.Since, err = app.ParseTime("--since", *f.since); err != nil {
				return err
			}
		}
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error { return undelete(ctx, a, c, args[0], r, &f) })
	}
	return cmd
}

// undeleteView is what `pegasus link undelete` prints.
type undeleteView struct {
	saved.Report
	Into   string `json:"into"`
	DryRun bool   `json:"dry_run,omitempty"`

	overwrite bool
}

// skipped counts the rows that are left out, each kind with the flag that would restore it.
func (v undeleteView) skipped() string {
	text := fmt.Sprintf("%d expired", v.Expired)
	if present := v.Present - v.Superseded; present > 0 {
		text += fmt.Sprintf(", %d whose key has a value", present)
		if !v.overwrite {
			text += " (see --overwrite)"
		}
	}
	if v.DryRun && !v.overwrite { // a dry run does not read the table
		text += ", and any whose key has a value (see --overwrite)"
	}
	if v.Superseded > 0 {
		text += fmt.Sprintf(", %d whose key has been written, deleted or restored since (see --into)", v.Superseded)
	}
	return text
}

func (v undeleteView) Table() render.Table {
	t := render.Table{Columns: []string{"REMOVED IN THE MINUTE OF", "ROWS"}, Right: []int{1}, Empty: "no saved rows match at this cluster (--meta)"}
	for _, m := range v.Minutes {
		t.Rows = append(t.Rows, []string{m.Start.UTC().Format(time.RFC3339), units.Count(m.Rows)})
	}
	switch {
	case len(t.Rows) == 0:
	case v.DryRun:
		t.Note = fmt.Sprintf("These rows would be written to %s, except: %s. Nothing was done.", v.Into, v.skipped())
	default:
		t.Note = fmt.Sprintf("Restored %s to %s. Skipped: %s.", units.Plural(v.Restored, "row"), v.Into, v.skipped())
	}
	const earlier = "Other rows were removed before --since, by the nodes' clocks: --dry-run without it lists them."
	if v.Earlier && len(t.Rows) == 0 {
		t.Empty += ". " + earlier
	} else if v.Earlier {
		t.Note += "\n" + earlier
	}
	return t
}

func undelete(ctx context.Context, a *app.App, c app.Cluster, name string, r *saved.Restore, f *undeleteFlags) (err error) {
	table, err := app.FindTable(ctx, c, name)
	if err != nil {
		return err
	}
	to, err := findUndeleteTarget(ctx, a, c, table, *f.into)
	if err != nil {
		return err
	}
	r.Elsewhere = *f.into != "" && *f.into != table.Name
	warnUndeleteIsEarly(ctx, a, c, table.ID, r.Elsewhere)
	reach, err := a.Reach(admin.Remote{Name: "of --meta", Meta: a.Client.Meta}, *f.access)
	if err != nil {
		return err
	}
	nodes, err := direct.Open(ctx, reach)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, nodes.Close()) }()
	found, err := nodes.Table(ctx, table.Name)
	if err != nil {
		return err
	}
	r.Client = nodes.Client
	r.Table = table.ID
	r.Partitions = found.Partitions
	down, err := addLiveNodes(ctx, c, r)
	if err != nil {
		return err
	}
	v := undeleteView{Into: to.text, DryRun: *f.dryRun, overwrite: r.Overwrite}
	if v.Report, err = r.Run(ctx, nil); err != nil {
		return err
	}
	if v.Unchecked > 0 {
		a.Warn(fmt.Sprintf("later deletes are unknown for %s, so keys that clients have deleted since may COME BACK: "+
			"to review them first, create a table and give it in --into", units.Plural(v.Unchecked, "row")))
	}
	if !v.DryRun && v.Rows > 0 {
		v.Report, err = writeBack(ctx, a, r, to, v.Rows, *f.yes)
	} else if v.Rows > v.Expired {
		err = to.check(ctx, a)
	}
	if err != nil {
		return err
	}
	if err = a.Out.Print(v); err == nil && len(down) > 0 {
		err = fmt.Errorf("nodes %v are down, and the rows that they have saved are missing: repeat this when they are back", down)
	}
	return err
}

// addLiveNodes has r read from every node that is up, and returns the ids of the others.
func addLiveNodes(ctx context.Context, c app.Cluster, r *saved.Restore) (down []uint32, err error) {
	nodes, err := c.Nodes(ctx)
	for _, n := range nodes {
		if n.State == "alive" {
			r.Nodes = append(r.Nodes, n.Addr)
		} else {
			down = append(down, n.ID)
		}
	}
	return down, err
}

// undeleteTarget is the table that rows are written to.
type undeleteTarget struct {
	keys        config.ClientKeys
	table, text string
}

func findUndeleteTarget(ctx context.Context, a *app.App, c app.Cluster, t admin.Table, into string) (undeleteTarget, error) {
	if into != "" || t.ReadOnly == "" {
		name := cmp.Or(into, t.Name)
		to, err := app.FindTable(ctx, c, name)
		if err == nil && to.ReadOnly != "" {
			err = app.Preconditionf("--into %s: the table is read-only: %s", name, to.ReadOnly)
		}
		return undeleteTarget{a.Client, name, "table " + name}, err
	}
	list, err := c.Links(ctx)
	if err != nil {
		return undeleteTarget{}, err
	}
	list = slices.DeleteFunc(list, func(k admin.Link) bool { return k.TableID != t.ID || k.Inbound == nil })
	if len(list) != 1 {
		return undeleteTarget{}, app.Preconditionf("table %s is read-only here and has %d sources: name another table with --into", t.Name, len(list))
	}
	source, err := remoteOf(ctx, c, list[0].RemoteID)
	name := list[0].Inbound.Source
	return undeleteTarget{a.KeysFor(source.Name, source.Meta), name, "table " + name + " of cluster " + source.Name}, err
}

// check returns the refusal that a write to the table would get.
func (to undeleteTarget) check(ctx context.Context, a *app.App) error {
	c, err := a.Connect(to.keys)
	if err != nil {
		return err
	}
	table, err := c.Open(ctx, to.table)
	if err == nil {
		err = kv.CheckWrite(ctx, table, nil)
	}
	return errors.Join(err, c.Close())
}

// writeBack asks for confirmation, and restores so many rows.
func writeBack(ctx context.Context, a *app.App, r *saved.Restore, to undeleteTarget, rows int64, yes bool) (_ saved.Report, err error) {
	question := fmt.Sprintf("write %s to %s", units.Plural(rows, "saved row"), to.text)
	if r.Overwrite {
		question += ", OVERWRITING their current values"
	}
	if err := a.Confirm(ctx, yes, question, to.table); err != nil {
		return saved.Report{}, err
	}
	c, err := a.Connect(to.keys)
	if err != nil {
		return saved.Report{}, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	store, err := c.Open(ctx, to.table)
	if err != nil {
		return saved.Report{}, err
	}
	bar := a.Progress("restore rows", rows)
	defer bar.Done()
	r.Progress = func() { bar.Add(1) }
	w := &putback.Writer{Table: store, Overwrite: r.Overwrite}
	defer w.Close()
	report, err := r.Run(ctx, savedTable{w})
	if err != nil {
		return report, err
	}
	counterRows, err := w.Finish(ctx)
	report.Restored, report.Present = report.Restored+counterRows, report.Present-counterRows
	a.Warn(w.Notes()...)
	return report, err
}

// savedTable adapts a table to saved.Table.
type savedTable struct{ writer *putback.Writer }

func (t savedTable) Put(ctx context.Context, row *saved.Row, ttl time.Duration, _ bool) (bool, error) {
	return t.writer.Put(ctx, client.Row{HashKey: row.HashKey, SortKey: row.SortKey, Value: row.Value}, ttl)
}

func (t savedTable) Replace(ctx context.Context, row *saved.Row, allowed func(current []byte) bool) (bool, error) {
	write := client.Row{HashKey: row.HashKey, SortKey: row.SortKey}
	if !row.Deleted {
		write.Value = append([]byte{}, row.Value...)
	}
	return t.writer.Replay(ctx, write, row.Expires, allowed)
}

func (t savedTable) Skip(row *saved.Row) { t.writer.Skip(row.HashKey, row.SortKey) }

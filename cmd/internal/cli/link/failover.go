package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/duplication/handover"
)

const (
	kafkaWarning   = "this cluster cannot reach Kafka, so the later writes that Kafka may have are not applied either"
	seedingWarning = "A RESYNC WAS UNFINISHED: some rows are newer than that, and some deleted rows may still be present"
	savedLater     = ": from cluster version 4 a job saves what Kafka can supply for pegasus link undelete, and the rest is lost"
	// promptedPartitions is how many positions a prompt names.
	promptedPartitions = 4
)

// FailoverView is what `pegasus link failover` prints.
type FailoverView handover.FailoverReport

// Table implements render.Tabler.
func (v FailoverView) Table() render.Table {
	t := render.Table{Columns: []string{"PARTITION OF " + v.Lost, "COMPLETE UP TO", "ENTRY", "KAFKA UP TO ENTRY", "ROWS NOT APPLIED"}, Right: []int{2, 3, 4}}
	for _, o := range v.Partitions {
		entry, stamp := "-", "unknown"
		if o.Index > 0 {
			entry = fmt.Sprint(o.Index)
		}
		if v.ClockAhead == 0 {
			stamp = o.Closed.Time().UTC().Format("2006-01-02 15:04:05.000")
		}
		last, rows := v.backlogOf(o.Partition, entry)
		if o.Loading || v.Repeated {
			rows = "unknown"
		}
		t.Rows = append(t.Rows, []string{fmt.Sprint(o.Partition), stamp, entry, last, rows})
	}
	t.Note = fmt.Sprintf("Writes that %s accepted after these log entries and times (UTC) may be lost.", v.Lost)
	if slices.ContainsFunc(v.Partitions, func(o handover.Origin) bool { return o.Seeding }) {
		t.Note += " " + seedingWarning + "."
	}
	if v.PointPending {
		t.Note += fmt.Sprintf(" The table may not be at its consistent point of %s yet: the failover waits for it, and reports whether it was reached.",
			app.StampMillis(v.Point))
	} else if !v.Point.IsZero() {
		t.Note = fmt.Sprintf("All partitions are as %s had them at its consistent point of %s. Later writes are lost.", v.Lost, app.StampMillis(v.Point))
	} else if v.Torn {
		t.Note += " THE TABLE IS AT NO CONSISTENT POINT: the initial sync, a resync (also one that has only begun), " +
			"a rollback of the source, a bulk load or a change of mode may have left its partitions at different times."
	}
	if v.Kafka != nil {
		t.Note += fmt.Sprintf("\n%s. How many writes %s never published is unknown.", v.backlogText(v.DryRun), v.Lost)
	}
	for _, text := range v.otherLosses(v.DryRun) {
		t.Note += "\n" + text + "."
	}
	if v.ClockAhead > 0 {
		t.Note += fmt.Sprintf("\nWARNING: the timestamps of %s are %s ahead, so they do not say when a write was made. A failover accepts them, "+
			"as pegasus link accept-clock does.", v.Lost, v.ClockAhead.Round(time.Second))
	}
	if v.KafkaUnreachable {
		t.Note += "\nWARNING: " + kafkaWarning + "."
	}
	if v.DryRun {
		if v.Fence > 0 {
			t.Note += fmt.Sprintf("\nClients could write here after %s: the fence is strict, and %s holds a write lease until then.", v.Fence.Round(time.Second), v.Lost)
		}
		if v.ToCome != "" {
			t.Note += "\nMore writes can be recovered: " + v.ToCome + "."
		}
		t.Note += "\nNothing was done."
	} else {
		t.Note += fmt.Sprintf("\nThis cluster accepts writes; the failover took %s.\nWhen %s returns, run pegasus site failback --link %s, which rolls back its unreplicated writes.",
			v.Writable.Round(time.Millisecond), v.Lost, v.Link)
	}
	for _, text := range v.Others {
		t.Note += "\n" + text
	}
	return t
}

// backlogOf returns the last log entry of a partition that Kafka has rows in, and the number of rows
// that are not applied. held is the entry that the target has.
func (v FailoverView) backlogOf(partition int32, held string) (entry, rows string) {
	if v.Kafka == nil {
		return "-", "-"
	}
	i := slices.IndexFunc(v.Kafka.Partitions, func(b export.Backlog) bool { return b.Partition == partition && b.Unknown == "" })
	switch {
	case v.Kafka.Unknown != "" && (i < 0 || v.Kafka.Partitions[i].Forked || v.Kafka.Partitions[i].Empty()):
		return "unknown", "unknown"
	case i < 0 || v.Kafka.Partitions[i].Empty():
		return held, "0"
	}
	b := &v.Kafka.Partitions[i]
	rows = fmt.Sprint(b.Rows)
	if b.Uncounted > 0 || b.Loads > 0 || len(b.Splits) > 0 {
		rows += " or more"
	}
	if b.Last.Index == 0 {
		return "unknown", rows
	}
	return fmt.Sprint(b.Last.Index), rows
}

// backlogText says what becomes of the writes in Kafka, in a plan or in the end.
func (v FailoverView) backlogText(plan bool) string {
	has := fmt.Sprintf("Kafka has %s that this cluster has not applied", v.Kafka)
	switch {
	case v.Kafka.Empty():
		return "Every row write that Kafka had at the start is applied"
	case v.Kafka.SavedBy != "" && !v.Kafka.Forked() && v.Kafka.Loads == 0:
		if !v.Point.IsZero() {
			has = fmt.Sprintf("Before the fence, Kafka had %s that were not applied", v.Kafka)
		} else if v.Kafka.Unknown != "" {
			has += " (" + v.Kafka.Unknown + ")"
		}
		return has + ". Those that the table lacks are MISSING until you restore them with pegasus link undelete"
	case !plan && v.Kafka.Unknown != "":
		return fmt.Sprintf("%s (%s). They are LOST", has, v.Kafka.Unknown)
	case !plan && !v.Point.IsZero(): // its last step may have followed the count
		return fmt.Sprintf("Before the fence, Kafka had %s that were not applied. Those after the consistent point are LOST", v.Kafka)
	case !plan:
		return has + ". They are LOST"
	case v.Now:
		return has + ". With --now they may all be MISSING from the table" + savedLater
	case v.Kafka.Unknown != "" && v.ToCome != "" && !v.Kafka.Forked():
		return has + ". The failover needs --now until that is known, and then leaves them out" + savedLater
	case v.Kafka.Unknown != "":
		return fmt.Sprintf("%s (%s). They are LOST", has, v.Kafka.Unknown)
	case v.Torn:
		return has + ". Those after the last consistent point in Kafka are LOST; if it has none, the failover needs --now"
	case !v.Point.IsZero():
		return has + ". Those after the last consistent point in Kafka are LOST"
	}
	return has + ". The failover applies them first, or refuses; --now leaves them out" + savedLater
}

// otherLosses names what the table lacks beside the counted rows, in a plan or in the end.
func (v FailoverView) otherLosses(plan bool) (all []string) {
	if v.Repeated {
		all = append(all, "This cluster has failed over before: ALL writes that "+v.Lost+" has accepted since are LOST, also those in Kafka, "+
			"and those of redirected clients")
	}
	if v.Filtered {
		all = append(all, "The link has hash_key_prefixes, so all other rows of "+v.Lost+" are MISSING here")
	}
	if (*handover.FailoverReport)(&v).LacksLoad() {
		all = append(all, "A bulk load of "+v.Lost+" is not ingested: with --now its rows are LOST, in some or all partitions")
	}
	if v.Kafka == nil {
		return all
	}
	if slices.ContainsFunc(v.Kafka.Partitions, func(b export.Backlog) bool { return b.Gap && !b.Forked }) {
		all = append(all, "The topic is empty or has a gap, as after its retention or a recreation: the writes that it has dropped "+
			"are LOST, and are not counted")
	}
	if plan && v.Kafka.Loads > 0 && (v.Torn || !v.Point.IsZero()) {
		all = append(all, "A consistent link needs a resync from its source after a bulk load: the load and all later writes are LOST, "+
			"and applying the backlog leaves the table at NO CONSISTENT POINT")
	}
	return all
}

// question asks for the confirmation of a failover, and states what it loses.
func (v FailoverView) question() string {
	after := app.StampMillis(v.Oldest)
	if v.ClockAhead > 0 {
		after = "an unknown time, as its timestamps are ahead"
	}
	if v.Torn {
		after += ", and the table is at no consistent point"
	} else if !v.Point.IsZero() && !v.PointPending {
		after = "its consistent point of " + app.StampMillis(v.Point)
	}
	if v.KafkaUnreachable {
		after += " (" + kafkaWarning + ")"
	}
	text := fmt.Sprintf("fail over from cluster %s and accept writes here; you may LOSE writes it accepted after %s", v.Lost, after)
	var entries []string
	for _, o := range v.Partitions[:min(len(v.Partitions), promptedPartitions)] {
		if o.Index > 0 {
			entries = append(entries, fmt.Sprintf("%d of partition %d", o.Index, o.Partition))
		}
	}
	if len(entries) > 0 {
		if len(v.Partitions) > promptedPartitions {
			entries = append(entries, "and those that --dry-run lists")
		}
		text += " (after log entry " + strings.Join(entries, ", ") + ")"
	}
	if slices.ContainsFunc(v.Partitions, func(o handover.Origin) bool { return o.Seeding }) {
		text += ". " + seedingWarning
	}
	if v.Kafka != nil {
		text += ". " + v.backlogText(true)
	}
	return strings.TrimSuffix(strings.Join(slices.Concat([]string{text}, v.otherLosses(true), v.Others), ". "), ".")
}

// refusalOf makes a dry run exit as its failover would.
func refusalOf(plans ...FailoverView) error {
	for _, v := range plans {
		if v.Refusal != "" {
			return app.Preconditionf("the failover of link %s would be REFUSED: %s", v.Link, v.Refusal)
		}
	}
	return nil
}

func newLinkFailoverCmd(a *app.App) *cobra.Command {
	j := &handover.Job{Kind: handover.KindFailover}
	cmd := &cobra.Command{
		Use:         "failover LINK",
		Annotations: map[string]string{app.Waits: "job"},
		Short:       "Accept writes at a link's target after its source is lost (may lose writes)",
		Example:     "  pegasus link failover users-to-rome --meta 10.2.0.1:34601 --dry-run\n  pegasus link failover users-to-rome --meta 10.2.0.1:34601 --reason \"paris is flooded\"",
		Args:        cobra.ExactArgs(1),
	}
	dryRun := app.DryRunFlag(cmd)
	yes := app.YesFlag(cmd)
	access := accessFlags(cmd, "this cluster's nodes, if they require one")
	cmd.Flags().StringVar(&j.Why, "why", "", "the reason, shown by link status")
	cmd.Flags().BoolVar(&j.Force, "force", false, "fail over although the source answers")
	riskFlag(cmd, &j.RiskTwoWriters)
	cmd.Flags().BoolVar(&j.Now, "now", false, "do not wait for the backlog, and lose it: records in Kafka or an unreachable Kafka, a paused link, a bulk load")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		j.Link = args[0]
		return withHandover(a, cmd, j, access, func(ctx context.Context, h handoverCmd) error { return h.failOverLink(ctx, *dryRun, *yes) })
	}
	return cmd
}

// failOverLink is the failover of h.Link alone.
func (h handoverCmd) failOverLink(ctx context.Context, dryRun, yes bool) error {
	k, err := onlyLink(ctx, h.c, h.Link) // a misspelled name starts no job
	if err != nil {
		return err
	}
	if others, err := h.otherWriters(ctx, k); err != nil {
		return err
	} else if other := others[k.Name]; other != nil {
		return h.a.Out.Print(app.Done{DryRun: dryRun, What: "nothing: " + other.Error()})
	}
	if dryRun || !yes {
		plan, err := h.PlanFailover(ctx, !dryRun)
		if err != nil {
			return err
		}
		plan.DryRun = dryRun
		if dryRun {
			return cmp.Or(h.a.Out.Print(FailoverView(*plan)), refusalOf(FailoverView(*plan)))
		}
		if err := h.a.Confirm(ctx, false, FailoverView(*plan).question(), h.Link); err != nil {
			return err
		}
	}
	err = h.run(ctx)
	if r := h.State.Failover; r != nil && r.Writable > 0 { // also if reconciling failed
		err = errors.Join(h.a.Out.Print(FailoverView(*r)), err)
	}
	return err
}

func newLinkFailbackCmd(a *app.App) *cobra.Command {
	j := &handover.Job{Kind: handover.KindFailback}
	cmd := &cobra.Command{
		Use:         "failback LINK",
		Annotations: map[string]string{app.Waits: "job"},
		Short:       "Resync a cluster that returns after a failover (rolls back its unreplicated writes)",
		Example:     "  pegasus link failback users-to-rome\n  pegasus link switch users-to-rome",
		Args:        cobra.ExactArgs(1),
	}
	dryRun := app.DryRunFlag(cmd)
	yes := app.YesFlag(cmd)
	access := accessFlags(cmd, bothClusters)
	cmd.Flags().StringVar(&j.Why, "why", "", "the reason, shown in the log")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		j.Link = args[0]
		return withHandover(a, cmd, j, access, func(ctx context.Context, h handoverCmd) error { return h.failBackLink(ctx, *dryRun, *yes) })
	}
	return cmd
}

// failBackLink is the failback of h.Link alone.
func (h handoverCmd) failBackLink(ctx context.Context, dryRun, yes bool) error {
	plan, err := h.PlanFailback(ctx)
	if err != nil {
		return err
	}
	h.Reverts = plan.Reverts
	question := fmt.Sprintf("resync cluster %s from %s: DELETE or roll back the rows of table %s that %s never received (%s)",
		plan.Returned, plan.Serving, plan.Table, plan.Serving, savedHint(plan.Table))
	if plan.Forgotten {
		question = fmt.Sprintf("resync cluster %s, whose disks were rolled back to before its failback, from %s; both then accept writes "+
			"until pegasus site switch --link %s", plan.Serving, plan.Returned, h.Link)
	}
	return h.a.Change(dryRun, question, func() error {
		if err := h.a.Confirm(ctx, yes, question, h.Link); err != nil {
			return err
		}
		if err := h.run(ctx); err != nil || plan.Forgotten {
			return err
		}
		fmt.Fprintf(h.a.Stderr, "The rolled-back writes, if any, are in lost/%s.* in the data directories of cluster %s.\n"+
			"To count the rows that can be restored: pegasus link undelete %s --since %s --dry-run --meta %s\n",
			h.Link, plan.Returned, plan.Table, plan.Since.UTC().Format(time.RFC3339), strings.Join(plan.ReturnedMeta, ","))
		return nil
	})
}

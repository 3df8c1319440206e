package link

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/duplication/handover"
)

const kafkaWarning = "this cluster cannot reach Kafka, so the later writes that Kafka may have are lost too"

// FailoverView is what `pegasus link failover` prints.
type FailoverView handover.FailoverReport

// Table implements render.Tabler.
func (v FailoverView) Table() render.Table {
	t := render.Table{Columns: []string{"PARTITION OF " + v.Lost, "COMPLETE UP TO", "ENTRY"}, Right: []int{2}}
	for _, o := range v.Partitions {
		entry := "-"
		if o.Index > 0 {
			entry = fmt.Sprint(o.Index)
		}
		t.Rows = append(t.Rows, []string{fmt.Sprint(o.Partition), o.Closed.Time().UTC().Format("2006-01-02 15:04:05.000"), entry})
	}
	t.Note = fmt.Sprintf("Writes that %s accepted after these times (UTC) may be lost.", v.Lost)
	if slices.ContainsFunc(v.Partitions, func(o handover.Origin) bool { return o.Seeding }) {
		t.Note += " A RESYNC WAS UNFINISHED: some rows are newer than that, and some deleted rows may still be present."
	}
	if !v.Point.IsZero() {
		t.Note = fmt.Sprintf("All partitions are as %s had them at its consistent point of %s. Later writes are lost.", v.Lost, app.StampMillis(v.Point))
	} else if v.Torn {
		t.Note += " THE TABLE IS AT NO CONSISTENT POINT: a partition was resynced, and the others have not caught up with it."
	}
	if v.KafkaUnreachable {
		t.Note += "\nWARNING: " + kafkaWarning + "."
	}
	if v.DryRun {
		if v.SourceAnswers {
			t.Note += fmt.Sprintf("\nCluster %s answers, so the failover needs --force. pegasus link switch %s loses no writes.", v.Lost, v.Link)
		}
		if v.Fence > 0 {
			t.Note += fmt.Sprintf("\nClients could write here after %s: the fence is strict, and %s holds a write lease until then.", v.Fence.Round(time.Second), v.Lost)
		}
		if v.ToCome != "" {
			t.Note += "\nMore writes can be recovered: " + v.ToCome + "."
		}
		t.Note += "\nNothing was done."
	} else {
		t.Note += fmt.Sprintf("\nThis cluster accepts writes; the failover took %s.\nWhen %s returns, run pegasus link failback %s, which rolls back its unreplicated writes.",
			v.Writable.Round(time.Millisecond), v.Lost, v.Link)
	}
	for _, text := range v.Others {
		t.Note += "\n" + text
	}
	return t
}

// question asks for the confirmation of a failover, and states what it loses.
func (v FailoverView) question() string {
	after := app.StampMillis(v.Oldest)
	if v.Torn {
		after += ", and the table is at no consistent point"
	} else if !v.Point.IsZero() {
		after = "its consistent point of " + app.StampMillis(v.Point)
	}
	if v.KafkaUnreachable {
		after += " (" + kafkaWarning + ")"
	}
	return fmt.Sprintf("fail over from cluster %s and accept writes here; you may LOSE writes it accepted after %s", v.Lost, after)
}

func newLinkFailoverCmd(a *app.App) *cobra.Command {
	j := &handover.Job{Kind: handover.KindFailover}
	cmd := &cobra.Command{
		Use:         "failover LINK",
		Annotations: map[string]string{app.Waits: "job"},
		Short:       "Accept writes at a link's target after its source is lost (may lose writes)",
		Long: `Accept writes at the target of a link (--meta) after its source is lost. Writes that the source
acknowledged but had not published to Kafka are lost. If this cluster cannot reach Kafka, so are the
writes that it has not read from there. --dry-run shows the recovery point.

The failover applies the backlog in Kafka, fences off the source so that nothing more of it is
applied, and opens the table. It runs as a job on the cluster, and continues if this command is
interrupted. When the source returns, run pegasus link failback.

If the source answers, use pegasus link switch, which loses nothing. --force is for a source that
its clients cannot reach: it accepts writes until it learns of the failover, and those are lost too.

If three clusters share the table, fail over at both survivors. The second failover reconciles them.`,
		Example: "  pegasus link failover users-to-rome --meta 10.2.0.1:34601 --dry-run\n  pegasus link failover users-to-rome --meta 10.2.0.1:34601 --reason \"paris is flooded\"",
		Args:    cobra.ExactArgs(1),
	}
	dryRun, yes, access := app.DryRunFlag(cmd), app.YesFlag(cmd), accessFlags(cmd, "this cluster's nodes, if they require one")
	cmd.Flags().StringVar(&j.Why, "why", "", "the reason, shown by link status")
	cmd.Flags().BoolVar(&j.Force, "force", false, "fail over although the source answers")
	cmd.Flags().BoolVar(&j.Now, "now", false, "do not wait for the backlog, and lose it: records in Kafka, a paused link, a bulk load")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		j.Link = args[0]
		return withHandover(a, cmd, j, access, func(ctx context.Context, h handoverCmd) error {
			if *dryRun || !*yes {
				plan, err := j.PlanFailover(ctx, !*dryRun)
				if err != nil {
					return err
				}
				if plan.DryRun = *dryRun; *dryRun {
					return a.Out.Print(FailoverView(*plan))
				}
				if err := a.Confirm(ctx, false, FailoverView(*plan).question(), j.Link); err != nil {
					return err
				}
			}
			if _, err := onlyLink(ctx, h.c, j.Link); err != nil { // a misspelled name starts no job
				return err
			}
			err := h.run(ctx)
			if r := j.State.Failover; r != nil && r.Writable > 0 { // also if reconciling failed
				err = errors.Join(a.Out.Print(FailoverView(*r)), err)
			}
			return err
		})
	}
	return cmd
}

func newLinkFailbackCmd(a *app.App) *cobra.Command {
	j := &handover.Job{Kind: handover.KindFailback}
	cmd := &cobra.Command{
		Use:         "failback LINK",
		Annotations: map[string]string{app.Waits: "job"},
		Short:       "Resync a cluster that returns after a failover (rolls back its unreplicated writes)",
		Long: `Resync a cluster that returns after a failover. This rolls back the writes that it acknowledged and
the other cluster never received. Its nodes first save those rows as JSON Lines under lost/ in their
data directories. Only ranges that differ are copied.

Afterwards the link runs again, and the cluster that took over still accepts the writes: move them
back with pegasus link switch. Run the failback at either cluster. It runs as a job there, and
continues if this command is interrupted.`,
		Example: "  pegasus link failback users-to-rome\n  pegasus link switch users-to-rome",
		Args:    cobra.ExactArgs(1),
	}
	dryRun, yes, access := app.DryRunFlag(cmd), app.YesFlag(cmd), accessFlags(cmd, bothClusters)
	cmd.Flags().StringVar(&j.Why, "why", "", "the reason, shown in the log")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		j.Link = args[0]
		return withHandover(a, cmd, j, access, func(ctx context.Context, h handoverCmd) error {
			plan, err := j.PlanFailback(ctx)
			if err != nil {
				return err
			}
			j.Reverts = plan.Reverts
			question := fmt.Sprintf("resync cluster %s from %s: DELETE or roll back the rows of table %s that %s never received (%s)",
				plan.Returned, plan.Serving, plan.Table, plan.Serving, savedHint(plan.Table))
			return a.Change(*dryRun, question, func() error {
				if err := a.Confirm(ctx, *yes, question, j.Link); err != nil {
					return err
				}
				if err := h.run(ctx); err != nil {
					return err
				}
				failedOver := time.Unix(plan.Reverts, 0) // a failover is numbered by its time
				fmt.Fprintf(a.Stderr, "The rolled-back writes, if any, are in lost/%s.* in the data directories of cluster %s.\n"+
					"To count the rows that can be restored: pegasus link undelete %s --since %s --dry-run --meta %s\n",
					j.Link, plan.Returned, plan.Table, failedOver.UTC().Format(time.RFC3339), strings.Join(plan.ReturnedMeta, ","))
				return nil
			})
		})
	}
	return cmd
}

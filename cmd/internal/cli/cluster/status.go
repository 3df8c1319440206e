package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/services/protection/diagnosis"
	"github.com/pegasuskv/pegasus/internal/services/protection/overview"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

// shownProblems is how many problems of each answer fit on one screen.
const shownProblems = 3

// statusView is what `pegasus status` prints.
type statusView struct {
	Cluster string            `json:"cluster"`
	Serving string            `json:"serving"`
	OK      bool              `json:"ok"`
	Answers []overview.Answer `json:"answers"`
}

func (v statusView) Table() render.Table {
	t := render.Table{Rows: [][]string{{"cluster", "", v.Cluster + ": " + v.Serving}}}
	for _, answer := range v.Answers {
		summary := answer.Summary
		if answer.CausedBy != "" {
			summary += " (see " + answer.CausedBy + " above)"
		}
		t.Rows = append(t.Rows, []string{answer.Topic, answer.Verdict, summary})
		for _, line := range answerLines(answer) {
			t.Rows = append(t.Rows, []string{"", "", line})
		}
	}
	return t
}

// answerLines lists the worst causes of an answer. Neighbours with the same remedy share its line.
func answerLines(answer overview.Answer) (lines []string) {
	causes := admin.Causes(answer.Findings)
	shown := causes[:min(len(causes), shownProblems)]
	next := func(c admin.Cause) string { return cmp.Or(c.Fix, c.Command, answer.Details) }
	for i, c := range shown {
		lines = append(lines, "- "+c.Statement())
		for _, line := range causeLines(c) {
			lines = append(lines, "    "+line)
		}
		if i+1 < len(shown) && next(shown[i+1]) == next(c) {
			continue
		}
		lines = append(lines, strings.Split("  next: "+strings.ReplaceAll(next(c), "\n", "\n        "), "\n")...)
		if c.Fix != "" && c.Command != "" {
			lines = append(lines, "  run:  "+c.Command)
		}
	}
	if more := len(causes) - shownProblems; more > 0 {
		lines = append(lines, fmt.Sprintf("- %s: %s", units.Plural(more, "more problem"), answer.Details))
	}
	return lines
}

// diagnose explains a survey, with remedies that select the cluster as this command did.
func diagnose(ctx context.Context, a *app.App, survey *health.Survey, c admin.Observed) admin.Health {
	return diagnosis.HealthFor(ctx, survey, c, func(cluster string) string { return a.Addressing(cluster, a.Client.Meta) })
}

// StandbyFlags adds the flags of the check of other sites to a command, and returns that check.
type StandbyFlags func(*app.App, *cobra.Command) func(context.Context, app.Cluster) ([]overview.Standby, error)

// StatusCommand returns `pegasus status`.
func StatusCommand(a *app.App, standbyFlags StandbyFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show what is down, and what the loss of a node or of the site would cost",
		Long: `Answer five questions on one screen. The first line says whether rows are served. Each cause is shown
once, with its consequences under it and its remedy.

  now        what is down or degraded, as in pegasus cluster health
  node loss  whether every partition would keep serving without any one node
  rack loss  the same for any one rack, if there are several; at worst a warning
  site loss  which writes exist only at this site, as in pegasus cluster protection;
             over three sites, whether every table survives the loss of any one
  standby    whether the other site could take over, as in pegasus site status
  restore    which times the backups can restore

Each answer is ok, warning, problem, unknown, or none if nothing is set up. Exits with status 10 on a
problem, and if an answer is unknown. The command reads no replica's files, so run pegasus node
safe-to-stop before you stop a node.`,
		Example: "  pegasus status\n  pegasus status -o json",
		Args:    cobra.NoArgs,
	}
	checkStandbys := standbyFlags(a, cmd)
	cmd.RunE = a.OnCluster(func(ctx context.Context, c app.Cluster, _ []string) error {
		survey, err := health.TakeSurvey(ctx, c)
		if err != nil {
			return withoutControlPlane(ctx, a, c, err)
		}
		f := overview.Facts{Health: diagnose(ctx, a, survey, c), NodeLosses: survey.NodeLosses(), Stamp: app.Stamp}
		f.Flag = a.Addressing(f.Health.Cluster, a.Client.Meta)
		var asking sync.WaitGroup // both may wait for a site that is lost
		asking.Go(func() { f.Standbys, f.StandbysErr = checkStandbys(ctx, c) })
		f.Protection, f.ProtectionErr = a.AwaitProtection(ctx, c, func(string) bool { return true })
		asking.Wait()
		v := statusView{Cluster: f.Health.Cluster, Serving: f.Health.Serving, Answers: f.Answers()}
		v.OK = !slices.ContainsFunc(v.Answers, overview.Answer.Fails)
		if err := a.Out.Print(v); err != nil || v.OK {
			return err
		}
		return app.ErrUnhealthy
	})
	return cmd
}

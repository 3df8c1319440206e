// Package cluster implements `pegasus cluster`, `node`, `partition` and `unsafe`.
package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errtext"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

// Command returns `pegasus cluster`.
func Command(a *app.App) *cobra.Command {
	return app.Group("cluster", "Show the cluster's identity and health, and manage its control plane",
		newClusterInfoCmd(a), newClusterHealthCmd(a), newClusterProtectionCmd(a),
		newClusterMemberCmd(a), newClusterUpgradeCmd(a), newClusterBalanceCmd(a), newClusterAcceptClockCmd(a))
}

// infoView shows admin.Info.
type infoView struct{ admin.Info }

func (i infoView) Table() render.Table {
	level := i.Level
	if i.Acting != "" && i.Acting != i.Level {
		level += ", acting as " + i.Acting
	}
	rows := [][]string{{"cluster", i.Name}, {"id", strconv.Itoa(int(i.ID))}, {"uuid", i.UUID}, {"level", level}}
	if i.ClusterVersion != 0 {
		rows = append(rows, []string{"version", strconv.Itoa(int(i.ClusterVersion))})
	}
	for _, m := range i.Metas {
		what := "meta member " + strconv.Itoa(int(m.Node))
		state := m.Client
		switch {
		case m.Leader:
			state += ", leader"
		case !m.Votes():
			state += ", " + m.Role
		case !m.Alive:
			state += ", dead"
		}
		rows = append(rows, []string{what, state})
	}
	return render.Table{Rows: rows}
}

func newClusterInfoCmd(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:     "info",
		Aliases: []string{"show"},
		Short:   "Show the cluster's name, ID and control plane members",
		Example: "  pegasus cluster info",
		Args:    cobra.NoArgs,
		RunE: a.Show(func(ctx context.Context, c app.Cluster, _ []string) (render.Tabler, error) {
			info, err := c.Info(ctx)
			return infoView{info}, err
		}),
	}
}

// healthView shows admin.Health.
type healthView struct{ admin.Health }

func (h healthView) Table() render.Table {
	verdict := "healthy"
	if !h.Healthy {
		verdict = "unhealthy"
	}
	rows := outageRows(h.Outages)
	if len(rows) == 0 {
		rows = [][]string{{"serving", h.Serving}}
	}
	rows = append(rows, [][]string{
		{"cluster", h.Cluster}, {"verdict", verdict},
		{"nodes", of(h.Nodes-h.DeadNodes, h.Nodes, "alive")},
		{"control plane", of(h.Metas-h.DeadMetas, h.Metas, "alive")},
		{"tables", strconv.Itoa(h.Tables)},
		{"partitions", of(h.Partitions-h.Degraded-h.Unavailable, h.Partitions, "healthy")},
	}...)
	if h.Degraded > 0 {
		rows = append(rows, []string{"degraded", strconv.Itoa(h.Degraded)})
	}
	if h.Unavailable > 0 {
		rows = append(rows, []string{"unavailable", strconv.Itoa(h.Unavailable)})
	}
	if len(h.Sites) > 0 {
		rows = append(rows, []string{"sites", strings.Join(h.Sites, ", ")})
	}
	for _, label := range []string{spread.SiteLabel, spread.RackLabel} {
		for _, l := range h.SurvivalLines(label) {
			rows = append(rows, []string{"survives " + label, l.Subject() + ": " + l.Text()})
		}
	}
	return render.Table{Rows: append(rows, findingRows(h.Findings)...)}
}

// maxCauses is how many causes are listed for people.
const maxCauses = 50

// findingRows shows each cause once. The remedy of an outage is shown above.
func findingRows(findings []admin.Finding) (rows [][]string) {
	for i, c := range admin.Causes(admin.Folded(byPartition(findings))) {
		if i == maxCauses {
			return append(rows, []string{"", "and more, which -o json lists"})
		}
		label := "warning"
		if c.Severity == admin.SeverityCritical || c.Severity == admin.SeverityDegraded {
			label = "problem"
		}
		if c.Intended {
			continue
		}
		rows = append(rows, []string{label, c.Statement()})
		for _, line := range causeLines(c) {
			rows = append(rows, []string{"", line})
		}
		if fix := cmp.Or(c.Fix, c.Command); fix != "" && !c.IsOutage() {
			rows = append(rows, []string{"  fix", fix})
		}
	}
	return rows
}

// byPartition replaces an unavailable table, which is among the outages, by its partitions.
func byPartition(findings []admin.Finding) (list []admin.Finding) {
	for _, f := range findings {
		if f.Code != admin.CodeNoLeader || len(f.Details) == 0 {
			list = append(list, f)
			continue
		}
		for _, line := range f.Details {
			f.What, f.Why = line, ""
			list = append(list, f)
		}
	}
	return list
}

// maxOutages is how many outages are explained to people.
const maxOutages = 10

func outageRows(outages []admin.Outage) (rows [][]string) {
	for i, o := range outages {
		kind, since := "outage", "unknown"
		if o.Intended {
			kind = "denied"
		}
		rows = append(rows, []string{kind, o.What})
		if i >= maxOutages {
			continue
		}
		if !o.Since.IsZero() {
			since = app.Stamp(o.Since)
		}
		rows = append(rows, []string{"  since", since}, []string{"  why", o.Why}, []string{"  fix", o.Fix}, []string{"  run", o.Command}, nil)
	}
	return rows
}

// withoutControlPlane adds what is known when the control plane does not answer.
func withoutControlPlane(ctx context.Context, a *app.App, c app.Cluster, err error) error {
	if !errors.Is(err, admin.ErrNoLeader) {
		return err
	}
	statuses, failures := make([]admin.NodeStatus, len(a.Client.Meta)), make([]error, len(a.Client.Meta))
	var probes sync.WaitGroup // each dark member costs a timeout
	for i, addr := range a.Client.Meta {
		probes.Go(func() { statuses[i], failures[i] = c.Probe(ctx, addr) })
	}
	probes.Wait()
	if app.OnlyCertificatesFail(failures) && pki.Remedy(err) != "" { // every member runs, and err says what to do
		return err
	}
	text := ""
	var answers []admin.NodeStatus
	for i, addr := range a.Client.Meta {
		status, err := statuses[i], failures[i]
		state := "is up"
		if err == nil {
			answers = append(answers, status)
		}
		if err != nil {
			state = app.Unreached(err)
		} else if status.NotReady != "" {
			state = "is not ready: " + status.NotReady
		}
		text += fmt.Sprintf("\nthe member at %s %s", addr, state)
	}
	if len(answers) == 0 { // no evidence about the cluster
		return errtext.Reword("no member answers: check that --meta names their meta listeners, and your network and certificates"+text, err)
	}
	f := health.Leaderless(answers)
	return errtext.Reword("outage: "+f.What+text+"\n"+f.Fix, err)
}

// of is "2 of 3 alive".
func of(good, all int, what string) string {
	return strconv.Itoa(good) + " of " + strconv.Itoa(all) + " " + what
}

func newClusterHealthCmd(a *app.App) *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use:        "health",
		SuggestFor: []string{"status", "check"},
		Short:      "Check the health of nodes, partitions and the control plane",
		Long: `Probe every node, and check that every partition and the control plane have all their
replicas up and caught up. Exits with status 10 if not. Outages come first, with their cause and the
command to run next. A table whose envs deny requests, and a link, feed or archive that lags, are named
but do not change the status. A linked table with two writers, with none, or without its write lease
does. With --wait, the nodes are probed until they are healthy or the time is over.`,
		Example: "  pegasus cluster health\n  pegasus cluster health --wait 30s",
		Args:    cobra.NoArgs,
		RunE: a.OnCluster(func(ctx context.Context, c app.Cluster, _ []string) error {
			survey, err := surveyUntil(ctx, a, c, wait, func(s *health.Survey) bool { return s.Health().Healthy })
			if err != nil {
				return withoutControlPlane(ctx, a, c, err)
			}
			health := diagnose(ctx, a, survey, c)
			if err := a.Out.Print(healthView{health}); err != nil {
				return err
			}
			if !health.Healthy {
				return app.ErrUnhealthy
			}
			return nil
		}),
	}
	cmd.Flags().DurationVar(&wait, "wait", 0, "wait up to this long for the cluster to become healthy")
	return cmd
}

// surveyUntil repeats a survey until it is good or wait is over, and returns the last one.
func surveyUntil(ctx context.Context, a *app.App, c app.Cluster, wait time.Duration, good func(*health.Survey) bool) (survey *health.Survey, err error) {
	defer a.Waiting("waiting for the cluster")()
	_ = a.Await(ctx, a.Poll, wait, func() (string, error) { // the last survey is the result, even after a timeout
		if survey, err = health.TakeSurvey(ctx, c); wait <= 0 || err == nil && good(survey) {
			return "", nil
		}
		return "the cluster is unhealthy", nil
	})
	return survey, err
}

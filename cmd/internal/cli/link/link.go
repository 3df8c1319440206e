// Package link implements `pegasus link`: duplication between clusters.
package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/kv"
	"github.com/pegasuskv/pegasus/cmd/internal/linkplan"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
)

func Command(a *app.App) *cobra.Command {
	cmd := app.Group("link", "Duplicate tables to other clusters: describe it in a file, apply that, watch it",
		newLinkLintCmd(a), newLinkDiffCmd(a), newLinkPlanCmd(a), newLinkApplyCmd(a), newLinkStatusCmd(a), newLinkWhyCmd(a), newLinkTraceCmd(a),
		newLinkPauseCmd(a), newLinkResumeCmd(a), newLinkSeedCmd(a), newLinkVerifyCmd(a), newLinkSwitchCmd(a), newLinkFailoverCmd(a), newLinkFailbackCmd(a), newLinkRmCmd(a), newLinkUnlinkCmd(a), newLinkForgetCmd(a),
		newLinkResolveCmd(a), newLinkUndeleteCmd(a))
	cmd.Long = `One file describes which tables go from which cluster to which, and through which Kafka. It is applied, unchanged, at each cluster
that it names, and each takes its part: apply does so at the cluster of --meta, apply --all at all of them.`
	cmd.Example = `  pegasus link lint -f links.yaml           # is the file well-formed?
  pegasus link plan -f links.yaml --all     # what would change, and what stands against it
  pegasus link apply -f links.yaml --all
  pegasus link status --watch`
	return cmd
}

// linkFile adds -f to a verb that reads a file of links.
func linkFile(cmd *cobra.Command) *string {
	path := cmd.Flags().StringP("file", "f", "", "the `FILE` of links")
	_ = cmd.MarkFlagFilename("file", "yaml", "yml") // the flag is there
	return path
}

func readLinks(path string) (*links.File, error) {
	if path == "" {
		return nil, app.Usagef("which file? -f FILE")
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, app.Preconditionf("read the file of links: %w", err)
	}
	f, err := links.Parse(path, data)
	if err != nil {
		return nil, app.WithCode(app.ExitPrecondition, err)
	}
	if len(f.Clusters) == 0 {
		return nil, app.Preconditionf("%s describes no cluster: is it the right file?", path)
	}
	return f, nil
}

// lintView is what `pegasus link lint` prints.
type lintView struct {
	File     string `json:"file"`
	Clusters int    `json:"clusters"`
	Kafka    int    `json:"kafka"`
	Links    int    `json:"links"`
}

func (v lintView) Table() render.Table {
	return render.Table{Rows: [][]string{{fmt.Sprintf("%s is well-formed: %d clusters, %d Kafka clusters, %d links", v.File, v.Clusters, v.Kafka, v.Links)}}}
}

func newLinkLintCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "lint -f FILE",
		Short:   "Look whether a file of links is well-formed, without asking any cluster",
		Example: "  pegasus link lint -f links.yaml",
		Args:    cobra.NoArgs,
	}
	path := linkFile(cmd)
	cmd.RunE = func(*cobra.Command, []string) error {
		f, err := readLinks(*path)
		if err != nil {
			return err
		}
		return a.Out.Print(lintView{*path, len(f.Clusters), len(f.Kafka), len(f.Links)})
	}
	return cmd
}

// planned connects a planner to clusters. It keeps what has to be closed.
type planned struct {
	a      *app.App
	local  app.Cluster
	opened []app.Cluster
}

// rowSeeker is a cluster that says whether a table has rows.
type rowSeeker struct{ app.Cluster }

// HasRows implements linkplan.Control.
func (r rowSeeker) HasRows(ctx context.Context, table string) (bool, error) {
	store, err := r.Open(ctx, table)
	if err != nil {
		return false, err
	}
	for _, err := range store.Scan(ctx, kv.Scan{KeysOnly: true, BatchRows: 1}) {
		return err == nil, err
	}
	return false, nil
}

// unreachable is a cluster that no connection can be made to.
type unreachable struct {
	linkplan.Control
	err error
}

// Info implements linkplan.Control: who is asked first says why.
func (u unreachable) Info(context.Context) (admin.Info, error) { return admin.Info{}, u.err }

// connect reaches a cluster of the file: the one of --meta by that, others by the addresses in the file.
func (p *planned) connect(own *links.Cluster) func(*links.Cluster) linkplan.Control {
	return func(c *links.Cluster) linkplan.Control {
		if own != nil && c.ID == own.ID {
			return rowSeeker{p.local}
		}
		keys := p.a.Client
		keys.Meta = c.Meta
		far, err := p.a.Connect(keys)
		if err != nil {
			return unreachable{err: err}
		}
		p.opened = append(p.opened, far)
		return rowSeeker{far}
	}
}

func (p *planned) close() (err error) {
	for _, c := range p.opened {
		err = errors.Join(err, c.Close())
	}
	return err
}

// withPlans makes the plans of the cluster of --meta, or of all clusters of the file, and hands them on.
func withPlans(a *app.App, cmd *cobra.Command, path string, all, checkTopics bool, use func(context.Context, *linkplan.Planner, []*linkplan.Plan) error) error {
	f, err := readLinks(path)
	if err != nil {
		return err
	}
	return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) (err error) {
		p := &planned{a: a, local: c}
		defer func() { err = errors.Join(err, p.close()) }()
		sites, own, err := planSites(ctx, f, c, all)
		if err != nil {
			return err
		}
		opts := linkplan.Options{File: f, Connect: p.connect(own)}
		if checkTopics {
			opts.CheckTopic = checkTopic
		}
		planner := linkplan.New(opts)
		var plans []*linkplan.Plan
		for _, site := range sites {
			plan, err := planner.Plan(ctx, site)
			if err != nil {
				return err
			}
			plans = append(plans, plan)
		}
		return use(ctx, planner, plans)
	})
}

// planSites are the clusters that are planned for. own is the one of --meta, nil with all: whatever answers there may have the id of
// a cluster of the file, and be another one.
func planSites(ctx context.Context, f *links.File, c app.Cluster, all bool) (sites []*links.Cluster, own *links.Cluster, err error) {
	if all {
		for i := range f.Clusters {
			sites = append(sites, &f.Clusters[i])
		}
		return sites, nil, nil
	}
	info, err := c.Info(ctx)
	if err != nil {
		return nil, nil, err
	}
	if own = f.Cluster(info.ID); own == nil {
		return nil, nil, app.Preconditionf("the cluster of --meta has id %d (%s), and the file has no cluster with it: add it there, or name another with --meta", info.ID, info.Name)
	}
	return []*links.Cluster{own}, own, nil
}

// plansView is what plan, diff and apply print.
type plansView []*linkplan.Plan

func (v plansView) Table() render.Table {
	t := render.Table{Columns: []string{"CLUSTER", "ACTION", "WHAT", "NAME", "DETAILS"}, Empty: "nothing to change"}
	if v.errors() > 0 {
		t.Empty = "what would change is not known before the errors are put right"
	}
	var notes []string
	for _, p := range v {
		for _, c := range p.Changes {
			t.Rows = append(t.Rows, []string{p.Cluster, c.Action, c.Kind, c.Name, c.What})
			for _, s := range c.Settings {
				t.Rows = append(t.Rows, []string{"", "", "", "", "  " + s})
			}
		}
		for _, e := range p.Errors {
			notes = append(notes, findingText("error", p.Cluster, e))
		}
		for _, n := range p.Notes {
			notes = append(notes, findingText("note", p.Cluster, n))
		}
	}
	t.Note = strings.Join(notes, "\n")
	return t
}

func findingText(kind, cluster string, f linkplan.Finding) string {
	at := cluster
	if f.Link != "" {
		at += ", link " + f.Link
	}
	return kind + ": " + at + ": " + f.What
}

// changes and errors count what is in plans.
func (v plansView) changes() (n int) {
	for _, p := range v {
		n += len(p.Changes)
	}
	return n
}

func (v plansView) errors() (n int) {
	for _, p := range v {
		n += len(p.Errors)
	}
	return n
}

// errPlan ends a verb whose output says already what stands against the plan.
func errPlan(n int) error {
	return app.Preconditionf("%d things stand against it, nothing was done", n)
}

func allFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("all", false, "all clusters that the file names, at the addresses there; else the cluster of --meta")
}

func newLinkDiffCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "diff -f FILE",
		Short: "Show how a file of links differs from what was applied. Ends with 10 when it does",
		Long: `Show how a file of links differs from what was applied, without looking at tables' rows or at Kafka: plan does that. Ends with 0
where nothing differs, and with 10 where something does.`,
		Example: "  pegasus link diff -f links.yaml --all",
		Args:    cobra.NoArgs,
	}
	path, all := linkFile(cmd), allFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return withPlans(a, cmd, *path, *all, false, func(_ context.Context, _ *linkplan.Planner, plans []*linkplan.Plan) error {
			v := plansView(plans)
			if err := a.Out.Print(v); err != nil {
				return err
			}
			switch {
			case v.errors() > 0:
				return errPlan(v.errors())
			case v.changes() > 0:
				return app.ErrUnhealthy
			}
			return nil
		})
	}
	return cmd
}

func newLinkPlanCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "plan -f FILE",
		Short: "Say what applying a file of links would change, and what stands against it",
		Long: `Say what applying a file of links would change, and look whether it would work: that each cluster is the one that the file means,
that tables exist on both sides, that no rows are in the way, that Kafka answers and its topics are, or can be made, as they
have to be. Kafka is looked at from here: where the nodes' secrets are not at hand, that is a note. Ends with 3 when
something stands against it.`,
		Example: "  pegasus link plan -f links.yaml --all",
		Args:    cobra.NoArgs,
	}
	path, all := linkFile(cmd), allFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return withPlans(a, cmd, *path, *all, true, func(_ context.Context, _ *linkplan.Planner, plans []*linkplan.Plan) error {
			v := plansView(plans)
			if err := a.Out.Print(v); err != nil {
				return err
			}
			if n := v.errors(); n > 0 {
				return errPlan(n)
			}
			return nil
		})
	}
	return cmd
}

func newLinkApplyCmd(a *app.App) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "apply -f FILE",
		Short: "Make a cluster's links those of a file",
		Long: `Make a cluster's links those of a file, after the checks of plan. Nothing is restarted, and applying the same file again changes
nothing. Links that the file does not name stay as they are: rm removes them. With --all nothing is done anywhere unless
every cluster answers and nothing stands against it at any.`,
		Example: "  pegasus link apply -f links.yaml --dry-run\n  pegasus link apply -f links.yaml --all",
		Args:    cobra.NoArgs,
	}
	path, all, dryRun := linkFile(cmd), allFlag(cmd), app.DryRunFlag(cmd)
	cmd.Flags().BoolVar(&force, "no-kafka-check", false, "do not look at Kafka from here: only the nodes can reach it")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return withPlans(a, cmd, *path, *all, !force, func(ctx context.Context, p *linkplan.Planner, plans []*linkplan.Plan) error {
			v := plansView(plans)
			if n := v.errors(); n > 0 {
				return errors.Join(a.Out.Print(v), errPlan(n))
			}
			for _, plan := range plans {
				if *dryRun {
					continue
				}
				if _, err := p.Apply(ctx, plan); err != nil {
					return fmt.Errorf("apply at cluster %s: %w", plan.Cluster, err)
				}
			}
			return a.Out.Print(v)
		})
	}
	return cmd
}

// operator is who sits here, for the one who finds a link paused.
func operator() string {
	name := cmp.Or(os.Getenv("USER"), "somebody")
	if u, err := user.Current(); err == nil {
		name = u.Username
	}
	host, err := os.Hostname()
	if err != nil {
		return name
	}
	return name + "@" + host
}

func newLinkPauseCmd(a *app.App) *cobra.Command {
	var why string
	cmd := &cobra.Command{
		Use:   "pause LINK",
		Short: "Stop a cluster's part of a link",
		Long: `Stop a cluster's part of a link: a target stops to apply what comes, and a source stops to publish once all links that share the
topic are paused there. A paused source keeps its log up to the link's retain_bytes and retain_time; past either the target
is seeded anew once it goes on. A target stays read-only.`,
		Example: `  pegasus link pause users-to-rome --why "new brokers"`,
		Args:    cobra.ExactArgs(1),
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.Flags().StringVar(&why, "why", "", "the reason, shown by status")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return linkVerb(a, cmd, args[0], *dryRun, "pause link "+args[0], func(ctx context.Context, c app.Cluster) error {
			return c.PauseLink(ctx, args[0], operator(), why)
		})
	}
	return cmd
}

// linkVerb does something to a link that is there.
func linkVerb(a *app.App, cmd *cobra.Command, name string, dryRun bool, what string, do func(context.Context, app.Cluster) error) error {
	return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
		if _, err := c.Link(ctx, name); err != nil {
			return err
		}
		return a.Change(dryRun, what, func() error { return do(ctx, c) })
	})
}

func newLinkResumeCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "resume LINK",
		Short:   "Let a cluster's part of a link go on",
		Example: "  pegasus link resume users-to-rome",
		Args:    cobra.ExactArgs(1),
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return linkVerb(a, cmd, args[0], *dryRun, "resume link "+args[0], func(ctx context.Context, c app.Cluster) error { return c.ResumeLink(ctx, args[0]) })
	}
	return cmd
}

func newLinkSeedCmd(a *app.App) *cobra.Command {
	var why string
	cmd := &cobra.Command{
		Use:   "seed LINK",
		Short: "Have a target get everything that its source has once more",
		Long: `Have a target get everything that its source has once more. Partitions without a gap do not need it: a link seeds by itself where it
begins, and where records are missing. It is for a link that stands in front of a record that cannot be read, and for a target that
is not trusted. Both tables are compared, and only what differs is moved. The link goes on behind the rows that it got.

This can DELETE rows at the target: those that the source has seen and no longer has. The nodes save them
first; pegasus link undelete restores them.`,
		Example: `  pegasus link seed users-to-rome --why "somebody else wrote to the topic"`,
		Args:    cobra.ExactArgs(1),
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.Flags().StringVar(&why, "why", "", "the reason, shown in the log")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		what := "resync link " + args[0] + ", which can delete rows here that its source has deleted (" + savedHint("TABLE") + ")"
		return linkVerb(a, cmd, args[0], *dryRun, what, func(ctx context.Context, c app.Cluster) error {
			return c.SeedLink(ctx, args[0], operator(), why)
		})
	}
	return cmd
}

func newLinkRmCmd(a *app.App) *cobra.Command {
	var dryRun, yes *bool
	cmd := &cobra.Command{
		Use:     "rm LINK",
		Aliases: []string{"remove"},
		Short:   "Remove a cluster's part of a link",
		Long: `Remove a cluster's part of a link: it publishes or receives nothing for it any more, and the log that was kept for it is given
free. Rows stay where they are. Added again, the link begins with a seed. A target whose last link goes takes writes of clients.

The table goes on keeping tombstones of what is deleted, so that a link that is added again does not bring deleted rows back:
pegasus link unlink ends that.`,
		Example: "  pegasus link rm users-to-rome",
		Args:    cobra.ExactArgs(1),
	}
	dryRun, yes = app.DryRunFlag(cmd), app.YesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return linkVerb(a, cmd, args[0], *dryRun, "remove link "+args[0]+" here", func(ctx context.Context, c app.Cluster) error {
			if err := a.Confirm(ctx, *yes, "remove link "+args[0]+" here; added again it begins with a resync, which can delete rows at its target", args[0]); err != nil {
				return err
			}
			return c.RemoveLink(ctx, args[0])
		})
	}
	return cmd
}

func newLinkUnlinkCmd(a *app.App) *cobra.Command {
	var dryRun, yes *bool
	cmd := &cobra.Command{
		Use:   "unlink TABLE",
		Short: "Let a table without links delete rows for good again",
		Long: `Let a table that has no links any more delete rows for good again, instead of keeping tombstones. A cluster that it was linked
with may have missed deletes: linked again without a seed that replaces, it would bring those rows back.`,
		Example: "  pegasus link unlink users",
		Args:    cobra.ExactArgs(1),
	}
	dryRun, yes = app.DryRunFlag(cmd), app.YesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
			table, err := app.FindTable(ctx, c, args[0])
			if err != nil {
				return err
			}
			return a.Change(*dryRun, "unlink table "+table.Name, func() error {
				if err := a.Confirm(ctx, *yes, "forget which rows of table "+table.Name+" were deleted", table.Name); err != nil {
					return err
				}
				return c.UnlinkTable(ctx, table.Name)
			})
		})
	}
	return cmd
}

func newLinkForgetCmd(a *app.App) *cobra.Command {
	var dryRun, yes *bool
	cmd := &cobra.Command{
		Use:   "forget CLUSTER",
		Short: "Forget a remote cluster that no link uses, so that another may have its id",
		Long: `Forget a remote cluster that no link uses, so that another may have its id. Rows that it wrote carry that id: if there are any,
those of the other could not be told from them.`,
		Example: "  pegasus link forget rome",
		Args:    cobra.ExactArgs(1),
	}
	dryRun, yes = app.DryRunFlag(cmd), app.YesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
			return a.Change(*dryRun, "forget cluster "+args[0], func() error {
				if err := a.Confirm(ctx, *yes, "give the id of cluster "+args[0]+" to whoever asks for it", args[0]); err != nil {
					return err
				}
				return c.ForgetRemote(ctx, args[0])
			})
		})
	}
	return cmd
}

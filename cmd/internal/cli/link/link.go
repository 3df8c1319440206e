// Package link implements `pegasus link`: duplication between clusters.
package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/kv"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/services/linker/linkplan"
)

// Command returns `pegasus link`.
func Command(a *app.App) *cobra.Command {
	cmd := app.Group("link", "Duplicate tables between clusters, and switch over, fail over and fail back",
		newLinkLintCmd(a), newLinkDiffCmd(a), newLinkPlanCmd(a), newLinkApplyCmd(a), orTable(a, newLinkStatusCmd(a)), orTable(a, newLinkWhyCmd(a)), orTable(a, newLinkTraceCmd(a)),
		orTable(a, newLinkPauseCmd(a)), orTable(a, newLinkResumeCmd(a)), orTable(a, newLinkSeedCmd(a)), orTable(a, newLinkVerifyCmd(a)),
		newLinkSwitchCmd(a), newLinkFailoverCmd(a), newLinkFailbackCmd(a), newLinkRmCmd(a), newLinkUnlinkCmd(a), newLinkForgetCmd(a),
		orTable(a, newLinkResolveCmd(a)), newLinkUndeleteCmd(a), orTable(a, newLinkAcceptClockCmd(a)))
	cmd.Long = `A link duplicates a table asynchronously from one cluster to another, through Kafka.
Conflicting writes are resolved by last-write-wins. One links file describes all clusters, brokers
and links. Apply the same file to each cluster: apply does so for the cluster at --meta, and apply
--all for all of them.

The file can also define change feeds, which publish a table to a topic as JSON. status, pause,
resume, resync and rm take the name of a feed as well.

See docs/reference/links.md, docs/guides/change-feeds.md, and
docs/runbooks/site-lost.md for failover.`
	cmd.Example = `  pegasus link lint -f links.yaml           # validate the file
  pegasus link plan -f links.yaml --all     # preview changes and errors
  pegasus link apply -f links.yaml --all
  pegasus link status --watch`
	return cmd
}

// linkFile adds -f to a command that reads a file of links.
func linkFile(cmd *cobra.Command) *string {
	path := cmd.Flags().StringP("file", "f", "", "the links `FILE`")
	_ = cmd.MarkFlagFilename("file", "yaml", "yml") // the flag is there
	return path
}

func readLinks(path string) (*links.File, error) {
	if path == "" {
		return nil, app.Usagef("specify the links file: -f FILE")
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, app.Preconditionf("read the links file: %w", err)
	}
	f, err := links.Parse(path, data)
	if err != nil {
		return nil, app.WithCode(app.ExitPrecondition, err)
	}
	if len(f.Clusters) == 0 {
		return nil, app.Preconditionf("%s describes no cluster: check that it is a links file", path)
	}
	return f, nil
}

// lintView is what `pegasus link lint` prints.
type lintView struct {
	File     string `json:"file"`
	Clusters int    `json:"clusters"`
	Kafka    int    `json:"kafka"`
	Links    int    `json:"links"`
	Feeds    int    `json:"feeds,omitempty"`
	Pairs    int    `json:"pairs,omitempty"`
}

func (v lintView) Table() render.Table {
	text := fmt.Sprintf("%s is valid: %s, %s, %s", v.File, units.Plural(v.Clusters, "cluster"), units.Plural(v.Kafka, "Kafka cluster"), units.Plural(v.Links, "link"))
	if v.Pairs > 0 {
		text += ", " + units.Plural(v.Pairs, "pair")
	}
	if v.Feeds > 0 {
		text += ", " + units.Plural(v.Feeds, "feed")
	}
	return render.Table{Rows: [][]string{{text}}}
}

func newLinkLintCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "lint -f FILE",
		Short:   "Validate a links file without contacting a cluster",
		Example: "  pegasus link lint -f links.yaml",
		Args:    cobra.NoArgs,
	}
	path := linkFile(cmd)
	cmd.RunE = func(*cobra.Command, []string) error {
		f, err := readLinks(*path)
		if err != nil {
			return err
		}
		return a.Out.Print(lintView{*path, len(f.Clusters), len(f.Kafka), len(f.Links), len(f.Feeds), len(f.Pairs)})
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
	for _, err := range store.ScanAll(ctx, client.ScanOptions{NoValues: true, BatchRows: 1, Parallel: kv.ScanParallel}) {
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
		far, err := p.a.Connect(p.a.KeysFor(c.Name, c.Meta))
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
func withPlans(a *app.App, cmd *cobra.Command, path string, all, checkTopics, override bool, use func(context.Context, *linkplan.Planner, []*linkplan.Plan) error) error {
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
		opts := linkplan.Options{File: f, Connect: p.connect(own), WitnessID: linkplan.WitnessID, RiskTwoWriters: override}
		if checkTopics {
			opts.CheckTopic = linkplan.CheckTopic
			opts.CheckFeedTopic = linkplan.CheckFeedTopic
			opts.CheckReader = linkplan.CheckReader
			opts.LastRecords = linkplan.LastRecords
			opts.AskNodes = true
		}
		planner := linkplan.New(opts)
		plans, err := planner.PlanAll(ctx, sites)
		if err != nil {
			return err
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
		own = ownerOfFeeds(ctx, f, c, info.ID)
	}
	if own == nil {
		return nil, nil, app.Preconditionf("the cluster at --meta has id %d (%s), which is not in the links file: add it there, or select another cluster with --meta", info.ID, info.Name)
	}
	return []*links.Cluster{own}, own, nil
}

// ownerOfFeeds returns an entry for a cluster that is not in the file, if it owns the catalog of a pair whose other
// cluster has feeds there. Otherwise it returns nil.
func ownerOfFeeds(ctx context.Context, f *links.File, c app.Cluster, id uint8) *links.Cluster {
	pair, _ := admin.PairOf(ctx, c) // the caller says what the file lacks
	if !pair.Owns() {
		return nil
	}
	remotes, _ := c.Remotes(ctx)
	for _, r := range remotes {
		standby := f.Cluster(r.ID)
		shared := func(x links.Feed) bool { return x.From == standby.Name && pair.Covers(x.Table) }
		if r.Name == pair.Remote && standby != nil && slices.ContainsFunc(f.Feeds, shared) {
			return &links.Cluster{Name: pair.Site, ID: id}
		}
	}
	return nil
}

// plansView is what plan, diff and apply print.
type plansView []*linkplan.Plan

func (v plansView) Table() render.Table {
	t := render.Table{Columns: []string{"CLUSTER", "ACTION", "WHAT", "NAME", "DETAILS"}, Empty: "nothing to change"}
	if v.errors() > 0 {
		t.Empty = "the changes cannot be determined until the errors are fixed"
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
		for _, b := range p.Blockers {
			notes = append(notes, findingText("warning", p.Cluster, b))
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
	if f.Feed != "" {
		at += ", feed " + f.Feed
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

// errPlan ends a command whose output says already what stands against the plan.
func errPlan(n int) error {
	return app.Preconditionf("the plan has %s, nothing was changed", units.Plural(n, "error"))
}

func allFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("all", false, "use every cluster in the file, at its addresses there (default: the cluster at --meta)")
}

func newLinkDiffCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "diff -f FILE",
		Short: "Show how a links file differs from the applied configuration",
		Long: `Show how a links file differs from the applied configuration. Unlike plan, this
checks neither rows nor Kafka. Exits with status 10 if there is a difference.`,
		Example: "  pegasus link diff -f links.yaml --all",
		Args:    cobra.NoArgs,
	}
	path, all := linkFile(cmd), allFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return withPlans(a, cmd, *path, *all, false, true, func(_ context.Context, _ *linkplan.Planner, plans []*linkplan.Plan) error {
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
		Short: "Preview the changes of a links file, and check that they can be applied",
		Long: `Preview the changes that applying a links file would make, and check that they would
work: each cluster has the expected identity, the tables exist on both sides, no existing rows
conflict with on_existing, and Kafka is reachable with valid or creatable topics. Exits with status
3 if a check fails.

The nodes that will run a link or feed also try their own credentials: at Kafka, at the other cluster
and at the witness. apply only warns of what they find, because a link starts once that is corrected.`,
		Example: "  pegasus link plan -f links.yaml --all",
		Args:    cobra.NoArgs,
	}
	path, all := linkFile(cmd), allFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return withPlans(a, cmd, *path, *all, true, false, func(_ context.Context, _ *linkplan.Planner, plans []*linkplan.Plan) error {
			for _, p := range plans {
				p.Errors, p.Blockers = append(p.Errors, p.Blockers...), nil
			}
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
	var force, override bool
	cmd := &cobra.Command{
		Use:   "apply -f FILE",
		Short: "Apply a links file to one cluster or to all",
		Long: `Apply a links file, after the checks of plan. A new link starts with an initial sync
of the existing rows. Nothing is restarted, and applying the same file again changes nothing. Links
that are not in the file are kept: remove them with link rm. The feeds of a pair are applied at the site
that owns its catalog, also if the file names the other one.

With --all, nothing is changed unless every cluster is reachable and passes the checks. Removing a
strict fence or a witness while the other cluster does not answer needs --risk-two-writers.

An on_existing that was left in the file is no decision about other rows: with restored, the command
asks for confirmation, and with replace, the link stops as diverged.`,
		Example: "  pegasus link apply -f links.yaml --dry-run\n  pegasus link apply -f links.yaml --all",
		Args:    cobra.NoArgs,
	}
	path := linkFile(cmd)
	all := allFlag(cmd)
	dryRun := app.DryRunFlag(cmd)
	yes := app.YesFlag(cmd)
	riskFlag(cmd, &override)
	cmd.Flags().BoolVar(&force, "no-kafka-check", false, "skip the checks of Kafka and of the nodes' credentials, as for brokers that only the nodes can reach")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return withPlans(a, cmd, *path, *all, !force, override, func(ctx context.Context, p *linkplan.Planner, plans []*linkplan.Plan) error {
			v := plansView(plans)
			if n := v.errors(); n > 0 {
				return errors.Join(a.Out.Print(v), errPlan(n))
			}
			for _, plan := range plans {
				for _, f := range plan.Confirm {
					if err := a.Confirm(ctx, *yes || *dryRun, "link "+f.Link+": "+f.What, f.Link); err != nil {
						return err
					}
				}
			}
			if override {
				fmt.Fprintln(a.Stderr, "WARNING: strict fences are overridden where the plan says so. If another cluster accepts the same writes, there are TWO WRITERS.")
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
		Short: "Pause a link at one cluster",
		Long: `Pause a link at the cluster at --meta. A target stops applying records, and stays
read-only. A source stops publishing once all its links that share the topic are paused.

A paused source retains its log up to the link's retain_bytes and retain_time. Past either limit,
the target needs a resync when the link resumes. A failover loses the writes that a paused source
has not published. A change feed that is paused past either limit stops, and needs a resync.`,
		Example: `  pegasus link pause users-to-rome --reason "new brokers"`,
		Args:    cobra.ExactArgs(1),
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.Flags().StringVar(&why, "why", "", "reason, shown by link status")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return linkVerb(a, cmd, args[0], *dryRun, action{"pause link " + args[0], func(ctx context.Context, c app.Cluster) error {
			return admin.PauseLinkRoute.At(args[0]).Do(ctx, c, admin.Because{By: operator(), Why: why})
		}}, action{"pause feed " + args[0], func(ctx context.Context, c app.Cluster) error {
			return admin.PauseFeedRoute.At(args[0]).Do(ctx, c, admin.Because{By: operator(), Why: why})
		}})
	}
	return cmd
}

// action is what a subcommand does to a link, or to a feed.
type action struct {
	what string
	do   func(context.Context, app.Cluster) error
}

// linkVerb does something to a link or a feed that is there.
func linkVerb(a *app.App, cmd *cobra.Command, name string, dryRun bool, onLink, onFeed action) error {
	return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
		k, err := findLink(ctx, c, name)
		if err != nil {
			return err
		}
		act := onLink
		if k.Feed {
			act = onFeed
		}
		return a.Request(ctx, c, dryRun, act.what, func(ctx context.Context) error { return act.do(ctx, c) })
	})
}

func newLinkResumeCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "resume LINK",
		Short:   "Resume a paused link at one cluster",
		Example: "  pegasus link resume users-to-rome",
		Args:    cobra.ExactArgs(1),
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return linkVerb(a, cmd, args[0], *dryRun, action{"resume link " + args[0], func(ctx context.Context, c app.Cluster) error {
			return admin.ResumeLinkRoute.At(args[0]).Do(ctx, c, nil)
		}}, action{"resume feed " + args[0], func(ctx context.Context, c app.Cluster) error {
			return admin.ResumeFeedRoute.At(args[0]).Do(ctx, c, nil)
		}})
	}
	return cmd
}

func newLinkSeedCmd(a *app.App) *cobra.Command {
	var why string
	cmd := &cobra.Command{
		Use:     "resync LINK",
		Aliases: []string{"seed"},
		Short:   "Resync a target from its source",
		Long: `Resync a target from its source: compare both tables, copy the differences, and
resume the link after them. The initial sync, and a resync after lost records, start automatically.
Use this command when a link is stuck at an unreadable record, or when you do not trust the target.

A resync can DELETE rows at the target: those that the source has seen and no longer has. The nodes
save them first, and pegasus link undelete restores them.

For a change feed, this starts a new generation with a snapshot of all rows, and ends a pause. It first
publishes a delete for each row that the topic has and the table lacks. Changes that were not
published yet are still published. If that is impossible, as for a feed that has stopped, the command
asks first. Below cluster version 3 it always asks, and publishes only the snapshot.

Records from below cluster version 3 do not identify their cluster, so their rows get a delete only
with --sole-publisher. pegasus link verify lists those rows.`,
		Example: `  pegasus link resync users-to-rome --reason "another program wrote to the topic"`,
		Args:    cobra.ExactArgs(1),
	}
	dryRun, yes := app.DryRunFlag(cmd), app.YesFlag(cmd)
	cmd.Flags().StringVar(&why, "why", "", "reason, shown in the log")
	sole := cmd.Flags().Bool("sole-publisher", false, "for a feed: state that no other cluster or feed has ever published to its topic")
	cmd.RunE = a.OnCluster(func(ctx context.Context, c app.Cluster, args []string) error {
		k, err := findLink(ctx, c, args[0])
		switch {
		case err != nil:
			return err
		case k.Feed:
			q := admin.FeedResync{Because: admin.Because{By: operator(), Why: why}, SolePublisher: *sole}
			return resyncFeed(ctx, a, c, args[0], q, *dryRun, *yes)
		case *sole:
			return app.Preconditionf("%s is a link between clusters, and --sole-publisher is for change feeds: omit it", args[0])
		}
		hint := savedHint(k.Table)
		if savesNoRows(ctx, c) {
			hint = unsavedHint
		}
		what := "resync link " + args[0] + ", which can delete rows here that its source has deleted (" + hint + ")"
		return a.Request(ctx, c, *dryRun, what, func(ctx context.Context) error { return c.SeedLink(ctx, args[0], operator(), why) })
	})
	return cmd
}

func newLinkRmCmd(a *app.App) *cobra.Command {
	var dryRun, yes *bool
	cmd := &cobra.Command{
		Use:     "rm LINK",
		Aliases: []string{"remove"},
		Short:   "Remove a link from one cluster",
		Long: `Remove a link from the cluster at --meta. The cluster stops publishing or receiving
for it, and releases the log that it retained: writes that were not duplicated yet no longer reach
the target. Existing rows are kept. A target accepts client writes once its last link is removed.

Remove a link with a strict fence at the writer first, while both clusters answer, and then at the
standby. Anything else could leave two writers, and needs --risk-two-writers.

If the link is added again, it starts with a resync. The table keeps the tombstones of deleted rows
so that the resync cannot resurrect them; pegasus link unlink ends that.

Removing a change feed leaves its topic as it is.`,
		Example: "  pegasus link rm users-to-rome",
		Args:    cobra.ExactArgs(1),
	}
	dryRun, yes = app.DryRunFlag(cmd), app.YesFlag(cmd)
	var override bool
	riskFlag(cmd, &override)
	cmd.RunE = a.OnCluster(func(ctx context.Context, c app.Cluster, args []string) error {
		k, err := findLink(ctx, c, args[0])
		if err != nil {
			return err
		}
		if isReplaced(k) && !override {
			return app.Preconditionf("%w. To remove the link all the same, add --risk-two-writers", admin.ReplacedError(k.Remote))
		}
		what, loss := "remove link "+k.Name+" here", "writes that were not duplicated yet will not be, and adding it again starts a resync, "+
			"which can delete rows at its target"
		remove := func(ctx context.Context) error { return admin.RemoveLinkRoute.At(k.Name).Do(ctx, c, nil) }
		if !k.Writable() {
			loss += ". Without another link that makes it a standby, this cluster then accepts writes"
		}
		if k.Feed {
			what, loss = "remove feed "+k.Name, "its consumers get no further changes, including those not published yet"
			remove = func(ctx context.Context) error { return admin.RemoveFeedRoute.At(k.Name).Do(ctx, c, nil) }
		} else if (k.RoleMS > 0 || override) && k.TableRole != nil { // an earlier release checks nothing
			set := admin.LinkSet{DryRun: true, Remove: args, RiskTwoWriters: override}
			remove = func(ctx context.Context) error { _, err := c.ApplyLinks(ctx, set); return err }
			if err := remove(ctx); err != nil {
				return err
			}
			set.DryRun = false
			if override {
				what += ", which risks TWO WRITERS"
			}
		} else if err := checkOlderRemoval(ctx, a, c, &k, override); err != nil {
			return app.Preconditionf("%w", err)
		}
		warnRemovalEndsBacklog(ctx, a, c, k.Name)
		if roles := k.Roles(); roles.PeerResync != "" || roles.Unresolved != nil {
			a.Warn("the rows here and at cluster " + k.Remote + " may differ, and no status shows that once link " + k.Name + " is removed")
		}
		return a.Request(ctx, c, *dryRun, what, func(ctx context.Context) error {
			if err := a.Confirm(ctx, *yes, what+": "+loss, k.Name); err != nil {
				return err
			}
			return remove(ctx)
		})
	})
	return cmd
}

func newLinkUnlinkCmd(a *app.App) *cobra.Command {
	var dryRun, yes *bool
	cmd := &cobra.Command{
		Use:   "unlink TABLE",
		Short: "Stop keeping tombstones in a table that has no links",
		Long: `Stop keeping tombstones in a table that no longer has links. A formerly linked
cluster may have missed deletes: if you link it again without on_existing: replace, it resurrects
those rows.`,
		Example: "  pegasus link unlink users",
		Args:    cobra.ExactArgs(1),
	}
	dryRun, yes = app.DryRunFlag(cmd), app.YesFlag(cmd)
	cmd.RunE = a.OnCluster(func(ctx context.Context, c app.Cluster, args []string) error {
		table, err := app.FindTable(ctx, c, args[0])
		if err != nil {
			return err
		}
		return a.Request(ctx, c, *dryRun, "unlink table "+table.Name, func(ctx context.Context) error {
			if err := a.Confirm(ctx, *yes, "discard the tombstones of table "+table.Name+"; linking it again can resurrect deleted rows", table.Name); err != nil {
				return err
			}
			return admin.UnlinkTableRoute.At(table.Name).Do(ctx, c, nil)
		})
	})
	return cmd
}

func newLinkForgetCmd(a *app.App) *cobra.Command {
	var dryRun, yes *bool
	cmd := &cobra.Command{
		Use:   "forget CLUSTER",
		Short: "Forget an unused remote cluster, so that its ID can be reused",
		Long: `Forget a remote cluster that no link uses, so that another cluster can have its ID.
Rows carry the ID of the cluster that wrote them, so any remaining rows of the old cluster become
indistinguishable from those of the new one.`,
		Example: "  pegasus link forget rome",
		Args:    cobra.ExactArgs(1),
	}
	dryRun, yes = app.DryRunFlag(cmd), app.YesFlag(cmd)
	cmd.RunE = a.OnCluster(func(ctx context.Context, c app.Cluster, args []string) error {
		return a.Request(ctx, c, *dryRun, "forget cluster "+args[0], func(ctx context.Context) error {
			if err := a.Confirm(ctx, *yes, "release the id of cluster "+args[0]+" for reuse by another cluster", args[0]); err != nil {
				return err
			}
			return admin.RemoveRemoteRoute.At(args[0]).Do(ctx, c, nil)
		})
	})
	return cmd
}

package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
)

// SiteCommand returns `pegasus site`.
func SiteCommand(a *app.App, writeContexts func(*app.App) error) *cobra.Command {
	cmd := app.Group("site", "Pair two clusters, and check, switch over, fail over and fail back all their links",
		newSitePairCmd(a, writeContexts), newSiteStatusCmd(a), newSiteSwitchCmd(a), newSiteFailoverCmd(a), newSiteFailbackCmd(a), newSiteUnpairCmd(a))
	cmd.Long = `Act on all links between the cluster at --meta and another one, or with --group on those that the
links file gives that group. Each change is one job on the cluster, which checks every link before it
changes any. A command leaves out the links that it has nothing to do for, so it is safe to repeat.
--link acts on one link, also if that has failed over before.

In a pair, the catalog moves with the writes, and new tables are left out until they are protected.

See docs/runbooks/site-lost.md, and docs/guides/site-failover.md for automatic failover.`
	cmd.Example = `  pegasus site pair paris rome --kafka kafka1:9092
  pegasus site status
  pegasus site switch --to rome --reason "maintenance in paris"
  pegasus site failover --context rome --dry-run`
	return cmd
}

// selection is the links that a site command is about.
type selection struct{ peer, group string }

func selectionFlags(cmd *cobra.Command) *selection {
	s := new(selection)
	cmd.Flags().StringVar(&s.peer, "peer", "", "the other `CLUSTER` (default: the only one that has links with this one)")
	cmd.Flags().StringVar(&s.group, "group", "", "only the links of this `GROUP` in the links file")
	return s
}

// linksAndPair lists a cluster's links. One without a name stands for its pair, which may have no tables.
func linksAndPair(ctx context.Context, c app.Cluster) ([]admin.Link, error) {
	all, err := c.Links(ctx)
	if err != nil {
		return nil, err
	}
	pair, err := admin.PairOf(ctx, c)
	if pair != nil {
		all = append(all, admin.Link{LinkPart: admin.LinkPart{Remote: pair.Remote, Group: pair.Name}})
	}
	return all, err
}

// links returns the other cluster, and this one's parts of the selected links.
func (s *selection) links(ctx context.Context, c app.Cluster) (admin.Remote, []admin.Link, error) {
	all, err := linksAndPair(ctx, c)
	if err != nil {
		return admin.Remote{}, nil, err
	}
	list := slices.DeleteFunc(slices.Clone(all), func(k admin.Link) bool {
		return s.peer != "" && k.Remote != s.peer || s.group != "" && k.Group != s.group
	})
	names := func(list []admin.Link, of func(admin.Link) string) []string {
		var names []string
		for _, k := range list {
			names = append(names, cmp.Or(of(k), "none"))
		}
		return slices.Compact(slices.Sorted(slices.Values(names)))
	}
	remote := func(k admin.Link) string { return k.Remote }
	switch peers := names(list, remote); {
	case len(all) == 0:
		return admin.Remote{}, nil, app.Preconditionf("this cluster has no links: see pegasus site pair, or pegasus link apply")
	case strings.Contains(s.peer, ","):
		return admin.Remote{}, nil, app.Usagef("--peer %s: only a failover takes several clusters; run this command for each in turn", s.peer)
	case len(list) == 0:
		return admin.Remote{}, nil, app.Preconditionf("no link matches --peer and --group: the other clusters are %v, and the groups %v",
			names(all, remote), names(all, func(k admin.Link) string { return k.Group }))
	case len(peers) > 1:
		return admin.Remote{}, nil, app.Usagef("this cluster has links with %s: choose one with --peer", strings.Join(peers, " and "))
	}
	remotes, err := c.Remotes(ctx)
	i := slices.IndexFunc(remotes, func(r admin.Remote) bool { return r.Name == list[0].Remote })
	if i < 0 {
		return admin.Remote{}, nil, cmp.Or(err, app.Preconditionf("cluster %s is not linked with this one any more", list[0].Remote))
	}
	return remotes[i], slices.DeleteFunc(list, func(k admin.Link) bool { return k.Name == "" }), nil
}

// siteCmd is a site command with its links.
type siteCmd struct {
	handoverCmd
	peer   admin.Remote
	links  []admin.Link
	dryRun bool
	ends   []*pairEnd // of the pair that the links belong to, this cluster first
	unsent []admin.CatalogChange
}

// siteCommand completes a command that runs a job of KindSite, or with --link a job of the kind action.
func siteCommand(a *app.App, cmd *cobra.Command, action, whose string, body func(context.Context, *siteCmd) error) *handover.Job {
	j := &handover.Job{Kind: handover.KindSite}
	cmd.Args, cmd.Annotations = cobra.NoArgs, map[string]string{app.Waits: "job"}
	selected := selectionFlags(cmd)
	dryRun := app.DryRunFlag(cmd)
	access := accessFlags(cmd, whose)
	cmd.Flags().StringVar(&j.Why, "why", "", "the reason, shown by link status and in the event log")
	cmd.Flags().StringVar(&j.Link, "link", "", "only this `LINK`, with a more detailed result")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		switch {
		case j.Link == "":
			j.Site = &handover.SiteSpec{Action: action}
		case *selected != selection{}:
			return app.Usagef("--link names one link: omit --peer and --group")
		default:
			j.Kind = action
		}
		return withHandover(a, cmd, j, access, func(ctx context.Context, h handoverCmd) error {
			s := &siteCmd{handoverCmd: h, dryRun: *dryRun}
			if j.Link != "" {
				return s.inPair(ctx, action, selected, body)
			}
			peers := []string{selected.peer}
			if action == handover.KindFailover {
				peers = slices.Compact(slices.Sorted(strings.SplitSeq(selected.peer, ",")))
			} else if remotes, _ := h.c.Remotes(ctx); selected.peer == "" && slices.ContainsFunc(remotes, func(r admin.Remote) bool { return r.Name == j.To }) {
				peers[0] = j.To // an error shows when the links are read
			}
			for i, name := range peers {
				peer, links, err := (&selection{name, selected.group}).links(ctx, h.c)
				if err != nil {
					return err
				}
				peers[i] = peer.Name
				s.peer = peer
				s.links = append(s.links, links...)
			}
			s.peer.Name = strings.Join(peers, ",") // a failover uses only the name
			return s.inPair(ctx, action, selected, body)
		})
	}
	return j
}

// choose makes the job one of the links for which needed holds, and reports whether there are any.
func (s *siteCmd) choose(needed func(k *admin.Link) bool) bool {
	for i := range s.links {
		if needed(&s.links[i]) {
			s.Site.Links = append(s.Site.Links, s.links[i].Name)
		}
	}
	return len(s.Site.Links) > 0
}

// counted says how many links or tables are selected.
func (s *siteCmd) counted() string {
	return units.Plural(len(s.links), s.tables().noun(slices.Collect(maps.Keys(byName(s.links)))))
}

func (s *siteCmd) nothing(format string, args ...any) error {
	return s.a.Out.Print(app.Done{DryRun: s.dryRun, What: "nothing: " + fmt.Sprintf(format, args...)})
}

// farLinks returns the other cluster's parts of the links, by name.
func (s *siteCmd) farLinks(ctx context.Context) (map[string]admin.Link, error) {
	list, err := s.network.Control(s.peer).Links(ctx)
	if err != nil {
		return nil, fmt.Errorf("cluster %s at %s must answer too: %w", s.peer.Name, strings.Join(s.peer.Meta, ", "), err)
	}
	return byName(list), nil
}

func byName(list []admin.Link) map[string]admin.Link {
	out := map[string]admin.Link{}
	for _, k := range list {
		out[k.Name] = k
	}
	return out
}

func newSiteSwitchCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "switch --to CLUSTER",
		Aliases: []string{"switchover"},
		Short:   "Move the writes of all linked tables to one cluster, without data loss",
		Long: `Move the writes of all linked tables to one of the two clusters. No acknowledged write is lost.

All tables stop accepting writes together, and none moves before the other cluster has the writes of
all. If that takes longer than --within, all stay. With direction: both, --to both lets both clusters
accept writes again. A running bulk load into a table refuses the switchover.

With --link, --to defaults to the read-only cluster. Only a command with --to is safe to repeat:
without it, a second command moves the writes back.`,
		Example: "  pegasus site switch --to rome --dry-run\n  pegasus site switch --to rome --group shop\n  pegasus site switch --to rome --link users",
	}
	var within *time.Duration
	j := siteCommand(a, cmd, handover.KindSwitchover, bothClusters, func(ctx context.Context, s *siteCmd) error {
		s.WithinMS = (*within + time.Millisecond - 1).Milliseconds()
		return s.switchOver(ctx)
	})
	cmd.Flags().StringVar(&j.To, "to", "", "the `CLUSTER` that accepts the writes afterwards, or both (required without --link)")
	cmd.Flags().BoolVar(&j.Force, "force", false, "switch links with hash_key_prefixes, although the other rows stay behind")
	within = cmd.Flags().Duration("within", 10*time.Second, "how long writes may be rejected before the switchover is undone")
	return cmd
}

func (s *siteCmd) switchOver(ctx context.Context) error {
	if s.Link != "" {
		return s.switchLink(ctx, s.dryRun)
	}
	if !slices.Contains([]string{s.Here.Name, s.peer.Name, handover.Both}, s.To) {
		return app.Usagef("--to %q: want %s, %s or both", s.To, s.Here.Name, s.peer.Name)
	}
	far, err := s.farLinks(ctx)
	if err != nil {
		return err
	}
	if s.To == handover.Both && !slices.ContainsFunc(s.links, func(k admin.Link) bool { return admin.IsActiveActive(&k.LinkPart) }) {
		return app.Preconditionf("--to both needs links with direction: both")
	}
	if !s.chooseUnmoved(far) {
		return s.nothing("the writes of all %s are already accepted at %s", s.counted(), s.To)
	}
	if s.To == handover.Both {
		if _, err := s.PlanSite(ctx, false); err != nil {
			return err
		}
		return s.a.Change(s.dryRun, "let both clusters of "+units.Plural(len(s.Site.Links), s.tables().noun(s.Site.Links))+" accept writes", func() error { return s.run(ctx) })
	}
	if s.dryRun {
		s.State.Site, err = s.PlanSite(ctx, false)
	} else if err = s.switchChosen(ctx, far); err == nil && s.ends != nil {
		err = s.switchLatecomers(ctx)
	}
	if err != nil {
		return err
	}
	return s.a.Out.Print(switchesOf(s))
}

// chooseUnmoved is choose for the links whose writes are not at s.To. far has the other cluster's parts.
func (s *siteCmd) chooseUnmoved(far map[string]admin.Link) bool {
	return s.choose(func(here *admin.Link) bool {
		there := far[here.Name]
		to, from := here, &there
		if s.To == handover.Both {
			return admin.IsActiveActive(&here.LinkPart) && (here.TokenHasMoved() || there.TokenHasMoved())
		} else if s.To == s.peer.Name {
			to, from = from, to
		}
		return there.Name == "" || !to.Writable() || from.Writable() || from.SiteRole() == admin.RoleDraining
	})
}

func (s *siteCmd) switchChosen(ctx context.Context, far map[string]admin.Link) error {
	return s.runSwitchover(ctx, slices.ContainsFunc(s.Site.Links, func(name string) bool { return len(new(far[name]).Roles().Needs) > 0 }))
}

func newSiteFailoverCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "failover",
		Short: "Accept the writes of all linked tables after the other cluster is lost (may lose writes)",
		Long: `Accept the writes of all linked tables at the surviving cluster (--meta). Writes that the lost
cluster acknowledged but had not published to Kafka are lost. --dry-run shows the recovery point of
each table, and the rows in Kafka that are not applied yet.

The failover first applies what Kafka has, for every table. If one table cannot take over, it refuses,
and none is changed. It then fences off the lost cluster for all tables at once. When that returns,
run pegasus site failback.

With three clusters, run it only at the survivor that is to accept the writes: the other follows. If two
are lost, name both, as in --peer paris,oslo. Survivors that are both active-active each need a failover.

If the other cluster answers, use pegasus site switch, which loses nothing. --force is for a cluster
that its clients cannot reach: it accepts writes until it learns of the failover, and those are lost too.

If the other cluster was rolled back to older disks, this one keeps its own history. The other's writes
since the rollback are lost even without --now, and --dry-run says so.`,
		Example: "  pegasus site failover --context rome --dry-run\n  pegasus site failover --context rome --reason \"paris is flooded\"\n" +
			"  pegasus site failover --context rome --link users --dry-run   # lists every partition",
	}
	yes := app.YesFlag(cmd)
	j := siteCommand(a, cmd, handover.KindFailover, "this cluster's nodes, if they require one", func(ctx context.Context, s *siteCmd) error {
		return s.failOver(ctx, *yes)
	})
	cmd.Flags().BoolVar(&j.Force, "force", false, "fail over although the other cluster answers")
	riskFlag(cmd, &j.RiskTwoWriters)
	cmd.Flags().BoolVar(&j.Now, "now", false, "do not wait for the backlog, and lose it: records in Kafka or an unreachable Kafka, a paused link, a bulk load")
	return cmd
}

func (s *siteCmd) failOver(ctx context.Context, yes bool) error {
	if s.Link != "" {
		return s.failOverLink(ctx, s.dryRun, yes)
	}
	for _, k := range s.links {
		if linkverdict.WritesRefused(k) && k.Pair != "" {
			fmt.Fprintf(s.a.Stderr, "table %s is written here, and its strict fence refuses writes without cluster %s: see pegasus site status\n", k.Table, s.peer.Name)
		} else if linkverdict.WritesRefused(k) {
			fmt.Fprintf(s.a.Stderr, "link %s writes here, and its strict fence refuses writes without cluster %s: see pegasus link status %[1]s\n", k.Name, s.peer.Name)
		} else if k.Inbound == nil && !k.HoldsToken() {
			s.a.Warn("table " + k.Table + " STAYS READ-ONLY here, because this cluster is not a target of its link: see pegasus link status " + k.Name)
		}
	}
	elsewhere := "a failover to " + s.peer.Name + " is run there"
	others, err := s.otherWriters(ctx, s.links...)
	if err != nil {
		return err
	}
	if !s.choose(func(k *admin.Link) bool {
		if other := others[k.Name]; other != nil {
			elsewhere = other.Error()
			return false
		}
		return k.Inbound != nil && (!k.Writable() || admin.IsActiveActive(&k.LinkPart) && !k.TokenHasMoved() && !k.HasFencedPeer())
	}) {
		return s.nothing("of %s, none has writes to take over from %s; %s", s.counted(), s.peer.Name, elsewhere)
	}
	if s.dryRun || !yes {
		plan, err := s.PlanSite(ctx, !s.dryRun)
		if err != nil {
			return err
		}
		if view := failoversOf(s, plan, true); s.dryRun {
			return cmp.Or(s.a.Out.Print(view), refusalOf(view.Links...))
		} else if err := s.a.Confirm(ctx, false, view.question(), s.peer.Name); err != nil {
			return err
		}
	}
	err = s.run(ctx)
	if view := failoversOf(s, s.State.Site, false); len(view.Links) > 0 { // also if some have failed
		err = errors.Join(s.a.Out.Print(view), err)
	}
	return err
}

func newSiteFailbackCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "failback",
		Short: "Resync all tables of a cluster that returns after a failover (rolls back its unreplicated writes)",
		Long: `Resync all linked tables of a cluster that returns after a failover. This rolls back the writes that
it acknowledged and the other cluster never received. Its nodes first save those rows as JSON Lines
under lost/ in their data directories, from which pegasus link undelete restores them.

Afterwards the links run again, and the cluster that took over still accepts the writes: move them
back with pegasus site switch. Run the failback at either cluster. In a pair, it also lists the changes
of the catalog that the lost cluster never sent.`,
		Example: "  pegasus site failback\n  pegasus site switch --to paris",
	}
	yes := app.YesFlag(cmd)
	siteCommand(a, cmd, handover.KindFailback, bothClusters, func(ctx context.Context, s *siteCmd) error { return s.failBack(ctx, *yes) })
	return cmd
}

func (s *siteCmd) failBack(ctx context.Context, yes bool) error {
	if s.Link != "" {
		return s.failBackLink(ctx, s.dryRun, yes)
	}
	far, err := s.farLinks(ctx)
	if err != nil {
		return err
	}
	if !s.choose(func(k *admin.Link) bool { return k.HasFencedPeer() || new(far[k.Name]).HasFencedPeer() }) {
		return s.nothing("of %s, none has a failover to revert", s.counted())
	}
	plan, err := s.PlanSite(ctx, false)
	if err != nil {
		return err
	}
	s.Site.Reverts = map[string]int64{}
	returned := map[string]int{}
	for name, state := range plan.Links {
		s.Site.Reverts[name] = state.Fence
		if state.Serving == s.Here.ID {
			returned[s.peer.Name]++
		} else {
			returned[s.Here.Name]++
		}
	}
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(returned)) {
		parts = append(parts, fmt.Sprintf("%s of cluster %s", units.Plural(returned[name], "table"), name))
	}
	question := fmt.Sprintf("resync %s: DELETE or roll back the rows that the other cluster never received (they are saved: pegasus link undelete)",
		strings.Join(parts, " and "))
	if s.dryRun {
		return s.a.Out.Print(failbacksView{app.Done{DryRun: true, What: question}, s.unsent})
	}
	what := fmt.Sprintf("resynced %s, which has saved the writes that it rolled back. To count them, run pegasus link undelete TABLE --dry-run "+
		"with that cluster's --context or --meta. pegasus site status shows when that cluster could take over", strings.Join(parts, " and "))
	if err := s.a.Confirm(ctx, yes, question, s.peer.Name); err != nil {
		return err
	}
	if err := s.run(ctx); err != nil {
		return err
	}
	return s.a.Out.Print(failbacksView{app.Done{What: what}, s.unsent})
}

package link

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
	"github.com/pegasuskv/pegasus/internal/services/linker/readiness"
	"github.com/pegasuskv/pegasus/internal/services/protection/overview"
)

// readinessView is what `pegasus site status` prints.
type readinessView struct{ readiness.Report }

func (v readinessView) Table() render.Table {
	t := render.Table{Columns: []string{"LINK", "TABLE", "WRITER", "STANDBY", "CAN TAKE OVER", "LAG", "AUTOMATIC"}, Right: []int{5}}
	var problems linkverdict.Digest
	for _, k := range v.Links {
		lag := "-"
		if k.LagMS > 0 {
			lag = (time.Duration(k.LagMS) * time.Millisecond).Round(100 * time.Millisecond).String()
		}
		t.Rows = append(t.Rows, []string{k.Link, k.Table, k.Writer, k.Standby, k.TakeOver, lag, cmp.Or(k.Automatic, "no witness")})
		name := k.Link
		if k.Paired {
			name = k.Table
		}
		for _, text := range k.Summaries {
			problems.AddAs(name, k.Link, text)
		}
	}
	if v.Pair != nil && !slices.ContainsFunc(v.Links, func(k readiness.Link) bool { return !k.Paired }) {
		t.Columns, t.Right = t.Columns[1:], []int{4} // nobody has named these links
		for i := range t.Rows {
			t.Rows[i] = t.Rows[i][1:]
		}
	}
	notes := problems.Lines()
	if p := v.Pair; p != nil {
		t.Empty = "no table is linked"
		notes = slices.Insert(notes, 0, fmt.Sprintf("Pair %s covers %s. Its catalog is changed at %s.",
			p.Name, units.Plural(len(p.Tables), "table"), cmp.Or(p.Owner, "neither site at the moment")))
	}
	for _, d := range v.Differences {
		notes = append(notes, strings.TrimSuffix(d.Kind+": "+d.What+"\n  fix: "+d.Fix, "\n  fix: "))
	}
	for _, f := range admin.Folded(v.Warnings) {
		if n := len(f.Likewise); n > 0 {
			f.What += "; likewise " + units.Plural(n, "more table")
		}
		notes = append(notes, "warning: "+f.What+"\n  fix: "+f.Fix)
	}
	for _, text := range v.Unknown {
		notes = append(notes, "unknown: "+text)
	}
	t.Note = strings.Join(append(notes, "The standby could take over now: "+v.TakeOver), "\n")
	return t
}

func newSiteStatusCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show whether the other site could take over now",
		Long: `Show whether the standby of each link could take over now, how far it lags, and whether that would
be automatic. For a pair, it shows who owns the catalog, the unprotected tables, pending changes and
revocations, and the schedules and feeds that fail at the standby.

Single links copy only rows, so the command lists what applications would miss at their standby: tables
without a link, envs, grants, tokens, backup schedules, log archives and change feeds. Each comes with
the command that fixes it. Access that only the standby still allows is listed too.

Each site keeps the configuration of its nodes, so the command compares the keys that a takeover
depends on, and the CAs of the applications' client certificates.

The verdict is yes, partly, no or unknown. It is partly if the rows are there and something else is
missing, if a link's witness would not fail over, or if the tables would not move together. It is no for
a table with two writers or none. Anything but yes exits with status 10. Use --ignore
for differences that you intend. Grants are compared only if you may read them at both clusters.`,
		Example: "  pegasus site status\n  pegasus site status --group shop --ignore schedules",
		Args:    cobra.NoArgs,
	}
	selected, ignore := selectionFlags(cmd), ignoreFlag(cmd)
	cmd.RunE = a.OnCluster(func(ctx context.Context, c app.Cluster, _ []string) error {
		r, err := selected.readiness(ctx, a, c, *ignore)
		if err != nil {
			return err
		}
		if err := a.Out.Print(readinessView{r}); err != nil || r.TakeOver == readiness.Yes {
			return err
		}
		return app.ErrUnhealthy
	})
	return cmd
}

func ignoreFlag(cmd *cobra.Command) *[]string {
	kinds := strings.Join(readiness.Kinds, ", ")
	ignore := cmd.Flags().StringSlice("ignore", nil, "`KIND,...` of differences between the sites to leave out: "+kinds)
	cmd.PreRunE = func(*cobra.Command, []string) error {
		for _, kind := range *ignore {
			if !slices.Contains(readiness.Kinds, kind) {
				return app.Usagef("--ignore %q: want one of %s", kind, kinds)
			}
		}
		return nil
	}
	return ignore
}

// StandbyFlags adds --ignore to a command, and returns what site status finds for each linked cluster.
func StandbyFlags(a *app.App, cmd *cobra.Command) func(context.Context, app.Cluster) ([]overview.Standby, error) {
	ignore := ignoreFlag(cmd)
	return func(ctx context.Context, c app.Cluster) (list []overview.Standby, _ error) {
		all, err := linksAndPair(ctx, c)
		for _, k := range all {
			if !slices.ContainsFunc(list, func(s overview.Standby) bool { return s.Peer == k.Remote }) {
				r, err := (&selection{peer: k.Remote}).readiness(ctx, a, c, *ignore)
				list = append(list, overview.Standby{Peer: k.Remote, Report: r, Err: err})
			}
		}
		return list, err
	}
}

func (s *selection) readiness(ctx context.Context, a *app.App, c app.Cluster, ignore []string) (r readiness.Report, _ error) {
	peer, list, err := s.links(ctx, c)
	if err != nil {
		return r, err
	}
	info, err := c.Info(ctx)
	if err != nil {
		return r, err
	}
	far, err := a.Connect(a.KeysFor(peer.Name, peer.Meta))
	if err != nil {
		return r, fmt.Errorf("cluster %s: %w", peer.Name, err)
	}
	defer far.Close()
	all, err := c.Links(ctx)
	if err != nil {
		return r, err
	}
	third, err := askSites(ctx, a, c, slices.DeleteFunc(sharingTables(all, list), func(k admin.Link) bool { return k.Remote == peer.Name }), "")
	if err != nil {
		return r, err
	}
	return readiness.Check(ctx, readiness.Query{
		Here:  readiness.Site{Name: info.Name, ID: info.ID, Flag: a.Addressing(info.Name, a.Client.Meta), Control: c},
		There: readiness.Site{Name: peer.Name, ID: peer.ID, Flag: a.Addressing(peer.Name, peer.Meta), Control: far},
		Third: third, Links: list, Group: s.group, Ignore: ignore,
	}), nil
}

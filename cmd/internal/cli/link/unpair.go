package link

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// unpairing is a run of pegasus site unpair.
type unpairing struct {
	a               *app.App
	keepLinks, risk bool
}

func newSiteUnpairCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "unpair",
		Short: "End a pair at both sites, without removing rows",
		Long: `End the pair of the cluster at --meta, first at the writer and then at the standby. Each keeps its
tables, rows, grants, tokens, schedules and feeds. Their links are removed, so both then accept writes,
and writes that had not reached the standby stay at the writer alone.

With --keep-links, the links continue as single links, and only the catalog stops following.

If the other site is lost, --risk-two-writers ends the pair here alone. If that site returns, the command
needs the same flag there, because both would then accept writes. Repeat the command if it was interrupted.`,
		Example: "  pegasus site unpair --dry-run\n  pegasus site unpair --keep-links",
		Args:    cobra.NoArgs,
	}
	u := &unpairing{a: a}
	dryRun := app.DryRunFlag(cmd)
	yes := app.YesFlag(cmd)
	cmd.Flags().BoolVar(&u.keepLinks, "keep-links", false, "keep the links of the existing tables")
	riskFlag(cmd, &u.risk)
	cmd.RunE = a.OnCluster(func(ctx context.Context, _ app.Cluster, _ []string) error {
		ends, err := u.ends(ctx)
		defer closeEnds(ends)
		if err != nil {
			return err
		}
		return u.run(ctx, slices.DeleteFunc(slices.Clone(ends), func(e *pairEnd) bool { return e.pair == nil }), *dryRun, *yes)
	})
	return cmd
}

// ends returns this cluster, and the other one if that still has their pair.
func (u *unpairing) ends(ctx context.Context) ([]*pairEnd, error) {
	here := openEnd(ctx, u.a, u.a.Client)
	ends := []*pairEnd{here}
	if here.err != nil {
		return ends, here.err
	}
	for _, r := range here.remotes {
		if here.pair != nil && here.pair.Remote != r.Name {
			continue
		}
		far := openEndWithin(ctx, u.a, u.a.KeysFor(r.Name, r.Meta), lostAfter)
		ends = append(ends, far)
		replaced := ""
		if far.err == nil && far.info.ID == r.ID && here.pair != nil {
			replaced, far.err = u.replaced(ctx, here, far)
		}
		if far.err != nil || far.info.ID != r.ID || !far.pairedWith(here) || replaced != "" {
			far.pair = nil
		}
		if replaced != "" && !u.risk && !u.keepLinks {
			return ends, app.Preconditionf("cluster %s %s. Ending the pair here would leave TWO WRITERS, and this one has outdated rows: "+
				"stop this cluster, or keep all clients away from it and add --risk-two-writers", r.Name, replaced)
		} else if replaced != "" {
			u.a.Warn(fmt.Sprintf("cluster %s %s: keep all clients away from this cluster, whose rows are outdated", r.Name, replaced))
		}
		if far.err != nil && here.pair != nil && !u.risk {
			return ends, app.Preconditionf("cluster %s must answer too; if it is lost and stays stopped, add --risk-two-writers: %w", r.Name, far.err)
		} else if far.err != nil {
			u.a.Warn(fmt.Sprintf("cluster %s does not answer: if it returns, keep all clients away from it, and repeat this command there", r.Name))
		}
	}
	return ends, nil
}

// replaced says how the other cluster has continued without this one. It is "" if that cluster still has the pair
// with this one, has lost it, or has left it by an interrupted run of this command, which begins at the writer.
func (u *unpairing) replaced(ctx context.Context, here, far *pairEnd) (string, error) {
	if slices.ContainsFunc(here.links, isReplaced) {
		return "is now linked with another cluster named " + here.pair.Site, nil
	}
	if far.pairedWith(here) {
		if r := far.remote(here); u.isAnother(ctx, *r, &here.info) {
			return fmt.Sprintf("is now paired with another cluster named %s, at %s", r.Name, strings.Join(r.Meta, ", ")), nil
		}
		return "", nil
	}
	removed, err := far.RemovedLinks(ctx)
	removed = slices.DeleteFunc(slices.Clone(removed), func(k admin.RemovedLink) bool { return k.Remote != here.pair.Site })
	switch {
	case len(removed) == 0 || slices.ContainsFunc(far.links, func(k admin.Link) bool { return k.Remote == here.pair.Site }):
		return "", err
	case far.pair != nil:
		return "has left the pair, and is now paired with " + far.pair.Remote, nil
	case slices.ContainsFunc(removed, func(k admin.RemovedLink) bool { return k.Failover != nil }):
		return "has taken over from this one, and has left the pair", nil
	case here.written() > 0 && !here.pair.ActiveActive:
		return "has left the pair, and accepts writes", nil
	}
	return "", nil
}

func isReplaced(k admin.Link) bool { return k.Roles().Replaced }

// isAnother reports whether a remote's addresses are known to lead to another cluster than the described one.
func (u *unpairing) isAnother(ctx context.Context, r admin.Remote, than *admin.Info) (another bool) {
	_ = u.a.AtRemote(ctx, r, 2*peerTimeout, func(ctx context.Context, c app.Cluster) error { // this machine may have no route there
		info, err := c.Info(ctx)
		another = err == nil && info.UUID != than.UUID
		return err
	})
	return another
}

func (u *unpairing) run(ctx context.Context, ends []*pairEnd, dryRun, yes bool) error {
	if len(ends) == 0 {
		return u.a.Out.Print(app.Done{DryRun: dryRun, What: "nothing: this cluster is in no pair"})
	}
	slices.SortStableFunc(ends, func(a, b *pairEnd) int { return b.written() - a.written() })
	what := fmt.Sprintf("end pair %s at %s", ends[0].pair.Name, ends[0].pair.Site)
	if len(ends) > 1 {
		what += " and " + ends[1].pair.Site
	}
	effect := ", and remove its links: each site keeps its rows and accepts writes to those tables, which no longer reach the other"
	if u.keepLinks {
		effect = ", and keep its links: new tables, grants and revocations no longer reach the other site"
	}
	for _, t := range ends[0].pair.Unprotected() {
		u.a.Warn(fmt.Sprintf("only one site has all rows of table %s: %s", t.Name, t.Unprotected))
	}
	for _, e := range ends {
		if n := e.pair.PendingRevocations; n > 0 {
			u.a.Warn(fmt.Sprintf("cluster %s has not confirmed %s made at %s, and will not get any now: revoke that access there too, "+
				"as pegasus events at %[3]s lists it", e.pair.Remote, units.Plural(n, "revocation"), e.pair.Site))
		}
	}
	if err := u.end(ctx, ends[0], true); err != nil { // the standby's checks pass only after this change
		return err
	}
	return u.a.Change(dryRun, what+effect, func() error {
		err := u.a.Confirm(ctx, yes, what+effect, ends[0].pair.Name)
		for i := 0; i < len(ends) && err == nil; i++ {
			err = u.end(ctx, ends[i], false)
		}
		return err
	})
}

func (u *unpairing) end(ctx context.Context, e *pairEnd, dryRun bool) error {
	set := admin.LinkSet{Unpair: true, DryRun: dryRun, RiskTwoWriters: u.risk}
	list, err := e.Links(ctx) // the pair may have added some during the prompt
	for _, k := range list {
		if k.Pair != "" && !u.keepLinks {
			set.Remove = append(set.Remove, k.Name)
		}
	}
	if err == nil {
		_, err = e.ApplyLinks(ctx, set)
	}
	if err != nil {
		return fmt.Errorf("cluster %s still has the pair: %w", e.pair.Site, err)
	}
	return nil
}

package app

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// FollowsOwner is the annotation of a top-level command that addresses the owner of the catalog, if the two sites
// of its context are a pair. With the value OrSurvivor, it addresses the other site while the owner does not answer.
const FollowsOwner, OnlyOwner, OrSurvivor = "follows-owner", "only", "or-survivor"

// FirstSite is the value of FollowsOwner for commands about nodes. They always address the first site of their
// context, and say so, because each site has nodes with the same ids.
const FirstSite = "first-site"

const (
	// findOwnerWithin bounds the wait for a site that may be lost.
	findOwnerWithin = 3 * time.Second
	// rivalWithin bounds it once the other site has said that it accepts changes.
	rivalWithin = time.Second
	// revocationPolls times App.Poll is how long the other site gets to confirm a revocation.
	revocationPolls = 10
)

// pairedSite is the answer of one site of a context.
type pairedSite struct {
	name string // "" = it does not answer
	pair *admin.Pair
}

// addressOwner selects the site for a command, and returns its index in a.Sites.
func (a *App) addressOwner(cmd *cobra.Command) int {
	top := cmd
	for top.HasParent() && top.Annotations[FollowsOwner] == "" {
		top = top.Parent()
	}
	how := top.Annotations[FollowsOwner]
	if how == FirstSite && len(a.Sites) > 1 {
		fmt.Fprintf(a.Stderr, "pegasus: addressing site %s, the first of this context; for the nodes of %s, add --context %[2]s\n", a.Sites[0].Name, a.Sites[1].Name)
	}
	if len(a.Sites) != 2 || how == "" || how == FirstSite {
		return 0
	}
	i := chooseSite(a.askSites(cmd.Context()), how == OrSurvivor)
	a.Client = a.Sites[i].ClientKeys
	if i > 0 {
		fmt.Fprintf(a.Stderr, "pegasus: addressing site %s of the pair\n", a.Sites[i].Name)
	}
	return i
}

func (a *App) askSites(ctx context.Context) []pairedSite {
	ctx, cancel := context.WithTimeout(ctx, findOwnerWithin)
	defer cancel()
	sites := make([]pairedSite, len(a.Sites))
	var asking sync.WaitGroup
	for i, s := range a.Sites {
		if c, err := a.Connect(s.ClientKeys); err == nil {
			defer c.Close()
			asking.Go(func() {
				if info, err := c.Info(ctx); err == nil {
					sites[i].name = info.Name
					sites[i].pair, _ = c.Pair(ctx) // a caller who may not read it changes no catalog either
					if pair := sites[i].pair; pair.Owns() && pair.Refusal == "" {
						time.AfterFunc(rivalWithin, cancel)
					}
				}
			})
		}
	}
	asking.Wait()
	return sites
}

// chooseSite returns the index of the owner among two sites, or 0 if they are no pair.
func chooseSite(sites []pairedSite, orSurvivor bool) int {
	first, second := sites[0], sites[1]
	if second.pair != nil && first.name != "" && second.pair.Remote != first.name && (first.pair == nil || first.pair.Site != second.pair.Remote) {
		return 0
	}
	for _, is := range []func(pairedSite) bool{
		func(s pairedSite) bool { return s.pair.Owns() && s.pair.Refusal == "" },
		func(s pairedSite) bool { return s.pair.Owns() },
		func(s pairedSite) bool { return s.pair != nil && orSurvivor },
		func(s pairedSite) bool {
			return s.name == "" && first.pair != nil && first.pair.Owner == first.pair.Remote
		},
	} {
		if i := slices.IndexFunc(sites, is); i >= 0 {
			return i
		}
	}
	return 0
}

// Revoke makes a change that ends access. In a pair, the error has the status ExitPending unless the other site
// confirms the change in time.
func (a *App) Revoke(ctx context.Context, c Cluster, dryRun bool, change func() error) error {
	pair, unknown := admin.PairOf(ctx, c) // before the change, which may end the caller's own access
	if err := change(); err != nil || dryRun || pair == nil && unknown == nil {
		return err
	}
	for end := time.Now().Add(revocationPolls * a.Poll); ; {
		switch pair, err := admin.PairOf(ctx, c); {
		case err != nil:
			return WithCode(ExitPending, fmt.Errorf("the revocation is in effect here, and may be pending at the other site of a pair: "+
				"see pegasus site status, because this command could not ask: %v", err))
		case pair == nil || pair.PendingRevocations == 0:
			return nil
		case time.Now().After(end) || retry.Sleep(ctx, a.Poll/10) != nil:
			return WithCode(ExitPending, fmt.Errorf("the revocation is in effect at %s, and pending at %s, which applies it once the sites "+
				"reach each other: see pegasus site status. If you can reach %[2]s, revoke there too", pair.Site, pair.Remote))
		}
	}
}

package security

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// Outside a pair each cluster has its own policy, and links copy only rows. A revocation therefore names the
// clusters at which those rows can still be reached.

// askWithin bounds the wait for a linked cluster.
const askWithin = 10 * time.Second

// linkedCluster is a cluster that links lead to, directly or through others.
type linkedCluster struct {
	admin.Remote
	copies map[string]string // the names of its linked tables, by those at the first cluster
}

// remainder lists what a linked cluster still allows of the access that was revoked.
type remainder func(ctx context.Context, c app.Cluster, at linkedCluster) ([]string, error)

// revokeAndCompare makes a change, and then warns of each linked cluster that has a remainder or does not say.
func revokeAndCompare(ctx context.Context, a *app.App, c app.Cluster, principal string, dryRun bool, change func() error, left remainder) error {
	info, infoErr := c.Info(ctx) // before the change, which may end the caller's own access
	queue, linksErr := neighbours(ctx, c, nil)
	pair, _ := admin.PairOf(ctx, c) // without it, the other site is asked as any linked cluster is
	pending := a.Revoke(ctx, c, dryRun, change)
	if failed(pending) {
		return pending
	}
	if err := cmp.Or(infoErr, linksErr); err != nil {
		fmt.Fprintf(a.Stderr, "warning: %s may still have access at linked clusters, which cannot be listed: %v\n", principal, err)
	}
	for asked := map[uint8]bool{uint8(info.ID): true}; len(queue) > 0; queue = queue[1:] {
		at := queue[0]
		paired := pair != nil && at.Name == pair.Remote
		if asked[at.ID] || paired && pending != nil {
			continue
		}
		asked[at.ID] = true
		var kept []string
		err := a.AtRemote(ctx, at.Remote, askWithin, func(ctx context.Context, c app.Cluster) error {
			further, err := neighbours(ctx, c, at.copies)
			queue = append(queue, further...)
			if err == nil && !(paired && dryRun) { // a real run revokes there too
				kept, err = left(ctx, c, at)
			}
			return err
		})
		if flag := a.Addressing(at.Name, at.Meta); err != nil {
			fmt.Fprintf(a.Stderr, "warning: %s may still have access at linked cluster %s, which cannot be asked (%v): revoke it there too, with %s\n",
				principal, at.Name, err, flag)
		} else if len(kept) > 0 {
			fmt.Fprintf(a.Stderr, "warning: %s still has access at linked cluster %s, through %s: revoke it there too, with %s\n",
				principal, at.Name, strings.Join(kept, ", "), flag)
		}
	}
	return pending
}

// failed reports whether a revocation was not made.
func failed(err error) bool { return err != nil && app.ExitCode(err) != app.ExitPending }

// neighbours lists the clusters that c has links with. copies are those of c, or nil at the first cluster.
func neighbours(ctx context.Context, c app.Cluster, copies map[string]string) (list []linkedCluster, _ error) {
	links, err := c.Links(ctx)
	if err != nil || len(links) == 0 {
		return nil, err
	}
	original := map[string]string{}
	for first, here := range copies {
		original[here] = first
	}
	remotes, err := c.Remotes(ctx)
	for _, r := range remotes {
		next := linkedCluster{r, map[string]string{}}
		for _, k := range links {
			if k.Remote == r.Name {
				next.copies[cmp.Or(original[k.Table], k.Table)] = cmp.Or(k.RemoteTable, k.Table)
			}
		}
		if len(next.copies) > 0 {
			list = append(list, next)
		}
	}
	return list, err
}

// remainderOf finds what is left of a change to the roles and certificates of a name.
func remainderOf(name string, change *access.Change, all bool) remainder {
	return func(ctx context.Context, c app.Cluster, at linkedCluster) (kept []string, _ error) {
		h, err := readAccess(ctx, c, name)
		if err != nil {
			return nil, err
		}
		for _, cert := range change.RevokeCertificates {
			if !slices.Contains(h.Revoked, cert.Serial) {
				kept = append(kept, "certificate "+cert.Serial)
			}
		}
		if all || len(change.Revoke) > 0 {
			kept = append(kept, h.sources(at.translate(change.Revoke), all)...)
		}
		if len(h.unenforced) > 0 {
			kept = append(kept, fmt.Sprintf("the security.mode of nodes %v", h.unenforced))
		}
		return kept, nil
	}
}

// translate adds to grants those on the renamed copies of their tables.
func (at linkedCluster) translate(grants []access.Grant) []access.Grant {
	all := slices.Clone(grants)
	for _, g := range grants {
		for table, copied := range at.copies {
			if copied != table && g.Covers(table) {
				all = append(all, access.Grant{Principal: g.Principal, Role: g.Role, Table: copied})
			}
		}
	}
	return all
}

// sources lists what gives the name some of the revoked roles, or with all any access.
func (h *heldAccess) sources(revoked []access.Grant, all bool) (list []string) {
	for _, kept := range slices.Concat(h.Grants, h.Overlapping) {
		if all || slices.ContainsFunc(revoked, func(g access.Grant) bool { return replaces(kept, g) }) {
			list = append(list, "the grant of "+kept.String())
		}
	}
	for _, table := range h.ListedIn {
		if all || slices.ContainsFunc(revoked, func(g access.Grant) bool { return g.Role != access.Backup && g.Covers(table) }) {
			list = append(list, "the allowed_users of "+table)
		}
	}
	if len(h.AdminOnNodes) > 0 {
		list = append(list, fmt.Sprintf("the security.admins of nodes %v", h.AdminOnNodes))
	}
	if all && len(h.Tokens) > 0 {
		list = append(list, units.Plural(len(h.Tokens), "token"))
	}
	return list
}

// tokenRemainder finds a token that was added at another cluster too.
func tokenRemainder(id string) remainder {
	return func(ctx context.Context, c app.Cluster, _ linkedCluster) ([]string, error) {
		policy, err := c.Policy(ctx)
		if slices.ContainsFunc(policy.Tokens, func(t access.Token) bool { return t.ID() == id }) {
			return []string{"token " + id}, err
		}
		return nil, err
	}
}

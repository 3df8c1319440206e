package readiness

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

// holder is a cluster with its policy.
type holder struct {
	*site
	access.Policy
	recordedSince time.Time // RevokedTokens may lack earlier revocations
}

// readRevocations completes RevokedTokens below cluster version 4. A leader of 0.3.0 lists none.
func (h *holder) readRevocations(ctx context.Context, other *holder) error {
	if !slices.ContainsFunc(other.Tokens, h.unaware) {
		return nil
	}
	info, err := h.Control.Info(ctx)
	if err != nil || info.ClusterVersion >= metaapi.Version4 {
		return err
	}
	log, err := h.Control.Events(ctx, admin.EventQuery{})
	if err != nil && !admin.Refused(err, http.StatusNotFound) { // release 0.2.0 has no events
		return err
	}
	h.RememberRevoked(slices.Concat(h.RevokedTokens, admin.RevokedTokens(log.Events)))
	h.recordedSince = time.Now()
	if len(log.Events) > 0 {
		h.recordedSince = log.Events[0].Time
	}
	return nil
}

// unaware reports whether the cluster has neither a token nor a record of its revocation.
func (h *holder) unaware(t access.Token) bool {
	return !slices.Contains(h.RevokedTokens, t.ID()) && !slices.ContainsFunc(h.Tokens, func(o access.Token) bool { return o.ID() == t.ID() })
}

// issuedTogetherSeconds tells the tokens that each site has issued to one client from a token and its successor.
const issuedTogetherSeconds = 24 * 3600

// mayHaveRotated reports whether the cluster may have replaced a token before its records begin.
func (h *holder) mayHaveRotated(t access.Token) bool {
	return h.unaware(t) && t.CreatedUnix < h.recordedSince.Unix() && slices.ContainsFunc(h.validTokens(t.Principal), func(o access.Token) bool {
		return o.CreatedUnix > t.CreatedUnix+issuedTogetherSeconds
	})
}

// grants compares access in both directions. What only the writer allows would be missed after a
// failover. What only the standby allows may have been revoked at the writer, and still reaches its rows.
func (c *comparison) grants(ctx context.Context) error {
	policy, there, err := both(c, func(s Control) (access.Policy, error) { return s.Policy(ctx) })
	if err != nil {
		return err
	}
	writer, standby := &holder{site: c.writer, Policy: policy}, &holder{site: c.standby, Policy: there}
	unread := cmp.Or(writer.readRevocations(ctx, standby), standby.readRevocations(ctx, writer))
	if c.pair == nil {
		c.revocations(writer, standby)
		c.revocations(standby, writer)
	}
	c.missingAccess(writer, standby)
	c.extraAccess(writer, standby)
	return cmp.Or(unread, c.admins(ctx, writer, standby), doubtfulToken(writer, standby))
}

// doubtfulToken names a token of the standby that the writer may have revoked and forgotten.
func doubtfulToken(writer, standby *holder) error {
	for _, t := range standby.Tokens {
		if t.ValidAt(time.Now()) && writer.mayHaveRotated(t) {
			return fmt.Errorf("token %s of %s is valid at %s. Cluster %s has a newer one, and its events do not go back far enough to show "+
				"whether it has revoked this one. Replace the token if it is in use, and then: %s",
				t.ID(), t.Principal, standby.Name, writer.Name, standby.command("security", "token", "revoke", t.ID()))
		}
	}
	return nil
}

// admins compares the security.admins of two secured clusters, as far as their nodes answer.
func (c *comparison) admins(ctx context.Context, writer, standby *holder) error {
	pair, names := [2]*holder{writer, standby}, [2][]string{}
	for i, h := range pair {
		caller, err := h.Control.WhoAmI(ctx)
		if err != nil || caller.Mode == "off" {
			return err
		}
		survey, err := health.TakeSurvey(ctx, h.Control)
		if err != nil {
			return fmt.Errorf("cluster %s: %w", h.Name, err)
		}
		var known bool
		if names[i], known = survey.ConfiguredAdmins(); !known {
			return fmt.Errorf("no node of cluster %s has answered with its security.admins", h.Name)
		}
	}
	for i, h := range pair {
		for _, name := range names[i] {
			other, g := pair[1-i], access.Grant{Principal: name, Role: access.Admin}
			if !slices.Contains(names[1-i], name) && !other.allows(g, "") {
				c.once(h, name, fmt.Sprintf("remove %s from security.admins at %s, or add it at %s, and send those nodes SIGHUP", name, h.Name, other.Name),
					"%s is an admin by security.admins at %s, and is none at %s", name, h.Name, other.Name)
			}
		}
	}
	return nil
}

// once records that only one cluster allows something. Where rows flow both ways, the two directions
// would otherwise give opposite advice about it.
func (c *comparison) once(only *holder, allows any, fix, format string, args ...any) {
	if key := fmt.Sprintf("%s %v", only.Name, allows); !c.told[key] {
		c.told[key], c.found = true, append(c.found, Difference{c.kind, fmt.Sprintf(format, args...), fix})
	}
}

// revocations finds the certificates and tokens that have ended at one cluster, and work at the other.
func (c *comparison) revocations(ended, other *holder) {
	for _, cert := range ended.Revoked {
		if !slices.ContainsFunc(other.Revoked, func(o access.Certificate) bool { return o.Serial == cert.Serial }) {
			c.once(other, cert, other.command("security", "revoke", cert.Principal, "--serial", cert.Serial),
				"certificate %s of %s is revoked at %s, and not at %s", cert.Serial, cert.Principal, ended.Name, other.Name)
		}
	}
	now := time.Now()
	for _, t := range other.Tokens {
		expired := slices.ContainsFunc(ended.Tokens, func(o access.Token) bool { return o.ID() == t.ID() && !o.ValidAt(now) })
		if t.ValidAt(now) && (expired || slices.Contains(ended.RevokedTokens, t.ID())) {
			c.once(other, t, other.command("security", "token", "revoke", t.ID()),
				"token %s of %s is revoked or expired at %s, and valid at %s", t.ID(), t.Principal, ended.Name, other.Name)
		}
	}
}

func (c *comparison) missingAccess(writer, standby *holder) {
	for _, g := range writer.Grants {
		if g.Role == access.LinkPeer || c.sharesGrant(g) || !c.covers(func(table string) bool { return g.Table == "" || g.Covers(table) }) {
			continue
		}
		wanted := g
		if wanted.Table = cmp.Or(c.tables[g.Table], g.Table); !standby.allows(g, wanted.Table) {
			c.once(writer, g, standby.change("grant", wanted),
				"%s lacks the grant of %s; if it was revoked there, revoke it at %s instead", standby.Name, wanted, writer.Name)
		}
		if tokens := writer.validTokens(g.Principal); c.pair == nil && len(tokens) > 0 && len(standby.validTokens(g.Principal)) == 0 {
			c.once(writer, tokens[0], standby.command("security", "token", "add", g.Principal, "FILE"),
				"%s has a valid token at %s, and none at %s", g.Principal, writer.Name, standby.Name)
		}
	}
}

// sharesGrant reports whether a pair keeps a grant equal.
func (c *comparison) sharesGrant(g access.Grant) bool { return c.pair != nil && c.pair.SharesGrant(g) }

// extraAccess leaves out the grants that reach no linked table.
func (c *comparison) extraAccess(writer, standby *holder) {
	for _, g := range standby.Grants {
		reaches, extra := false, false
		for table, copied := range c.tables {
			if g.Role != access.LinkPeer && !c.sharesGrant(g) && (g.Table == "" || g.Covers(copied)) {
				reaches, extra = true, extra || !writer.allows(g, table)
			}
		}
		if extra {
			c.once(standby, g, standby.change("revoke", g),
				"only %s has the grant of %s; if it is still wanted, grant it at %s instead", standby.Name, g, writer.Name)
		}
		if !reaches || len(writer.validTokens(g.Principal)) > 0 { // each cluster may have issued its own
			continue
		}
		for _, t := range standby.validTokens(g.Principal) {
			c.once(standby, t, standby.command("security", "token", "revoke", t.ID()),
				"%s has the valid token %s at %s, and none at %s", g.Principal, t.ID(), standby.Name, writer.Name)
		}
	}
}

// allows reports whether the principal of g has its role here, on a table or pattern.
func (h *holder) allows(g access.Grant, table string) bool {
	return slices.ContainsFunc(h.Grants, func(o access.Grant) bool {
		return o.Principal == g.Principal && (o.Role == access.Admin || o.Role == g.Role && (o.Table == "" || o.Covers(table)))
	})
}

func (h *holder) validTokens(principal string) (list []access.Token) {
	for _, t := range h.Tokens {
		if t.Principal == principal && t.ValidAt(time.Now()) {
			list = append(list, t)
		}
	}
	return list
}

// change returns the command that grants or revokes g here.
func (h *holder) change(verb string, g access.Grant) string {
	args := []string{"security", verb, g.Principal, "--role", string(g.Role)}
	if g.Table != "" {
		args = append(args, "--table", g.Table)
	}
	return h.command(args...)
}

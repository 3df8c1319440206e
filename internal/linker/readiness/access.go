package readiness

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/internal/security/access"
)

// holder is a cluster with its policy.
type holder struct {
	*site
	access.Policy
}

// grants compares access in both directions. What only the writer allows would be missed after a
// failover. What only the standby allows may have been revoked at the writer, and still reaches its rows.
func (c *comparison) grants(ctx context.Context) error {
	policy, there, err := both(c, func(s Control) (access.Policy, error) { return s.Policy(ctx) })
	if err != nil {
		return err
	}
	writer, standby := &holder{c.writer, policy}, &holder{c.standby, there}
	c.revocations(writer, standby)
	c.revocations(standby, writer)
	c.missingAccess(writer, standby)
	c.extraAccess(writer, standby)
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
		if g.Role == access.LinkPeer || !c.covers(func(table string) bool { return g.Table == "" || g.Covers(table) }) {
			continue
		}
		wanted := g
		if wanted.Table = cmp.Or(c.tables[g.Table], g.Table); !standby.allows(g, wanted.Table) {
			c.once(writer, g, standby.change("grant", wanted),
				"%s lacks the grant of %s; if it was revoked there, revoke it at %s instead", standby.Name, wanted, writer.Name)
		}
		if tokens := writer.validTokens(g.Principal); len(tokens) > 0 && len(standby.validTokens(g.Principal)) == 0 {
			c.once(writer, tokens[0], standby.command("security", "token", "add", g.Principal, "FILE"),
				"%s has a valid token at %s, and none at %s", g.Principal, writer.Name, standby.Name)
		}
	}
}

// extraAccess leaves out the grants that reach no linked table.
func (c *comparison) extraAccess(writer, standby *holder) {
	for _, g := range standby.Grants {
		reaches, extra := false, false
		for table, copied := range c.tables {
			if g.Role != access.LinkPeer && (g.Table == "" || g.Covers(copied)) {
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

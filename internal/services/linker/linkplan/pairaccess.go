package linkplan

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/quote"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
)

// The standby's grants and tokens become the owner's. That must lock nobody out, and bring no revoked token back.

// command returns a command line for the cluster.
func (s *site) command(args ...string) string {
	line := "pegasus"
	for _, arg := range args {
		line += " " + quote.Word(arg)
	}
	return line + " " + linkverdict.MetaFlag(s.cluster.Meta)
}

func (p *pairPlan) checkModes(ctx context.Context) error {
	here, hereErr := p.here.control.WhoAmI(ctx)
	far, err := p.far.control.WhoAmI(ctx)
	if err = cmp.Or(hereErr, err); err != nil || here.Mode == far.Mode {
		return err
	}
	p.out.fail("", "security.mode is %s here and %s at %s, so the pair's grants would protect the rows at only one: give both the same mode",
		here.Mode, far.Mode, p.part.Remote)
	return nil
}

func (p *pairPlan) checkAccess(ctx context.Context, owner, standby *site) error {
	wanted, ownerErr := owner.control.Policy(ctx)
	have, err := standby.control.Policy(ctx)
	if err = cmp.Or(ownerErr, err); err != nil {
		return fmt.Errorf("compare the grants of both clusters, which needs an admin's context for each: %w", err)
	}
	for _, g := range pairing.SharedPolicy(p.part, have).Grants {
		if slices.Contains(wanted.Grants, g) || standby.pair.Begun() && standby.pair.SharesGrant(g) {
			continue
		}
		change := func(s *site, verb string) string {
			if g.Table == "" {
				return s.command("security", verb, g.Principal, "--role", string(g.Role))
			}
			return s.command("security", verb, g.Principal, "--role", string(g.Role), "--table", g.Table)
		}
		p.out.fail("", "only %s has the grant of %s, which the pair would remove. To keep it: %s; otherwise: %s",
			standby.cluster.Name, g, change(owner, "grant"), change(standby, "revoke"))
	}
	if !standby.pair.Begun() {
		p.checkEnded(owner, wanted, standby, have)
		p.checkEnded(standby, have, owner, wanted)
		p.copyTokens(owner, wanted, standby, have)
		p.listGrants(wanted, standby, have)
	}
	return nil
}

// listGrants shows the access that the standby will begin to allow. A grant leaves no record of its revocation.
func (p *pairPlan) listGrants(wanted access.Policy, standby *site, have access.Policy) {
	var added []string
	for _, g := range pairing.SharedPolicy(p.part, wanted).Grants {
		if !slices.Contains(have.Grants, g) {
			added = append(added, g.String())
		}
	}
	if len(added) > 0 {
		p.out.note("", "%s gets these grants; if you have revoked one there, first revoke it at the writer too: %s", standby.cluster.Name, strings.Join(added, "; "))
	}
}

func hasToken(policy access.Policy, t access.Token, is func(access.Token) bool) bool {
	return slices.ContainsFunc(policy.Tokens, func(o access.Token) bool { return o.ID() == t.ID() && is(o) })
}

func valid(t access.Token) bool { return t.ValidAt(time.Now()) }

// ended reports whether a policy has revoked a token, or has it as an expired one.
func ended(policy access.Policy, t access.Token) bool {
	known := slices.Contains(policy.RevokedTokens, t.ID()) || hasToken(policy, t, func(access.Token) bool { return true })
	return known && !hasToken(policy, t, valid)
}

// checkEnded refuses the tokens that have ended at one cluster, and work at the other.
func (p *pairPlan) checkEnded(s *site, policy access.Policy, other *site, others access.Policy) {
	for _, t := range pairing.SharedPolicy(p.part, others).Tokens {
		if valid(t) && ended(policy, t) {
			p.out.fail("", "token %s of %s is revoked or expired at %s, and the pair would make it valid there: %s",
				t.ID(), t.Principal, s.cluster.Name, other.command("security", "token", "revoke", t.ID()))
		}
	}
}

// copyTokens plans to give the owner the hashes of the standby's other tokens.
func (p *pairPlan) copyTokens(owner *site, wanted access.Policy, standby *site, have access.Policy) {
	for _, t := range pairing.SharedPolicy(p.part, have).Tokens {
		why := ""
		switch {
		case !valid(t) || ended(wanted, t) || hasToken(wanted, t, func(o access.Token) bool { return o.Principal == t.Principal }):
			continue
		case hasToken(wanted, t, valid):
			why = "it belongs to another principal there"
		case slices.ContainsFunc(wanted.Grants, func(g access.Grant) bool { return g.Role == access.LinkPeer && g.Principal == t.Principal }):
			why = "that principal is a link peer there"
		case owner.pair != nil && owner.pair.Refusal != "":
			why = owner.pair.Refusal
		default:
			p.out.tokens, p.out.tokensTo = append(p.out.tokens, t), owner
			p.out.Changes = append(p.out.Changes, Change{LinkChange: admin.LinkChange{
				Kind: "token", Name: t.ID(), Action: "add",
				What: fmt.Sprintf("of %s at %s: it gets that principal's roles at %s too", t.Principal, standby.cluster.Name, owner.cluster.Name),
			}})
			continue
		}
		p.out.fail("", "the pair would remove token %s of %s, which cannot be copied to %s (%s). Replace it if it is in use, and then: %s",
			t.ID(), t.Principal, owner.cluster.Name, why, standby.command("security", "token", "revoke", t.ID()))
	}
}

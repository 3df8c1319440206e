package readiness

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
)

type withPolicy struct {
	Control
	policy access.Policy
	events []admin.Event
}

func (c withPolicy) Policy(context.Context) (access.Policy, error) { return c.policy, nil }

func (withPolicy) WhoAmI(context.Context) (admin.Caller, error) {
	return admin.Caller{Mode: "off"}, nil
}

func (withPolicy) Info(context.Context) (admin.Info, error) {
	return admin.Info{ClusterVersion: metaapi.Version3}, nil
}

func (c withPolicy) Events(context.Context, admin.EventQuery) (admin.EventList, error) {
	return admin.EventList{Events: c.events}, nil
}

func TestTokenRotatedBelowVersion4(t *testing.T) {
	const day = 24 * 3600
	early, late := admin.Event{Time: time.Unix(0, 0)}, admin.Event{Time: time.Unix(99*day, 0)}
	for name, c := range map[string]struct {
		created     int64 // the writer's token
		event       admin.Event
		differences int
		unknown     bool
	}{
		"the log has the revocation": {30 * day, admin.Event{Time: late.Time, Kind: "security", What: "revoked: token 01 of ann"}, 1, false},
		"the log has none":           {30 * day, early, 0, false},
		"the log is too short":       {30 * day, late, 0, true},
		"issued together":            {day + 60, late, 0, false},
	} {
		at := func(id string, created int64) *site {
			return &site{Site: Site{Name: id, Control: withPolicy{events: []admin.Event{c.event}, policy: access.Policy{
				Grants: []access.Grant{{Principal: "ann", Role: access.Admin}}, Tokens: []access.Token{{SHA256: id, Principal: "ann", CreatedUnix: created}},
			}}}}
		}
		compared := comparison{direction: &direction{at("02", c.created), at("01", day), map[string]string{"t": "t"}}, told: map[string]bool{}}
		if err := compared.grants(t.Context()); (err != nil) != c.unknown || len(compared.found) != c.differences {
			t.Errorf("%s: %v, %v", name, compared.found, err)
		}
	}
}

func TestAccessIsComparedBothWays(t *testing.T) {
	read := func(table string) []access.Grant {
		return []access.Grant{{Principal: "ann", Role: access.Read, Table: table}}
	}
	other, cert := []access.Token{{SHA256: "02", Principal: "ann"}}, []access.Certificate{{Serial: "ab", Principal: "ann"}}
	for name, c := range map[string]struct {
		plant func(w, s *access.Policy)
		fix   string
	}{
		"equal":                              {func(_, _ *access.Policy) {}, ""},
		"a token of its own at each":         {func(w, _ *access.Policy) { w.Tokens = other }, ""},
		"a grant on an unlinked table":       {func(_, s *access.Policy) { s.Grants = append(s.Grants, read("local")...) }, ""},
		"grant missing":                      {func(_, s *access.Policy) { s.Grants = nil }, "grant ann --role read --table copy @s"},
		"grant revoked":                      {func(w, _ *access.Policy) { w.Grants = nil }, "revoke ann --role read --table copy @s"},
		"admin revoked":                      {func(_, s *access.Policy) { s.Grants[0].Role, s.Grants[0].Table = access.Admin, "" }, "revoke ann --role admin @s"},
		"token missing":                      {func(_, s *access.Policy) { s.Tokens = nil }, "token add ann FILE @s"},
		"token revoked, without a record":    {func(w, _ *access.Policy) { w.Tokens = nil }, "token revoke 01 @s"},
		"token rotated":                      {func(w, _ *access.Policy) { w.Tokens, w.RevokedTokens = other, []string{"01"} }, "token revoke 01 @s"},
		"token revoked at the standby":       {func(_, s *access.Policy) { s.Tokens, s.RevokedTokens = nil, []string{"01"} }, "token revoke 01 @w"},
		"token expired":                      {func(w, _ *access.Policy) { w.Tokens[0].ExpiresUnix = 1; w.Tokens = append(w.Tokens, other...) }, "token revoke 01 @s"},
		"certificate revoked":                {func(w, _ *access.Policy) { w.Revoked = cert }, "revoke ann --serial ab @s"},
		"certificate revoked at the standby": {func(_, s *access.Policy) { s.Revoked = cert }, "revoke ann --serial ab @w"},
	} {
		w := access.Policy{Grants: read("t"), Tokens: []access.Token{{SHA256: "01", Principal: "ann"}}}
		s := access.Policy{Grants: read("copy"), Tokens: slices.Clone(w.Tokens)}
		c.plant(&w, &s)
		at := func(name string, p access.Policy) *site {
			return &site{Site: Site{Name: name, Flag: "@" + name, Control: withPolicy{policy: p}}}
		}
		compared := comparison{direction: &direction{at("w", w), at("s", s), map[string]string{"t": "copy"}}, told: map[string]bool{}}
		err := compared.grants(t.Context())
		var fixes []string
		for _, d := range compared.found {
			fixes = append(fixes, strings.TrimPrefix(d.Fix, "pegasus security "))
		}
		if got := strings.Join(fixes, "; "); err != nil || got != c.fix {
			t.Errorf("%s: %q, %v; want %q", name, got, err, c.fix)
		}
	}
}

package readiness

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/security/access"
)

type withPolicy struct {
	Control
	policy access.Policy
}

func (c withPolicy) Policy(context.Context) (access.Policy, error) { return c.policy, nil }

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

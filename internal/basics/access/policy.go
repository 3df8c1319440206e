// Package access defines who may do what: roles, grants and tokens. The control plane stores a
// Policy, and every node decides by a Snapshot of it. The package does no I/O.
package access

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Role is a set of permissions. docs/security.md lists what each allows.
type Role string

// The roles. Read, Write and Backup are granted on tables, and LinkPeer for a remote cluster.
const (
	Read     Role = "read"
	Write    Role = "write"
	Backup   Role = "backup"
	LinkPeer Role = "link-peer"
	Monitor  Role = "monitor"
	Admin    Role = "admin"
)

// Roles lists all roles.
var Roles = []Role{Read, Write, Backup, LinkPeer, Monitor, Admin}

// OnTables reports whether the role is granted per table.
func (r Role) OnTables() bool { return r == Read || r == Write || r == Backup }

// AllTables is the Grant.Table that covers every table.
const AllTables = "*"

// Grant gives a principal a role.
type Grant struct {
	// Principal is a certificate's common name, a token's owner, or a Kerberos principal. A network
	// in CIDR notation stands for the callers from there that present no credentials.
	Principal string `json:"principal"`
	Role      Role   `json:"role"`
	Table     string `json:"table,omitempty"`   // a name, or a prefix followed by *
	Cluster   string `json:"cluster,omitempty"` // the remote cluster of a link peer
}

// String describes the grant, as in "read on orders to alice".
func (g Grant) String() string {
	switch {
	case g.Table != "":
		return fmt.Sprintf("%s on %s to %s", g.Role, g.Table, g.Principal)
	case g.Cluster != "":
		return fmt.Sprintf("%s for cluster %s to %s", g.Role, g.Cluster, g.Principal)
	}
	return fmt.Sprintf("%s to %s", g.Role, g.Principal)
}

// Covers reports whether the grant applies to a table name. Only AllTables covers AllTables.
func (g Grant) Covers(table string) bool {
	if prefix, wild := strings.CutSuffix(g.Table, "*"); wild {
		return strings.HasPrefix(table, prefix)
	}
	return g.Table != "" && g.Table == table
}

var tablePattern = regexp.MustCompile(`^([0-9A-Za-z_.:]{1,256}\*?|\*)$`)

// Check says what is wrong with a grant.
func (g Grant) Check() error {
	switch {
	case !slices.Contains(Roles, g.Role):
		return fmt.Errorf("there is no role %q: use one of %v", g.Role, Roles)
	case g.Role.OnTables() && !tablePattern.MatchString(g.Table):
		return fmt.Errorf("role %s needs a table: a name, a prefix followed by *, or * for all (got %q)", g.Role, g.Table)
	case !g.Role.OnTables() && g.Table != "":
		return fmt.Errorf("role %s is not granted per table: leave the table out", g.Role)
	case g.Role == LinkPeer && !printable(g.Cluster):
		return fmt.Errorf("role %s needs the remote cluster's name in the links file", g.Role)
	case g.Role != LinkPeer && g.Cluster != "":
		return fmt.Errorf("role %s is not granted per cluster: leave the cluster out", g.Role)
	}
	return CheckPrincipal(g.Principal)
}

// CheckPrincipal refuses names that nobody can have, and networks that are probably mistyped.
func CheckPrincipal(name string) error {
	if !printable(name) || strings.Contains(name, "*") {
		return fmt.Errorf("principal %.80q: want 1 to 256 printable characters, without * or surrounding spaces", name)
	}
	if LooksLikeToken(name) {
		return errors.New("the principal looks like a token: give the name of the token's owner")
	}
	host, _, _ := strings.Cut(name, "/")
	addr, err := netip.ParseAddr(host)
	if err != nil {
		return nil
	}
	if network, err := netip.ParsePrefix(name); err != nil {
		return fmt.Errorf("principal %q: write a network in CIDR notation, such as %s/%d", name, addr, addr.BitLen())
	} else if network.Masked().String() != name {
		return fmt.Errorf("principal %q: write %s for the network, or %s/%d for the host",
			name, network.Masked(), addr, addr.BitLen())
	}
	return nil
}

// IsNetwork reports whether a principal is a source network.
func IsNetwork(principal string) bool {
	_, err := netip.ParsePrefix(principal)
	return err == nil
}

func printable(s string) bool {
	return s != "" && len(s) <= 256 && utf8.ValidString(s) && s == strings.TrimSpace(s) &&
		!strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) })
}

// Policy is the stored grants and tokens. A value is never changed.
type Policy struct {
	// Revision grows with each change.
	Revision int64         `json:"revision"`
	Grants   []Grant       `json:"grants"`
	Tokens   []Token       `json:"tokens"`
	Revoked  []Certificate `json:"revoked_certificates,omitempty"`
	// RevokedTokens has the ids of the latest revoked tokens, for a comparison with linked clusters.
	RevokedTokens []string `json:"revoked_tokens,omitempty"`
}

// Change is an atomic edit of a Policy. Repeating it changes nothing.
type Change struct {
	Grant        []Grant  `json:"grant,omitempty"`
	Revoke       []Grant  `json:"revoke,omitempty"`
	AddTokens    []Token  `json:"add_tokens,omitempty"`
	RevokeTokens []string `json:"revoke_tokens,omitempty"` // ids
	// Principals that lose all grants and tokens, also at the other cluster of a pair. Releases without pairs lack this field.
	RevokePrincipals []string `json:"revoke_principals,omitempty"`
	// Certificates that are refused from now on, for good.
	RevokeCertificates []Certificate `json:"revoke_certificates,omitempty"`
	// Names to remove from the allowed users of all tables, also dropped ones.
	Unlist []string `json:"unlist,omitempty"`
}

// MaxPolicyBytes bounds the JSON of a policy, which is one row and is sent to every node.
const MaxPolicyBytes = 512 << 10

// Apply returns the policy after a change, with the same revision.
func (p Policy) Apply(c Change) (Policy, error) {
	var errs []error
	for _, g := range c.Grant {
		errs = append(errs, g.Check())
	}
	next := Policy{Revision: p.Revision, Tokens: append([]Token{}, p.Tokens...)}
	for _, t := range c.AddTokens {
		errs = append(errs, t.check())
		i := slices.IndexFunc(next.Tokens, func(o Token) bool { return o.ID() == t.ID() })
		if i < 0 {
			next.Tokens = append(next.Tokens, t)
		} else if owner := next.Tokens[i].Principal; owner != t.Principal {
			errs = append(errs, fmt.Errorf("token %s already belongs to %s: create another one", t.ID(), owner))
		}
	}
	next.Revoked = slices.Clone(p.Revoked)
	for _, cert := range c.RevokeCertificates {
		errs = append(errs, cert.check())
		if !slices.ContainsFunc(next.Revoked, func(o Certificate) bool { return o.Serial == cert.Serial }) {
			next.Revoked = append(next.Revoked, cert)
		}
	}
	if len(next.Revoked) > maxRevoked {
		errs = append(errs, fmt.Errorf("at most %d certificates can be revoked: replace the CA of clients instead", maxRevoked))
	}
	if err := errors.Join(errs...); err != nil {
		return p, err
	}
	next.Tokens = slices.DeleteFunc(next.Tokens, func(t Token) bool {
		return slices.Contains(c.RevokeTokens, t.ID()) || slices.Contains(c.RevokePrincipals, t.Principal)
	})
	next.Grants = slices.DeleteFunc(append(append([]Grant{}, p.Grants...), c.Grant...),
		func(g Grant) bool {
			return slices.Contains(c.Revoke, g) || slices.Contains(c.RevokePrincipals, g.Principal)
		})
	slices.SortFunc(next.Grants, func(a, b Grant) int {
		return cmp.Or(cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Role, b.Role),
			cmp.Compare(a.Table, b.Table), cmp.Compare(a.Cluster, b.Cluster))
	})
	next.Grants = slices.Compact(next.Grants)
	if data, _ := json.Marshal(next); len(data) > MaxPolicyBytes && len(c.Grant)+len(c.AddTokens) > 0 {
		return p, fmt.Errorf("grants and tokens would take %d KiB, and the limit is %d KiB: "+
			"revoke expired tokens, or grant on table prefixes", len(data)>>10, MaxPolicyBytes>>10)
	}
	return next, nil
}

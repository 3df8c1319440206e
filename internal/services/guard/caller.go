package guard

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/audit"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// How a caller was identified.
const (
	viaNone        = "none"
	viaNode        = "node"
	viaCluster     = "cluster" // a node of a linked cluster
	viaCertificate = "certificate"
	viaToken       = "token"
	viaKerberos    = "kerberos"
)

// credentials are what a connection or request has presented.
type credentials struct {
	from     string
	addr     netip.Addr
	tls      *tls.ConnectionState
	token    string // its hash
	tokenID  string // also of a revoked one
	kerberos string // the verified principal
}

func credentialsOf(remote string, state *tls.ConnectionState) credentials {
	from, _ := netip.ParseAddrPort(remote) // an invalid address is in no network
	return credentials{from: remote, addr: from.Addr().Unmap().WithZone(""), tls: state}
}

func (c *credentials) setToken(secret string) {
	c.token, c.tokenID = "", ""
	if secret != "" {
		c.token = access.Hash(secret)
	}
	if access.IsSecret(secret) { // the hash of any other text might be guessed
		c.tokenID = access.Token{SHA256: c.token}.ID()
	}
}

// caller is what credentials amount to in one state.
type caller struct {
	credentials
	principal, via string
	serial         string                // of a client certificate
	chains         [][]*x509.Certificate // of a node
	grants         []access.Grant
	admin          bool
	expires        time.Time // zero = never
	problem        error     // why the credentials are not accepted
}

// identify verifies credentials. A node's certificate comes first, because nodes also send the
// export token. Credentials that fail never fall back to the grants of their network.
func (s *state) identify(presented credentials, now time.Time) *caller {
	c := &caller{credentials: presented, via: viaNone}
	var chain []*x509.Certificate
	if c.tls != nil {
		chain = c.tls.PeerCertificates
	}
	switch {
	case len(chain) > 0 && s.verify(c, chain, s.nodeCAs, now) == nil:
		c.via, c.admin = viaNode, true
		return c
	case c.kerberos != "":
		c.principal, c.via = c.kerberos, viaKerberos
	case c.token != "":
		c.via, c.problem = viaToken, s.checkToken(c, now)
	case len(chain) > 0:
		s.checkCertificate(c, chain, now)
	default:
		for _, g := range s.networks {
			if g.network.Contains(c.addr) {
				c.grants = append(c.grants, g.Grant)
			}
		}
	}
	if c.via != viaNone && c.via != viaCluster && c.problem == nil {
		c.grants = s.grants[c.principal]
	}
	c.admin = c.admin || c.has(access.Admin)
	return c
}

// checkCertificate identifies a client, or else a node of a linked cluster. In that order, no stored
// CA can lock out an admin.
func (s *state) checkCertificate(c *caller, chain []*x509.Certificate, now time.Time) {
	c.via, c.problem = viaCertificate, s.verify(c, chain, s.clientCAs, now)
	if c.problem != nil {
		s.checkLinkedNode(c, chain, now)
	}
	if c.serial = access.Serial(chain[0].SerialNumber); c.problem == nil && s.revoked[c.serial] {
		c.problem = fmt.Errorf("%w: certificate %s of %s is revoked: pegasus security cert issues another", errUnauthenticated, c.serial, c.principal)
	}
	if c.problem == nil && c.via == viaCertificate {
		s.issuers.note(c.principal, c.chains[0][len(c.chains[0])-1])
	}
	c.chains, c.admin = nil, c.problem == nil && c.via == viaCertificate && slices.Contains(s.cfg.Security.Admins, c.principal)
}

// checkLinkedNode keeps G5.
func (s *state) checkLinkedNode(c *caller, chain []*x509.Certificate, now time.Time) {
	for _, remote := range slices.Sorted(maps.Keys(s.remoteCAs)) {
		if s.verify(c, chain, s.remoteCAs[remote], now) == nil {
			c.via = viaCluster
			c.problem = nil
			c.principal = "cluster " + remote
			c.grants = append(c.grants, access.Grant{Principal: c.principal, Role: access.LinkPeer, Cluster: remote})
		}
	}
	switch {
	case c.problem == nil || pki.Kind(chain[0]) != "node":
	case s.snapshot == nil:
		c.problem = errNoSnapshot
	default:
		c.problem = fmt.Errorf("%w; for a node of another cluster, pegasus site pair stores its CA here", c.problem)
	}
}

// verify gives the caller the principal and expiry of a chain that leads to one of the roots.
func (s *state) verify(c *caller, chain []*x509.Certificate, roots *x509.CertPool, now time.Time) error {
	leaf := chain[0]
	if roots == nil { // which would mean the system's
		return fmt.Errorf("%w: this node has no tls.client_ca_file, so it accepts no client certificate", errUnauthenticated)
	}
	chains, err := s.verifier.VerifyClient(chain, roots, now)
	if err != nil {
		return fmt.Errorf("%w: the certificate of %.64q is not accepted (%v): pegasus security cert issues one from this cluster's client CA",
			errUnauthenticated, leaf.Subject.CommonName, err)
	}
	c.principal, c.chains = leaf.Subject.CommonName, chains
	c.expires = slices.MinFunc(chains[0], func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }).NotAfter
	return nil
}

func (s *state) checkToken(c *caller, now time.Time) error {
	t, known := s.tokens[c.token]
	switch {
	case c.tls == nil:
		return fmt.Errorf("%w: a token is accepted only over TLS; this one was sent in plaintext, so revoke it", errUnauthenticated)
	case s.snapshot == nil:
		return errNoSnapshot
	case !known:
		return fmt.Errorf("%w: the token is revoked, or not one of cluster %s: see pegasus security token create, and token add",
			errUnauthenticated, s.cfg.Cluster.Name)
	}
	c.principal = t.Principal
	if t.ExpiresUnix == 0 {
		return nil
	}
	if c.expires = time.Unix(t.ExpiresUnix, 0); now.After(c.expires) {
		return fmt.Errorf("%w: token %s of %s expired at %s: create another one",
			errUnauthenticated, t.ID(), t.Principal, c.expires.UTC().Format(time.RFC3339))
	}
	return nil
}

// outdated reports whether the caller must be identified again although the state is the same.
func (c *caller) outdated() bool {
	return c.problem == nil && !c.expires.IsZero() && time.Until(c.expires) < 0
}

// hasRole reports whether a caller may do anything at all.
func (s *state) hasRole(c *caller) bool {
	return c.problem == nil && (c.admin || s.snapshot != nil && anyRole(&request{state: s, caller: c}) == nil)
}

func (c *caller) has(roles ...access.Role) bool {
	return slices.ContainsFunc(c.grants, func(g access.Grant) bool { return slices.Contains(roles, g.Role) })
}

func (c *caller) name() string {
	if c.via == viaNone {
		return "the anonymous caller from " + c.addr.String()
	}
	return c.principal
}

// listed reports whether the caller is among a table's allowed users.
func (c *caller) listed(users []string, realm string) bool {
	if c.principal == "" || c.principal == access.Nobody || c.via == viaCluster {
		return false
	}
	if c.via == viaKerberos && slices.Contains(users, access.ShortName(c.principal, realm)) {
		return true
	}
	return slices.Contains(users, c.principal)
}

func (c *caller) entry(listener, action string) audit.Entry {
	return audit.Entry{Listener: listener, Who: c.principal, Via: c.via, Token: c.tokenID, Serial: c.serial, From: c.from, TLS: c.tls != nil, Action: action}
}

// Trusts implements rpc.Gate.
func (g *Guard) Trusts(remote net.Addr, conn *tls.ConnectionState) bool {
	s := g.state.Load()
	return s.trusts(s.identify(credentialsOf(remote.String(), conn), time.Now()))
}

// trusts reports whether a connection is free of the bounds of rpc.R6. Only enforce bounds those
// without a role, and tls.required those in plaintext.
func (s *state) trusts(c *caller) bool {
	return s.allowsTransport(&c.credentials) && (s.mode() != config.ModeEnforce || s.hasRole(c))
}

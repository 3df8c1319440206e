// Package guard is the one authorization point of a node's meta and data listeners. It wraps their
// handlers, identifies the caller, applies the rule of the RPC or route, and writes the audit log.
//
//	connection -> credentials -> caller -> rule -> decide -> handler
//
// (guard.G1) A request without a rule is refused, also for an admin. rpcRules and routeRules are
// the only source of permission.
//
// (guard.G2) Every request is judged by the current state, not by that at the time of its
// connection. A revoked token, grant or certificate, an expiry and a removed CA take effect on open
// connections and open scans.
//
// (guard.G3) Nothing is forwarded on a caller's behalf. A member that does not lead redirects, and
// the leader judges the request again.
//
// (guard.G4) A node's certificate and those of security.admins need no snapshot. Every other caller
// is told to retry until the node has one.
//
// (guard.G5) A certificate from the stored CA of a remote cluster has the role link-peer for that
// cluster, and nothing else. That cluster chooses the name in it, so the name counts for nothing.
// The role ends with the last link and the pair.
package guard

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/audit"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/services/kerberos"
)

// Options of a Guard. Record and Denied are required.
type Options struct {
	// Record writes to the audit log, and Denied counts a denial. Neither may block.
	Record func(audit.Entry)
	Denied func(listener, result string)
	// Kerberos accepts Apache Pegasus clients; nil if there is no keytab.
	Kerberos *kerberos.Acceptor
	// Control is this node's member of the control plane; nil without the meta role.
	Control Control
}

// Control is what rules need from the control plane.
type Control interface {
	Leading() bool
	Jobs() *job.Board
	// Forward redirects a request to the leader.
	Forward(http.ResponseWriter, *http.Request)
}

// Guard authorizes requests. It is safe for concurrent use.
type Guard struct {
	opts  Options
	state atomic.Pointer[state]
	mu    sync.Mutex // orders updates of state
}

// state is everything that decisions depend on. A published value is never changed.
type state struct {
	cfg       config.Server
	plaintext []netip.Prefix
	nodeCAs   *x509.CertPool // nil without TLS
	clientCAs *x509.CertPool // nil without tls.client_ca_file
	verifier  *pki.Verifier
	issuers   *issuers // shared by all states

	snapshot  *access.Snapshot // nil until the control plane has answered
	grants    map[string][]access.Grant
	networks  []networkGrant
	tokens    map[string]access.Token // by hash
	revoked   map[string]bool         // serial numbers of certificates
	tableIDs  map[string]int32
	remoteCAs map[string]*x509.CertPool // by the remote cluster's name
}

type networkGrant struct {
	network netip.Prefix
	access.Grant
}

// New returns a guard for a valid configuration.
func New(cfg config.Server, opts Options) *Guard {
	g := &Guard{opts: opts}
	g.state.Store(&state{verifier: new(pki.Verifier), issuers: &issuers{of: map[string][]*x509.Certificate{}}})
	g.SetConfig(cfg)
	return g
}

func (g *Guard) update(change func(*state)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	next := *g.state.Load()
	change(&next)
	g.state.Store(&next)
}

// SetConfig applies a valid configuration.
func (g *Guard) SetConfig(cfg config.Server) {
	g.update(func(s *state) {
		s.cfg, s.plaintext = cfg, nil
		for _, network := range cfg.TLS.PlaintextNetworks {
			s.plaintext = append(s.plaintext, netip.MustParsePrefix(network))
		}
	})
}

// SetAuthorities applies the CAs of nodes and clients. A nil pool vouches for nobody.
func (g *Guard) SetAuthorities(nodes, clients *x509.CertPool) {
	if s := g.state.Load(); s.nodeCAs != nodes || s.clientCAs != clients {
		g.update(func(s *state) { s.nodeCAs, s.clientCAs = nodes, clients })
	}
}

// SetSnapshot applies the control plane's grants, tokens, tables and links.
func (g *Guard) SetSnapshot(snapshot *access.Snapshot) {
	g.update(func(s *state) {
		s.snapshot, s.networks = snapshot, nil
		s.grants = map[string][]access.Grant{}
		s.tokens = map[string]access.Token{}
		s.tableIDs = map[string]int32{}
		for _, grant := range snapshot.Policy.Grants {
			if network, err := netip.ParsePrefix(grant.Principal); err == nil {
				s.networks = append(s.networks, networkGrant{network, grant})
			} else {
				s.grants[grant.Principal] = append(s.grants[grant.Principal], grant)
			}
		}
		for _, t := range snapshot.Policy.Tokens {
			s.tokens[t.SHA256] = t
		}
		s.remoteCAs = map[string]*x509.CertPool{}
		for remote, text := range snapshot.NodeCAs {
			cas, _ := pki.ParseCAs(remote, text) // unreadable ones vouch for nobody
			s.remoteCAs[remote] = cas.Pool()
		}
		s.revoked = map[string]bool{}
		for _, c := range snapshot.Policy.Revoked {
			s.revoked[c.Serial] = true
		}
		for id, t := range snapshot.Tables {
			s.tableIDs[t.Name] = id
		}
	})
}

// Snapshot returns the one in effect, or nil.
func (g *Guard) Snapshot() *access.Snapshot { return g.state.Load().snapshot }

// Config returns the configuration in effect, without locking. The caller must not change it.
func (g *Guard) Config() *config.Server { return &g.state.Load().cfg }

func (s *state) mode() string { return s.cfg.Security.Mode }

func (s *state) allowsTransport(c *credentials) bool {
	return c.tls != nil || !s.cfg.TLS.Required ||
		slices.ContainsFunc(s.plaintext, func(p netip.Prefix) bool { return p.Contains(c.addr) })
}

// The kinds of refusal. Any other error of a rule means that the caller lacks a role.
var (
	errUnauthenticated = errors.New("not authenticated")
	errNoRule          = errors.New("no such request")
	// These three ask the caller to retry, and are no denials.
	errNoSnapshot   = errors.New("this node has not received its grants from the control plane yet")
	errUnknownTable = errors.New("this node does not know the table")
	errNotLeading   = errors.New("this member does not lead the control plane")
)

func isRetry(err error) bool {
	return errors.Is(err, errNoSnapshot) || errors.Is(err, errUnknownTable) || errors.Is(err, errNotLeading)
}

// verdict is the outcome of decide. Both errors are nil for a request that its caller may make.
type verdict struct {
	refused   error // the request must not be served
	tolerated error // it is served only because of the mode
}

// decide judges one request. Every request of both listeners passes through here.
func decide(q *request, r rule) verdict {
	s := q.state
	switch {
	case r.public:
		return verdict{}
	case !s.allowsTransport(&q.caller.credentials):
		return verdict{refused: fmt.Errorf("%w: this node requires TLS (tls.required): %s",
			errUnauthenticated, q.remedy("list the network of an Apache Pegasus client in tls.plaintext_networks"))}
	}
	var v verdict
	if s.mode() != config.ModeOff {
		v.tolerated = authorize(q, r)
	}
	if s.mode() == config.ModeEnforce && v.tolerated != nil {
		return verdict{refused: v.tolerated}
	}
	if r.names == nil {
		return v
	}
	used := r.names(q)
	if v.refused = used.check(&s.cfg, s.mode() == config.ModeEnforce); v.refused == nil && v.tolerated == nil && s.mode() == config.ModeLog {
		v.tolerated = used.check(&s.cfg, true)
	}
	return v
}

// remedy says how to connect. The client protocol is also that of Apache Pegasus clients.
func (q *request) remedy(forApache string) string {
	const general = "give the CA and a token or client certificate, as pegasus context set does"
	if q.http != nil {
		return general
	}
	return general + ", or " + forApache
}

func authorize(q *request, r rule) error {
	c := q.caller
	switch {
	case c.problem != nil && r.formerPeers && q.fromFormerPeer():
		return nil
	case c.problem != nil:
		return c.problem
	case !c.admin && q.state.snapshot == nil:
		return errNoSnapshot
	case c.via == viaNone && len(c.grants) == 0 && !r.anonymous:
		return fmt.Errorf("%w: %s", errUnauthenticated, q.remedy("let an Apache Pegasus client use Kerberos, or grant its network a role"))
	case r.allow == nil:
		return errNoRule
	case c.admin:
		return nil
	}
	return r.allow(q)
}

// audit records a verdict that is no plain permission.
func (g *Guard) audit(listener string, v verdict, entry func() audit.Entry) {
	result, reason := audit.Denied, v.refused
	if reason == nil {
		result, reason = audit.WouldDeny, v.tolerated
	}
	if reason == nil || isRetry(reason) {
		return
	}
	g.opts.Denied(listener, result)
	e := entry()
	e.Result, e.Detail = result, reason.Error()
	g.opts.Record(e)
}

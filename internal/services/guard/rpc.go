package guard

import (
	"errors"
	"reflect"
	"time"

	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/audit"
	"github.com/pegasuskv/pegasus/internal/services/kerberos"
)

// RPC guards the handler of a listener.
func (g *Guard) RPC(listener string, next rpc.Handler) rpc.Handler {
	return &rpcGuard{g, listener, next}
}

type rpcGuard struct {
	*Guard
	listener string
	next     rpc.Handler
}

// session is a connection's rpc.Conn.Session.
type session struct {
	presented   credentials
	negotiation *kerberos.Negotiation

	// These follow from presented, and hold while state is the current one (G2).
	state   *state
	caller  *caller
	allowed map[int32]rowAccess // by table; only live tables get an entry, unless the caller is an admin
}

// maxRemembered bounds session.allowed.
const maxRemembered = 1024

func (g *rpcGuard) sessionOf(c *rpc.Conn, st *state) *session {
	s, _ := c.Session.(*session)
	if s == nil {
		s = &session{presented: credentialsOf(c.RemoteAddr().String(), c.TLS())}
		c.Session = s
	}
	if s.state != st || s.caller.outdated() {
		s.identify(c, st)
	}
	return s
}

func (s *session) identify(c *rpc.Conn, st *state) {
	s.state = st
	s.caller = st.identify(s.presented, time.Now())
	s.allowed = map[int32]rowAccess{}
	c.Identify(s.caller.principal)
}

// Serve implements rpc.Handler.
func (g *rpcGuard) Serve(c *rpc.Conn, req *wire.Request) {
	s := g.sessionOf(c, g.state.Load())
	r := rpcRules[req.Name]
	switch {
	case r.rows != 0 && s.allowed[req.AppID]&r.rows == r.rows:
		g.next.Serve(c, req)
	case req.Name == wire.RPCAuthenticate, req.Name == wire.RPCNegotiation:
		g.authenticate(c, req, s)
	default:
		g.judge(c, req, s, r)
	}
}

func (g *rpcGuard) judge(c *rpc.Conn, req *wire.Request, s *session, r rpcRule) {
	q := &request{state: s.state, caller: s.caller, control: g.opts.Control, rpc: req}
	v := decide(q, r.rule)
	entry := func() audit.Entry {
		e := s.caller.entry(g.listener, req.Name[:min(len(req.Name), audit.MaxFieldBytes)])
		e.Table = q.table
		if r.rows != 0 && s.state.snapshot != nil {
			e.Table = s.state.snapshot.Tables[req.AppID].Name
		}
		if r.describe != nil {
			e.Request = r.describe(req.Body)
		}
		return e
	}
	g.audit(g.listener, v, entry)
	if s.state.trusts(s.caller) {
		c.Trust()
	} else {
		c.Distrust()
	}
	switch {
	case v.refused != nil && req.Name == wire.RPCClearScanner: // it has no answer
		c.Drop(req)
		return
	case v.refused != nil && codeOf(v.refused) == wire.ErrACLDeny && c.TLS() != nil:
		// Apache Pegasus's clients could not decode the reason, and have no TLS.
		c.Reply(req, wire.ErrACLDeny, &wire.NegotiationMessage{Status: wire.NegotiationAuthFail, Msg: []byte(v.refused.Error())})
		return
	case v.refused != nil:
		c.Reply(req, codeOf(v.refused), nil)
		return
	case r.rows != 0 && v.tolerated == nil && len(s.allowed) < maxRemembered:
		s.allowed[req.AppID] |= r.rows
	case r.audited && (req.Name != wire.RPCCommand || !isReadOnlyCommand(req.Body)):
		g.watch(c, req, entry())
	}
	g.next.Serve(c, req)
}

func codeOf(refusal error) wire.ErrorCode {
	switch {
	case errors.Is(refusal, errUnauthenticated):
		return wire.ErrUnauthenticated
	case errors.Is(refusal, errNoRule):
		return wire.ErrHandlerNotFound
	case errors.Is(refusal, errUnknownTable):
		return wire.ErrObjectNotFound
	case isRetry(refusal):
		return wire.ErrServiceNotActive
	}
	return wire.ErrACLDeny
}

// watch audits the outcome of a change.
func (g *rpcGuard) watch(c *rpc.Conn, req *wire.Request, e audit.Entry) {
	c.Watch(req, func(code wire.ErrorCode, result wire.Message) {
		if body := reflect.Indirect(reflect.ValueOf(result)); code == wire.ErrOK && body.IsValid() {
			if field := body.FieldByName("Err"); field.IsValid() {
				code = wire.ErrorCode(field.String())
			}
		}
		switch code {
		case wire.ErrForwardToOthers: // the leader gets it next
			return
		case wire.ErrOK:
			e.Result = audit.OK
		case wire.ErrTimeout:
			e.Result, e.Detail = audit.Unknown, string(code)
		default:
			e.Result, e.Detail = audit.Failed, string(code)
		}
		g.opts.Record(e)
	})
}

// authenticate answers the two RPCs that change a connection's credentials.
func (g *rpcGuard) authenticate(c *rpc.Conn, req *wire.Request, s *session) {
	in, out := new(wire.NegotiationMessage), wire.NegotiationMessage{Status: wire.NegotiationSucc}
	q := &request{state: s.state, caller: s.caller}
	var v verdict
	switch {
	case wire.DecodeArgs(req.Body, in) != nil:
		c.Reply(req, wire.ErrInvalidData, nil)
		return
	case req.Name == wire.RPCAuthenticate:
		s.presented.setToken(string(in.Msg))
		s.identify(c, s.state)
		q.caller = s.caller
		v = decide(q, rule{allow: anyone})
	case !s.state.allowsTransport(&s.presented):
		v = decide(q, rule{})
	case g.opts.Kerberos == nil:
		out.Status = wire.NegotiationAuthDisable // the client goes on without credentials
	default:
		out, v.refused = g.negotiate(c, s, in)
	}
	g.audit(g.listener, v, func() audit.Entry { return s.caller.entry(g.listener, req.Name) })
	if isRetry(v.refused) {
		c.Reply(req, codeOf(v.refused), nil)
		return
	}
	switch {
	case out.Status == wire.NegotiationAuthFail: // its reason describes the keytab, so it is only audited
	case v.refused != nil:
		out = wire.NegotiationMessage{Status: wire.NegotiationAuthFail, Msg: []byte(v.refused.Error())}
	case s.state.trusts(s.caller):
		c.Trust()
	}
	c.Reply(req, wire.ErrOK, &out)
}

func (g *rpcGuard) negotiate(c *rpc.Conn, s *session, in *wire.NegotiationMessage) (wire.NegotiationMessage, error) {
	if s.negotiation == nil {
		s.negotiation = g.opts.Kerberos.Begin()
	}
	out, principal, err := s.negotiation.Step(in)
	if principal != "" {
		s.presented.kerberos = principal
		s.identify(c, s.state)
	}
	return out, err
}

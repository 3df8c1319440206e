package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/hedge"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/basics/roster"
)

// metas sends requests to the cluster's meta servers. Only the leader serves them; the others
// redirect to it.
type metas struct {
	pool      *pool
	log       *slog.Logger
	secured   bool
	anonymous *http.Client

	roster atomic.Pointer[roster.Roster] // the configured addresses, until followMembers changes them
	older  atomic.Bool                   // findLeader has just met a leader that is too old to list the members
	leader atomic.Pointer[string]        // hint: address of the last server that responded as leader
}

func (m *metas) knownLeader() string {
	if l := m.leader.Load(); l != nil {
		return *l
	}
	return ""
}

// question is a request to the meta servers. One that is passed to ask must be read-only, because
// several servers may receive it.
type question struct {
	rpc    string
	args   wire.Message
	result func() wire.Message // allocates a result for each server
	judge  func(result wire.Message) (code wire.ErrorCode, leader string)

	observed *observedCall // nil unless an Observer wants its attempts
}

// reply is the result of a request to one meta server.
type reply struct {
	addr   string
	result wire.Message
	code   wire.ErrorCode // from the response body; "" without a response
	leader string         // the leader's address, if the response redirects
	err    error          // no response, or a frame error
}

// fromLeader reports whether the reply is final: the leader's response, or a permanent error.
func (r *reply) fromLeader() bool {
	if r.err != nil {
		return ruleOf(codeOf(r.err)).retries == never
	}
	return !notLeading(r.code)
}

// notLeading reports whether code comes from a server that is not the leader, or not yet ready.
// Such a request had no effect.
func notLeading(code wire.ErrorCode) bool {
	switch code {
	case wire.ErrForwardToOthers, wire.ErrServiceNotActive, wire.ErrUnderRecovery:
		return true
	}
	return false
}

// ask queries the meta servers in rounds, until the leader responds or ctx ends.
func (m *metas) ask(ctx context.Context, op string, q *question) (*reply, error) {
	for n := 1; ; n++ {
		r := m.round(ctx, m.order(), q, time.Second<<min(n, 5))
		if r.err == nil && r.fromLeader() {
			m.leader.Store(&r.addr)
			return r, nil
		}
		if r.fromLeader() || ctx.Err() != nil || errors.Is(r.err, ErrClosed) {
			return nil, m.failed(ctx, op, r, n)
		}
		m.log.Debug("the control plane has no leader; retrying", "asked", r.addr, "code", r.code, "error", r.err)
		if retry.Sleep(ctx, pauseForLeader(n+2)) != nil {
			return nil, m.failed(ctx, op, r, n)
		}
	}
}

// failed returns the error for a request that failed after n rounds.
func (m *metas) failed(ctx context.Context, op string, r *reply, n int) error {
	e := &Error{Op: op, Partition: -1, Addr: r.addr, Attempt: n, Code: Code(r.code), Cause: r.err, Outcome: ErrUnavailable}
	if r.err != nil {
		e.Code = codeOf(r.err)
		if e.Outcome = ruleOf(e.Code).outcome; e.Outcome == ErrDenied {
			e.Hint = ruleOf(e.Code).hint
		}
	}
	if errors.Is(r.err, ErrClosed) {
		e.Code, e.Outcome = "", ErrClosed
	}
	if e.Cause == nil && ctx.Err() != nil {
		e.Cause = ctx.Err()
	}
	if _, untrusted := errors.AsType[*tls.CertificateVerificationError](r.err); e.Outcome == ErrUnavailable && !untrusted {
		e.Hint = "check that the meta servers at these addresses are up and have a quorum"
	}
	e.Hint = cmp.Or(pki.Remedy(r.err), e.Hint)
	return e
}

// notFinal is the error of an attempt whose reply does not end the round.
type notFinal struct{ *reply }

func (notFinal) Error() string { return "the leader has not answered" }

// round returns the first final reply of some servers or of those that they name, or else the last reply.
// While one is silent, it keeps querying the others, which may elect a new leader. After patience, it
// abandons the silent servers.
func (m *metas) round(ctx context.Context, addrs []string, q *question, patience time.Duration) *reply {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	r, err := hedge.First(ctx, hedge.List{Addrs: addrs, Repeat: true}, func(ctx context.Context, addr string) (*reply, error) {
		switch r := m.one(ctx, addr, q); {
		case r.fromLeader():
			return r, nil
		case r.leader != "":
			return nil, &hedge.Redirect{To: r.leader, Err: notFinal{r}}
		default:
			return nil, notFinal{r}
		}
	})
	if failures, ok := errors.AsType[hedge.Failures](err); ok {
		last, _ := errors.AsType[notFinal](failures[len(failures)-1].Err)
		for _, f := range failures { // a leader with a rejected certificate explains the redirect to it
			if named, _ := errors.AsType[notFinal](f.Err); f.Addr == last.leader && pki.Remedy(named.err) != "" {
				return named.reply
			}
		}
		return last.reply
	}
	return r
}

// order returns the known leader, followed by the other servers.
func (m *metas) order() []string {
	addrs := m.roster.Load().Addrs
	if leader := m.knownLeader(); leader != "" {
		return slices.Concat([]string{leader}, addrs)
	}
	return addrs
}

// one sends q to one server. ctx must have a deadline.
func (m *metas) one(ctx context.Context, addr string, q *question) *reply {
	r := &reply{addr: addr, result: q.result()}
	x := exchange{request: wire.Request{Name: q.rpc}, args: q.args, result: r.result}
	x.end, _ = ctx.Deadline()
	x.request.TimeoutMS = timeoutMS(time.Until(x.end))
	a := Attempt{Partition: -1, Addr: addr, Began: time.Now()}
	r.err = m.pool.node(addr).Call(ctx, x)
	a.Err = r.err
	if r.err != nil {
		a.Code = codeOf(r.err)
	} else if r.code, r.leader = q.judge(r.result); notLeading(r.code) {
		a.Code = Code(r.code)
	}
	if call := q.observed; call != nil {
		a.Number = int(call.attempts.Add(1))
		call.report(call.ctx, a)
	}
	return r
}

// queryTable fetches the partition locations of a table. The Code is "" if the table is usable.
func (m *metas) queryTable(ctx context.Context, q *wire.QueryCfgRequest) (*wire.QueryCfgResponse, Code, error) {
	r, err := m.ask(ctx, "open_table", tableQuestion(q))
	if err != nil {
		return nil, "", err
	}
	switch r.code {
	case wire.ErrOK:
		return r.result.(*wire.QueryCfgResponse), "", nil
	case "":
		return nil, "", metaError("open_table", q.AppName, r.addr, CodeGarbled, "the response has no error code")
	}
	return nil, Code(r.code), nil
}

func tableQuestion(q *wire.QueryCfgRequest) *question {
	return &question{
		rpc:    wire.RPCQueryCfg,
		args:   q,
		result: func() wire.Message { return new(wire.QueryCfgResponse) },
		judge:  func(result wire.Message) (wire.ErrorCode, string) { return judgeTable(result.(*wire.QueryCfgResponse)) },
	}
}

// judgeTable returns the response's code and any redirect. A server that is not the leader may give
// the leader's address as the primary of the first partition.
func judgeTable(resp *wire.QueryCfgResponse) (code wire.ErrorCode, leader string) {
	if resp.Err == wire.ErrForwardToOthers && len(resp.Partitions) > 0 {
		return resp.Err, resp.Partitions[0].Primary.String()
	}
	return resp.Err, ""
}

// findLeader returns the meta leader's address. It queries a table that cannot exist, which only
// the leader reports as missing.
func (m *metas) findLeader(ctx context.Context) (string, error) {
	r, err := m.ask(ctx, "find_meta_leader", tableQuestion(&wire.QueryCfgRequest{WithCluster: true}))
	if err != nil {
		return "", err
	}
	m.older.Store(r.code == wire.ErrObjectNotFound && r.result.(*wire.QueryCfgResponse).Cluster == nil)
	return r.addr, nil
}

// command sends a change to the meta leader. It never hedges, and retries only if the previous
// attempt certainly had no effect.
func (m *metas) command(ctx context.Context, op string, q *question) (*reply, error) {
	for n := 1; ; n++ {
		addr, err := m.findLeader(ctx)
		if err != nil {
			return nil, err
		}
		r := m.one(ctx, addr, q)
		if r.err == nil && !notLeading(r.code) {
			return r, nil
		}
		if r.err != nil {
			v := decide(codeOf(r.err), once, n, true)
			if !v.again {
				return nil, commandError(op, r, v, n)
			}
		}
		if retry.Sleep(ctx, pauseForLeader(n+2)) != nil {
			return nil, m.failed(ctx, op, r, n)
		}
	}
}

func commandError(op string, r *reply, v verdict, n int) error {
	return &Error{
		Op: op, Partition: -1, Addr: r.addr, Attempt: n, Code: codeOf(r.err),
		Outcome: v.outcome, Unknown: v.unknown, Hint: cmp.Or(pki.Remedy(r.err), v.hint), Cause: r.err,
	}
}

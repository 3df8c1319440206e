package client

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/retry"
)

const (
	// metaPatience is how long one meta server is waited for before the next one is asked as well.
	metaPatience = 250 * time.Millisecond
	// maxForwards bounds the addresses outside of Options.Metas that one round follows.
	maxForwards = 4
)

// metas asks the meta servers of the cluster. Only their leader answers; the others say who that is.
type metas struct {
	pool  *pool
	addrs []string
	spawn func(func(ctx context.Context)) bool
	log   *slog.Logger

	leader atomic.Pointer[string] // address of the one that answered last, a hint
}

func (m *metas) knownLeader() string {
	if l := m.leader.Load(); l != nil {
		return *l
	}
	return ""
}

// question is a request that any meta server may be asked. It must not change anything: several may get it.
type question struct {
	rpc    string
	args   wire.Message
	result func() wire.Message // a new one for each server
	judge  func(result wire.Message) (code wire.ErrorCode, leader string)
}

// reply of one meta server.
type reply struct {
	addr   string
	result wire.Message
	code   wire.ErrorCode // of the answer's body; "" without an answer
	leader string         // where the answer says that the leader is
	err    error          // no answer, or one with a frame error
}

// fromLeader says whether the reply settles the question, for better or worse.
func (r *reply) fromLeader() bool {
	if r.err != nil {
		return ruleOf(codeOf(r.err)).retries == never
	}
	return !notLeading(r.code)
}

// notLeading are the answers of servers that are not, or not yet, the leading one. They have done nothing.
func notLeading(code wire.ErrorCode) bool {
	switch code {
	case wire.ErrForwardToOthers, wire.ErrServiceNotActive, wire.ErrUnderRecovery:
		return true
	}
	return false
}

// ask puts a question to the meta servers, round by round, until the leader answers or ctx ends.
func (m *metas) ask(ctx context.Context, op string, q *question) (*reply, error) {
	for n := 1; ; n++ {
		r := m.round(ctx, q, time.Second<<min(n-1, 5))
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

// failed is the error of a question after n rounds.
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
	return e
}

// round asks one server after the other until one gives the leader's answer, and returns that, or else the last reply. The next server
// is asked at once when one fails or does not lead, and along with it when one is silent for metaPatience. Servers that are still silent
// after patience are given up: by then another one may lead.
func (m *metas) round(ctx context.Context, q *question, patience time.Duration) *reply {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	p := &poll{metas: m, q: q, todo: m.order(), asked: map[string]bool{}, replies: make(chan *reply, len(m.addrs)+maxForwards+1)}
	last := &reply{err: ErrClosed} // stays when the client is closed, so that nobody can be asked
	p.askNext(ctx)
	hedge := time.NewTicker(metaPatience)
	defer hedge.Stop()
	for p.pending > 0 {
		select {
		case r := <-p.replies:
			p.pending--
			if r.fromLeader() {
				return r
			}
			last = r
			p.follow(ctx, r)
			hedge.Reset(metaPatience)
		case <-hedge.C:
			p.askNext(ctx)
		case <-ctx.Done():
			return p.silent(last, ctx.Err())
		}
	}
	return last
}

// order is the known leader, then the others as configured.
func (m *metas) order() []string {
	leader := m.knownLeader()
	if leader == "" {
		return m.addrs
	}
	all := []string{leader}
	for _, a := range m.addrs {
		if a != leader {
			all = append(all, a)
		}
	}
	return all
}

// poll is one round under way. It belongs to the goroutine of round; the goroutines that it starts only send to replies, which has room
// for all of them.
type poll struct {
	*metas
	q        *question
	todo     []string
	asked    map[string]bool
	last     string // the one asked last
	forwards int
	pending  int
	replies  chan *reply
}

// askNext asks the next server that has not been asked, if there is one.
func (p *poll) askNext(ctx context.Context) {
	for len(p.todo) > 0 {
		addr := p.todo[0]
		p.todo = p.todo[1:]
		if p.start(ctx, addr) {
			return
		}
	}
}

// follow asks whom r names as the leader, else the next in the list.
func (p *poll) follow(ctx context.Context, r *reply) {
	if r.leader != "" && p.forwards < maxForwards && p.start(ctx, r.leader) {
		p.forwards++
		return
	}
	p.askNext(ctx)
}

// start asks addr, unless that was done in this round.
func (p *poll) start(ctx context.Context, addr string) bool {
	if p.asked[addr] {
		return false
	}
	p.asked[addr] = true
	ok := p.spawn(func(life context.Context) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(life, cancel)()
		p.replies <- p.one(ctx, addr, p.q)
	})
	if ok {
		p.pending++
		p.last = addr
	}
	return ok
}

// silent is the outcome of a round that was over before every server had answered: what one of them said tells more than that.
func (p *poll) silent(last *reply, err error) *reply {
	if last.addr != "" {
		return last
	}
	return &reply{addr: p.last, err: err}
}

// one asks one server. ctx has a deadline.
func (m *metas) one(ctx context.Context, addr string, q *question) *reply {
	r := &reply{addr: addr, result: q.result()}
	x := exchange{request: wire.Request{Name: q.rpc}, args: q.args, result: r.result}
	x.end, _ = ctx.Deadline() // whoever asks has set one
	x.request.TimeoutMS = timeoutMS(time.Until(x.end))
	r.err = m.pool.node(addr).Call(ctx, x)
	if r.err == nil {
		r.code, r.leader = q.judge(r.result)
	}
	return r
}

// queryTable asks where the partitions of a table are. code is "" for a table that can be used.
func (m *metas) queryTable(ctx context.Context, name string) (*wire.QueryCfgResponse, Code, error) {
	r, err := m.ask(ctx, "open_table", tableQuestion(name))
	if err != nil {
		return nil, "", err
	}
	switch r.code {
	case wire.ErrOK:
		return r.result.(*wire.QueryCfgResponse), "", nil
	case "":
		return nil, "", metaError("open_table", name, r.addr, CodeGarbled, "the response has no error code")
	}
	return nil, Code(r.code), nil
}

func tableQuestion(name string) *question {
	return &question{
		rpc:    wire.RPCQueryCfg,
		args:   &wire.QueryCfgRequest{AppName: name},
		result: func() wire.Message { return new(wire.QueryCfgResponse) },
		judge:  func(result wire.Message) (wire.ErrorCode, string) { return judgeTable(result.(*wire.QueryCfgResponse)) },
	}
}

// judgeTable: a server that does not lead may name the one that does as if it led a partition.
func judgeTable(resp *wire.QueryCfgResponse) (code wire.ErrorCode, leader string) {
	if resp.Err == wire.ErrForwardToOthers && len(resp.Partitions) > 0 {
		return resp.Err, resp.Partitions[0].Primary.String()
	}
	return resp.Err, ""
}

// findLeader returns the address of the leading meta server, by a question about a table that cannot exist: only the leader answers
// that there is none.
func (m *metas) findLeader(ctx context.Context) (string, error) {
	r, err := m.ask(ctx, "find_meta_leader", tableQuestion(""))
	if err != nil {
		return "", err
	}
	return r.addr, nil
}

// command gives a change to the leading meta server: to one server at a time, and again only when it is certain that nothing was done.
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
		Outcome: v.outcome, Unknown: v.unknown, Hint: v.hint, Cause: r.err,
	}
}

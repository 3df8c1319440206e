package meta

import (
	"context"
	"errors"
	"net/http"

	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
	"github.com/pegasuskv/pegasus/internal/basics/serving"
)

var _ rpc.Handler = (*Service)(nil)

// Serve implements rpc.Handler.
func (s *Service) Serve(c *rpc.Conn, req *wire.Request) {
	who := c.Identity().Value()
	caller{Service: s, by: serving.Who(who.Name, who.Host), aliases: req.Version == 1}.handle(req.Name, req.Body, func(code wire.ErrorCode, result wire.Message) {
		if resp, ok := result.(*wire.QueryCfgResponse); ok && resp.Err == wire.ErrForwardToOthers && s.opts.Redirect != nil {
			s.chooseForward(c, resp)
		}
		c.Reply(req, code, result)
	})
}

// Handle serves one request of the client protocol; body is its encoded args struct. reply is
// called exactly once, possibly before Handle returns. Its code is for the frame; a command's own
// error is in the result.
func (s *Service) Handle(name string, body []byte, reply func(wire.ErrorCode, wire.Message)) {
	caller{Service: s}.handle(name, body, reply)
}

// caller is the service as one client uses it. The event log names that client.
type caller struct {
	*Service
	by      string
	aliases bool   // it needs routes with wire.TableAlias
	link    string // see command.link
	dryRun  bool   // its commands write nothing
}

func (s *Service) callerOf(r *http.Request) caller {
	return caller{Service: s, by: serving.Caller(r.Context()), dryRun: routes.IsDryRun(r)}
}

// command also refuses what the cluster's pair does not allow here.
func (s caller) command(run func(*tx), answered func(outcome)) {
	paired := done
	judged := func(tx *tx) {
		tx.by = s.by
		run(tx)
		if s.link == "" { // the others share a write, and change only a link's role
			paired = outcomeOf(tx.links().RecordInPair(tx.by))
		}
	}
	answer := func(end outcome) {
		if end.ok() {
			end = paired
		}
		answered(end)
	}
	if s.dryRun {
		answer(s.discarding(judged))
		return
	}
	s.submit(command{run: judged, link: s.link, by: s.by}, answer)
}

func (s caller) decide(run func(*tx) outcome, answered func(outcome)) {
	var out outcome
	s.command(func(tx *tx) { out = run(tx) }, func(end outcome) {
		if end.ok() {
			end = out
		}
		answered(end)
	})
}

func (s caller) handle(name string, body []byte, reply func(wire.ErrorCode, wire.Message)) {
	call, refuse := methods[name], refusals[name]
	switch {
	case call != nil:
	case refuse != nil:
		reply(wire.ErrOK, refuse(notImplemented(name)))
		return
	default:
		reply(wire.ErrHandlerNotFound, nil)
		return
	}
	err := call(s, body, func(result wire.Message, out outcome) {
		if result == nil {
			result = refuse(out)
		}
		reply(wire.ErrOK, result)
	})
	if err != nil {
		s.log.Debug("a request cannot be read", "name", name, "err", err)
		reply(wire.ErrInvalidData, nil)
	}
}

// method serves one RPC. It replies with a result, or with nil and a failed outcome. It returns an
// error, without calling reply, if it cannot decode the body.
type method func(s caller, body []byte, reply func(wire.Message, outcome)) error

// message is a pointer to a message struct.
type message[T any] interface {
	*T
	wire.Message
}

// query returns a method that answers from memory.
func query[Q any, P message[Q]](answer func(l *leading, q P) (wire.Message, outcome)) method {
	return func(s caller, body []byte, reply func(wire.Message, outcome)) error {
		q := P(new(Q))
		if err := wire.DecodeArgs(body, q); err != nil {
			return err
		}
		var result wire.Message
		out := s.view(func(l *leading) (out outcome) {
			result, out = answer(l, q)
			return out
		})
		reply(result, out)
		return nil
	}
}

// view calls f under the lock if this member leads, and otherwise returns notActive.
func (s *Service) view(f func(l *leading) outcome) outcome {
	s.mu.Lock()
	defer s.unlock()
	s.settle()
	s.follow(s.opts.Now())
	if s.lead == nil {
		return s.notActive()
	}
	return f(s.lead)
}

// notActive returns the reason why this member cannot serve requests.
func (s *Service) notActive() outcome {
	if s.opts.Store.Status().Serving {
		trouble, _ := s.trouble.Load().(string)
		return failed(wire.ErrServiceNotActive, "the meta leader is still starting: %s", trouble)
	}
	if m := s.Leader(); m != nil && m.Node != s.opts.Self {
		return failed(wire.ErrForwardToOthers, "ask the meta leader at %s", m.ClientAddr)
	}
	return failed(wire.ErrForwardToOthers, "no meta leader is known; an election may be in progress")
}

// write returns a method that runs answer as a command, and replies once the write is durable.
func write[Q any, P message[Q]](answer func(tx *tx, q P) (wire.Message, outcome)) method {
	return func(s caller, body []byte, reply func(wire.Message, outcome)) error {
		q := P(new(Q))
		if err := wire.DecodeArgs(body, q); err != nil {
			return err
		}
		var result wire.Message
		var out outcome
		s.command(func(tx *tx) { result, out = answer(tx, q) }, func(end outcome) {
			if !end.ok() {
				result, out = nil, end
			}
			reply(result, out)
		})
		return nil
	}
}

// decide queues a change that may be refused. answered gets a failure to write, or else run's outcome.
func (s *Service) decide(run func(*tx) outcome, answered func(outcome)) {
	caller{Service: s}.decide(run, answered)
}

// command queues a change. answered gets ok once it is durable, or the reason why it may not be.
func (s *Service) command(run func(*tx), answered func(outcome)) {
	s.submit(command{run: run}, answered)
}

func (s *Service) submit(c command, answered func(outcome)) {
	s.mu.Lock()
	defer s.unlock()
	s.settle()
	now := s.opts.Now()
	s.follow(now)
	if s.lead == nil {
		out := s.notActive()
		s.after = append(s.after, func() { answered(out) })
		return
	}
	c.done = func(err error) { answered(s.outcomeOf(err)) }
	s.queue(now, &c)
}

// outcomeOf converts the result of a write to an outcome.
func (s *Service) outcomeOf(err error) outcome {
	switch {
	case err == nil:
		return done
	case errors.Is(err, ErrNotWritten):
		return s.notActive()
	case errors.Is(err, errDropped):
		return failed(wire.ErrAppDropped, "%v", err)
	}
	return failed(wire.ErrTimeout, "%v: check the state before you retry", err)
}

// createApp is a command that answers only when all partitions are stored.
func createApp(s caller, body []byte, reply func(wire.Message, outcome)) error {
	q := new(wire.CreateAppRequest)
	if err := wire.DecodeArgs(body, q); err != nil {
		return err
	}
	s.create(q, func(id int32, out outcome) { reply(&wire.CreateAppResponse{Err: out.code, AppID: id}, out) })
	return nil
}

func dropApp(s caller, body []byte, reply func(wire.Message, outcome)) error {
	q := new(wire.DropAppRequest)
	if err := wire.DecodeArgs(body, q); err != nil {
		return err
	}
	peers := peersOfTable(s.Service, q.AppName)
	drop := func() {
		requested := s.links.PollOnce(context.Background(), peers)
		s.decide(func(tx *tx) outcome { return tx.dropTable(q.AppName, q.Options, requested) }, func(out outcome) { reply(nil, out) })
	}
	if len(peers) == 0 {
		drop()
	} else {
		go drop() // an rpc.Handler must not block
	}
	return nil
}

func (s caller) create(q *wire.CreateAppRequest, answered func(id int32, out outcome)) {
	id, out := int32(-1), done
	s.command(func(tx *tx) { id, out = tx.createTable(q.AppName, q.Options, filling{}) }, func(end outcome) {
		if !end.ok() {
			id, out = -1, end
		}
		if !out.ok() {
			s.log.Debug("refuse to create a table", "table", q.AppName, "code", out.code, "reason", out.hint)
		}
		if !out.ok() || s.dryRun {
			answered(id, out)
			return
		}
		s.mu.Lock()
		defer s.unlock()
		s.awaitPlaced(id, func(err error) {
			if err != nil {
				answered(-1, s.outcomeOf(err))
				return
			}
			answered(id, done)
		})
	})
}

// lateCfg answers a client that has waited for another cluster's routing.
func (s caller) lateCfg(q *wire.QueryCfgRequest) *wire.QueryCfgResponse {
	resp := (*wire.QueryCfgResponse)(nil)
	s.view(func(l *leading) outcome {
		resp = l.queryCfg(q, s.aliases)
		return done
	})
	if resp == nil {
		resp = &wire.QueryCfgResponse{Err: wire.ErrServiceNotActive, IsStateful: true}
	}
	return resp
}

// queryCfg serves routing queries. Unlike in other RPCs, a follower's response names the leader,
// and the reply may wait for another cluster.
func queryCfg(s caller, body []byte, reply func(wire.Message, outcome)) error {
	q := new(wire.QueryCfgRequest)
	if err := wire.DecodeArgs(body, q); err != nil {
		return err
	}
	var resp *wire.QueryCfgResponse
	waits := false
	out := s.view(func(l *leading) outcome {
		if resp = l.queryCfg(q, s.aliases); resp == nil {
			waits = true
			s.redirects.Await(func() { reply(s.lateCfg(q), done) })
		}
		return done
	})
	if waits {
		return nil
	}
	if out.code == wire.ErrForwardToOthers {
		resp = s.forward()
	} else if !out.ok() {
		resp = &wire.QueryCfgResponse{Err: out.code, IsStateful: true}
	}
	reply(resp, out)
	return nil
}

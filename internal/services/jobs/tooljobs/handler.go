package tooljobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/serving"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
)

// Meta is the member of the control plane that does the work.
type Meta interface {
	rpc.Handler
	// Handle answers a call whose args are encoded; reply is called once, from any goroutine.
	Handle(name string, args []byte, reply func(wire.ErrorCode, wire.Message))
	Jobs() *job.Board
	// Attribute names who starts or cancels a job in the event log.
	Attribute(job, by string) (forget func())
	// CanCompact returns why no manual compaction can start, or nil.
	CanCompact() error
}

// Options of a Handler. All but Providers are required.
type Options struct {
	Meta Meta
	// Providers are addresses of folders by the names that the tools give them.
	Providers map[string]string
	// Open opens a folder of backups.
	Open func(ctx context.Context, url string) (blob.Store, error)
	// Go runs a function until it returns, or its context ends because the listener stops.
	Go     func(func(context.Context))
	Logger *slog.Logger
}

// Handler answers the calls of this package, and leaves all others to Options.Meta.
type Handler struct{ opts Options }

var _ rpc.Handler = (*Handler)(nil)

// New returns a handler.
func New(opts Options) *Handler { return &Handler{opts} }

// answerWithin is how long a call may take: the tools wait for ten seconds.
const answerWithin = 8 * time.Second

// calls are those that are answered here.
var calls = map[string]func(ctx context.Context, h *Handler, args []byte) (wire.Message, error){
	wire.RPCStartBackupApp:      call(startBackup),
	wire.RPCQueryBackupStatus:   call(queryBackups),
	wire.RPCStartRestore:        call(startRestore),
	wire.RPCStartBulkLoad:       call(startLoad),
	wire.RPCQueryBulkLoadStatus: call(queryLoad),
	wire.RPCControlBulkLoad:     call(controlLoad),
	wire.RPCClearBulkLoad:       call(clearLoad),

	wire.RPCStartManualCompact:       call(startCompaction),
	wire.RPCQueryManualCompactStatus: call(queryCompaction),
}

// Serve implements rpc.Handler.
func (h *Handler) Serve(c *rpc.Conn, req *wire.Request) {
	answer := calls[req.Name]
	if answer == nil {
		h.opts.Meta.Serve(c, req)
		return
	}
	h.opts.Go(func(ctx context.Context) {
		who := c.Identity().Value()
		ctx, cancel := context.WithTimeout(serving.WithCaller(ctx, serving.Who(who.Name, who.Host)), answerWithin)
		defer cancel()
		result, err := answer(ctx, h, req.Body)
		if err != nil {
			h.opts.Logger.Debug("cannot read a request", "name", req.Name, "err", err)
			c.Reply(req, wire.ErrInvalidData, nil)
			return
		}
		c.Reply(req, wire.ErrOK, result)
	})
}

// call makes a function of a typed one.
func call[Q any, P interface {
	*Q
	wire.Message
}](answer func(ctx context.Context, h *Handler, q P) wire.Message) func(context.Context, *Handler, []byte) (wire.Message, error) {
	return func(ctx context.Context, h *Handler, args []byte) (wire.Message, error) {
		q := P(new(Q))
		if err := wire.DecodeArgs(args, q); err != nil {
			return nil, err
		}
		return answer(ctx, h, q), nil
	}
}

// refusal is an error that the tools know by its code.
type refusal struct {
	code wire.ErrorCode
	hint string
}

func (r *refusal) Error() string { return r.hint }

func refuse(code wire.ErrorCode, format string, args ...any) error {
	return &refusal{code, fmt.Sprintf(format, args...)}
}

// codeOf is what the tools are told of an error: a code, and a sentence where the answer has room for one.
func (h *Handler) codeOf(err error) (wire.ErrorCode, string) {
	if err == nil {
		return wire.ErrOK, ""
	}
	h.opts.Logger.Info("refused a request of an Apache Pegasus tool", "err", err)
	if r, ok := errors.AsType[*refusal](err); ok {
		return r.code, r.hint
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return wire.ErrTimeout, err.Error()
	}
	return wire.ErrInvalidParameters, err.Error()
}

// ask has the control plane answer another call.
func (h *Handler) ask(ctx context.Context, name string, q wire.Message) (wire.Message, error) {
	var w wire.Writer
	wire.AppendRequest(&w, &wire.Request{Name: name}, q)
	var req wire.Request
	if err := wire.ParseRequest(w.Bytes(), &req); err != nil {
		return nil, err
	}
	answers := make(chan wire.Message, 1)
	h.opts.Meta.Handle(name, req.Body, func(_ wire.ErrorCode, m wire.Message) { answers <- m })
	select {
	case m := <-answers:
		return m, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("%s: %w", name, ctx.Err())
	}
}

// table finds a table that clients may use, or else gives the error with this code.
func (h *Handler) table(ctx context.Context, missing wire.ErrorCode, is func(*wire.AppInfo) bool) (*wire.AppInfo, error) {
	m, err := h.ask(ctx, wire.RPCListApps, &wire.ListAppsRequest{Status: wire.AppStatusAvailable})
	if err != nil {
		return nil, err
	}
	list, ok := m.(*wire.ListAppsResponse)
	switch {
	case !ok:
		return nil, refuse(wire.ErrServiceNotActive, "the control plane did not list its tables")
	case list.Err != wire.ErrOK:
		return nil, refuse(list.Err, "%s", list.HintMessage)
	}
	for i := range list.Infos {
		if is(&list.Infos[i]) {
			return &list.Infos[i], nil
		}
	}
	return nil, refuse(missing, "there is no such table, or it is not available yet: see pegasus table ls")
}

func named(name string) func(*wire.AppInfo) bool {
	return func(t *wire.AppInfo) bool { return t.AppName == name }
}

// folder is the address of a folder below that of a provider.
func (h *Handler) folder(provider string, below ...string) (string, error) {
	return Folder(h.opts.Providers, provider, below...)
}

// Folder resolves a provider, which is a name in providers or a storage URL, and a path below it.
func Folder(providers map[string]string, provider string, below ...string) (string, error) {
	root, known := providers[provider]
	if !known {
		root = provider
	}
	address, err := url.JoinPath(root, below...)
	if err == nil {
		err = remote.Check(address)
	}
	if err != nil {
		return "", refuse(wire.ErrInvalidParameters, "provider %q is neither listed in protocol.providers nor a storage URL: %v", provider, err)
	}
	return address, nil
}

// start begins a job. Its ID is made of the kind and the time.
func (h *Handler) start(ctx context.Context, kind string, spec any) (*job.Job, error) {
	raw, err := json.Marshal(spec)
	if err != nil {
		return nil, err
	}
	type answer struct {
		j   *job.Job
		err error
	}
	answers := make(chan answer, 1)
	now := time.Now()
	id := fmt.Sprintf("%s-%s", kind, now.UTC().Format("20060102T150405.000"))
	defer h.opts.Meta.Attribute(id, serving.Caller(ctx))()
	h.opts.Meta.Jobs().Create(now, id, kind, raw, func(j *job.Job, err error) { answers <- answer{j, err} })
	select {
	case a := <-answers:
		return a.j, a.err
	case <-ctx.Done():
		return nil, fmt.Errorf("start a %s: %w", kind, ctx.Err())
	}
}

// lookEvery is the pause between two looks at a job.
const lookEvery = 50 * time.Millisecond

// await returns a job once it is as wanted, or an error once it has ended otherwise.
func (h *Handler) await(ctx context.Context, id string, ok func(*job.Job) bool) (*job.Job, error) {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for {
		j, err := h.opts.Meta.Jobs().Get(id)
		switch {
		case err != nil:
			return nil, refuse(wire.ErrServiceNotActive, "%v", err)
		case ok(j):
			return j, nil
		case j.Ended() || j.Failure != "":
			return nil, refuse(wire.ErrInvalidState, "job %s: %s", id, j.Why)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil, refuse(wire.ErrTimeout, "job %s is running: %s", id, j.Why)
		}
	}
}

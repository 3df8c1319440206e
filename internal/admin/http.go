package admin

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// RefusedError is an answer of the control plane that says no: nothing was done.
type RefusedError struct {
	Code    string // ERR_APP_NOT_EXIST and so on
	Message string
	Status  int // of HTTP
	Cause   errcode.Code
}

func (e *RefusedError) Error() string { return e.Message }

// ErrorCode implements errcode.Coder.
func (e *RefusedError) ErrorCode() errcode.Code { return cmp.Or(e.Cause, errcode.OfOlder(e.Message)) }

// Refused reports whether err wraps a RefusedError with an HTTP status.
func Refused(err error, status int) bool {
	refused, ok := errors.AsType[*RefusedError](err)
	return ok && refused.Status == status
}

// ErrOutcomeUnknown is wrapped when a change was sent and its answer was lost: it may have been done.
var ErrOutcomeUnknown = errors.New("outcome unknown: check the state before you retry")

// ErrUnreachable is wrapped when nobody answers at any address of the control plane.
var ErrUnreachable = errors.New("no member of the control plane can be reached: is the cluster up, and is --meta right?")

// HasLeader is the body of a successful /readyz?quorum=true. Earlier releases ignore the parameter.
const HasLeader = "ok: the control plane has a leader"

// ErrNoLeader is wrapped when members answer, and none leads until the time of the call is over. A change was not made.
var ErrNoLeader = errors.New("the control plane has no leader")

// retryPause is the pause between two rounds over the members. After unreachableRounds in which no connection could be made to any of
// them nothing but a long wait would follow, and the user should hear of it.
const (
	retryPause        = 200 * time.Millisecond
	unreachableRounds = 5
)

// maxAnswerBytes bounds what is read of an answer: some hundred thousand partitions.
const maxAnswerBytes = 256 << 20

// HTTP is the control plane behind its JSON API. It is safe for concurrent use.
type HTTP struct {
	// Members are the addresses, HOST:PORT, of the control plane's members. Those that do not lead name the one that does.
	Members []string
	// Timeout of one call whose context has no deadline. Until then the members are asked again and again for one that leads, unless none
	// of them can be reached.
	Timeout time.Duration
	// Credentials secure all requests.
	Credentials rpc.Credentials
	// Via, if set, receives the calls of routes in place of the members.
	Via routes.Sender
	// Reuse, if set, spares secured requests a connection of their own.
	Reuse *Connections

	first atomic.Int64 // the index of the member that answered the last read, so that a frozen one delays only one call
	named atomic.Int64 // with Reuse, 1 more than the index of the member that a redirect has just led to, else 0
}

// Send implements routes.Sender. Under DryRun, a change is only checked.
func (h *HTTP) Send(ctx context.Context, request routes.Request, answer any) error {
	if method, _ := request.Route.Split(); method != http.MethodGet && InDryRun(ctx) {
		return h.check(ctx, request)
	}
	return h.deliver(ctx, request, answer)
}

func (h *HTTP) deliver(ctx context.Context, request routes.Request, answer any) error {
	if h.Via != nil {
		return h.Via.Send(ctx, request, answer)
	}
	method, path := request.Target()
	payload, err := encodeBody(request.Body)
	if err != nil {
		return err
	}
	return h.send(ctx, method, path, payload, answer)
}

// oneMember sends each request once, and to a single member.
type oneMember struct {
	client *HTTP
	addr   string
}

func (m oneMember) Send(ctx context.Context, request routes.Request, answer any) error {
	if m.client.Via != nil {
		return m.client.Via.Send(ctx, request, answer)
	}
	method, path := request.Target()
	payload, err := encodeBody(request.Body)
	if err != nil {
		return err
	}
	return m.client.ask(ctx, method, "http://"+m.addr+path, payload, answer)
}

func encodeBody(body any) ([]byte, error) {
	if body == nil {
		return nil, nil
	}
	payload, err := json.Marshal(body)
	if err != nil {
		return nil, fmt.Errorf("encode request: %w", err)
	}
	return payload, nil
}

// send asks the members in turn until one answers for the leader. A change is sent again only when it is certain that nothing was done.
func (h *HTTP) send(ctx context.Context, method, path string, payload []byte, answer any) error {
	if err := routes.CheckPath(path); err != nil { // an older leader would not refuse it
		return &RefusedError{Status: http.StatusBadRequest, Message: err.Error()}
	}
	if _, bounded := ctx.Deadline(); !bounded {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, h.Timeout)
		defer cancel()
	}
	for rounds := 1; ; rounds++ {
		reached, err := h.round(ctx, method, path, payload, answer)
		if err == nil || !again(method, err) {
			return err
		}
		if !reached && rounds >= unreachableRounds {
			if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); untrusted {
				return fmt.Errorf("the certificate of the control plane is not trusted\n%w", err)
			}
			return fmt.Errorf("%w\n%w", ErrUnreachable, err)
		}
		if retry.Sleep(ctx, retryPause) != nil {
			if _, answered := errors.AsType[*RefusedError](err); !answered {
				err = fmt.Errorf("no address answers as a member does: is --meta right?\n%w", err)
			}
			return fmt.Errorf("%w: %w", ErrNoLeader, err)
		}
	}
}

// round asks each member once, and returns the first answer that settles it, or what was wrong with each. reached is false when no
// connection could be made to any.
func (h *HTTP) round(ctx context.Context, method, path string, payload []byte, answer any) (reached bool, err error) {
	if method == http.MethodGet && len(h.Members) > 0 {
		return h.readRound(ctx, path, answer)
	}
	var errs []error
	for _, member := range h.inOrder() {
		err := h.ask(ctx, method, "http://"+member+path, payload, answer)
		if err == nil || !again(method, err) {
			return true, err
		}
		reached = reached || !notConnected(err)
		errs = append(errs, fmt.Errorf("%s: %w", member, err))
	}
	return reached, errors.Join(errs...)
}

// notConnected says whether an error is of a connection that was never made.
func notConnected(err error) bool {
	var dial *net.OpError
	if err != nil && strings.Contains(err.Error(), "malformed HTTP") { // another kind of server; net/http has no type for it
		return true
	}
	return errors.As(err, &dial) && (dial.Op == "dial" || dial.Op == "remote error") // the latter is a TLS alert
}

// Reach fails with ErrUnreachable when no connection can be made to any of the members for about a second.
func Reach(ctx context.Context, members []string) error {
	for rounds := 1; ; rounds++ {
		var errs []error
		for _, member := range members {
			conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", member)
			if err == nil {
				return conn.Close()
			}
			errs = append(errs, fmt.Errorf("%s: %w", member, err))
		}
		if rounds >= unreachableRounds {
			return fmt.Errorf("%w\n%w", ErrUnreachable, errors.Join(errs...))
		}
		if retry.Sleep(ctx, retryPause) != nil {
			return ctx.Err()
		}
	}
}

// again says whether another member, or the same one later, may be asked after this error.
func again(method string, err error) bool {
	if refused, ok := errors.AsType[*RefusedError](err); ok {
		return refused.Status == http.StatusServiceUnavailable
	}
	return method == http.MethodGet || !errors.Is(err, ErrOutcomeUnknown)
}

// ask makes one call. net/http follows the answer of a member that does not lead.
func (h *HTTP) ask(ctx context.Context, method, target string, payload []byte, answer any) error {
	if ctx.Err() != nil {
		return ctx.Err() // nothing is sent, so the outcome is known
	}
	req, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(payload))
	if err != nil {
		return err
	}
	resp, err := h.Reuse.do(h.Credentials, req)
	if err != nil {
		return lost(method, err)
	}
	defer resp.Body.Close()
	if host := resp.Request.URL.Host; h.Reuse != nil && host != req.URL.Host {
		h.named.Store(int64(slices.Index(h.Members, host) + 1))
	}
	raw, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswerBytes))
	if err != nil {
		return lost(method, err)
	}
	if resp.StatusCode == http.StatusNotFound && !json.Valid(raw) {
		return &RefusedError{Status: resp.StatusCode, Message: h.unknownRoute(ctx, resp.Request.URL.Host)}
	}
	if resp.StatusCode != http.StatusOK {
		return refusal(resp.StatusCode, raw)
	}
	return decodeAnswer(raw, answer, target)
}

// lost is the error of a call without an answer. Only a connection that was never made leaves no doubt about a change.
func lost(method string, err error) error {
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		err = wrapped.Err // without the URL around it
	}
	if method == http.MethodGet || errors.Is(err, syscall.ECONNREFUSED) || notConnected(err) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
}

// refusal reads the body of an answer that says no.
func refusal(status int, raw []byte) error {
	var body Failure
	if json.Unmarshal(raw, &body) != nil || body.Error == "" {
		body.Error = fmt.Sprintf("HTTP status %d %s", status, http.StatusText(status))
		if status == http.StatusBadRequest { // as from a peer listener
			body.Error += ": does --meta name a listen.meta address, and does that need TLS?"
		}
	}
	if status == http.StatusGatewayTimeout {
		return fmt.Errorf("%w: %s", ErrOutcomeUnknown, body.Error)
	}
	return &RefusedError{Code: body.Code, Message: body.Error, Status: status, Cause: body.Cause}
}

// unknownRoute explains why a host does not know a route: it is an older member of the control
// plane if it knows one that every release has.
func (h *HTTP) unknownRoute(ctx context.Context, host string) string {
	method, path := ClusterRoute.Split()
	req, err := http.NewRequestWithContext(ctx, method, "http://"+host+path, nil)
	if err == nil {
		if resp, err := ClientFor(h.Credentials).Do(req); err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK {
			return host + " runs a release that is too old for this command: upgrade all nodes, and see pegasus cluster upgrade status"
		}
	}
	return host + " is not a member of the control plane: --meta takes the addresses of listen.meta"
}

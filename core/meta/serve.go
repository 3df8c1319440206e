package meta

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
)

// api is where handlers are registered, with get, change or serve.
type api struct {
	service *Service
	mux     *http.ServeMux
}

// none is an absent request body, or an empty response.
type none = routes.None

// get registers a handler that reads the leader's state under the lock.
func get[R any](a api, route routes.Route[none, R], read func(*leading, *http.Request) (R, outcome)) {
	serve(a, route, func(r *http.Request, _ none) (response R, out outcome) {
		if err := r.ParseForm(); err != nil {
			return response, badRequest(err)
		}
		out = a.service.view(func(l *leading) (out outcome) {
			response, out = read(l, r)
			return out
		})
		return response, out
	})
}

// change registers a handler that writes rows in one transaction.
func change[Q, R any](a api, route routes.Route[Q, R], write func(*tx, *http.Request, Q) (R, outcome)) {
	serve(a, route, func(r *http.Request, q Q) (R, outcome) {
		return transact(a.service, r, func(tx *tx) (R, outcome) { return write(tx, r, q) })
	})
}

// serve registers a handler that runs without the lock, on whichever member is asked.
func serve[Q, R any](a api, route routes.Route[Q, R], handle func(*http.Request, Q) (R, outcome)) {
	route.Serve(a.mux, a.respond, func(r *http.Request, q Q) (R, error) {
		response, out := handle(r, q)
		if !out.ok() {
			return response, handlerError{out}
		}
		return response, nil
	})
}

// handlerError carries a failed outcome from a handler to api.respond.
type handlerError struct{ out outcome }

func (e handlerError) Error() string { return e.out.hint }

func (a api) respond(w http.ResponseWriter, r *http.Request, response any, err error) {
	out := done
	if failure, ok := errors.AsType[handlerError](err); ok {
		out = failure.out
	} else if err != nil { // routes.ErrBody
		out = badRequest(err)
	}
	a.service.respond(w, r, response, out)
}

func badRequest(err error) outcome { return failed(wire.ErrInvalidParameters, "%v", err) }

// transact runs a command for the caller of a request, and waits until its rows are written. In a
// dry run, the rows are discarded.
func transact[R any](s *Service, r *http.Request, run func(*tx) (R, outcome)) (R, outcome) {
	c := s.callerOf(r)
	switch r.Pattern {
	case admin.TurnLinkRoute.Pattern, admin.GiveUpLinkRoute.Pattern, admin.YieldLinkRoute.Pattern:
		c.link = r.PathValue("link")
	}
	var response, zero R
	answers := make(chan outcome, 1)
	c.decide(func(tx *tx) (out outcome) { response, out = run(tx); return out }, func(out outcome) { answers <- out })
	out, err := wait(r.Context(), answers)
	if err != nil {
		return zero, failed(wire.ErrTimeout, "%v", err) // the command may still write to response
	}
	return response, out
}

func wait[T any](ctx context.Context, answers <-chan T) (T, error) {
	select {
	case a := <-answers:
		return a, nil
	case <-ctx.Done():
		var zero T
		return zero, fmt.Errorf("timed out, check the state before you retry: %w", ctx.Err())
	}
}

// httpStatus maps the error codes of the client protocol to HTTP statuses.
var httpStatus = map[wire.ErrorCode]int{
	wire.ErrOK:                http.StatusOK,
	wire.ErrInvalidParameters: http.StatusBadRequest,
	wire.ErrAppNotExist:       http.StatusNotFound,
	wire.ErrObjectNotFound:    http.StatusNotFound,
	wire.ErrAppExist:          http.StatusConflict,
	wire.ErrAppDropped:        http.StatusConflict,
	wire.ErrInvalidState:      http.StatusConflict,
	wire.ErrInvalidVersion:    http.StatusConflict,
	wire.ErrBusyCreating:      http.StatusConflict,
	wire.ErrStateFreezed:      http.StatusConflict,
	wire.ErrForwardToOthers:   http.StatusServiceUnavailable,
	wire.ErrServiceNotActive:  http.StatusServiceUnavailable,
	wire.ErrTimeout:           http.StatusGatewayTimeout,
}

// respond writes a response. A member that does not lead redirects the caller to the leader.
func (s *Service) respond(w http.ResponseWriter, r *http.Request, body any, out outcome) {
	if out.code == wire.ErrForwardToOthers && s.redirect(w, r) {
		return
	}
	status := cmp.Or(httpStatus[out.code], http.StatusInternalServerError)
	if !out.ok() {
		body = admin.Failure{Error: cmp.Or(out.hint, string(out.code)), Code: string(out.code), Cause: out.cause}
	}
	writeJSON(w, status, body)
}

// redirect sends the caller to the leader, and reports false if no other member is known to lead.
func (s *Service) redirect(w http.ResponseWriter, r *http.Request) bool {
	m := s.Leader()
	if m == nil || m.Node == s.opts.Self {
		return false
	}
	scheme := "http://"
	if r.TLS != nil {
		scheme = "https://"
	}
	w.Header().Set("Location", scheme+m.ClientAddr+r.URL.RequestURI())
	w.WriteHeader(http.StatusTemporaryRedirect)
	return true
}

func writeJSON(w http.ResponseWriter, status int, body any) {
	data, err := json.Marshal(body)
	if err != nil {
		http.Error(w, "encode answer: "+err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(append(data, '\n')) // fails only if the caller has disconnected
}

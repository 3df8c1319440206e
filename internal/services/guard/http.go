package guard

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/audit"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/serving"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// HTTP guards the HTTP side of a listener, and adds admin.WhoAmIRoute.
func (g *Guard) HTTP(listener string, next http.Handler) http.Handler {
	mux := http.NewServeMux()
	for pattern, r := range routeRules() {
		mux.Handle(pattern, &route{g, listener, r, next})
	}
	mux.Handle("/", &route{g, listener, rule{}, next})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := routes.CheckPath(r.URL.EscapedPath()); err != nil {
			w.Header().Set("Connection", "close")
			serving.JSON(w, http.StatusBadRequest, admin.Failure{Error: err.Error(), Code: string(wire.ErrInvalidParameters)})
			return
		}
		mux.ServeHTTP(w, r)
	})
}

// route guards one pattern.
type route struct {
	*Guard
	listener string
	rule     rule
	next     http.Handler
}

func (rt *route) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	st, presented := rt.state.Load(), credentialsOf(r.RemoteAddr, r.TLS)
	if scheme, secret, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.EqualFold(scheme, "Bearer") {
		presented.setToken(strings.TrimSpace(secret))
	}
	q := &request{state: st, caller: st.identify(presented, time.Now()), control: rt.opts.Control, http: &webRequest{Request: r}}
	var v verdict
	if !rt.rule.public { // browsers name an origin when they load the console's scripts, under any host name
		v.refused = rt.checkOrigin(r, &st.cfg)
	}
	judged := rt.rule
	if r.Pattern == "/readyz" && r.URL.Query().Has("members") && !st.allowsTransport(&presented) {
		judged.public = false // unlike a probe, this page describes the cluster
	}
	if v.refused == nil {
		v = decide(q, judged)
	}
	if st.trusts(q.caller) {
		rpc.Trust(r.Context())
	} else {
		w.Header().Set("Connection", "close")
	}
	rt.audit(rt.listener, v, func() audit.Entry { return rt.entry(q) })
	switch {
	case errors.Is(v.refused, errNotLeading):
		rt.opts.Control.Forward(w, r)
	case v.refused != nil:
		refuse(w, r, v.refused)
	case (r.Pattern == admin.LinksRoute.Pattern || r.Pattern == admin.RemotesRoute.Pattern) && st.mode() == config.ModeEnforce && !q.caller.admin && observer(q) != nil:
		serveToPeer(w, q, rt.next)
	case r.Pattern == admin.WhoAmIRoute.Pattern:
		answerWhoAmI(w, q)
	default:
		rt.serve(w, q, st.mode() != config.ModeOff && v.tolerated == nil)
	}
}

type authorizedKey struct{}

// Authorized reports whether the caller's roles allow a request that has passed the guard.
func Authorized(r *http.Request) bool { return r.Context().Value(authorizedKey{}) == true }

func (rt *route) serve(w http.ResponseWriter, q *request, authorized bool) {
	var e audit.Entry
	audited := rt.rule.audited && !(rt.rule.hasRows && q.caller.via == viaNode) // that is a link's own traffic
	if audited {
		e = rt.entry(q)
		if body := new(bytes.Buffer); e.Request != "" && authorized && json.Compact(body, q.http.peek(maxAPIBodyBytes)) == nil {
			e.Request, e.Whole = body.String(), rt.rule.whole // white space must not push its content out of the line
		}
	}
	ctx := serving.WithCaller(q.http.Context(), serving.Who(q.caller.principal, q.caller.addr.String()))
	r := q.http.WithContext(context.WithValue(ctx, authorizedKey{}, authorized))
	if q.caller.chains != nil { // for export.certificate_names
		verified := *r.TLS
		verified.VerifiedChains, r.TLS = q.caller.chains, &verified
	}
	if !audited {
		rt.next.ServeHTTP(w, r)
		return
	}
	answer := &watchedWriter{ResponseWriter: w, status: http.StatusOK}
	rt.next.ServeHTTP(answer, r)
	if answer.status == http.StatusTemporaryRedirect { // the leader gets it next
		return
	}
	e.Detail = fmt.Sprint(answer.status)
	switch {
	case answer.status == http.StatusGatewayTimeout: // also when the caller has hung up
		e.Result = audit.Unknown
	case answer.status >= http.StatusMultipleChoices:
		e.Result = audit.Failed
	default:
		e.Result = audit.OK
	}
	if !rt.rule.hasRows && w.Header().Get("Content-Type") == "application/json" {
		e.Detail += " " + string(bytes.TrimSpace(answer.head))
	}
	rt.opts.Record(e)
}

func (rt *route) entry(q *request) audit.Entry {
	r := q.http
	action := r.Method + " " + r.URL.RequestURI()
	e := q.caller.entry(rt.listener, action[:min(len(action), 2*audit.MaxFieldBytes)])
	if e.Table = q.table; e.Table == "" {
		e.Table = r.PathValue("table")
	}
	if rt.rule.audited && !rt.rule.hasRows {
		body := r.peek(2 * audit.MaxRequestBytes) // twice the limit, so that truncation cannot hide a secret from redaction
		e.Request = string(body[:min(len(body), 2*audit.MaxRequestBytes)])
	}
	return e
}

func refuse(w http.ResponseWriter, r *http.Request, refusal error) {
	status := http.StatusForbidden
	switch {
	case errors.Is(refusal, errNoRule):
		http.NotFound(w, r)
		return
	case errors.Is(refusal, errUnauthenticated):
		status = http.StatusUnauthorized
		w.Header().Set("WWW-Authenticate", "Bearer")
		w.Header().Set("Connection", "close") // the next connection may have a newer certificate
	case isRetry(refusal):
		status = http.StatusServiceUnavailable
	}
	text := refusal.Error()
	if status == http.StatusForbidden && !errors.Is(refusal, ErrNotAllowed) { // a command may send several requests
		text += fmt.Sprintf(" (the request was %s %.256s)", r.Method, r.URL.Path)
	}
	failure := admin.Failure{Error: text, Code: string(codeOf(refusal))}
	if errcode.Of(refusal) == errcode.NoLink {
		failure.Cause = errcode.NoLink
	}
	serving.JSON(w, status, failure)
}

func answerWhoAmI(w http.ResponseWriter, q *request) {
	c := q.caller
	answer := admin.Caller{Principal: c.principal, Via: c.via, Mode: q.state.mode(), Grants: append([]access.Grant{}, c.grants...)}
	if c.admin && !c.has(access.Admin) {
		answer.Grants = append(answer.Grants, access.Grant{Principal: c.principal, Role: access.Admin})
	}
	if c.problem != nil { // also in the modes that would let it pass
		refuse(w, q.http.Request, c.problem)
		return
	}
	serving.JSON(w, http.StatusOK, answer)
}

// webRequest is a request whose body can be looked at before its handler reads it.
type webRequest struct {
	*http.Request
	rest io.ReadCloser // of the body, after head
	head []byte
}

// peek returns at least the first n bytes of the body, if it has that many.
func (r *webRequest) peek(n int) []byte {
	if r.rest == nil {
		r.rest = r.Body
	}
	more, _ := io.ReadAll(io.LimitReader(r.rest, int64(n-len(r.head)))) // the handler gets the error too
	r.head = append(r.head, more...)
	r.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(r.head), r.rest), r.rest}
	return r.head
}

// The handlers' own bounds on bodies. A rule sees all that its handler can.
const (
	maxAPIBodyBytes    = 1 << 20
	maxExportBodyBytes = 32 << 20
)

// bodyOf decodes a JSON body with the decoder that handlers use, so both see the same values.
// Fields that cannot be read stay empty, and need the widest role; the handler then refuses them.
func bodyOf[T any](q *request, limit int) *T { return decoded[T](q.http.peek(limit)) }

func decoded[T any](data []byte) *T {
	v := new(T)
	_ = json.NewDecoder(bytes.NewReader(data)).Decode(v)
	return v
}

// watchedWriter keeps the status and the first bytes of an answer.
type watchedWriter struct {
	http.ResponseWriter
	status int
	head   []byte
}

func (w *watchedWriter) WriteHeader(status int) {
	w.status = status
	w.ResponseWriter.WriteHeader(status)
}

func (w *watchedWriter) Write(b []byte) (int, error) {
	w.head = append(w.head, b[:min(len(b), 2*audit.MaxFieldBytes-len(w.head))]...)
	return w.ResponseWriter.Write(b)
}

// Unwrap is for http.ResponseController.
func (w *watchedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

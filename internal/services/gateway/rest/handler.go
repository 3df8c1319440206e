package rest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"mime"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/pegasuskv/pegasus/core/client"
)

const (
	// maxBodyBytes leaves room for the encoding of the default limit of a write.
	maxBodyBytes = 8 << 20
	// bufferBytes of bodies and responses are held at a time. A request beyond that is refused.
	bufferBytes = 256 << 20
	// reservedBytes of those are only for requests of up to smallBytes, so that stalled large ones do not stop all others.
	reservedBytes, smallBytes = 32 << 20, 64 << 10
	// parallelReads of several rows run at a time, because their sizes are unknown until they end. Others wait.
	parallelReads = 32
)

// Options of New. All are required, except Anonymous.
type Options struct {
	// Table returns a table for a bearer token. token is "" if there is none, and name if the path has none. The handler
	// calls release unless it fails.
	Table func(ctx context.Context, token, name string) (_ *client.Table, release func(), _ error)
	// Anonymous is set if Table needs no token.
	Anonymous bool
	// Timeout bounds the work for a request, without the transfer of its bodies. It is that of the tables' clients.
	Timeout time.Duration
	// Observe hears of each request. table is as in the path, and code is that of the error, or "ok".
	Observe func(table, operation, code string, err error)
}

// operation is a method on a path.
type operation struct {
	name string
	run  func(*call) error
	kind kind
}

type kind int

const (
	readsRow kind = iota
	readsRows
	writes
)

var operations = map[string]map[string]operation{
	"/v1/row": {
		http.MethodGet: {"get", getRow, readsRow}, http.MethodHead: {"get", getRow, readsRow},
		http.MethodPut: {"put", putRow, writes}, http.MethodDelete: {"delete", deleteRow, writes},
	},
	"/v1/increment":   {http.MethodPost: {"increment", withJSON(increment), writes}},
	"/v1/rows/get":    {http.MethodPost: {"get_rows", withJSON(getRows), readsRows}},
	"/v1/rows/put":    {http.MethodPost: {"put_rows", withJSON(putRows), writes}},
	"/v1/rows/delete": {http.MethodPost: {"delete_rows", withJSON(deleteRows), writes}},
	"/v1/range":       {http.MethodPost: {"range", withJSON(readRange), readsRows}},
	"/v1/batch-get":   {http.MethodPost: {"batch_get", withJSON(batchGet), readsRows}},
	"/v1/scan":        {http.MethodPost: {"scan", withJSON(scan), readsRows}},
}

type handler struct {
	Options
	buffered atomic.Int64 // bytes that all calls hold
	readers  *semaphore.Weighted
}

// New returns the handler of all routes.
func New(opts Options) http.Handler {
	return &handler{Options: opts, readers: semaphore.NewWeighted(parallelReads)}
}

// call is one request. Its response is written once the operation has returned.
type call struct {
	ctx     context.Context
	request *http.Request
	name    string // of the table, if the path has one
	table   *client.Table
	body    []byte

	buffered *atomic.Int64 // that of the handler
	held     int64         // of buffered

	header http.Header
	status int
	answer []byte
	large  streamed // is sent instead of answer
}

// inertHeader is part of every response (H3). Nothing changes its values.
var inertHeader = http.Header{
	"Cache-Control":           {"no-store, no-transform"},
	"X-Content-Type-Options":  {"nosniff"},
	"Content-Security-Policy": {"default-src 'none'; sandbox"},
}

// ServeHTTP implements http.Handler.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := &call{request: r, buffered: &h.buffered, header: w.Header(), status: http.StatusNoContent}
	defer func() { c.release(c.held) }()
	op, err := c.route()
	if err == nil {
		err = h.run(w, c, op)
	}
	result := codeOK
	if err != nil {
		result = c.refuse(failureOf(err, op.kind == writes))
	}
	h.Observe(c.name, op.name, string(result), err)
	maps.Copy(c.header, inertHeader)
	if c.answer != nil {
		c.header["Content-Length"] = []string{strconv.Itoa(len(c.answer))}
	}
	w.WriteHeader(c.status)
	if c.large != nil {
		_ = send(w, c.large) // after an error, nobody is left to tell
		return
	}
	_, _ = w.Write(c.answer)
}

func (c *call) route() (operation, error) {
	r, unknown := c.request, operation{name: "unknown"}
	path := r.URL.Path
	if below, named := strings.CutPrefix(path, "/tables/"); named {
		if c.name, path, _ = strings.Cut(below, "/"); c.name != "" {
			path = "/" + path
		}
	}
	methods := operations[path]
	if methods == nil {
		return unknown, fail(codeNoRoute, "there is no route %.100q: use one of %s, after /tables/NAME for another table",
			r.URL.Path, strings.Join(slices.Sorted(maps.Keys(operations)), ", "))
	}
	op, allowed := methods[r.Method]
	if !allowed {
		all := strings.Join(slices.Sorted(maps.Keys(methods)), ", ")
		c.header.Set("Allow", all)
		return unknown, fail(codeMethod, "%s takes only %s", r.URL.Path, all)
	}
	return op, nil
}

func (h *handler) run(w http.ResponseWriter, c *call, op operation) (err error) {
	if h.Anonymous && rebound(c.request) {
		return fail(codeDenied, "a gateway on loopback without a password answers only to localhost and IP addresses: start it with --password-file")
	}
	if header := c.request.Header; op.kind == writes && header["If-Unmodified-Since"] != nil && header["If-Match"] == nil {
		return fail(codeInvalid, "a row has no date for If-Unmodified-Since: send its ETag in If-Match")
	}
	// A client that hangs up cancels nothing, which would make the outcome of its write unknown.
	base := context.WithoutCancel(c.request.Context())
	began := time.Now()
	table, release, err := h.Table(base, bearer(c.request), c.name)
	if err != nil {
		return untouched(err)
	}
	defer release()
	spent := time.Since(began)
	c.ctx, c.table = base, table
	if c.request.ContentLength != 0 {
		if err := c.readBody(w); err != nil {
			return err
		}
	}
	if op.kind != readsRow || spent > h.Timeout/100 { // otherwise the timeout of its one call does the same for less
		ctx, cancel := context.WithTimeout(base, h.Timeout-spent)
		defer cancel()
		c.ctx = ctx
	}
	if op.kind == readsRows {
		if h.readers.Acquire(c.ctx, 1) != nil {
			return errBusy
		}
		defer h.readers.Release(1)
	}
	if err := op.run(c); err != nil || op.kind == writes { // whose answer is small, and must not be lost
		return err
	}
	return c.hold(len(c.answer))
}

// untouched is for an error that came before any write.
func untouched(err error) error { return errors.Join(failureOf(err, false), err) }

var errBusy = fail(codeUnavailable, "the gateway holds too many large requests and responses: retry, or add a gateway")

// hold counts size bytes until the response is sent (H5).
func (c *call) hold(size int) error {
	held, limit := c.held+int64(size), int64(bufferBytes)
	if held > smallBytes {
		limit -= reservedBytes
	}
	for {
		before := c.buffered.Load()
		if size > 0 && before+int64(size) > limit {
			return errBusy
		}
		if c.buffered.CompareAndSwap(before, before+int64(size)) {
			c.held = held
			return nil
		}
	}
}

func (c *call) release(size int64) {
	c.buffered.Add(-size)
	c.held -= size
}

var errBodyTooLarge = fail(codeTooLarge, "the body has more than %d MiB: send fewer rows at a time", maxBodyBytes>>20)

// readBody counts the bytes as they arrive, so that a client which only declares them holds nothing.
func (c *call) readBody(w http.ResponseWriter) error {
	const step = 64 << 10
	if c.request.ContentLength > maxBodyBytes {
		return errBodyTooLarge
	}
	if coding := c.request.Header.Get("Content-Encoding"); coding != "" && coding != "identity" {
		return fail(codeInvalid, "Content-Encoding %.40q is not supported: send the body as it is", coding)
	}
	for body := http.MaxBytesReader(w, c.request.Body, maxBodyBytes); ; {
		part, err := io.ReadAll(io.LimitReader(body, step))
		if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
			return errBodyTooLarge
		} else if err != nil {
			return fail(codeInvalid, "cannot read the body: %v", err)
		}
		if err := c.hold(len(part)); err != nil {
			return err
		}
		c.body = append(c.body, part...)
		if len(part) < step {
			return nil
		}
	}
}

func bearer(r *http.Request) string {
	if scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.EqualFold(scheme, "Bearer") {
		return strings.TrimSpace(token)
	}
	return ""
}

// rebound reports whether a request may come from a web page whose name was pointed at loopback (H3).
func rebound(r *http.Request) bool {
	local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	host := (&url.URL{Host: r.Host}).Hostname()
	if local == nil || !local.IP.IsLoopback() || r.TLS != nil || host == "" || strings.EqualFold(host, "localhost") {
		return false
	}
	_, err := netip.ParseAddr(host)
	return err != nil
}

func (c *call) refuse(f *failure) code {
	c.header.Del("Etag")
	c.header.Del(expiresHeader)
	c.large = nil
	_ = c.reply(f) // strings always have a JSON form
	c.status = statuses[f.Code]
	switch c.status {
	case http.StatusUnauthorized:
		c.header.Set("WWW-Authenticate", "Bearer")
	case http.StatusServiceUnavailable:
		c.header.Set("Retry-After", "1")
	}
	return f.Code
}

func (c *call) reply(answer any) (err error) {
	c.header.Set("Content-Type", "application/json")
	c.status = http.StatusOK
	c.answer, err = json.Marshal(answer)
	c.answer = append(c.answer, '\n')
	return err
}

// withJSON adapts an operation with a JSON body. A web page cannot send that type to another origin unasked (H3).
func withJSON[Q any](run func(*call, *Q) error) func(*call) error {
	return func(c *call) error {
		if kind, _, _ := mime.ParseMediaType(c.request.Header.Get("Content-Type")); kind != "application/json" {
			return fail(codeNotJSON, "send the header Content-Type: application/json, as curl --json does")
		}
		if c.request.URL.RawQuery != "" || conditionOf(c.request).set() {
			return fail(codeInvalid, "%s takes no query and no condition: put all arguments into the body", c.request.URL.Path)
		}
		var q *Q
		if !bytes.HasPrefix(bytes.TrimSpace(c.body), []byte("{")) {
			return fail(codeInvalid, "the body of %s must be a JSON object", c.request.URL.Path)
		}
		if err := decodeStrictly(c.body, &q); err != nil {
			return fail(codeInvalid, "the body is not the JSON object of %s: %.300v", c.request.URL.Path, err)
		}
		return run(c, q)
	}
}

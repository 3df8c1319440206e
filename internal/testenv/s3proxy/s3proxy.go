// Package s3proxy stands before a real S3 server, and injects the faults that it does not produce.
package s3proxy

import (
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// Operation is the name of a request in the S3 API.
type Operation string

// The operations that Pegasus uses.
const (
	Get         Operation = "GetObject"
	Head        Operation = "HeadObject"
	Put         Operation = "PutObject"
	Delete      Operation = "DeleteObject"
	List        Operation = "ListObjectsV2"
	Begin       Operation = "CreateMultipartUpload"
	Part        Operation = "UploadPart"
	Complete    Operation = "CompleteMultipartUpload"
	Abort       Operation = "AbortMultipartUpload"
	Retain      Operation = "PutObjectRetention"
	Retention   Operation = "GetObjectRetention"
	Versions    Operation = "ListObjectVersions"
	ListUploads Operation = "ListMultipartUploads"
)

// Request is what a Rule decides by.
type Request struct {
	Operation Operation
	Path      string // /BUCKET/KEY
	AccessKey string
}

// IsProbe reports whether the request tests the server's conditional writes.
func (r Request) IsProbe() bool { return strings.HasSuffix(r.Path, "/.pegasus-probe") }

func describe(r *http.Request) Request {
	query, op := r.URL.Query(), Operation("")
	switch upload := query.Has("uploadId"); r.Method {
	case http.MethodHead:
		op = Head
	case http.MethodPut:
		op = choose(upload, Part, choose(query.Has("retention"), Retain, Put))
	case http.MethodPost:
		op = choose(upload, Complete, Begin)
	case http.MethodDelete:
		op = choose(upload, Abort, Delete)
	default:
		op = choose(query.Has("list-type"), List, choose(query.Has("uploads"), ListUploads, Get))
		op = choose(query.Has("versions"), Versions, choose(query.Has("retention"), Retention, op))
	}
	_, credential, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
	key, _, _ := strings.Cut(credential, "/")
	return Request{op, r.URL.Path, key}
}

func choose(first bool, a, b Operation) Operation {
	if first {
		return a
	}
	return b
}

// Fault handles a request in place of the server, which it may call.
type Fault func(w http.ResponseWriter, r *http.Request, server http.Handler)

// Rule returns the fault for a request, or nil. Calls do not overlap.
type Rule func(Request) Fault

// Proxy is safe for concurrent use.
type Proxy struct {
	URL string

	mu     sync.Mutex // guards what follows
	rule   Rule
	counts map[Operation]int
}

// Start returns a proxy for the length of a test.
func Start(tb testing.TB, endpoint string) *Proxy {
	tb.Helper()
	target, err := url.Parse(endpoint)
	testenv.Must(tb, err)
	server := httputil.NewSingleHostReverseProxy(target) // it keeps the Host header, which is signed
	server.ErrorLog = log.New(io.Discard, "", 0)
	p := &Proxy{counts: map[Operation]int{}}
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if fault := p.decide(describe(r)); fault != nil {
			fault(w, r, server)
		} else {
			server.ServeHTTP(w, r)
		}
	}))
	tb.Cleanup(func() { front.CloseClientConnections(); front.Close() })
	p.URL = front.URL
	return p
}

func (p *Proxy) decide(r Request) Fault {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.counts[r.Operation]++
	if p.rule == nil {
		return nil
	}
	return p.rule(r)
}

// Set replaces the rule. nil injects nothing.
func (p *Proxy) Set(rule Rule) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rule = rule
}

// Take returns how many requests have arrived since the last call.
func (p *Proxy) Take() map[Operation]int {
	p.mu.Lock()
	defer p.mu.Unlock()
	counts := p.counts
	p.counts = map[Operation]int{}
	return counts
}

// First injects faults into the first requests of an operation, one each, and spares the probes.
func First(op Operation, faults ...Fault) Rule {
	return func(r Request) (fault Fault) {
		if r.Operation == op && !r.IsProbe() && len(faults) > 0 {
			fault, faults = faults[0], faults[1:]
		}
		return fault
	}
}

// Refuse answers with an error, and does not call the server.
func Refuse(status int, code string) Fault {
	return func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		_, _ = io.Copy(io.Discard, r.Body) // the client may have left
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>injected</Message></Error>", code)
	}
}

// The errors of Amazon S3 that a client must survive.
var (
	SlowDown = Refuse(http.StatusServiceUnavailable, "SlowDown")
	Conflict = Refuse(http.StatusConflict, "ConditionalRequestConflict")
	Expired  = Refuse(http.StatusBadRequest, "ExpiredToken")
)

// LoseAnswer lets the server do the work, and closes the connection instead of answering.
func LoseAnswer(_ http.ResponseWriter, r *http.Request, server http.Handler) {
	server.ServeHTTP(httptest.NewRecorder(), r)
	panic(http.ErrAbortHandler)
}

// CutBody sends the first half of the answer's body, and closes the connection.
func CutBody(w http.ResponseWriter, r *http.Request, server http.Handler) {
	Edit(func(answer *httptest.ResponseRecorder) { answer.Body.Truncate(answer.Body.Len() / 2) })(w, r, server)
	_ = http.NewResponseController(w).Flush() // the client may have left
	panic(http.ErrAbortHandler)
}

// Hang answers nothing until the client gives up.
func Hang(_ http.ResponseWriter, r *http.Request, _ http.Handler) {
	_, _ = io.Copy(io.Discard, r.Body) // only then does the server notice a closed connection
	<-r.Context().Done()
}

// Edit changes the server's answer.
func Edit(change func(*httptest.ResponseRecorder)) Fault {
	return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		answer := httptest.NewRecorder()
		server.ServeHTTP(answer, r)
		change(answer)
		maps.Copy(w.Header(), answer.Header())
		w.WriteHeader(answer.Code)
		_, _ = answer.Body.WriteTo(w) // the client may have left
	}
}

// Package witness is the process at a third site that makes failovers automatic: the Arbiter of
// package writelease, with a data directory and an HTTP API. It holds no rows, and connects to nothing.
package witness

import (
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/serving"
	"github.com/pegasuskv/pegasus/internal/rules/writelease"
)

// maxQueryBytes is enough for the reports of a cluster's 1,000 links.
const maxQueryBytes = 4 << 20

// Options of Open. Dir and Logger are required.
type Options struct {
	Dir string
	// Token returns the secret that clusters must present. It is called for each request.
	Token func() (string, error)
	// Certificates accepts a verified client certificate in its place. Without either, anyone is served.
	Certificates bool
	// Advertise replaces both: the witness makes its own credentials and a join string with this
	// address, and serves the clusters that have joined.
	Advertise string
	Logger    *slog.Logger
}

// Witness is an http.Handler.
type Witness struct {
	*http.ServeMux
	ID string
	// These are set with Options.Advertise.
	TLS    *tls.Config // for its listener
	Join   Join
	Unused bool // no cluster had joined when it was opened

	opts      Options
	lock      *os.File
	decisions *prometheus.CounterVec
	heard     *prometheus.GaugeVec
	denied    prometheus.Counter

	mu      sync.Mutex // guards the fields below
	members members
	arbiter *writelease.Arbiter
	trouble error // of the last write to the directory
}

// Open opens or creates a data directory. The caller closes the witness.
func Open(opts Options) (_ *Witness, err error) {
	if err := CheckNesting(opts.Dir); err != nil {
		return nil, err
	}
	w := &Witness{ServeMux: http.NewServeMux(), opts: opts}
	if w.lock, err = lockDir(opts.Dir); err != nil {
		return nil, err
	}
	ledger, err := readLedger(opts.Dir)
	if err == nil {
		w.arbiter, err = writelease.NewArbiter(ledger, func(l *writelease.Ledger) error {
			w.trouble = writeLedger(opts.Dir, l)
			return w.trouble
		}, time.Now())
	}
	if err == nil && opts.Advertise != "" {
		err = w.setUp()
		w.Handle("POST "+admin.WitnessJoinPath, w.handler(w.join))
	}
	if err != nil {
		return nil, errors.Join(err, w.Close())
	}
	w.ID, w.arbiter.Decided = ledger.ID, func(d writelease.Decision) {
		w.decisions.WithLabelValues(d.Kind).Inc()
		opts.Logger.Info("decision", "kind", d.Kind, "link", d.Link, "what", d.What)
	}
	w.Handle("GET /metrics", promhttp.HandlerFor(w.openMetrics(), promhttp.HandlerOpts{}))
	w.HandleFunc("GET /healthz", w.serveHealth)
	w.Handle("POST "+admin.WitnessPath, w.handler(w.query))
	w.HandleFunc("GET "+admin.WitnessPath, func(out http.ResponseWriter, _ *http.Request) {
		serving.JSON(out, http.StatusOK, admin.WitnessAnswer{ID: w.ID})
	})
	return w, nil
}

// Close releases the data directory.
func (w *Witness) Close() error { return w.lock.Close() }

func (w *Witness) openMetrics() *prometheus.Registry {
	w.decisions = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "pegasus_witness_decisions_total", Help: "Decisions of the witness: enrolled, agreed, refused, fenced or lifted.",
	}, []string{"kind"})
	w.heard = prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "pegasus_witness_last_report_timestamp_seconds", Help: "When the witness last accepted a report of a cluster.",
	}, []string{"cluster"})
	w.denied = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "pegasus_witness_denied_total", Help: "Requests to the witness without a valid token or client certificate.",
	})
	registry := prometheus.NewRegistry()
	registry.MustRegister(w.decisions, w.heard, w.denied, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return registry
}

func (w *Witness) serveHealth(out http.ResponseWriter, _ *http.Request) {
	w.mu.Lock()
	err := w.trouble
	w.mu.Unlock()
	if err != nil {
		http.Error(out, err.Error(), http.StatusServiceUnavailable)
		return
	}
	fmt.Fprintln(out, "ok")
}

func (w *Witness) authorized(r *http.Request) bool {
	if w.opts.Certificates && r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
		return true
	} else if w.opts.Token == nil {
		return !w.opts.Certificates
	}
	token, err := w.opts.Token()
	if err != nil {
		w.opts.Logger.Error("cannot read the token, so requests are refused", "error", err)
		return false
	}
	return presents(r, token)
}

func presents(r *http.Request, token string) bool {
	want, got := sha256.Sum256([]byte(token)), sha256.Sum256([]byte(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")))
	return subtle.ConstantTimeCompare(want[:], got[:]) == 1
}

var (
	errCredentials = errors.New("the token or client certificate is missing or wrong: correct the witness's entry in the links file")
	errBadRequest  = errors.New("cannot read the query")
)

func decode(r *http.Request, q any) error {
	if err := json.NewDecoder(r.Body).Decode(q); err != nil {
		return fmt.Errorf("%w: %w", errBadRequest, err)
	}
	return nil
}

func (w *Witness) query(r *http.Request) (answer admin.WitnessAnswer, err error) {
	if w.TLS != nil && !w.knows(r.TLS) {
		return answer, whyUnknown(r.TLS)
	} else if !w.authorized(r) {
		return answer, errCredentials
	}
	var q admin.WitnessQuery
	if err := decode(r, &q); err != nil {
		return answer, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.admit(&q, r.TLS); err != nil {
		return answer, err
	}
	if answer, err = w.arbiter.Answer(&q, time.Now()); err == nil && len(q.Links) > 0 {
		w.heard.WithLabelValues(q.From.Name).SetToCurrentTime()
	}
	return answer, err
}

func (w *Witness) handler(serve func(*http.Request) (admin.WitnessAnswer, error)) http.HandlerFunc {
	return func(out http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(out, r.Body, maxQueryBytes)
		answer, err := serve(r)
		refuse := func(status int) { serving.JSON(out, status, admin.Failure{Error: err.Error()}) }
		switch {
		case err == nil:
			serving.JSON(out, http.StatusOK, answer)
		case errors.Is(err, errCredentials), errors.Is(err, errWrongSecret), errors.Is(err, errNotCurrent):
			w.denied.Inc()
			refuse(http.StatusUnauthorized)
		case errors.Is(err, errNotJoined):
			w.denied.Inc()
			refuse(http.StatusForbidden)
		case errors.Is(err, writelease.ErrOtherWitness):
			refuse(http.StatusConflict)
		case errors.Is(err, writelease.ErrBadReport), errors.Is(err, errBadRequest):
			refuse(http.StatusBadRequest)
		default:
			w.opts.Logger.Error("cannot store a decision, so nothing is answered", "error", err)
			refuse(http.StatusInternalServerError)
		}
	}
}

package bench

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"text/tabwriter"
	"time"
)

// Progress is what one interval brought, all kinds of operations together.
type Progress struct {
	// AtSeconds since the measurement began.
	AtSeconds    float64 `json:"at_seconds"`
	OpsPerSecond float64 `json:"ops_per_second"`
	P50Micros    int64   `json:"p50_us"`
	P99Micros    int64   `json:"p99_us"`
	MaxMicros    int64   `json:"max_us"`
	Errors       int64   `json:"errors"`
}

// String is one line for a terminal.
func (p Progress) String() string {
	return fmt.Sprintf("%6.1fs  %9.0f ops/s  p50 %s  p99 %s  max %s  errors %d",
		p.AtSeconds, p.OpsPerSecond, micros(p.P50Micros), micros(p.P99Micros), micros(p.MaxMicros), p.Errors)
}

// Stats of one kind of operation. Latencies are those of operations that ended without an error.
type Stats struct {
	Ops           int64            `json:"ops"`
	OpsPerSecond  float64          `json:"ops_per_second"`
	Rows          int64            `json:"rows"`
	RowsPerSecond float64          `json:"rows_per_second"`
	ValueBytes    int64            `json:"value_bytes,omitempty"` // written
	Misses        int64            `json:"misses,omitempty"`      // reads and scans that found nothing
	Errors        map[string]int64 `json:"errors,omitempty"`      // by Driver.ErrorKind
	Latency       Latency          `json:"latency"`
}

// Latency in microseconds.
type Latency struct {
	Min  int64   `json:"min_us"`
	Mean float64 `json:"mean_us"`
	P50  int64   `json:"p50_us"`
	P90  int64   `json:"p90_us"`
	P95  int64   `json:"p95_us"`
	P99  int64   `json:"p99_us"`
	P999 int64   `json:"p999_us"`
	Max  int64   `json:"max_us"`
}

// Result of a run.
type Result struct {
	Options Options        `json:"options"`
	Seconds float64        `json:"seconds"` // measured
	Total   Stats          `json:"total"`
	Kinds   map[Kind]Stats `json:"kinds"`
	Series  []Progress     `json:"series,omitempty"`
	// Stalled operations had waited for over a second when the run ended. They are in no other figure.
	Stalled int64 `json:"stalled,omitempty"`
}

func progressOf(interval tallies, at, since time.Duration) Progress {
	sum := newTally()
	for _, t := range interval {
		sum.add(t)
	}
	return Progress{
		AtSeconds:    at.Seconds(),
		OpsPerSecond: perSecond(sum.ops, since.Seconds()),
		P50Micros:    sum.latency.ValueAtQuantile(50),
		P99Micros:    sum.latency.ValueAtQuantile(99),
		MaxMicros:    sum.latency.Max(),
		Errors:       sum.failures(),
	}
}

func (r *recorder) result(opts *Options) *Result {
	res := &Result{Options: *opts, Seconds: r.ended.Sub(r.began).Seconds(), Kinds: map[Kind]Stats{}, Series: r.series}
	sum := newTally()
	for kind, t := range r.total {
		res.Kinds[kind] = t.stats(res.Seconds)
		sum.add(t)
	}
	res.Total = sum.stats(res.Seconds)
	return res
}

func (t *tally) stats(seconds float64) Stats {
	return Stats{
		Ops: t.ops, OpsPerSecond: perSecond(t.ops, seconds),
		Rows: t.rows, RowsPerSecond: perSecond(t.rows, seconds),
		ValueBytes: t.bytes, Misses: t.misses, Errors: maps.Clone(t.errors),
		Latency: Latency{
			Min: t.latency.Min(), Mean: t.latency.Mean(), Max: t.latency.Max(),
			P50: t.latency.ValueAtQuantile(50), P90: t.latency.ValueAtQuantile(90), P95: t.latency.ValueAtQuantile(95),
			P99: t.latency.ValueAtQuantile(99), P999: t.latency.ValueAtQuantile(99.9),
		},
	}
}

func perSecond(n int64, seconds float64) float64 {
	if seconds <= 0 {
		return 0
	}
	return float64(n) / seconds
}

// WriteJSON writes r as indented JSON.
func (r *Result) WriteJSON(w io.Writer) error {
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	return enc.Encode(r)
}

// WriteTable writes r for a reader: a line per kind of operation, then the errors.
func (r *Result) WriteTable(w io.Writer) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(tw, "operation\tops\tops/s\trows/s\tmean\tp50\tp90\tp95\tp99\tp99.9\tmax\tmisses\terrors\t\n")
	for _, kind := range slices.Sorted(maps.Keys(r.Kinds)) {
		writeRow(tw, string(kind), r.Kinds[kind])
	}
	if len(r.Kinds) > 1 {
		writeRow(tw, "all", r.Total)
	}
	if err := tw.Flush(); err != nil {
		return err
	}
	if r.Stalled > 0 {
		fmt.Fprintf(w, "unfinished after more than %s, and not counted above: %d\n", stalledAfter, r.Stalled)
	}
	return r.writeErrors(w)
}

func writeRow(w io.Writer, name string, s Stats) {
	l := s.Latency
	fmt.Fprintf(w, "%s\t%d\t%.0f\t%.0f\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%d\t%d\t\n", name, s.Ops, s.OpsPerSecond, s.RowsPerSecond,
		micros(int64(l.Mean)), micros(l.P50), micros(l.P90), micros(l.P95), micros(l.P99), micros(l.P999), micros(l.Max),
		s.Misses, s.failures())
}

func (s Stats) failures() (n int64) {
	for _, k := range s.Errors {
		n += k
	}
	return n
}

func (r *Result) writeErrors(w io.Writer) error {
	for _, kind := range slices.Sorted(maps.Keys(r.Total.Errors)) {
		if _, err := fmt.Fprintf(w, "error %s: %d\n", kind, r.Total.Errors[kind]); err != nil {
			return err
		}
	}
	return nil
}

// micros prints a latency with three digits or so: "870us", "12.3ms", "1.24s".
func micros(us int64) string {
	switch {
	case us < 1_000:
		return fmt.Sprintf("%dus", us)
	case us < 1_000_000:
		return fmt.Sprintf("%.3gms", float64(us)/1e3)
	default:
		return fmt.Sprintf("%.3gs", float64(us)/1e6)
	}
}

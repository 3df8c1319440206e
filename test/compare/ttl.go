package main

import (
	"errors"
	"flag"
	"fmt"
	"regexp"
	"strconv"
	"time"

	"github.com/pegasuskv/pegasus/core/bench"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

var ttlGroup = &group{Title: "Writes while rows expire", Optional: true, About: `Three nodes with default settings take new rows of 1,000 bytes at a fixed rate, once without a TTL and once
with one, each on a new cluster. The measurement begins when the nodes start to remove rows, a minute after
the first have expired, and lasts three times the TTL. Latency counts from when a write was due. Each client
writes once a second, so the load generator falls behind only if a write takes longer than that.`}

// sweepGrace is how long a node keeps a row that has expired.
const sweepGrace = time.Minute

var ttlRows = []row{{name: "ttl", what: "writes at a fixed rate", special: measureTTL, group: ttlGroup}}

// ttlOptions are those of the row ttl.
type ttlOptions struct {
	ttl  time.Duration
	rate int
}

func (o *ttlOptions) register(flags *flag.FlagSet) {
	flags.DurationVar(&o.ttl, "ttl", time.Minute, "TTL in the row ttl, whose two runs each last four times as long, and a minute")
	flags.IntVar(&o.rate, "ttl-rate", 3000, "writes per second in the row ttl")
}

func (o *ttlOptions) validate() error {
	if o.ttl < time.Second || o.rate < 1 {
		return fmt.Errorf("%w: want --ttl of 1s or more, and --ttl-rate above 0", errUsage)
	}
	return nil
}

func measureTTL(r *runner, w *row) (*Special, error) {
	command := fmt.Sprintf("make bench ROWS=%s COMPARE='--ttl %s --ttl-rate %d'", w.name, r.expiry.ttl, r.expiry.rate)
	return watched(command, func(got *Special) error {
		var p99s []float64
		for _, ttl := range []time.Duration{0, r.expiry.ttl} {
			m, removed, err := r.writeExpiring(ttl)
			if err != nil {
				return err
			}
			what := "no TTL: "
			if ttl > 0 {
				what = fmt.Sprintf("TTL of %.0f s: ", ttl.Seconds())
			}
			p99s = append(p99s, m.P99)
			got.Figures = append(got.Figures,
				Figure{What: what + "rate, of " + number(float64(r.expiry.rate)) + " offered", Value: m.perSecond(false), Unit: "/s"},
				Figure{What: what + "rows removed", Value: removed / m.Seconds, Unit: "/s"},
				Figure{What: what + "p50", Value: m.P50, Unit: "ms"},
				Figure{What: what + "p99", Value: m.P99, Unit: "ms"},
				Figure{What: what + "server CPU per write", Value: cpuPerMillion(m), Unit: "µs"},
				Figure{What: what + "failed writes", Value: float64(m.Errors)})
		}
		got.Figures = append(got.Figures, Figure{Key: "p99", What: "p99 with the TTL, relative to without", Value: quotient(p99s[1], p99s[0]), Unit: "x"})
		return nil
	})
}

// writeExpiring measures a new cluster whose table has this TTL, or none for 0.
func (r *runner) writeExpiring(ttl time.Duration) (_ *Measure, removed float64, err error) {
	l, err := r.openCluster(3, "")
	if err != nil {
		return nil, 0, err
	}
	defer func() { err = errors.Join(err, l.close()) }()
	t, err := l.cluster.createTable(r.ctx, lakeTable)
	if err == nil && ttl > 0 {
		err = l.cluster.client.SetTableEnvs(r.ctx, lakeTable, map[string]string{"default_ttl": fmt.Sprintf("%.0f", ttl.Seconds())})
	}
	if err != nil {
		return nil, 0, err
	}
	o := bench.Options{
		Clients: r.expiry.rate, Rate: float64(r.expiry.rate), KeySpace: 1 << 40, ValueBytes: datasetValueBytes,
		WarmUp: r.expiry.ttl + sweepGrace, Duration: 3 * r.expiry.ttl, Timeout: stallTimeout,
		Interval: time.Hour, // merging the histograms of so many clients would delay their writes
	}
	if err := warmUp(r.ctx, bench.Pegasus(t), o); err != nil {
		return nil, 0, err
	}
	o.Seed++ // new keys
	m, measureErr := measure(r.ctx, bench.Pegasus(t), &loadOrder{PIDs: l.pids(), Bench: o})
	removed, err = l.sweptRows()
	return m, removed, errors.Join(measureErr, err)
}

var sweptMetric = regexp.MustCompile(`(?m)^pegasus_swept_rows_total\b.* (\S+)$`)

// sweptRows is the number of expired rows that all nodes have removed.
func (l *lake) sweptRows() (sum float64, err error) {
	for _, n := range l.cluster.Nodes {
		text, err := harness.Get(l.ctx, "http://"+n.Data+"/metrics")
		if err != nil {
			return 0, err
		}
		for _, found := range sweptMetric.FindAllSubmatch(text, -1) {
			rows, err := strconv.ParseFloat(string(found[1]), 64)
			if err != nil {
				return 0, err
			}
			sum += rows
		}
	}
	return sum, nil
}

package node

import (
	"math"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/node/metrics"
)

const (
	// smoothing is the time constant of the rates, and of the counts of hot keys.
	smoothing = 15 * time.Second
	// A new leader ignores the time in which clients find it, and reports nothing until it has a stable
	// estimate. Meanwhile the control plane goes by its predecessor's.
	rerouteTime = 2 * time.Second
	warmUpTime  = 10 * time.Second

	// A report is repeated until a rate has changed by this share and by these amounts, so that steady
	// traffic adds nothing to delta heartbeats.
	reportShare    = 0.05
	reportRequests = 2
	reportBytes    = 8 << 10
)

// meter turns the counters of a leader into smoothed rates. It is safe for concurrent use.
type meter struct {
	mu       sync.Mutex // guards all below
	since    time.Time  // of the leadership, zero while the replica does not lead
	at       time.Time  // of counts
	counts   [4]int64   // in the order of the fields of metaapi.Load
	sums     [4]float64 // exponentially weighted rates
	weight   float64    // of sums; it approaches 1
	reported *metaapi.Load
}

// update takes a reading. It returns the factor by which older observations have faded since the last
// one, and the load to report, which is nil while there is no estimate.
func (m *meter) update(now time.Time, leads bool, stats *metrics.Replica) (fade float64, report *metaapi.Load) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !leads {
		m.since = time.Time{}
		m.sums = [4]float64{}
		m.weight = 0
		m.reported = nil
		return 0, nil
	}
	if m.since.IsZero() {
		m.since, m.at = now, now
	}
	reads, writes := stats.Totals()
	counts, seconds := [4]int64{reads.Calls, writes.Calls, reads.Bytes, writes.Bytes}, now.Sub(m.at).Seconds()
	fade = math.Exp(-max(seconds, 0) / smoothing.Seconds())
	if seconds > 0 && m.at.Sub(m.since) >= rerouteTime {
		for i := range counts {
			m.sums[i] = fade*m.sums[i] + (1-fade)*float64(counts[i]-m.counts[i])/seconds
		}
		m.weight = fade*m.weight + 1 - fade
	}
	m.at, m.counts = now, counts
	if load := m.estimate(); now.Sub(m.since) >= warmUpTime && (m.reported == nil || differs(*m.reported, load)) {
		m.reported = &load
	}
	return fade, m.reported
}

// estimate is called with mu held.
func (m *meter) estimate() metaapi.Load {
	if m.weight == 0 {
		return metaapi.Load{}
	}
	rate := func(i int) int64 { return int64(math.Round(m.sums[i] / m.weight)) }
	return metaapi.Load{Reads: rate(0), Writes: rate(1), ReadBytes: rate(2), WriteBytes: rate(3)}
}

// rates returns the present estimate, and whether the replica leads.
func (m *meter) rates() (metaapi.Load, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.estimate(), !m.since.IsZero()
}

// differs reports whether now is worth a new report. Becoming idle always is.
func differs(old, now metaapi.Load) bool {
	far := func(a, b int64, least float64) bool {
		return math.Abs(float64(a-b)) > max(least, reportShare*float64(a))
	}
	return far(old.Reads, now.Reads, reportRequests) || far(old.Writes, now.Writes, reportRequests) ||
		far(old.ReadBytes, now.ReadBytes, reportBytes) || far(old.WriteBytes, now.WriteBytes, reportBytes) ||
		now == metaapi.Load{} && old != now
}

// measure updates the rates and hot keys of a replica, and returns the load for its report.
func (n *Node) measure(r *metaapi.ReplicaReport) *metaapi.Load {
	p := n.handler.partitions.get(r.Partition)
	if p == nil {
		return nil
	}
	fade, load := p.meter.update(n.opts.Clock(), r.Role == metaapi.RoleLeader, p.stats)
	p.readKeys.fade(fade)
	p.writeKeys.fade(fade)
	return load
}

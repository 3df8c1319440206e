package metrics

import (
	"sync"
	"sync/atomic"
)

const recentCount = 7

// recentCounters are the totals of a replica that tools want as their growth in the last window.
var recentCounters = [recentCount]struct {
	name  string
	total func(*Replica) *atomic.Int64
}{
	{"replica*app.pegasus*recent.read.cu", func(r *Replica) *atomic.Int64 { return &r.readUnits }},
	{"replica*app.pegasus*recent.write.cu", func(r *Replica) *atomic.Int64 { return &r.writeUnits }},
	{"replica*app.pegasus*recent.expire.count", func(r *Replica) *atomic.Int64 { return &r.Hidden.Expired }},
	{"replica*app.pegasus*recent.filter.count", func(r *Replica) *atomic.Int64 { return &r.Hidden.Filtered }},
	{"replica*app.pegasus*recent.abnormal.count", func(r *Replica) *atomic.Int64 { return &r.Abnormal }},
	{"replica*eon.replica*recent.write.throttling.delay.count", func(r *Replica) *atomic.Int64 { return &r.Delayed[Writes] }},
	{"replica*eon.replica*recent.write.throttling.reject.count", func(r *Replica) *atomic.Int64 { return &r.Rejected[Writes] }},
}

// recentMarks holds recentCounters as of the last two calls of Roll.
type recentMarks struct {
	mu           sync.Mutex // guards both
	older, newer [recentCount]int64
}

func (r *Replica) rollRecent() {
	m := &r.recent
	m.mu.Lock()
	defer m.mu.Unlock()
	m.older = m.newer
	for i, c := range recentCounters {
		m.newer[i] = c.total(r).Load()
	}
}

func (r *Replica) appendRecent(out []PerfCounter) []PerfCounter {
	m := &r.recent
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, c := range recentCounters {
		out = append(out, PerfCounter{c.name + "@" + r.partition.String(), "VOLATILE_NUMBER", float64(m.newer[i] - m.older[i])})
	}
	return out
}

// Package damagelog collects the damage that a process has found on its disks. Its report is cumulative
// and is part of every heartbeat, so that it outlasts the repair and reaches any leader.
package damagelog

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// Report sums up the findings since the process has started.
type Report struct {
	Count      uint64 `json:"count"`
	Dirs       string `json:"dirs"`         // the data directories of all findings
	Last       string `json:"last"`         // the newest finding
	LastUnixMS int64  `json:"last_unix_ms"` // by the node's clock; it tells findings apart
	// Unrepaired is damage that remains, apart from quarantined replicas.
	Unrepaired string `json:"unrepaired,omitempty"`
}

// Log is safe for concurrent use. A nil Log records nothing.
type Log struct {
	now func() time.Time

	mu         sync.Mutex // guards what follows
	report     Report
	counts     map[string]uint64 // by data directory
	unrepaired map[string]string // by subject
}

// New returns an empty Log.
func New(now func() time.Time) *Log {
	return &Log{now: now, counts: map[string]uint64{}, unrepaired: map[string]string{}}
}

// Found records damage on the disk of a data directory.
func (l *Log) Found(dir string, damage error) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counts[dir]++
	l.report.Count++
	l.report.Dirs = strings.Join(slices.Sorted(maps.Keys(l.counts)), " and ")
	l.report.Last, l.report.LastUnixMS = brief(damage), l.now().UnixMilli()
}

// SetUnrepaired records the damage that remains in a subject, or with nil that none does.
func (l *Log) SetUnrepaired(subject string, damage error) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.unrepaired, subject)
	if damage != nil {
		l.unrepaired[subject] = subject + ": " + brief(damage)
	}
	l.report.Unrepaired = ""
	if len(l.unrepaired) > 0 {
		l.report.Unrepaired = slices.Min(slices.Collect(maps.Values(l.unrepaired)))
	}
	if more := len(l.unrepaired) - 1; more > 0 {
		l.report.Unrepaired += fmt.Sprintf(" (and %d more)", more)
	}
}

// brief bounds a finding to one line.
func brief(err error) string {
	const mostBytes = 512
	line, _, _ := strings.Cut(err.Error(), "\n")
	return strings.ToValidUTF8(line[:min(len(line), mostBytes)], "")
}

// Report returns the zero Report if nothing was found.
func (l *Log) Report() Report {
	if l == nil {
		return Report{}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.report
}

// Count returns the number of findings in a data directory.
func (l *Log) Count(dir string) uint64 {
	if l == nil {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.counts[dir]
}

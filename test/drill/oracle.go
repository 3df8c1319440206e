package main

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"iter"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
)

// oracle knows which values each row may have, from what clients sent and were told. Each row has
// one writer, so its writes are ordered. It is safe for concurrent use.
type oracle struct {
	loadedRows int // rows 0 to loadedRows-1 come from the bulk load

	mu      sync.Mutex // guards what follows, and all writes
	history map[int][]*write
	writes  int
}

// write is a put or, with version absent, a delete.
type write struct {
	site    string
	version version
	sent    time.Time
	acked   time.Time // zero: it may or may not have taken effect
}

func newOracle(loadedRows int) *oracle {
	return &oracle{loadedRows: loadedRows, history: map[int][]*write{}}
}

// begin records a write that is about to be sent. The caller calls ack if it succeeds.
func (o *oracle) begin(site string, row int, remove bool) (v version, ack func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.writes++
	w := &write{site: site, sent: time.Now()}
	if !remove {
		w.version = loaded + version(o.writes)
	}
	o.history[row] = append(o.history[row], w)
	return w.version, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		w.acked = time.Now()
	}
}

// lose excuses the writes that a destroyed site acknowledged after the time up to which they were
// reported as duplicated, and returns their number. Duplication is asynchronous.
func (o *oracle) lose(site string, duplicated time.Time) (excused int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, writes := range o.history {
		for _, w := range writes {
			if w.site == site && w.acked.After(duplicated) {
				w.acked = time.Time{}
				excused++
			}
		}
	}
	return excused
}

// window describes a copy of the table: it has every write acknowledged before from, and none sent
// after to. A zero to stands for a live table.
type window struct{ from, to time.Time }

// allowed returns the versions that a row may have.
func (o *oracle) allowed(row int, in window) []version {
	o.mu.Lock()
	defer o.mu.Unlock()
	versions := []version{absent}
	if row < o.loadedRows {
		versions[0] = loaded
	}
	for _, w := range o.history[row] {
		if !in.to.IsZero() && w.sent.After(in.to) {
			break
		}
		if !w.acked.IsZero() && w.acked.Before(in.from) {
			versions = versions[:0]
		}
		versions = append(versions, w.version)
	}
	return versions
}

// rowLimit returns a number above that of every row written so far.
func (o *oracle) rowLimit() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	limit := o.loadedRows
	for row := range o.history {
		limit = max(limit, row+1)
	}
	return limit
}

// tally summarizes a table in a way that Spark can compute too.
type tally struct {
	rows     int
	checksum uint64 // sum of the CRC-32 of all values
}

// check reads a whole table, and fails on the first row that is wrong, repeated or missing.
func (o *oracle) check(scan iter.Seq2[client.Row, error], in window) (t tally, _ error) {
	seen := make([]bool, o.rowLimit())
	for r, err := range scan {
		if err != nil {
			return t, err
		}
		row, err := o.checkRow(r, in)
		if err != nil {
			return t, err
		}
		if row < len(seen) { // else it was inserted during the scan
			if seen[row] {
				return t, fmt.Errorf("%s appears twice", r.HashKey)
			}
			seen[row] = true
		}
		t.rows++
		t.checksum += uint64(crc32.ChecksumIEEE(r.Value))
	}
	for row, found := range seen {
		if !found && !slices.Contains(o.allowed(row, in), absent) {
			return t, fmt.Errorf("%s is missing among %d rows; %s", keyOf(row), t.rows, o.describe(row))
		}
	}
	return t, nil
}

func (o *oracle) checkRow(r client.Row, in window) (row int, _ error) {
	row, err := strconv.Atoi(strings.TrimPrefix(string(r.HashKey), keyPrefix))
	if err != nil || row < 0 || len(r.SortKey) > 0 {
		return 0, fmt.Errorf("key %q, %q was never written", r.HashKey, r.SortKey)
	}
	allowed := o.allowed(row, in)
	matches := func(v version) bool { return v != absent && bytes.Equal(r.Value, valueOf(r.HashKey, v)) }
	if !slices.ContainsFunc(allowed, matches) {
		return 0, fmt.Errorf("%s has a wrong value, want one of versions %v; %s", r.HashKey, allowed, o.describe(row))
	}
	return row, nil
}

func (o *oracle) describe(row int) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	text := fmt.Sprintf("bulk loaded: %t", row < o.loadedRows)
	for _, w := range o.history[row] {
		text += fmt.Sprintf("\n  version %d (0 = delete) at %s, sent %s, acknowledged: %t",
			w.version, w.site, w.sent.Format(time.StampMilli), !w.acked.IsZero())
	}
	return text
}

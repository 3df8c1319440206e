package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// rows are the values of a table by hash key.
type rows map[string]string

// write is one acknowledged change of a row. Every value is unique, and "" is a delete.
type write struct {
	value string
	// Its timestamp at the server lies between these, which the client has bracketed.
	earliest, latest time.Time
	expires          time.Time // by the real clock: a jump shifts only timestamps; zero = never
}

// history is what one client has written to one table, in order. A rollback starts another.
type history struct {
	table  int32 // id, which a rolled-back cluster may give to another table
	writes map[string][]write
	last   write // the newest one
}

func newHistory(table int32) *history { return &history{table: table, writes: map[string][]write{}} }

func (h *history) add(key string, w write) {
	h.writes[key], h.last = append(slices.Clip(h.writes[key]), w), w
}

func (h *history) clone() *history {
	c := *h
	c.writes = maps.Clone(h.writes)
	return &c
}

// claim is what a status says about a copy of a table.
type claim struct {
	has      time.Time // every write up to here
	hasNone  time.Time // and none after here; zero = it may have any later one
	expiring time.Time // rows that expire up to here may be gone
	read     time.Time // when the copy was read: rows that had expired then must be gone
}

// expirySlack covers that expiry is counted in whole seconds.
const expirySlack = 2 * time.Second

// never is after every timestamp.
var never = time.Unix(1<<40, 0)

// allowed returns the values that a row may have in a copy, with "" for its absence.
func (h *history) allowed(key string, c claim) (values []string) {
	values = []string{""}
	for _, w := range h.writes[key] {
		switch {
		case !w.latest.After(c.has):
			values = nil
		case !c.hasNone.IsZero() && w.earliest.After(c.hasNone):
			continue
		}
		if w.expires.IsZero() || w.expires.Add(expirySlack).After(c.read) {
			values = append(values, w.value)
		}
		if !w.expires.IsZero() && w.expires.Add(-expirySlack).Before(later(c.expiring, c.read)) {
			values = append(values, "")
		}
	}
	return values
}

// wrong returns the keys at which a copy breaks a claim.
func (h *history) wrong(got rows, c claim) (keys []string) {
	for key := range h.writes {
		if !slices.Contains(h.allowed(key, c), got[key]) {
			keys = append(keys, key)
		}
	}
	for key := range got {
		if h.writes[key] == nil {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// check returns an error that names the first rows at which a copy breaks a claim.
func (h *history) check(got rows, c claim) error {
	wrong := h.wrong(got, c)
	if len(wrong) == 0 {
		return nil
	}
	var shown []string
	for _, key := range wrong[:min(len(wrong), 3)] {
		shown = append(shown, fmt.Sprintf("%s is %q, want one of %q", key, got[key], h.allowed(key, c)))
	}
	return fmt.Errorf("%d rows are wrong: %s", len(wrong), strings.Join(shown, "; "))
}

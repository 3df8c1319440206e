package salvage

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// maxCatchUpBytes bounds the entries that are held in memory for the sake of lagging copies.
const maxCatchUpBytes = 256 << 20

// readLog returns the entries of (after, upTo] that some copy can read, or none if they exceed a size.
func (m *Merge) readLog(ctx context.Context, after, upTo uint64, maxBytes int) ([]Entry, error) {
	found := map[uint64]Entry{}
	for _, c := range m.copies {
		for next := after + 1; next <= upTo && uint64(len(found)) < upTo-after; {
			a, err := c.ask(ctx, Query{EntriesFrom: next})
			if err != nil {
				return nil, err
			}
			next = upTo + 1
			for _, e := range a.Entries {
				next = e.Index + 1
				if e.Index <= upTo && found[e.Index].Index == 0 && m.belongs(c, e) {
					found[e.Index], maxBytes = e, maxBytes-len(e.Data)
				}
			}
			if maxBytes < 0 {
				return nil, nil
			}
		}
	}
	var list []Entry
	for _, index := range slices.Sorted(maps.Keys(found)) {
		list = append(list, found[index])
	}
	return list, nil
}

// belongs reports whether a copy's entry is in the most advanced log too. Logs that end in one term are
// those of one leader.
func (m *Merge) belongs(c *Copy, e Entry) bool {
	return e.Index <= c.state.Commit || c.Epoch == m.longest.Epoch && c.state.LastTerm == m.longest.state.LastTerm
}

// mayFork reports whether a copy may be of another history than the most advanced log. The control plane keeps
// such copies apart by their timelines. Where those are unreadable, the copies must prove that they agree.
func (m *Merge) mayFork(ctx context.Context, c *Copy) (bool, error) {
	a, b := &c.state, &m.longest.state
	last, committed := min(a.LastIndex, b.LastIndex), max(a.Commit, a.Applied.Index)
	if c == m.longest || last == 0 {
		return false, nil
	}
	for _, index := range []uint64{last, min(committed, last)} {
		switch ours, theirs, err := comparableEntries(ctx, c, m.longest, index); {
		case err != nil:
			return false, err
		case ours == nil || theirs == nil:
		case ours.Term == theirs.Term:
			return !bytes.Equal(ours.Data, theirs.Data), nil
		case ours.Index < index || index <= min(a.Commit, b.Commit): // in one history, equal entries follow equal ones
			return true, nil
		}
	}
	trusted := a.Applied.Index >= m.since // the rows of an older copy only go into holes
	sameState := a.Applied == b.Applied && a.Applied.Index >= committed
	return trusted && !sameState && (a.TrailUnsure || b.TrailUnsure), nil
}

// comparableEntries returns two copies' entries at an index, or nil for an unreadable one. It steps back over
// equal empty entries, which any two histories may have, unless they follow equal applied states.
func comparableEntries(ctx context.Context, a, b *Copy, index uint64) (x, y *Entry, err error) {
	for ; index > 0; index-- {
		if x, err = a.entry(ctx, index); x == nil {
			break
		}
		sameBase := a.state.Applied == b.state.Applied && index <= a.state.Applied.Index+1
		if y, err = b.entry(ctx, index); y == nil || sameBase || x.Term != y.Term || len(x.Data)+len(y.Data) > 0 {
			return x, y, err
		}
	}
	return nil, nil, err
}

// entry returns nil if the copy cannot read the entry.
func (c *Copy) entry(ctx context.Context, index uint64) (*Entry, error) {
	a, err := c.ask(ctx, Query{EntriesFrom: index})
	if err != nil || len(a.Entries) == 0 || a.Entries[0].Index != index {
		return nil, err
	}
	return &a.Entries[0], nil
}

// ingests reports whether an entry adds rows that are not in the log.
func ingests(e Entry) bool { return len(e.Data) > 0 && mutation.KindOf(e.Data) == mutation.KindIngest }

// overlay is the effect of some entries on rows.
type overlay struct {
	rows  []Row          // ascending; a delete is a tombstone
	swept map[swept]bool // versions that were removed
}

type swept struct {
	key     string
	timetag hlc.Timetag
}

// newOverlay also raises the timestamps of applied to those of the entries.
func newOverlay(entries []Entry, applied *Applied) (o overlay, err error) {
	o.swept = map[swept]bool{}
	values := map[string][]byte{}
	for _, e := range entries {
		var entry mutation.Entry
		if len(e.Data) > 0 {
			if err := mutation.Decode(e.Data, &entry); err != nil {
				return o, err
			}
		}
		if entry.Term != e.Term { // replica.P2
			continue
		}
		applied.HLC = max(applied.HLC, entry.HLC)
		for _, batch := range entry.Batches {
			for _, m := range batch.Mutations {
				switch version := (swept{string(m.Key), m.Timetag}); m.Op {
				case mutation.OpPut, mutation.OpDelete:
					applied.MaxTimetag = max(applied.MaxTimetag, m.Timetag)
					values[version.key] = mutation.AppendValue(nil, mutation.Value{ExpireTS: m.ExpireTS, Timetag: m.Timetag, Data: m.Value})
					delete(o.swept, version)
				case mutation.OpSweep:
					o.swept[version] = true
				}
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		o.rows = append(o.rows, Row{Key: []byte(key), Value: values[key]})
	}
	return o, nil
}

// cover lays the next rows of the overlay over a page.
func (o *overlay) cover(p Page) Page {
	n := 0
	for n < len(o.rows) && p.Contains(o.rows[n].Key) {
		n++
	}
	newer := Page{Range: p.Range, Rows: o.rows[:n], Holes: Ranges{p.Range}}
	o.rows = o.rows[n:]
	return combine(newer, p)
}

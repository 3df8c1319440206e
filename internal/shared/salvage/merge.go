package salvage

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"iter"
	"math"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// Merge is the state of a partition, as its copies have it between them.
type Merge struct {
	// Applied is the position of the rows, and Term the newest one that any copy has seen.
	Applied Applied
	Term    uint64
	// Metadata has the metadata keys by name. With StaleMetadata, some may be missing or older than Applied.
	Metadata      map[string][]byte
	StaleMetadata bool
	// Tail is the log after Applied.
	Tail []Entry

	copies  []*Copy
	parents []*Copy
	longest *Copy
	since   uint64 // a copy that has applied less lacks more than the overlay
	overlay overlay
	unknown bool // some entry is unreadable or disputed, so any row may be outdated
}

// Options of a Merge.
type Options struct {
	// Copies are read in this order, so a local one comes first. There is at least one.
	Copies []Copy
	// NoTail applies the whole log to the rows.
	NoTail bool
}

// Open reads the logs and the metadata keys.
func Open(ctx context.Context, o Options) (*Merge, error) {
	m := new(Merge)
	for _, c := range o.Copies {
		a, err := c.ask(ctx, Query{}) // a parent that runs also flushes
		if err != nil {
			return nil, err
		}
		if c.Parent {
			m.parents = append(m.parents, &c)
			continue
		}
		c.state, m.Term = a.State, max(m.Term, a.State.Term, a.State.LastTerm)
		m.copies = append(m.copies, &c)
	}
	if len(m.copies) == 0 {
		m.Metadata = map[string][]byte{}
		m.StaleMetadata = true
		m.unknown = true
		return m, nil
	}
	newestFirst := slices.SortedStableFunc(slices.Values(m.copies), func(a, b *Copy) int { return cmp.Compare(b.state.Applied.Index, a.state.Applied.Index) })
	m.longest = longest(m.copies, newestFirst[0].state.Applied.Index)
	entries, err := m.gather(ctx, newestFirst)
	if err != nil {
		return nil, err
	}
	for _, c := range m.copies {
		forked, err := m.mayFork(ctx, c)
		if err != nil {
			return nil, err
		}
		m.unknown = m.unknown || forked
	}
	whole, err := m.readMetadata(ctx, newestFirst)
	if err != nil {
		return nil, err
	}
	if whole != nil && !m.unknown && !o.NoTail { // the replica applies the tail itself, to its metadata too
		m.Applied = whole.state.Applied
		entries, m.Tail = entries[:m.Applied.Index-m.since], entries[m.Applied.Index-m.since:]
	} else {
		m.Applied, m.StaleMetadata = newestFirst[0].state.Applied, true
		m.Applied.Index, m.Applied.Term = m.longest.state.LastIndex, m.longest.state.LastTerm
		m.unknown = m.unknown || slices.ContainsFunc(entries, ingests)
	}
	m.overlay, err = newOverlay(entries, &m.Applied)
	return m, err
}

// longest returns the copy with the most advanced log, among those that reach an applied index.
func longest(copies []*Copy, applied uint64) *Copy {
	return slices.MaxFunc(copies, func(a, b *Copy) int {
		x, y := &a.state, &b.state
		return cmp.Or(cmp.Compare(min(x.LastIndex, applied), min(y.LastIndex, applied)),
			cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(x.LastTerm, y.LastTerm), cmp.Compare(x.LastIndex, y.LastIndex))
	})
}

// gather returns the entries after since, which it sets as low as helps a copy.
func (m *Merge) gather(ctx context.Context, newestFirst []*Copy) ([]Entry, error) {
	last := m.longest.state.LastIndex
	m.since = newestFirst[0].state.Applied.Index
	entries, err := m.readLog(ctx, m.since, last, math.MaxInt) // what one replica had not flushed
	if err != nil {
		return nil, err
	}
	m.unknown = uint64(len(entries)) < last-m.since || slices.ContainsFunc(m.copies, func(c *Copy) bool { return c.state.Commit > last })
	for _, c := range newestFirst[1:] {
		after := c.state.Applied.Index
		older, err := m.readLog(ctx, after, m.since, maxCatchUpBytes/len(m.copies))
		if err != nil || uint64(len(older)) < m.since-after || slices.ContainsFunc(older, ingests) {
			return entries, err
		}
		entries, m.since = append(older, entries...), after
	}
	return entries, nil
}

// readMetadata returns the copy that it has taken all metadata keys from, or nil if it had to combine them.
func (m *Merge) readMetadata(ctx context.Context, newestFirst []*Copy) (whole *Copy, _ error) {
	all := Page{Range: allMetadata, Holes: Ranges{allMetadata}}
	for _, c := range newestFirst {
		if c.state.Inherited {
			continue
		}
		page, err := c.metadata(ctx)
		if err != nil {
			return nil, err
		}
		if len(page.Holes) == 0 && c.state.Applied.Index >= m.since {
			all, whole = page, c
			break
		}
		page.Doubt() // a newer copy's value is the better guess
		all = combine(all, page)
	}
	m.Metadata = map[string][]byte{}
	for _, row := range all.Rows {
		if !row.Deleted {
			m.Metadata[string(row.Key[len(keys.OwnPrefix):])] = row.Value
		}
	}
	return whole, nil
}

// Rows calls visit for each row and tombstone, in ascending order, and returns the holes (G1). It runs once.
func (m *Merge) Rows(ctx context.Context, visit func(key []byte, v mutation.Value) error) (holes Ranges, _ error) {
	for rest := AllRows; !rest.Empty(); {
		page, err := m.readPage(ctx, rest)
		if err != nil {
			return nil, err
		}
		for _, row := range m.overlay.cover(page).Rows {
			if row.Deleted {
				continue
			}
			v, err := mutation.ParseValue(row.Value)
			if err != nil {
				return nil, fmt.Errorf("row %x: %w", row.Key, err)
			}
			if !m.overlay.swept[swept{string(row.Key), v.Timetag}] {
				if err := visit(row.Key, v); err != nil {
					return nil, err
				}
			}
		}
		holes, rest.From = append(holes, page.Holes...), page.To
	}
	if m.unknown {
		return Ranges{AllRows}, nil
	}
	return Union(holes...), nil
}

// Staged yields, for each copy, a function that writes what that copy can read of a file. The caller verifies it.
func (m *Merge) Staged(ctx context.Context, f StagedFile) iter.Seq[func(io.Writer) error] {
	return func(yield func(func(io.Writer) error) bool) {
		for _, c := range m.copies {
			if !yield(func(to io.Writer) error { return c.copyStaged(ctx, f, to) }) {
				return
			}
		}
	}
}

// readPage asks one copy after the other, while there are holes.
func (m *Merge) readPage(ctx context.Context, r Range) (Page, error) {
	page := Page{Range: r, Holes: Ranges{r}}
	for _, c := range slices.Concat(m.copies, m.parents) {
		a, err := c.insist(ctx, Query{Rows: &page.Range})
		if err != nil {
			return page, err
		}
		if c.Parent || c.state.Applied.Index < m.since {
			a.Page.Doubt()
		}
		if page = combine(page, a.Page); len(page.Holes) == 0 {
			break
		}
	}
	return page, nil
}

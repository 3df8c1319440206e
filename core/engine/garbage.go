package engine

import (
	"bytes"
	"errors"
	"io/fs"
	"slices"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/sstable"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// garbage is a key range with an estimate of what compacting it would free and cost.
type garbage struct {
	lower, upper []byte
	dead, total  uint64 // bytes on disk
}

func (g garbage) share() float64 { return float64(g.dead) / float64(max(g.total, 1)) }

// minGarbageBytes is the minimum of dead bytes that is worth a compaction.
const minGarbageBytes = 256 << 10

// tableCounts are the entry counts of a table, from its properties.
type tableCounts struct {
	rows    uint64
	deletes uint64 // including the tombstones of linked tables

	netRows    int64 // see Contents
	indexBytes uint64
	rowBytes   uint64
	layout     layout
}

func countsOf(p *sstable.Properties) tableCounts {
	sets := p.NumEntries - min(p.NumDeletions, p.NumEntries)
	// A tombstone is a bare header and any other value is longer, which gives a lower bound that is
	// close for a table of mostly tombstones. Rows with empty values look the same, so both also
	// count as rows: they seem garbage only while they are a large share of their range.
	least := sets * (mutation.ValueHeaderBytes + 1)
	tombstones := min(least-min(p.RawValueSize, least), sets)
	const keySuffix = 8 // Pebble's sequence number and kind
	return tableCounts{
		rows: sets, deletes: p.NumDeletions + tombstones, indexBytes: p.IndexSize + p.FilterSize, layout: layoutOf(p),
		rowBytes: p.RawKeySize - min(keySuffix*p.NumEntries, p.RawKeySize) + p.RawValueSize,
	}
}

// census is the engine's tables with their counts.
type census struct {
	levels [][]pebble.SSTableInfo
	counts map[pebble.FileNum]tableCounts
	events uint64 // Engine.events before the tables were listed

	netRows    int64 // of all tables
	indexBytes uint64
	rowBytes   uint64
	misfits    []pebble.SSTableInfo
}

// currentCensus takes a census only if the tables have changed since the last one. The caller has
// entered the engine, and must not change the result.
func (e *Engine) currentCensus() (census, error) {
	e.censusMu.Lock()
	defer e.censusMu.Unlock()
	previous := *e.census.Load()
	if previous.levels != nil && previous.events == e.events.Load() {
		return previous, nil
	}
	c, err := e.takeCensus(previous)
	if err == nil {
		e.census.Store(&c)
	}
	return c, err
}

// takeCensus reads the properties of the tables that are not in the previous one.
func (e *Engine) takeCensus(previous census) (c census, err error) {
	c.events = e.events.Load()
	if c.levels, err = e.db.SSTables(); err != nil {
		return census{}, err
	}
	c.counts = map[pebble.FileNum]tableCounts{}
	for _, t := range slices.Concat(c.levels...) {
		counts, known := previous.counts[t.FileNum]
		if !known {
			err = withTable(e.opts.FS, tablePath(e, t), func(r *sstable.Reader) (err error) {
				counts = countsOf(&r.Properties)
				counts.netRows, err = netRowsOf(r, t)
				return err
			}, func() bool { return true })
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // or it was compacted meanwhile
			return census{}, err
		}
		c.counts[t.FileNum], err = counts, nil
		c.netRows += counts.netRows
		c.indexBytes += counts.indexBytes
		c.rowBytes += counts.rowBytes
	}
	c.misfits = c.findMisfits()
	return c, nil
}

// worst returns the range with the largest share of dead bytes. unflushed is a number of deletes in
// the memtable to count as well. It assumes that each delete hides one row of average size.
func (c census) worst(unflushed uint64) (worst garbage) {
	consider := func(level int, lower, upper []byte, deletes uint64) {
		if g := c.estimate(level, lower, upper, deletes); g.dead >= minGarbageBytes && g.share() > worst.share() {
			worst = g
		}
	}
	// The tables of level 0 overlap, and are compacted together.
	lower, deletes := keys.OwnPrefix, unflushed
	if unflushed > 0 {
		lower = nil
	}
	for _, t := range c.levels[0] {
		if n := c.counts[t.FileNum].deletes; n > 0 {
			deletes += n
			lower = slices.MinFunc([][]byte{lower, t.Smallest.UserKey}, bytes.Compare)
		}
	}
	consider(0, lower, keys.OwnPrefix, deletes)
	// Pebble itself rewrites tables of the last level that have deletes.
	for level := 1; level < lastLevel; level++ {
		for _, t := range c.levels[level] {
			if !bytes.Equal(t.Smallest.UserKey, t.Largest.UserKey) { // see pushDown
				consider(level, t.Smallest.UserKey, t.Largest.UserKey, c.counts[t.FileNum].deletes)
			}
		}
	}
	return worst
}

// estimate weighs deletes of one level against the tables that they overlap, there and below.
func (c census) estimate(level int, lower, upper []byte, deletes uint64) garbage {
	g := garbage{lower: lower, upper: upper}
	if deletes == 0 {
		return g
	}
	var rows uint64
	for i, tables := range c.levels[level:] {
		if level+i > 0 { // sorted and disjoint
			first, _ := slices.BinarySearchFunc(tables, lower, func(t pebble.SSTableInfo, key []byte) int {
				return bytes.Compare(t.Largest.UserKey, key)
			})
			tables = tables[first:]
		}
		for _, t := range tables {
			if overlaps(&t, lower, upper) {
				g.total += t.Size
				rows += c.counts[t.FileNum].rows
			} else if level+i > 0 {
				break
			}
		}
	}
	g.dead = uint64(float64(g.total) * min(1, float64(deletes)/float64(max(rows, 1))))
	return g
}

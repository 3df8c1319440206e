package stream

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// PartBytes is the size of keys and values at which an entry is split into several records. A
// mutation is never split, so a record with one large mutation may exceed it. PartBytes is part of
// the format: every leader must split an entry at the same points.
const PartBytes = 512 << 10

// Options selects the contents of a stream. Except for Cuts, they are fixed within a generation.
type Options struct {
	// Origin, if not 0, is this cluster's id, and omits all but its own clients' writes. A topic
	// thus never forwards received rows, even those that originated here.
	Origin uint8
	// Take, if not nil, omits the rows for whose hash key it returns false.
	Take func(hashKey []byte) bool
	// Removals includes entries of mutation.KindSweep, which remove rows after expiry or in a
	// resync. Linked clusters derive these removals themselves, but a reader that reproduces this
	// cluster's state needs them.
	Removals bool
	// Cuts adds records of KindCut. It may change within a generation, because readers that do not
	// use cuts are unaffected by their presence or absence.
	Cuts bool
}

// Progress is how far a stream has been published. The leader stores it, and its successor resumes
// from it.
type Progress struct {
	// Sent is the position of the last record that the sink has confirmed. Entries that produce no
	// record do not advance it, so the next record names it as its predecessor.
	Sent Position
	// Scanned is the raft index up to which every entry was confirmed or produced no record. The
	// stream no longer needs the log up to there.
	Scanned uint64
	// Backfill and Receipt are zero except in change feeds.
	Backfill Cursor
	Receipt  Receipt
}

// Cutter converts a partition's committed entries to stream records. It is not safe for concurrent
// use.
type Cutter struct {
	source Source
	opts   Options
	sent   Position // confirmed before the cutter was created: parts up to here are skipped
	prev   Position // of the last record produced
	next   uint64   // index of the next entry
	hlc    hlc.Timestamp
	entry  mutation.Entry

	countAt func(index uint64) int32 // nil = the partition never splits

	feed       bool // the records are for a change feed
	unresolved bool // a backfill is pending, see closed
}

// NewCutter returns a cutter that resumes after p, at index p.Scanned+1.
func NewCutter(source Source, opts Options, p Progress) *Cutter {
	return &Cutter{source: source, opts: opts, sent: p.Sent, prev: p.Sent, next: p.Scanned + 1}
}

// Next returns the index of the entry that Cut expects next.
func (c *Cutter) Next() uint64 { return c.next }

// Progress returns the stream's progress once all records produced so far are confirmed.
func (c *Cutter) Progress() Progress { return Progress{Sent: c.prev, Scanned: c.next - 1} }

// HLC returns the timestamp of the newest entry that Cut has seen, or 0 before the first.
func (c *Cutter) HLC() hlc.Timestamp { return c.hlc }

// Cut returns the records of the next entry, or none if the stream omits all of it. term and data
// are the raft entry's; data is empty for raft's internal entries. The bodies do not alias data. An
// error means that the entry is unreadable or out of order, and the stream must stop there.
func (c *Cutter) Cut(index, term uint64, data []byte) ([]Record, error) {
	if index != c.next {
		return nil, fmt.Errorf("stream of table %d partition %d: entry %d, want %d", c.source.Table, c.source.Partition, index, c.next)
	}
	records, err := c.cut(index, term, data)
	if err != nil {
		return nil, fmt.Errorf("stream of table %d partition %d: entry %d: %w", c.source.Table, c.source.Partition, index, err)
	}
	c.next++
	return records, nil
}

func (c *Cutter) cut(index, term uint64, data []byte) ([]Record, error) {
	if len(data) == 0 {
		return nil, nil
	}
	if err := mutation.Decode(data, &c.entry); err != nil {
		return nil, err
	}
	c.hlc = max(c.hlc, c.entry.HLC)
	if c.splitsAt(index) {
		return c.splitRecord(index)
	}
	if c.entry.Term == term && c.entry.Kind == mutation.KindIngest && !c.feed {
		return c.ingest(Position{Generation: c.sent.Generation, Epoch: c.sent.Epoch, Index: index})
	}
	// An entry evaluated in another term has no effect (replica.P2). Every cluster runs its own
	// sweeps.
	if c.entry.Term != term || c.entry.Kind != mutation.KindData && (c.entry.Kind != mutation.KindSweep || !c.opts.Removals) {
		return nil, nil
	}
	if c.opts.Origin != 0 && asksForResync(&c.entry) {
		c.prev = Position{Generation: c.sent.Generation, Epoch: c.sent.Epoch, Index: index}
		return nil, nil
	}
	if c.opts.Cuts && isCut(&c.entry) {
		return c.whole(index, data), nil
	}
	parts := c.parts()
	if len(parts) == 0 && c.closed() == 0 {
		return nil, nil
	}
	if len(parts) == 0 {
		parts = make([]mutation.Builder, 1)
	}
	records := make([]Record, 0, len(parts))
	for i := range parts {
		last := i == len(parts)-1
		closed := c.closed()
		if !last {
			closed = 0 // S0: a closed timestamp takes effect only with the last part
		}
		at := Position{Generation: c.sent.Generation, Epoch: c.sent.Epoch, Index: index, Part: uint32(i)}
		body := parts[i].Seal(c.entry.Kind, c.entry.Term, c.entry.HLC, closed)
		if at.Compare(c.sent) <= 0 {
			continue
		}
		records = append(records, Record{
			Header: Header{Version: Version, Kind: KindEntry, Last: last, Source: c.source, Position: at, Prev: c.prev},
			Body:   body,
		})
		c.prev = at
	}
	return records, nil
}

var resyncKey = keys.Own(OwnResync)

// asksForResync reports whether an entry writes OwnResync, which is the last mutation of its batch.
func asksForResync(e *mutation.Entry) bool {
	return slices.ContainsFunc(e.Batches, func(b mutation.Batch) bool {
		return len(b.Mutations) > 0 && bytes.Equal(b.Mutations[len(b.Mutations)-1].Key, resyncKey)
	})
}

// whole returns the record of a cut's entry, whose body is the unchanged entry.
func (c *Cutter) whole(index uint64, data []byte) []Record {
	at := Position{Generation: c.sent.Generation, Epoch: c.sent.Epoch, Index: index}
	if at.Compare(c.sent) <= 0 {
		return nil
	}
	r := Record{Header: Header{Version: Version, Kind: KindCut, Last: true, Source: c.source, Position: at, Prev: c.prev}, Body: bytes.Clone(data)}
	c.prev = at
	return []Record{r}
}

// parts divides the included mutations into parts. A batch that does not fit continues in the next
// part, under the same timestamp.
func (c *Cutter) parts() []mutation.Builder {
	var parts []mutation.Builder
	var batch mutation.Batch
	bytes := 0 // of keys and values in the last part, including the current batch
	open := false
	flush := func() {
		if len(batch.Mutations) > 0 {
			parts[len(parts)-1].Add(&batch)
			batch.Mutations = batch.Mutations[:0]
		}
	}
	for i := range c.entry.Batches {
		b := &c.entry.Batches[i]
		batch.TS = b.TS
		batch.ClientID = b.ClientID
		batch.ClientSeq = b.ClientSeq
		batch.KeyID = b.KeyID
		for j := range b.Mutations {
			m := &b.Mutations[j]
			if !c.takes(b, m) {
				continue
			}
			size := len(m.Key) + len(m.Value)
			if !open || bytes+size > PartBytes {
				if open {
					flush()
				}
				parts = append(parts, mutation.Builder{})
				bytes, open = 0, true
			}
			batch.Mutations = append(batch.Mutations, *m)
			bytes += size
		}
		if open {
			flush()
		}
	}
	return parts
}

func (c *Cutter) takes(b *mutation.Batch, m *mutation.Mutation) bool {
	if m.Op != mutation.OpPut && m.Op != mutation.OpDelete && m.Op != mutation.OpSweep {
		return false
	}
	// A local write has its batch's timestamp. A row that originated here and returned in a resync
	// does not, and is not published again: its timetag may be below a closed timestamp (S0).
	if c.opts.Origin != 0 && m.Timetag != hlc.NewTimetag(b.TS, c.opts.Origin, m.Timetag.Deleted()) {
		return false
	}
	if c.opts.Take == nil {
		return true
	}
	hashKey, _, err := keys.Split(m.Key)
	return err == nil && c.opts.Take(hashKey)
}

// HandOver returns the first record of a new epoch, which asserts that nothing was lost between the
// last record and index.
func (c *Cutter) HandOver(epoch uint32, index uint64) (Record, error) {
	if epoch <= c.sent.Epoch || index < c.next {
		return Record{}, fmt.Errorf("hand-over from epoch %d to %d at entry %d, entry %d was the last one", c.sent.Epoch, epoch, index, c.next-1)
	}
	at := Position{Generation: c.sent.Generation, Epoch: epoch, Index: index}
	r := Record{Header: Header{Version: Version, Kind: KindHandOver, Last: true, Source: c.source, Position: at, Prev: c.prev}}
	c.sent = at
	c.prev = at
	c.next = index + 1
	return r, nil
}

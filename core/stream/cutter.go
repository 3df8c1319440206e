package stream

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// PartBytes is how many bytes of mutations a record holds before its entry is cut. One mutation is never cut, so a record may be larger by
// the largest mutation. It is part of the format: whoever cuts an entry must cut it in the same places.
const PartBytes = 512 << 10

// Options of a stream: what its sink takes. They belong to a generation and never change within one, but for Cuts.
type Options struct {
	// Origin, when not 0, leaves out what was not written by this cluster's clients: a topic does not pass on what was received, even if it
	// is a row of the cluster's own that comes back.
	Origin uint8
	// Take, when set, leaves out the rows for whose hash key it returns false.
	Take func(hashKey []byte) bool
	// Removals takes entries of mutation.KindSweep too: rows that had expired, and those that a seed removed. Other clusters find out by
	// themselves; who is to know the state of this one needs them.
	Removals bool
	// Cuts adds records of KindCut. It may change within a generation: they are between the others, and nobody who does not look for them misses
	// one.
	Cuts bool
}

// Progress is how far a stream has come; what a leader stores, and what its successor goes on from.
type Progress struct {
	// Sent is the place of the last record that the sink has confirmed. It is not moved by entries that became no record: the records after
	// it name it as their predecessor.
	Sent Position
	// Scanned is the raft index up to which every entry is confirmed, or became no record: the log up to there is not needed any more.
	Scanned uint64
	// Backfill and Receipt are zero except in change feeds.
	Backfill Cursor
	Receipt  Receipt
}

// Cutter makes the records of one partition's stream out of its committed entries. It is not safe for concurrent use.
type Cutter struct {
	source Source
	opts   Options
	sent   Position // confirmed when the cutter was made: parts up to here are not made again
	prev   Position // of the last record made
	next   uint64   // index of the entry that is wanted
	hlc    hlc.Timestamp
	entry  mutation.Entry

	countAt func(index uint64) int32 // nil = the partition never splits

	feed       bool // the records are for a change feed
	unresolved bool // a backfill is pending, see closed
}

// NewCutter goes on after p. The first entry that it wants is that of index p.Scanned+1.
func NewCutter(source Source, opts Options, p Progress) *Cutter {
	return &Cutter{source: source, opts: opts, sent: p.Sent, prev: p.Sent, next: p.Scanned + 1}
}

// Next is the index of the entry that Cut wants next.
func (c *Cutter) Next() uint64 { return c.next }

// Progress is what a stream has come to once everything made so far is confirmed.
func (c *Cutter) Progress() Progress { return Progress{Sent: c.prev, Scanned: c.next - 1} }

// HLC is the stamp of the newest entry that Cut has seen, 0 before the first.
func (c *Cutter) HLC() hlc.Timestamp { return c.hlc }

// Cut returns the records of the next entry, none if the sink takes nothing of it. Term is that of the raft entry, data what it holds; empty
// data is an entry of raft's own. Bodies are copies. An error names an entry that can't be read: the stream must stop there.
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
	// P2: what was evaluated in another term has no effect. A sweep is repeated by every cluster on its own.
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
			closed = 0 // S0: it holds once all parts were seen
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

// whole is the record of the entry of a cut, as it is in the log.
func (c *Cutter) whole(index uint64, data []byte) []Record {
	at := Position{Generation: c.sent.Generation, Epoch: c.sent.Epoch, Index: index}
	if at.Compare(c.sent) <= 0 {
		return nil
	}
	r := Record{Header: Header{Version: Version, Kind: KindCut, Last: true, Source: c.source, Position: at, Prev: c.prev}, Body: bytes.Clone(data)}
	c.prev = at
	return []Record{r}
}

// parts distributes what the sink takes over parts. A batch that does not fit goes on in the next part under the same stamp.
func (c *Cutter) parts() []mutation.Builder {
	var parts []mutation.Builder
	var batch mutation.Batch
	bytes := 0 // of keys and values in the last part, the batch at hand included
	open := false
	flush := func() {
		if len(batch.Mutations) > 0 {
			parts[len(parts)-1].Add(&batch)
			batch.Mutations = batch.Mutations[:0]
		}
	}
	for i := range c.entry.Batches {
		b := &c.entry.Batches[i]
		batch.TS, batch.ClientID, batch.ClientSeq, batch.KeyID = b.TS, b.ClientID, b.ClientSeq, b.KeyID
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
	// What a cluster writes itself is stamped with its batch. A row of its own that came back to it, with a seed, is not written again: its
	// time tag may be below a closed timestamp (S0).
	if c.opts.Origin != 0 && m.Timetag != hlc.NewTimetag(b.TS, c.opts.Origin, m.Timetag.Deleted()) {
		return false
	}
	if c.opts.Take == nil {
		return true
	}
	hashKey, _, err := keys.Split(m.Key)
	return err == nil && c.opts.Take(hashKey)
}

// HandOver is the first record of a new epoch: nothing was lost between the last record made and index.
func (c *Cutter) HandOver(epoch uint32, index uint64) (Record, error) {
	if epoch <= c.sent.Epoch || index < c.next {
		return Record{}, fmt.Errorf("hand-over from epoch %d to %d at entry %d, entry %d was the last one", c.sent.Epoch, epoch, index, c.next-1)
	}
	at := Position{Generation: c.sent.Generation, Epoch: epoch, Index: index}
	r := Record{Header: Header{Version: Version, Kind: KindHandOver, Last: true, Source: c.source, Position: at, Prev: c.prev}}
	c.sent, c.prev, c.next = at, at, index+1
	return r, nil
}

package handover

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/internal/history"
)

// Topic is the Kafka partition of one source partition; a *kafka.Source is one.
type Topic interface {
	// Bounds returns the first offset, and the one after the last record.
	Bounds(ctx context.Context) (first, end int64, err error)
	// Locate returns an offset at or before the first record above the position that it was opened at.
	Locate(ctx context.Context, first, end int64) (int64, error)
	// Read returns the next records of [offset, end), and the higher offset that follows them. It skips the records
	// of other source tables.
	Read(ctx context.Context, offset, end int64) (records []stream.Record, next int64, err error)
}

const (
	// boundsWithin is how long a broker may take to name its end offset.
	boundsWithin = 10 * time.Second
	// enoughCuts is how many consistent cuts a measurement looks for.
	enoughCuts = 8
	// lookBack is how many offsets are searched for a sign that the topic's last record is another cluster's.
	lookBack = 10_000
)

// Measure answers a query at a node of the target. open returns the topic partition at a position.
// It counts records whether or not an applier could take them: those after a gap are lost too.
func Measure(ctx context.Context, q *export.BacklogQuery, open func(after stream.Position) Topic) *export.Backlog {
	return MeasureAndSave(ctx, q, nil, open)
}

// MeasureAndSave is Measure, and passes the counted writes and deletes to save, unless that is nil. It counts from the
// lowest position of any target partition (q.Held). An error is returned as the backlog's Unknown.
func MeasureAndSave(
	ctx context.Context, q *export.BacklogQuery, save func([]export.Row) error, open func(after stream.Position) Topic,
) *export.Backlog {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(q.WithinMS)*time.Millisecond)
	defer cancel()
	lowest := slices.MinFunc(slices.Collect(maps.Values(q.Held)), stream.Position.Compare)
	m := &measurement{query: q, seen: lowest, save: save, log: history.New(q.Trails, q.Closed)}
	if err := m.read(ctx, open(m.seen)); err != nil {
		m.Backlog = export.Backlog{Unknown: err.Error()}
	}
	m.Partition = q.Source.Partition
	return &m.Backlog
}

// measurement reads one topic partition for a BacklogQuery, and counts the records that the target has not applied.
type measurement struct {
	export.Backlog
	query     *export.BacklogQuery
	seen      stream.Position // records up to here are applied or counted
	log       *history.Log    // the source's timelines, as the target and those records know them
	bytes     int64           // of the records counted
	sawSource bool            // a record of the lost source's table was read
	entry     mutation.Entry  // a buffer for decoding

	save    func([]export.Row) error
	unsaved []export.Row // of one fetch
}

// read counts the records up to the topic's end, or to the end that an earlier query has found. It sets Gap if Kafka
// has discarded records that the target may lack, and Forked if the topic's last record shows a rollback of the source.
func (m *measurement) read(ctx context.Context, t Topic) error {
	short, cancel := context.WithTimeout(ctx, boundsWithin)
	first, end, err := t.Bounds(short)
	cancel()
	if err != nil {
		return err
	}
	m.End = end
	if m.query.End != nil {
		if m.End = *m.query.End; end < m.End {
			return fmt.Errorf("the topic ended at offset %d, and now ends at %d: Kafka has lost records", m.End, end)
		}
	}
	if from := m.query.From; from != nil { // continue at the offset where an earlier query has stopped
		err := m.scan(ctx, t, max(first, *from))
		m.Gap = first > *from // only offsets can tell: the query still has the first query's positions
		return err
	}
	if m.Gap = first >= m.End; m.Gap { // Kafka has no record left before the end
		return nil
	}
	// The scan may stop early, so the topic's last record (tail) is read separately.
	tail, _, err := t.Read(ctx, m.End-1, m.End)
	offset := first
	if err == nil {
		offset, err = t.Locate(ctx, first, m.End)
	}
	if ctx.Err() != nil { // out of time, as under a Kafka quota: any record may be unapplied
		offset = first
	} else if err != nil {
		return err
	}
	if err := m.scan(ctx, t, offset); err != nil {
		return err
	}
	readSomeOffsets := m.End-m.Uncounted > offset
	// The topic has records, but none of the lost source: Kafka has discarded those that were to be
	// saved, and has only those of a table that has replaced the source.
	if m.save != nil && !m.sawSource && readSomeOffsets {
		m.Gap = true
	}
	for i := range tail {
		if m.isForeign(&tail[i]) {
			continue
		}
		m.noteTime(&tail[i])
		// Locate searches by position, and so skips the records of a source that has gone back to earlier positions. A
		// stray last record, one from before all that the target knows, shows such a rollback.
		if m.checkHistory(&tail[i]) == history.Stray && !m.ranBesideSource(ctx, t, first, &tail[i]) {
			m.Forked = true
		}
		if m.Uncounted > 0 && tail[i].Compare(m.Last) > 0 { // the scan has stopped early, so the backlog ends only here
			m.Last = tail[i].Position
		}
	}
	return nil
}

// scan counts the records from an offset on, until it has enough or its time is over.
func (m *measurement) scan(ctx context.Context, t Topic, offset int64) error {
	for offset < m.End && !m.enough() && ctx.Err() == nil {
		records, next, err := t.Read(ctx, offset, m.End)
		if ctx.Err() != nil {
			break
		}
		for i := 0; i < len(records) && err == nil; i++ {
			err = m.count(&records[i])
		}
		if err == nil && len(m.unsaved) > 0 {
			err, m.unsaved = m.save(m.unsaved), nil
		}
		if err != nil {
			return err
		}
		offset = next
	}
	m.Uncounted = m.End - offset
	return nil
}

// enough reports whether the query's limits let the measurement stop: it has found a backlog, and has read the
// requested bytes and cuts.
func (m *measurement) enough() bool {
	return !m.Empty() && m.bytes >= m.query.CountBytes && (!m.query.Cuts || len(m.Cuts) >= enoughCuts)
}

// checkHistory compares a record with the known timelines, to find a rollback of the source that no applier may have
// seen yet. A fresh record that fits extends the known timelines.
func (m *measurement) checkHistory(r *stream.Record) history.Verdict {
	entry, fresh := history.EntryOf(r), r.Compare(m.seen) > 0
	verdict := m.log.Check(r, &entry, m.seen, fresh)
	if verdict == history.Forked {
		m.Forked = true
	} else if fresh {
		m.log.Take(r, &entry)
	}
	return verdict
}

// ranBesideSource reports whether a stray record came from a second cluster that was publishing while the source was,
// so that it shows no rollback. A source publishes one generation at a time. So if a timeline of an earlier generation
// appears between two applied records, it is another cluster's. A history.Log notes that while it checks the applied
// records of the topic's last lookBack offsets, and then judges the stray record as Same.
func (m *measurement) ranBesideSource(ctx context.Context, t Topic, first int64, stray *stream.Record) bool {
	log := history.New([]stream.Trail{{Timelines: m.log.Timelines(), Index: m.seen.Index}}, 0)
	// Only a stray record of an earlier generation can be explained in this way.
	for offset := max(first, m.End-lookBack); offset < m.End && stray.Generation < m.seen.Generation; {
		records, next, err := t.Read(ctx, offset, m.End)
		if err != nil {
			return false
		}
		for i := range records {
			if records[i].Compare(m.seen) <= 0 {
				log.Check(&records[i], new(mutation.Header), m.seen, false)
			}
		}
		offset = next
	}
	return log.Check(stray, new(mutation.Header), m.seen, false) == history.Same
}

// isForeign reports whether an unapplied record is not known to continue the target's history. It may then be another
// cluster's, so it is neither counted nor saved. It may also be of a rebuilt source, so the loss is unknown.
func (m *measurement) isForeign(r *stream.Record) bool {
	// Admits: its timelines contradict none of the target's. Continues: it shares one, as a new generation must.
	foreign := r.Compare(m.seen) > 0 && (!m.log.Admits(r) || r.Generation > m.seen.Generation && !m.log.Continues(r))
	m.Forked = m.Forked || foreign
	return foreign
}

// count adds a record to the backlog, unless the target has applied it or it is of another history.
func (m *measurement) count(r *stream.Record) error {
	m.sawSource = true
	if m.isForeign(r) {
		return nil
	}
	m.checkHistory(r)
	if r.Compare(m.seen) <= 0 {
		return nil
	}
	m.Gap = m.Gap || r.Prev.Compare(m.seen) > 0 // its predecessor is missing (S1)
	m.seen, m.bytes = r.Position, m.bytes+int64(len(r.Body))
	m.noteTime(r)
	switch r.Kind {
	case stream.KindEntry:
		return m.countRows(r)
	case stream.KindLoad:
		m.Loads, m.Last = m.Loads+1, r.Position
	case stream.KindSplit:
		m.Splits, m.Last = append(m.Splits, 2*r.Partitions), r.Position
	case stream.KindCut:
		return m.noteCut(r)
	}
	return nil
}

// countRows counts the rows of an entry that are beyond the position of their own target partition. A partition that
// got no rows of an entry advances only with the next closed timestamp, which a lost source never sends.
func (m *measurement) countRows(r *stream.Record) error {
	if err := r.Entry(&m.entry); err != nil {
		return err
	}
	before := m.Rows
	for i := range m.entry.Batches {
		for _, row := range m.entry.Batches[i].Mutations {
			applied := m.query.Held[keys.PartitionOf(keys.RouteHash(row.Key), m.query.Targets)]
			if r.Compare(applied) > 0 && !m.followsFailback(r, &row) {
				m.Rows++
				m.queueForSaving(&row)
			}
		}
	}
	if m.Rows > before {
		if m.Last.Index != r.Index { // else it is another part of the same entry
			m.Entries++
		}
		m.Last = r.Position
	}
	return nil
}

// followsFailback reports whether a row was written after a failback's resync resumed the stream. The table applies
// such a row, so it is not lost. A source on old disks reuses positions, and one whose clock was set back reuses
// timestamps, so both must be later.
func (m *measurement) followsFailback(r *stream.Record, row *mutation.Mutation) bool {
	resumed := m.query.Resumed
	return resumed != nil && r.Compare(resumed.Position) > 0 && row.Timetag.Timestamp() > resumed.Closed
}

func (m *measurement) queueForSaving(row *mutation.Mutation) {
	if m.save != nil {
		value := mutation.Value{ExpireTS: row.ExpireTS, Timetag: row.Timetag, Data: bytes.Clone(row.Value)}
		m.unsaved = append(m.unsaved, export.Row{Key: bytes.Clone(row.Key), Value: value})
	}
}

// noteCut lists a cut at its barrier record, up to enoughCuts. The record of its release then marks it as valid, or
// removes it.
func (m *measurement) noteCut(r *stream.Record) error {
	c, err := r.Cut()
	if err != nil || !m.query.Cuts {
		return err
	}
	switch i := slices.IndexFunc(m.Cuts, func(o export.BacklogCut) bool { return o.ID == c.ID }); {
	case !c.Released && len(m.Cuts) < enoughCuts: // a barrier
		m.Cuts = append(m.Cuts, export.BacklogCut{ID: c.ID, At: c.At, Partitions: r.Partitions})
	case c.Released && i >= 0 && c.Counted: // Counted means valid
		m.Cuts[i].Valid = true
	case c.Released && i >= 0:
		m.Cuts = slices.Delete(m.Cuts, i, i+1)
	}
	return nil
}

// noteTime raises Newest to the timestamp of a record.
func (m *measurement) noteTime(r *stream.Record) {
	switch r.Kind {
	case stream.KindEntry:
		m.Newest = max(m.Newest, history.EntryOf(r).HLC)
	case stream.KindCut:
		if c, err := r.Cut(); err == nil {
			m.Newest = max(m.Newest, c.At)
		}
	}
}

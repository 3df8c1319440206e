package feedverify

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/duplication/kafka"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/services/linker/changefeed"
)

// partition is the comparison of one partition of the topic.
type partition struct {
	*comparison
	index    int
	records  *scratch // the last record of each key
	suspects *scratch // the finding of each key that differs

	next     int64 // the offset to read
	expired  bool  // retention has removed records that were not read
	foreign  int
	suspect  int
	asOf     hlc.Timestamp         // of the oldest state of the table that was read
	compared map[int]hlc.Timestamp // of the newest one, by table partition
}

func (c *comparison) comparePartition(ctx context.Context, index int) (err error) {
	dir, err := os.MkdirTemp("", "pegasus-verify-")
	if err != nil {
		return fmt.Errorf("%w; set TMPDIR to a folder with room for the topic's keys", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	p := &partition{comparison: c, index: index, compared: map[int]hlc.Timestamp{}}
	if p.records, err = openScratch(filepath.Join(dir, "records")); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.records.close()) }()
	if p.suspects, err = openScratch(filepath.Join(dir, "suspects")); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.suspects.close()) }()
	return p.run(ctx)
}

func (p *partition) run(ctx context.Context) error {
	if err := p.readTopic(ctx); err != nil {
		return err
	}
	if p.index >= int(p.config.Partitions) { // the feed does not write to it, so its rows are all misplaced
		return p.tell("")
	}
	for i := p.index; i < int(p.Table.Partitions); i += int(p.config.Partitions) {
		if err := p.readTable(ctx, i); err != nil {
			return fmt.Errorf("partition %d of the table: %w", i, err)
		}
	}
	open := ""
	if p.suspect > 0 {
		var err error
		if open, err = p.dropChanged(ctx); err != nil {
			return err
		}
	}
	return p.tell(open)
}

// insist retries a request to the brokers for up to Patience, because a comparison may take hours.
func (p *partition) insist(ctx context.Context, try func() error) error {
	var backoff retry.Backoff
	for began := time.Now(); ; {
		err := try()
		final := errors.Is(err, kafka.ErrDenied) || errors.Is(err, kafka.ErrDeleted)
		if err == nil || final || time.Since(began) >= p.Patience || retry.Sleep(ctx, backoff.Next(pollEvery, 2*time.Second)) != nil {
			return err
		}
	}
}

func (p *partition) bounds(ctx context.Context) (first, end int64, err error) {
	err = p.insist(ctx, func() error { first, end, err = p.Topic.Bounds(ctx, p.index); return err })
	return first, end, err
}

func (p *partition) readPage(ctx context.Context, take func(kafka.Message) bool) (page kafka.Page, err error) {
	err = p.insist(ctx, func() error { page, err = p.Topic.ReadPage(ctx, p.index, p.next, take); return err })
	return page, err
}

// readTopic stores the last record of each key, up to the topic's present end.
func (p *partition) readTopic(ctx context.Context) error {
	first, end, err := p.bounds(ctx)
	if err != nil {
		return err
	}
	for p.next = first; p.next < end; {
		page, err := p.readPage(ctx, func(m kafka.Message) bool {
			if m.Offset < end {
				p.store(m)
			}
			return m.Offset < end
		})
		switch {
		case err != nil || p.records.err != nil:
			return errors.Join(err, p.records.err)
		case page.Next <= p.next:
			return fmt.Errorf("the topic ends at offset %d after it had reached %d", page.End, end)
		}
		p.next = min(page.Next, end)
	}
	first, _, err = p.bounds(ctx)
	p.expired = first > 0
	return err
}

func (p *partition) store(m kafka.Message) {
	key, err := p.codec.Key(m.Key)
	if err != nil {
		if errors.Is(err, changefeed.ErrForeign) {
			p.foreign++
		}
		return
	}
	record := mutation.Value{Data: []byte(summaryOfDelete)}
	if row, err := p.codec.Row(m.Value); err != nil {
		record.Data = []byte(summaryOfUnreadable)
	} else if row != nil {
		record = mutation.Value{ExpireTS: row.ExpireTS, Data: summaryOf(row.Data)}
		switch p.codec.Publisher(&m, &p.identity) {
		case changefeed.OtherTable:
			record.Data = []byte(summaryOfForeign)
		case changefeed.UnknownFeed:
			record.Data = append(record.Data, byte(unclaimed))
		case changefeed.Unattributed:
			record.Data = append(record.Data, byte(unattributed))
		}
	}
	switch {
	case int(keys.PartitionOf(keys.RouteHash(key), p.config.Partitions)) == p.index:
		p.records.put(key, record)
	case string(record.Data) == summaryOfDelete:
		p.suspects.delete(key)
	default:
		p.note(key, misplaced)
	}
}

func (p *partition) note(key []byte, f finding) {
	if takes := p.config.Filter(); (f == stale || f == unattributed) && takes != nil {
		if hashKey, _, _ := keys.Split(key); !takes(hashKey) {
			f = excluded
		}
	}
	if f != equal {
		p.suspect++
		p.suspects.put(key, mutation.Value{Data: []byte{byte(f)}})
	}
}

// readTable merges the rows of a table partition with the records of its keys.
func (p *partition) readTable(ctx context.Context, index int) error {
	q := export.RowsQuery{Partition: export.Partition{Table: p.Table.Table, Partition: int32(index), Count: p.Table.Partitions}}
	for _, prefix := range p.config.HashKeyPrefixes {
		q.Prefixes = append(q.Prefixes, []byte(prefix))
	}
	rows, err := p.Table.Reader.Rows(ctx, q)
	if err != nil {
		return err
	}
	cursor := export.NewCursor(rows)
	defer cursor.Close()
	// upTo judges the rows up to a key, which is nil for all, and that key's record.
	upTo := func(key []byte, record *mutation.Value) error {
		for {
			row, err := cursor.Peek()
			if err != nil {
				return err
			}
			now := rows.Newest().Now
			if row == nil || key != nil && bytes.Compare(row.Key, key) > 0 {
				p.note(key, judge(record, nil, now))
				return nil
			}
			p.count(row, now)
			cursor.Skip()
			if bytes.Equal(row.Key, key) {
				p.note(key, judge(record, &row.Value, now))
				return nil
			}
			p.note(row.Key, judge(nil, &row.Value, now))
		}
	}
	err = p.records.each(func(key []byte, record *mutation.Value) error {
		if int(keys.PartitionOf(keys.RouteHash(key), p.Table.Partitions)) != index {
			return nil
		}
		return upTo(key, record)
	})
	if err == nil {
		err = upTo(nil, nil)
	}
	p.compared[index] = rows.Newest().HLC
	if p.asOf == 0 {
		p.asOf = rows.Header().HLC
	}
	return err
}

// dropChanged forgets the suspects that have changed since readTopic. open says why the others may
// have changed too, or is "".
func (p *partition) dropChanged(ctx context.Context) (open string, err error) {
	if open, err = p.awaitFeed(ctx, p.compared); err != nil {
		return "", err
	}
	_, end, err := p.bounds(ctx)
	if err != nil {
		return "", err
	}
	// It reads up to the very end, because compaction may have dropped a record for a later one.
	for passed := time.Now(); ; {
		page, err := p.readPage(ctx, func(m kafka.Message) bool {
			if key, err := p.codec.Key(m.Key); err == nil && p.mayHaveSent(&m) {
				p.suspects.delete(key)
			}
			return true
		})
		p.next = page.Next
		switch {
		case err != nil || page.Next >= page.End:
			return open, err
		case page.Next < end:
			passed = time.Now()
		case time.Since(passed) > p.Patience:
			return "the topic grows faster than it can be read", nil
		}
	}
}

// mayHaveSent reports whether the feed's present generation can have written a message.
func (p *partition) mayHaveSent(m *kafka.Message) bool {
	publisher := p.codec.Publisher(m, &p.identity)
	return publisher == changefeed.ThisFeed || publisher == changefeed.Unattributed && p.identity.Unnamed == p.Feed.Out.Generation
}

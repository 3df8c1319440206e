// Package refill selects the rows of a backup that merges of damaged replicas have lost. The stored ranges
// are few and wide, so it asks the merged replicas about each key. Those are kept as long as the ranges.
package refill

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// Ask is admin.HTTP.Readable.
type Ask func(ctx context.Context, addr string, q *salvage.Query) (*salvage.Answer, error)

// Filter selects rows for one table. It is not safe for concurrent use.
type Filter struct {
	// Unread says why some merged replicas do not answer. Deletes may then go unnoticed.
	Unread error
	// Skipped counts the rows in the ranges that were not lost.
	Skipped int64
	// Live, if set, is the table. A caller that overwrites rows sets it, to spare those that are right.
	Live *client.Table

	partitions []partition
}

type partition struct {
	admin.LostRanges
	merges []*merge
}

type merge struct {
	copies []salvage.Copy // that answer
	all    bool
	review *salvage.Review // nil until it is needed
}

// New finds out which of the merged replicas answer.
func New(ctx context.Context, lost []admin.LostRanges, ask Ask) *Filter {
	f := new(Filter)
	for _, l := range lost {
		p := partition{LostRanges: l}
		for _, sources := range l.Merges {
			p.merges = append(p.merges, f.reach(ctx, keys.PartitionID{Table: l.TableID, Index: l.Index}, sources, ask))
		}
		f.partitions = append(f.partitions, p)
	}
	return f
}

func (f *Filter) reach(ctx context.Context, id keys.PartitionID, sources []admin.MergedReplica, ask Ask) *merge {
	m := new(merge)
	for _, s := range sources {
		c := salvage.Copy{Replica: keys.ReplicaID{Partition: id, Member: s.Member}, Epoch: s.Epoch}
		c.Ask = func(ctx context.Context, q *salvage.Query) (*salvage.Answer, error) {
			a, err := ask(ctx, s.Addr, q)
			if err != nil {
				return nil, fmt.Errorf("read the damaged replica of partition %s on node %d: %w", id, s.Node, err)
			}
			return a, nil
		}
		if _, err := c.Ask(ctx, &salvage.Query{Replica: c.Replica}); err != nil {
			f.Unread = errors.Join(f.Unread, err)
		} else {
			m.copies = append(m.copies, c)
		}
	}
	m.all = len(m.copies) == len(sources)
	return m
}

// Begin reports whether a partition of the backup may have lost rows. It frees the logs that were read for the last one.
func (f *Filter) Begin(index, count int32) (may bool) {
	for _, p := range f.partitions {
		shared := min(count, p.Partitions)
		may = may || max(count, p.Partitions)%shared != 0 || index%shared == p.Index%shared
		for _, m := range p.merges {
			m.review = nil
		}
	}
	return may
}

// Lost reports whether some merge may have lost a row. Keys should ascend.
func (f *Filter) Lost(ctx context.Context, row salvage.Saved) (bool, error) {
	listed := false
	for _, p := range f.partitions {
		if !p.Contain(row.Key) {
			continue
		}
		listed = true
		if len(p.merges) == 0 {
			return true, nil
		}
		end := p.Ranges[slices.IndexFunc(p.Ranges, func(r salvage.Range) bool { return r.Contains(row.Key) })].To
		for _, m := range p.merges {
			if kept, err := f.kept(ctx, m, row, end); err != nil || !kept {
				return err == nil, err
			}
		}
	}
	if listed {
		f.Skipped++
	}
	return false, nil
}

// kept reports whether a merge has read the row, or a later state of its key.
func (f *Filter) kept(ctx context.Context, m *merge, row salvage.Saved, end []byte) (_ bool, err error) {
	if len(m.copies) == 0 {
		return false, nil
	}
	if m.review == nil {
		if m.review, err = salvage.OpenReview(ctx, m.copies, m.all); err != nil {
			return false, err
		}
	}
	v, err := m.review.Superseding(ctx, row, end)
	switch {
	case v == nil:
		return false, err
	case v.Absent || keys.Expired(v.ExpireTS, keys.ExpiryNow(time.Now())) || v.InHole && m.all:
		return true, nil
	}
	return f.isLive(ctx, row.Key, v.Data) // a failing disk may read now what it refused the merge
}

func (f *Filter) isLive(ctx context.Context, key, value []byte) (bool, error) {
	hashKey, sortKey, err := keys.Split(key)
	if err != nil || f.Live == nil {
		return false, err
	}
	current, err := f.Live.Get(ctx, hashKey, sortKey)
	if errors.Is(err, client.ErrNotFound) {
		return false, nil
	}
	return bytes.Equal(current, value), err
}

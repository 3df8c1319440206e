// Package position tracks what a target has applied, which turns at-least-once delivery into
// exactly-once application.
//
// This package is not meant for applications, which use package core/client.
//
// If the tables' partition counts differ, one source partition feeds several target partitions.
// Each stores its position in that source partition in the same batch as the rows, and checks
// deliveries against it by the target's rule (S2) in docs/architecture.md.
//
// Redelivery, crashes, concurrent appliers and a replay from the beginning therefore change
// nothing. The applier of a source partition resumes from the lowest of its positions.
package position

import (
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// Shape is the partition counts of a source table and of its target. Both are at least 1.
type Shape struct{ Sources, Targets int32 }

// Holders are the target partitions that rows of a source partition can go to, in ascending order: each holds a position for it.
func (s Shape) Holders(source int32) []int32 {
	step := keys.CommonCount(s.Sources, s.Targets)
	out := make([]int32, 0, s.Targets/step)
	for q := source % step; q < s.Targets; q += step {
		out = append(out, q)
	}
	return out
}

// Held are the source partitions that a target partition holds a position for, in ascending order.
func (s Shape) Held(target int32) []int32 { return Shape{s.Targets, s.Sources}.Holders(target) }

// Covering is Held for a source that may have split since it had s.Sources partitions: the source
// partitions whose positions together cover the keys of a target partition. countOf returns the
// count that the target partition has stored for one, 0 if none.
func (s Shape) Covering(target int32, countOf func(source int32) int32) (out []int32) {
	own := stream.KeyClass{Index: target, Count: s.Targets}
	var walk func(class stream.KeyClass)
	walk = func(class stream.KeyClass) {
		for stored := countOf(class.Index); class.Overlaps(own); class.Count *= 2 {
			if stored == class.Count || !stream.SplitsTo(class.Count, stored) {
				out = append(out, class.Index)
				return
			}
			walk(stream.KeyClass{Index: class.Index + class.Count, Count: 2 * class.Count})
		}
	}
	for _, p := range s.Held(target) {
		walk(stream.KeyClass{Index: p, Count: s.Sources})
	}
	slices.Sort(out)
	return out
}

// Runner is the target partition at whose leader the applier of a source partition runs.
func (s Shape) Runner(source int32) int32 { return source % s.Targets }

// Advance is the part of a record that one target partition gets. Without mutations it only moves the position.
type Advance struct {
	Target   int32
	From, To stream.Position
	Batches  []mutation.Batch // keys and values alias the record
}

// Splitter distributes the records of one source partition over target partitions. It is not safe for concurrent use.
type Splitter struct {
	shape  Shape
	source int32
	sent   map[int32]stream.Position // by target partition: up to where advances were made
	order  []int32
}

// NewSplitter goes on from the positions that the target partitions hold. There must be one of each holder.
func NewSplitter(shape Shape, source int32, held map[int32]stream.Position) (*Splitter, error) {
	s := &Splitter{shape: shape, source: source, sent: map[int32]stream.Position{}, order: shape.Holders(source)}
	for _, q := range s.order {
		at, ok := held[q]
		if !ok {
			return nil, fmt.Errorf("the position of source partition %d at target partition %d is unknown", source, q)
		}
		s.sent[q] = at
	}
	return s, nil
}

// Sources is the source's partition count that rows are checked against.
func (s *Splitter) Sources() int32 { return s.shape.Sources }

// Halve continues after a split record. Holders of only the child's rows get no more advances.
func (s *Splitter) Halve() {
	s.shape.Sources *= 2
	s.order = s.shape.Holders(s.source)
}

// Resume is the place that the stream is to be read from: everything up to it was applied everywhere.
func (s *Splitter) Resume() stream.Position {
	lowest := s.sent[s.order[0]]
	for _, q := range s.order[1:] {
		if s.sent[q].Compare(lowest) < 0 {
			lowest = s.sent[q]
		}
	}
	return lowest
}

// Split makes the advances of a record, at most one for each target partition, in the order of their numbers. Partitions that get no row of it
// get none, so their positions fall behind: see CatchUp. An error names a row that does not belong to the source partition.
func (s *Splitter) Split(r *stream.Record, e *mutation.Entry) ([]Advance, error) {
	byTarget := map[int32]*Advance{}
	for i := range e.Batches {
		b := &e.Batches[i]
		for j := range b.Mutations {
			m := &b.Mutations[j]
			hash := keys.RouteHash(m.Key)
			if p := keys.PartitionOf(hash, s.shape.Sources); p != s.source {
				return nil, fmt.Errorf("record %s of source partition %d has a row of partition %d: check the link's partition counts", r.Position, s.source, p)
			}
			q := keys.PartitionOf(hash, s.shape.Targets)
			if r.Compare(s.sent[q]) <= 0 {
				continue // applied before
			}
			a := byTarget[q]
			if a == nil {
				a = &Advance{Target: q, From: s.sent[q], To: r.Position}
				byTarget[q] = a
			}
			a.add(b, m)
		}
	}
	var out []Advance
	for _, q := range s.order {
		if a := byTarget[q]; a != nil {
			s.sent[q] = r.Position
			out = append(out, *a)
		}
	}
	return out, nil
}

// add puts a mutation under the stamp of its batch.
func (a *Advance) add(b *mutation.Batch, m *mutation.Mutation) {
	if n := len(a.Batches); n == 0 || a.Batches[n-1].TS != b.TS {
		a.Batches = append(a.Batches, mutation.Batch{TS: b.TS, ClientID: b.ClientID, ClientSeq: b.ClientSeq, KeyID: b.KeyID})
	}
	last := &a.Batches[len(a.Batches)-1]
	last.Mutations = append(last.Mutations, *m)
}

// CatchUp makes the advances that bring every target partition to a record whose rows were all split. A closed timestamp takes them along.
func (s *Splitter) CatchUp(to stream.Position) (out []Advance) {
	for _, q := range s.order {
		if s.sent[q].Compare(to) < 0 {
			out = append(out, Advance{Target: q, From: s.sent[q], To: to})
			s.sent[q] = to
		}
	}
	return out
}

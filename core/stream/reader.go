package stream

import "fmt"

// Reader is the reader's rule (S1) for one source partition. Its zero value takes nothing: a reader starts at the position that its seed, or
// what it has stored, says. It is not safe for concurrent use.
type Reader struct {
	last Position
}

// NewReader returns a reader that has seen everything up to last.
func NewReader(last Position) Reader { return Reader{last: last} }

// Last is the place up to which everything was taken.
func (r *Reader) Last() Position { return r.last }

// GapError says that records are missing: the partition must stop and be seeded anew.
type GapError struct {
	Source
	Last   Position // everything up to here was taken
	At     Position // the record that does not follow
	Prev   Position // what it follows
	Reason string
}

func (e *GapError) Error() string {
	return fmt.Sprintf("gap in the stream of cluster %d, table %d, partition %d: record %s follows %s, but %s is the last one seen: %s",
		e.Cluster, e.Table, e.Partition, e.At, e.Prev, e.Last, e.Reason)
}

// Accept says whether a record is to be applied. False and no error: it was taken before, or its stream is over. A *GapError: something is
// missing before it; the reader stays where it is. After true the reader counts the record as taken.
func (r *Reader) Accept(h *Header) (bool, error) {
	if h.Compare(r.last) <= 0 {
		return false, nil // S1: also everything of a lower generation or epoch
	}
	reason := ""
	switch {
	case h.Generation != r.last.Generation:
		reason = "the stream was recreated"
	case h.Epoch != r.last.Epoch && h.Kind != KindHandOver:
		reason = "the partition was recovered by force, and its log has a discontinuity"
	case h.Prev.Compare(r.last) > 0:
		reason = "records are missing"
	}
	if reason != "" {
		return false, &GapError{Source: h.Source, Last: r.last, At: h.Position, Prev: h.Prev, Reason: reason}
	}
	r.last = h.Position
	return true, nil
}

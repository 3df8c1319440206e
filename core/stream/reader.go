package stream

import "fmt"

// Reader implements the reader's rule (S1) for one source partition. The zero value accepts
// nothing: a reader starts from a stored position, or from that of its initial sync. A Reader is
// not safe for concurrent use.
type Reader struct {
	last Position
}

// NewReader returns a reader that has seen everything up to last.
func NewReader(last Position) Reader { return Reader{last: last} }

// Last returns the position up to which all records were accepted.
func (r *Reader) Last() Position { return r.last }

// GapError reports missing records. The partition must stop and be resynced.
type GapError struct {
	Source
	Last   Position // the last accepted position
	At     Position // the record after the gap
	Prev   Position // that record's predecessor
	Reason string
}

func (e *GapError) Error() string {
	return fmt.Sprintf("gap in the stream of cluster %d, table %d, partition %d: record %s follows %s, but %s is the last one seen: %s",
		e.Cluster, e.Table, e.Partition, e.At, e.Prev, e.Last, e.Reason)
}

// Accept reports whether a record should be applied, and if so advances the reader past it. It
// returns false and no error for a duplicate, or a record of an earlier generation or epoch. If
// records are missing before h, it returns a [*GapError] and does not advance.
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

package stream

import (
	"encoding/json"
	"fmt"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// CutRecord names the metadata key that stores a partition's newest Cut, as JSON. The entry that
// writes it contains nothing else.
const CutRecord = "cut"

// Cut is a log entry of a consistent cut (C1): its barrier, or the later release.
//
// Entries before the barrier belong to the cut, and entries after it do not. A cut spans all
// partitions of the table, and is valid once any of them has released it with Counted set. Barriers
// alone prove nothing, because failed cuts leave them in the logs too.
type Cut struct {
	ID   string        `json:"id"`             // the same in all partitions, and never used again
	Time hlc.Timestamp `json:"time,omitempty"` // of a barrier: all later entries have larger timestamps
	// Released marks a release rather than a barrier. Counted then reports whether the cut is valid.
	Released bool `json:"released,omitempty"`
	Counted  bool `json:"counted,omitempty"`
	// At is the entry's timestamp. No earlier entry of the partition has a larger one.
	At hlc.Timestamp `json:"-"`
}

// cutKey is the key of CutRecord in a mutation.
var cutKey = string(keys.Own(CutRecord))

// isCut reports whether an entry is the barrier or release of a cut.
func isCut(e *mutation.Entry) bool {
	if e.Kind != mutation.KindData || len(e.Batches) != 1 || len(e.Batches[0].Mutations) != 1 {
		return false
	}
	m := &e.Batches[0].Mutations[0]
	return m.Op == mutation.OpOwnPut && string(m.Key) == cutKey
}

// Cut decodes the body of a record of KindCut.
func (r *Record) Cut() (Cut, error) {
	var e mutation.Entry
	var c Cut
	if r.Kind != KindCut {
		return c, fmt.Errorf("record %s of kind %d is not a cut", r.Position, r.Kind)
	}
	err := mutation.Decode(r.Body, &e)
	if err == nil && !isCut(&e) {
		err = fmt.Errorf("%w: its entry is not a cut", ErrCorrupt)
	}
	if err == nil {
		err = json.Unmarshal(e.Batches[0].Mutations[0].Value, &c)
	}
	if err == nil && c.ID == "" {
		err = fmt.Errorf("%w: the cut has no id", ErrCorrupt)
	}
	if err != nil {
		return Cut{}, fmt.Errorf("record %s: %w", r.Position, err)
	}
	c.At = e.HLC
	return c, nil
}

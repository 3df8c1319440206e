package stream

import (
	"encoding/json"
	"fmt"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// CutRecord is the own record in which a partition keeps its newest Cut, as JSON. Its entry holds nothing else.
const CutRecord = "cut"

// Cut is what a partition's log says of a cut (C1): where its barrier is, and later that it is over.
//
// What is before the barrier in the log belongs to the cut, what is behind it does not. A cut is of all partitions of the table. It counts once any
// one of them has released it as counted; barriers alone say nothing, for those of a failed cut are in the logs as well.
type Cut struct {
	ID   string        `json:"id"`             // the same in all partitions, and never used again
	Time hlc.Timestamp `json:"time,omitempty"` // of a barrier: everything behind it is stamped above
	// Released: this is no barrier. The partition went on, and Counted says what became of the cut.
	Released bool `json:"released,omitempty"`
	Counted  bool `json:"counted,omitempty"`
	// At is the stamp of the entry. Nothing that is before it in the partition is stamped later.
	At hlc.Timestamp `json:"-"`
}

// cutKey is the key of CutRecord in a mutation.
var cutKey = string(keys.Own(CutRecord))

// isCut says whether an entry is that of a cut.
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

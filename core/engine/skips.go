package engine

import (
	"github.com/cockroachdb/pebble"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/disk/skipindex"
)

// SkipIndex returns the index that every commit and ingest keeps current.
func (e *Engine) SkipIndex() *skipindex.Index { return &e.skips }

// HiddenSteps counts the deleted and overwritten entries that the iterator has stepped over going forward.
func (it *Iter) HiddenSteps() int {
	if it.it == nil {
		return 0
	}
	steps := it.it.Stats().ForwardStepCount
	return steps[pebble.InternalIterCall] - steps[pebble.InterfaceCall]
}

// rows yields the rows that the batch puts, and with nil those that it deletes.
func (b *Batch) rows(yield func(key []byte, v *mutation.Value) bool) {
	var v mutation.Value
	for reader := b.b.Reader(); ; {
		kind, key, raw, ok, _ := reader.Next() // this process has just encoded the batch
		if !ok {
			return
		}
		if keys.IsOwn(key) {
			continue
		}
		var put *mutation.Value
		if kind == pebble.InternalKeyKindSet {
			v, _ = mutation.ParseValue(raw)
			put = &v
		}
		if !yield(key, put) {
			return
		}
	}
}

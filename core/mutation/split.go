package mutation

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/pegasuskv/pegasus/core/keys"
)

// SplitKey is the key of the only mutation in an entry of KindSplit. The value is a JSON object
// whose field "count" is the new partition count; the other fields belong to package replica.
var SplitKey = keys.Own("birth")

// SplitCount returns the partition count that an entry of KindSplit leads to.
func SplitCount(e *Entry) (int32, error) {
	if e.Kind != KindSplit || len(e.Batches) != 1 || len(e.Batches[0].Mutations) != 1 {
		return 0, fmt.Errorf("%w: a split entry must have exactly one mutation", ErrCorrupt)
	}
	m := &e.Batches[0].Mutations[0]
	var split struct {
		Count int32 `json:"count"`
	}
	if m.Op != OpOwnPut || !bytes.Equal(m.Key, SplitKey) || json.Unmarshal(m.Value, &split) != nil || split.Count < 2 {
		return 0, fmt.Errorf("%w: the split entry names no partition count", ErrCorrupt)
	}
	return split.Count, nil
}

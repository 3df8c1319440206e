package salvage

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// Owner returns the keys of the partition. Foreign says that it retains the rows of its newest child.
// known is what the caller can prove without the copies. Whole metadata overrides it: the tail may have the split.
// The result is nil if nothing shows a split.
func (m *Merge) Owner(known keys.Owner) (*keys.Owner, error) {
	var o keys.Owner
	var birth struct{ Count int32 }
	if err := m.Decode("owner", &o); err != nil {
		return nil, err
	}
	unborn := o.Count == 0 && known.Index >= known.Original
	if (m.StaleMetadata || unborn) && known.Count > max(o.Count, known.Original) {
		o = known
	}
	if err := m.Decode("birth", &birth); err != nil || o.Count == 0 {
		return nil, err
	}
	o.Foreign, o.PurgeFrom = birth.Count == o.Count, nil
	return &o, o.Check()
}

// MissesSplit reports whether whole metadata and the tail both lack the split to a partition count.
func (m *Merge) MissesSplit(count int32) bool {
	var o keys.Owner
	return !m.StaleMetadata && m.Decode("owner", &o) == nil && o.Count < count && !slices.ContainsFunc(m.Tail, func(e Entry) bool {
		var entry mutation.Entry
		if len(e.Data) == 0 || mutation.Decode(e.Data, &entry) != nil || entry.Term != e.Term { // replica.P2
			return false
		}
		to, err := mutation.SplitCount(&entry)
		return err == nil && to >= count
	})
}

// Decode reads the JSON of a metadata key, if there is one.
func (m *Merge) Decode(name string, into any) error {
	if raw := m.Metadata[name]; raw != nil {
		if err := json.Unmarshal(raw, into); err != nil {
			return fmt.Errorf("record %q: %w", name, err)
		}
	}
	return nil
}

package rest

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
)

// maxConditions of a write bound its reads: each etag takes one.
const maxConditions = 100

// rowCondition tests one row of a write's hash key, in exactly one way.
type rowCondition struct {
	SortKey blob             `json:"sort_key"`
	Exists  optional[bool]   `json:"exists"`
	Value   blob             `json:"value"`
	ETag    optional[string] `json:"etag"`
}

func checkConditions(conditions []rowCondition) error {
	if len(conditions) > maxConditions {
		return fail(codeInvalid, "conditions: want up to %d, not %d", maxConditions, len(conditions))
	}
	for i, k := range conditions {
		tests := slices.DeleteFunc([]bool{k.Exists.given, k.Value != nil, k.ETag.given}, func(given bool) bool { return !given })
		if k.SortKey == nil || len(tests) != 1 {
			return fail(codeInvalid, "conditions[%d] needs a sort_key, and exactly one of exists, value and etag", i)
		}
		if k.ETag.given && !isEntityTag(k.ETag.value) {
			return fail(codeInvalid, "conditions[%d].etag %.100q is no entity tag: send the row's ETag, with its quotes", i, k.ETag.value)
		}
	}
	return nil
}

// writeIf atomically stores rows and deletes others, if all conditions hold. Of equal sort keys in rows, the last counts.
func (c *call) writeIf(hashKey []byte, conditions []rowCondition, rows []client.KeyValue, lifetime time.Duration, deleted [][]byte) error {
	if err := checkConditions(conditions); err != nil {
		return err
	}
	values := map[string][]byte{} // nil deletes
	for _, r := range rows {
		values[string(r.SortKey)] = r.Value
	}
	for i, sortKey := range deleted {
		if values[string(sortKey)] != nil {
			return fail(codeInvalid, "delete[%d] is also in rows: either write or delete %.100q", i, sortKey)
		}
		values[string(sortKey)] = nil
	}
	var tested client.Selection
	for _, k := range conditions {
		tested.SortKeys = append(tested.SortKeys, k.SortKey)
	}
	return c.table.UpdateRows(c.ctx, hashKey, tested, func(found client.Selected) (changes []client.Change, _ error) {
		for i, k := range conditions {
			if held, err := c.holds(hashKey, k, found.Rows); err != nil {
				return nil, untouched(err)
			} else if !held {
				return nil, fail(codeConditionFailed, "conditions[%d] does not hold: read the row %.100q again", i, k.SortKey)
			}
		}
		for _, sortKey := range slices.Sorted(maps.Keys(values)) {
			change := client.Change{SortKey: []byte(sortKey), Value: values[sortKey]}
			if change.Value != nil && lifetime != 0 {
				change.Expires = found.Now.Add(lifetime)
			}
			changes = append(changes, change)
		}
		return changes, nil
	})
}

// holds tests a condition on the selected rows. Those have no versions, so an etag needs another read.
// That is safe: if the row changes after the selection, UpdateRows stores nothing and selects again.
func (c *call) holds(hashKey []byte, k rowCondition, selected []client.Row) (bool, error) {
	at := slices.IndexFunc(selected, func(r client.Row) bool { return bytes.Equal(r.SortKey, k.SortKey) })
	switch {
	case k.Exists.given:
		return k.Exists.value == (at >= 0), nil
	case at < 0:
		return false, nil
	case k.Value != nil:
		return bytes.Equal(selected[at].Value, k.Value), nil
	}
	row, err := c.current(hashKey, k.SortKey)
	return lists([]string{k.ETag.value}, &row), err
}

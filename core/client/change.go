package client

import (
	"bytes"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
)

// Change is what [Table.UpdateRows] does to a row. Like [Table.Set], and unlike [Table.Update], it
// replaces the row's expiry: set KeepExpiry to change only the value.
type Change struct {
	SortKey []byte
	// Value is the new value, and nil deletes the row. To change only the expiry, set OnlyExpiry:
	// otherwise a nil Value with an Expires in the future fails with [ErrInvalid].
	Value []byte
	// Expires is the new expiry. The zero time removes the row's expiry.
	Expires time.Time
	// OnlyExpiry keeps the stored value, which need not have been read. It leaves a missing row
	// missing. Value must be nil, or the value that was read.
	OnlyExpiry bool
	// KeepExpiry keeps the stored expiry, so Expires applies only if the row is missing. The selection
	// must have returned or named the row, or all rows.
	KeepExpiry bool
}

// changeSet turns the changes of one selection into writes.
type changeSet struct {
	table    *Table
	op       string
	request  *wire.SelectRequest
	selected *wire.SelectResponse
	named    map[string]bool // request.SortKeys; nil until it is needed
	written  map[string]bool // rows that earlier changes give a value; nil if no change has OnlyExpiry
}

func (t *Table) newChangeSet(op string, request *wire.SelectRequest, selected *wire.SelectResponse, changes []Change) *changeSet {
	s := &changeSet{table: t, op: op, request: request, selected: selected}
	if len(changes) > 1 && slices.ContainsFunc(changes, func(c Change) bool { return c.OnlyExpiry }) {
		s.written = map[string]bool{}
	}
	return s
}

// mutate returns the write for the next change. It has no value if the change has OnlyExpiry.
func (s *changeSet) mutate(c *Change) (m wire.Mutate, err error) {
	now := time.UnixMicro(s.selected.NowMicros)
	stored := s.stored(c.SortKey)
	if fault := s.fault(c, stored, now); fault != "" {
		return m, invalid(s.op, s.table.name, "the Change of sort key %.64q %s", c.SortKey, fault)
	}
	m = wire.Mutate{Operation: wire.MutatePut, SortKey: c.SortKey}
	if !c.OnlyExpiry {
		m.Value = c.Value
		if s.written != nil {
			s.written[string(c.SortKey)] = c.Value != nil
		}
	}
	switch {
	case c.Value == nil && !c.OnlyExpiry:
		m.Operation = wire.MutateDelete
	case c.KeepExpiry && stored != nil:
		m.SetExpireTSSeconds = stored.ExpireTSSeconds
	case !c.Expires.IsZero():
		m.SetExpireTSSeconds, err = s.table.expiryAt(s.op, c.Expires, now)
	}
	return m, err
}

// fault says which part of a change cannot be honoured, or returns "".
func (s *changeSet) fault(c *Change, stored *wire.SelectedRow, now time.Time) string {
	switch {
	case c.KeepExpiry && (c.OnlyExpiry || c.Value == nil):
		return "has KeepExpiry, which needs a Value and excludes OnlyExpiry"
	case c.KeepExpiry && stored == nil && s.selected.More && !s.isNamed(c.SortKey):
		return "has KeepExpiry, but its expiry was not read: add the row to Selection.SortKeys"
	case !c.OnlyExpiry && c.Value == nil && c.Expires.After(now):
		return "has Expires and no Value: set OnlyExpiry to keep the value, or omit Expires to delete the row"
	case c.OnlyExpiry && isOtherValue(c.Value, stored):
		return "has OnlyExpiry and a Value that was not read: omit one of them"
	case c.OnlyExpiry && s.written[string(c.SortKey)]: // a node applies the values last
		return "has OnlyExpiry and follows another Change of that row: combine them"
	}
	return ""
}

// isOtherValue reports whether a value may differ from the stored one. An empty value can stand
// for one that was not read.
func isOtherValue(value []byte, stored *wire.SelectedRow) bool {
	if stored == nil || !stored.HasValue {
		return len(value) > 0
	}
	return value != nil && !bytes.Equal(value, stored.Value)
}

// stored returns a selected row, or nil if it is missing or was not selected.
func (s *changeSet) stored(sortKey []byte) *wire.SelectedRow {
	if i, found := findRow(s.selected.Rows, sortKey); found {
		return &s.selected.Rows[i]
	}
	return nil
}

func findRow(rows []wire.SelectedRow, sortKey []byte) (i int, found bool) {
	return slices.BinarySearchFunc(rows, sortKey, func(row wire.SelectedRow, key []byte) int { return bytes.Compare(row.SortKey, key) })
}

func (s *changeSet) isNamed(sortKey []byte) bool {
	if s.named == nil {
		s.named = map[string]bool{}
		for _, name := range s.request.SortKeys {
			s.named[string(name)] = true
		}
	}
	return s.named[string(sortKey)]
}

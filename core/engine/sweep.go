package engine

import (
	"bytes"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// SweepRow is a row that may be removed if its timetag is still the same. It is the caller's to keep.
type SweepRow struct {
	Key     []byte
	Timetag hlc.Timetag
}

// SweepScan looks at rows from key from on, up to maxTouched of them, and returns those that are expired at now (seconds since
// keys.EpochUnixSeconds), up to maxRows. next is where to go on, nil when the end was reached.
func (e *Engine) SweepScan(from []byte, now uint32, maxRows, maxTouched int) (rows []SweepRow, next []byte, err error) {
	return e.sweep(from, maxRows, maxTouched, func(v mutation.Value) bool { return keys.Expired(v.ExpireTS, now) })
}

// TombstoneScan is SweepScan for tombstones whose timestamp is below before.
func (e *Engine) TombstoneScan(from []byte, before hlc.Timestamp, maxRows, maxTouched int) (rows []SweepRow, next []byte, err error) {
	return e.sweep(from, maxRows, maxTouched, func(v mutation.Value) bool {
		return v.Timetag.Deleted() && v.Timetag.Timestamp() < before
	})
}

// Sweep is SweepScan for the rows that due picks.
func (e *Engine) Sweep(from []byte, maxRows, maxTouched int, due func(mutation.Value) bool) (rows []SweepRow, next []byte, err error) {
	return e.sweep(from, maxRows, maxTouched, due)
}

// sweepBytes bounds what one call reads, however large the rows are.
const sweepBytes = 8 << 20

func (e *Engine) sweep(from []byte, maxRows, maxTouched int, due func(mutation.Value) bool) (rows []SweepRow, next []byte, err error) {
	it, err := e.NewIter(IterOptions{Lower: from})
	if err != nil {
		return nil, nil, err
	}
	defer it.Close()
	touched, read := 0, 0
	for it.First(); it.Valid(); it.Next() {
		if touched >= maxTouched || len(rows) >= maxRows || read >= sweepBytes {
			return rows, bytes.Clone(it.Key()), nil
		}
		touched++
		v, err := it.Value()
		if err != nil {
			return nil, nil, err
		}
		read += len(it.Key()) + len(v.Data)
		if due(v) {
			rows = append(rows, SweepRow{Key: bytes.Clone(it.Key()), Timetag: v.Timetag})
		}
	}
	return rows, nil, it.Error()
}

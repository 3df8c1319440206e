package engine

import (
	"bytes"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// SweepRow is a row that may be removed if its timetag is unchanged. The caller owns Key.
type SweepRow struct {
	Key     []byte
	Timetag hlc.Timetag
}

// SweepScan reads up to maxTouched rows starting at from, and returns up to maxRows that are
// expired at now (seconds since keys.EpochUnixSeconds). next is the key to resume at, nil at the
// end.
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

// sweepBytes limits the bytes that one call reads, however large the rows are. Every replica reads them
// again to remove rows, while writes wait for its applier.
const sweepBytes = 1 << 20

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

package node

import (
	"errors"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/node/kv"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/disk/diskread"
)

// inOneState has some rows read in order, as they stood at one moment, so that what one write changes is seen together.
func (c *call) inOneState(v replica.View, rows int, key func(i int) wire.FullKey, read func(kv.Reader) error) error {
	if rows < 2 {
		return read(v)
	}
	snapshot := v.Engine().NewSnapshot()
	var r kv.Reader = snapshot
	if c.h.diskReads.lookups.Waiting() {
		r = &readAhead{Reader: snapshot, call: c, engine: v.Engine(), rows: rows, key: key}
	}
	return errors.Join(read(r), snapshot.Close())
}

// readAhead brings the next rows of a request into the block cache together, while the partition's rows come
// from a slow disk. Results and errors come only from Reader.
type readAhead struct {
	kv.Reader
	call   *call
	engine *engine.Engine
	key    func(i int) wire.FullKey

	rows, read, end int // the rows before end are fetched
}

func (a *readAhead) Get(key []byte) (mutation.Value, bool, error) {
	a.read++
	if a.read <= a.end {
		return a.Reader.Get(key)
	}
	h, cold := a.call.h, &a.call.p.cold
	began, wasCold := h.opts.Clock(), cold.Load()
	if wasCold {
		a.fetch(a.read - 1)
	}
	v, found, err := a.Reader.Get(key)
	if isCold := h.diskReads.lookups.Source(h.opts.Clock().Sub(began)) == diskread.SlowDisk; isCold != wasCold {
		cold.Store(isCold)
	}
	return v, found, err
}

// fetch takes only the rows that can be in flight at once, so a request that reaches a limit wastes few.
func (a *readAhead) fetch(first int) {
	a.end = min(first+diskread.Width, a.rows)
	_ = a.call.h.diskReads.lookups.Overlap(a.end-first, func(i int) (err error) {
		if k := a.key(first + i); keys.CheckHashKey(k.HashKey) == nil {
			_, _, err = a.engine.Timetag(keys.Encode(k.HashKey, k.SortKey))
		}
		return err
	})
}

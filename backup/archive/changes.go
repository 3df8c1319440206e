package archive

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// changes are those of a stretch of a partition's log, in its order. Values alias what they were read from.
type changes struct {
	list  []mutation.Mutation
	keys  []byte // of list, side by side: sorting keys that lie among their values misses the CPU cache
	bytes int    // about what they take in memory

	smooth bool // see engine.NewScratchTable
}

// changeBytes is what one takes besides its key and its value.
const changeBytes = 80

func (c *changes) add(m *mutation.Mutation) {
	c.list, c.keys = append(c.list, *m), append(c.keys, m.Key...)
	c.list[len(c.list)-1].Key = c.keys[len(c.keys)-len(m.Key):]
	c.bytes += changeBytes + len(m.Key) + len(m.Value)
}

// sweep adds a removal that was decided on at a time, in seconds since keys.EpochUnixSeconds.
func (c *changes) sweep(m *mutation.Mutation, at uint32) {
	c.add(m)
	c.list[len(c.list)-1].ExpireTS = at // a removal has no expiry of its own
}

func (c *changes) reset() {
	clear(c.list) // lets go of what they alias
	c.list = c.list[:0]
	c.keys = c.keys[:0]
	c.bytes = 0
}

// write writes the row that each key has come to, in the order of keys, as engine.Ingest wants them. What was removed is a tombstone, as linked tables
// keep it: a table for an ingest can't remove what is below it. stored returns a row as it was before, for sweeps.
func (c *changes) write(w *engine.TableWriter, stored func(key []byte) (mutation.Value, bool, error)) error {
	order := make([]int32, len(c.list))
	for i := range order {
		order[i] = int32(i)
	}
	slices.SortFunc(order, func(a, b int32) int { return cmp.Or(bytes.Compare(c.list[a].Key, c.list[b].Key), cmp.Compare(a, b)) })
	for len(order) > 0 {
		key, n := c.list[order[0]].Key, 1
		for n < len(order) && bytes.Equal(c.list[order[n]].Key, key) {
			n++
		}
		v, changed, err := c.outcome(order[:n], stored)
		if err == nil && changed {
			err = w.Add(key, v)
		}
		if err != nil {
			return err
		}
		order = order[n:]
	}
	return nil
}

// outcome is the row that the changes of one key leave, and whether they changed anything.
func (c *changes) outcome(of []int32, stored func(key []byte) (mutation.Value, bool, error)) (v mutation.Value, changed bool, err error) {
	for _, i := range of {
		m := &c.list[i]
		if m.Op != mutation.OpSweep {
			v, changed = mutation.Value{ExpireTS: m.ExpireTS, Timetag: m.Timetag, Data: m.Value}, true
			continue
		}
		old, found := v, changed
		if !changed {
			if old, found, err = stored(m.Key); err != nil {
				return v, false, err
			}
		}
		if !found || old.Timetag != m.Timetag { // it removes what is still the row that it was decided on
			continue
		}
		// A row that clients still saw was removed because it should not be there. Then a load that is under way brings its own: it has to be the later one.
		at := old.Timetag.Timestamp()
		if old.Live(m.ExpireTS) {
			at = 0
		}
		v, changed = mutation.Value{Timetag: hlc.NewTimetag(at, old.Timetag.Cluster(), true)}, true
	}
	return v, changed, nil
}

// ingest has an engine take the changes in, by a table that is at path meanwhile.
func (c *changes) ingest(e *engine.Engine, fs engine.FS, path string) (err error) {
	if len(c.list) == 0 {
		return nil
	}
	w, err := engine.NewScratchTable(fs, path, c.smooth)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, fs.Remove(path)) }()
	if err := errors.Join(c.write(w, e.Get), w.Close()); err != nil {
		return err
	}
	c.reset()
	return e.Ingest([]string{path})
}

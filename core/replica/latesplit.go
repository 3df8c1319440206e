package replica

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// A parent that has lost its split entry splits again, although its child already runs. Meanwhile it may have
// accepted writes to the child's keys, with any timetags. So the half that it gives up becomes a replica of the
// child that is set aside from the start. It shares the parent's files.

// setHalfAside runs before the split entry is applied, and again if a crash undoes that. The batch must be empty.
func (a *applier) setHalfAside(half keys.Owner) error {
	h := a.g.host
	id := keys.ReplicaID{
		Partition: keys.PartitionID{Table: a.g.id.Partition.Table, Index: half.Index},
		Member:    salvage.UnusedMember(a.applied.HLC.Time(), a.g.id.Member),
	}
	h.mu.RLock()
	d, exists := h.dirs.find(a.g.id), h.marks[id] != nil
	h.mu.RUnlock()
	if exists {
		return nil
	}
	dir := d.replicaDir(id)
	mark, err := a.writeHalf(dir, half)
	if err != nil {
		h.disk.removeDir(dir)
		return fmt.Errorf("set aside the rows of partition %s, which already runs: %w", id.Partition, err)
	}
	h.dirs.placed(id, d)
	h.mu.Lock()
	h.marks[id] = mark
	h.mu.Unlock()
	a.g.logger.Warn("the child of a split already runs: this replica's rows of it are set aside", "dir", dir)
	h.changed()
	return nil
}

// writeHalf leaves garbage, which the next start removes, until it has written the mark.
func (a *applier) writeHalf(dir string, half keys.Owner) (*stopMark, error) {
	const name = "db-0"
	h, engineDir := a.g.host, filepath.Join(dir, name)
	table, _, err := a.eng.Own(ownTable)
	if err := errors.Join(err, h.disk.fs.MkdirAll(dir, 0o755)); err != nil {
		return nil, err
	}
	a.g.checkpoints.finish() // an engine takes one at a time
	if err := a.eng.Checkpoint(engineDir); err != nil {
		return nil, err
	}
	applied := engine.Applied{Index: firstIndex, Term: firstIndex, HLC: a.applied.HLC, MaxTimetag: a.applied.MaxTimetag}
	opts := h.engineOptions(nil)
	opts.DisableAutomaticCompactions = true
	e, err := engine.Fork(engineDir, opts, half, map[string][]byte{ownTable: table}, applied)
	if err != nil {
		return nil, err
	}
	mark := &stopMark{
		Code: errcode.Ahead, Reason: "its parent has served these keys beside the running child", Retired: true,
		Applied: applied.Index, Newest: applied.HLC, SizeBytes: h.disk.dirBytes(dir),
	}
	if err := errors.Join(e.Close(), h.disk.writeSmall(dir, stoppedName, mustJSON(mark))); err != nil {
		return nil, err
	}
	return mark, errors.Join(h.disk.writeCurrent(dir, name), h.disk.syncDir(filepath.Dir(dir)))
}

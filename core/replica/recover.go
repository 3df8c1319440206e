package replica

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
)

// Recover forces a replica to be the only voter of its group. The other members are abandoned, and
// writes that only they had are lost. All entries in this replica's log take effect, except for
// configuration changes, which the old group decided. epoch is the group's new epoch; a replica
// already at or above it is left unchanged. A replica quarantined by Hold runs again.
//
// The caller must ensure that no other member runs again, or two groups would serve one partition.
func (h *Host) Recover(id keys.ReplicaID, epoch uint64) error {
	return h.restartAlone(id, epoch, false)
}

// Repair is Recover for a replica that is known to have every committed entry. The streams continue
// without a gap. It needs cluster version 4.
func (h *Host) Repair(id keys.ReplicaID, epoch uint64) error { return h.restartAlone(id, epoch, true) }

func (h *Host) restartAlone(id keys.ReplicaID, epoch uint64, lossless bool) error {
	h.mover.swapping.Lock()
	defer h.mover.swapping.Unlock()
	if err := h.recover(id, epoch, lossless); err != nil {
		return fmt.Errorf("recover replica %s: %w", id, err)
	}
	h.changed()
	return nil
}

func (h *Host) recover(id keys.ReplicaID, epoch uint64, lossless bool) error {
	g, err := h.takeOut(id, epoch)
	if g == nil || err != nil {
		return err
	}
	h.opts.Logger.Warn("recovering a replica as the only voter of its group", "replica", id.String(), "epoch", epoch, "may_lose_writes", !lossless)
	err = h.reopen(g, func() error {
		if err := h.rewriteConf(g, epoch, lossless); err != nil {
			return err
		}
		return h.disk.unmark(g.dir)
	})
	return errors.Join(err, h.reviveChildren(id.Partition))
}

// reviveChildren lets the empty child of a split wait for its parent again. It has given up while that
// was stopped, and no other replica may be left to send it a snapshot.
func (h *Host) reviveChildren(parent keys.PartitionID) (err error) {
	for _, g := range h.all() {
		id := g.id.Partition
		if !g.Unborn() || g.mute() || g.closed.Load() || id.Table != parent.Table || keys.ParentOf(id.Index, g.split.child.count) != parent.Index {
			continue
		}
		h.mu.Lock()
		h.drop(id)
		h.creating[id] = true
		h.mu.Unlock()
		err = errors.Join(err, h.reopen(g, func() error { return nil }))
	}
	return err
}

// reopen closes a group that was taken out, changes its files, and opens it again. After a failure it
// waits for Admit. The caller holds mover.swapping.
func (h *Host) reopen(g *Group, change func() error) error {
	id := g.id
	defer func() {
		h.mu.Lock()
		delete(h.creating, id.Partition)
		h.mu.Unlock()
	}()
	err := g.close()
	if err == nil {
		err = change()
	}
	again, openErr := h.open(id, g.dir)
	h.mu.Lock()
	if openErr != nil {
		h.failed[id] = openErr.Error()
	} else {
		again.gate.Store(gateOf(err != nil))
		h.put(again)
	}
	h.mu.Unlock()
	if openErr == nil {
		h.wakeRaft(again)
	}
	return errors.Join(err, openErr)
}

// takeOut removes a group from the running ones, and reserves its partition against Create. It
// returns nil if there is nothing to do.
func (h *Host) takeOut(id keys.ReplicaID, epoch uint64) (*Group, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	g := h.groups[id.Partition]
	if g == nil || g.id != id || h.creating[id.Partition] {
		return nil, errors.New("the replica is not open on this node")
	}
	g.mu.Lock()
	c := g.conf
	g.mu.Unlock()
	switch {
	case c.Epoch >= epoch:
		return nil, nil
	case c.Index == 0:
		return nil, errors.New("the replica has never had any data")
	}
	h.drop(id.Partition)
	h.creating[id.Partition] = true
	return g, nil
}

// rewriteConf durably stores the new configuration in the engine, at its applied index.
func (h *Host) rewriteConf(g *Group, epoch uint64, lossless bool) error {
	current, err := h.disk.readCurrent(g.dir)
	if err != nil {
		return err
	}
	if err := h.disk.checkOpens(filepath.Join(g.dir, current), g.log); err != nil {
		return err
	}
	e, err := engine.Open(filepath.Join(g.dir, current), h.engineOptions(nil))
	if err != nil {
		return err
	}
	applied := e.Applied()
	c := conf{
		Index: applied.Index, Members: []Member{{Number: g.id.Member, Node: h.opts.Node}},
		Epoch: epoch, Floor: max(applied.Term, g.log.HardState().GetTerm()),
	}
	if lossless {
		c.Repairs = g.conf.Repairs + epoch - g.conf.Epoch
	}
	return errors.Join(storeRecovered(e, c, lossless), e.Close())
}

// storeRecovered durably stores the first configuration of an epoch.
func storeRecovered(e *engine.Engine, c conf, lossless bool) error {
	b := e.NewBatch()
	defer b.Close()
	b.PutOwn(ownConf, mustJSON(c))
	if !lossless {
		if err := breakStreams(e, b, c); err != nil {
			return err
		}
	}
	b.SetApplied(e.Applied())
	if err := e.Commit(b); err != nil {
		return err
	}
	return e.Flush()
}

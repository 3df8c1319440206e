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
	h.mover.swapping.Lock()
	defer h.mover.swapping.Unlock()
	err := h.recover(id, epoch)
	if err != nil {
		return fmt.Errorf("recover replica %s: %w", id, err)
	}
	h.changed()
	return nil
}

func (h *Host) recover(id keys.ReplicaID, epoch uint64) error {
	g, err := h.takeOut(id, epoch)
	if g == nil || err != nil {
		return err
	}
	defer func() {
		h.mu.Lock()
		delete(h.creating, id.Partition)
		h.mu.Unlock()
	}()
	h.opts.Logger.Warn("recovering a replica as the only voter of its group; writes that it lacks are lost", "replica", id.String(), "epoch", epoch)
	err = g.close()
	if err == nil {
		err = h.rewriteConf(g, epoch)
	}
	// Reopen the replica from disk, whether or not the rewrite succeeded.
	again, openErr := h.open(id, g.dir)
	h.mu.Lock()
	if openErr != nil {
		h.failed[id] = openErr.Error()
	} else {
		again.gate.Store(gateOpen)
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
func (h *Host) rewriteConf(g *Group, epoch uint64) error {
	current, err := h.readCurrent(g.dir)
	if err != nil {
		return err
	}
	e, err := engine.Open(filepath.Join(g.dir, current), h.engineOptions(nil))
	if err != nil {
		return err
	}
	applied := e.Applied()
	floor := applied.Term
	if hs := g.log.HardState(); hs != nil {
		floor = max(floor, hs.GetTerm())
	}
	b := e.NewBatch()
	defer b.Close()
	c := conf{Index: applied.Index, Members: []Member{{Number: g.id.Member, Node: h.opts.Node}}, Epoch: epoch, Floor: floor}
	b.PutOwn(ownConf, mustJSON(c))
	if err := breakStreams(e, b, c); err != nil {
		return errors.Join(err, e.Close())
	}
	b.SetApplied(applied)
	err = e.Commit(b)
	if err == nil {
		err = e.Flush()
	}
	return errors.Join(err, e.Close())
}

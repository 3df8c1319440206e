package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

// A follower moves to another data directory in two phases. First its SSTables are copied while it
// runs. Then it is closed, the remaining files are copied, and it is reopened from the copy, as
// after a restart. Its raft log does not move.
//
// The copy becomes a replica when it gets a CURRENT file. Before that, the original gets a file
// named movedName, so that if a crash leaves both, the copy is used and the original removed.
const movedName = "MOVED"

const (
	moveEvery = time.Second
	moveRetry = time.Minute // after a failure
	// The live copy is repeated until a round copies less than closedCopyBytes. The move fails
	// after moveRounds if the replica is written faster than it is copied.
	closedCopyBytes = 128 << 20
	moveRounds      = 10
	moveChunkBytes  = 1 << 20
)

var (
	errMoveCancelled = errors.New("the move is no longer wanted")
	errMoveBusy      = errors.New("the replica leads, or has files of a snapshot, backup, split or bulk load")
)

// mover is the state of a host's moves.
type mover struct {
	wanted  atomic.Pointer[moveOrder] // nil = none
	attempt atomic.Pointer[dirCopy]   // nil = none is running
	// swapping is held while a group is replaced by its copy, and by Remove and Recover.
	swapping sync.Mutex
}

// copiedOf returns the bytes of a replica that the running attempt has copied.
func (m *mover) copiedOf(id keys.ReplicaID) uint64 {
	if c := m.attempt.Load(); c != nil && c.g.id == id {
		return c.copied.Load()
	}
	return 0
}

type moveOrder struct {
	id  keys.ReplicaID
	dir string
}

// WantMove asks Run to move a follower to an entry of Dirs, and replaces any earlier request. An
// empty dir only cancels.
func (h *Host) WantMove(id keys.ReplicaID, dir string) {
	if dir == "" {
		h.mover.wanted.Store(nil)
	} else if old := h.mover.wanted.Load(); old == nil || *old != (moveOrder{id, dir}) {
		h.mover.wanted.Store(&moveOrder{id, dir})
	}
}

func (h *Host) runMoves(ctx context.Context) error {
	for pause := moveEvery; retry.Sleep(ctx, pause) == nil; {
		pause = moveEvery
		if order := h.mover.wanted.Load(); order != nil {
			wanted := func() bool { return h.mover.wanted.Load() == order }
			if err := h.move(ctx, *order, wanted); err != nil && ctx.Err() == nil && !errors.Is(err, errMoveCancelled) {
				h.opts.Logger.Warn("replica not moved to another disk", "replica", order.id.String(), "dir", order.dir, "error", err)
				pause = moveRetry
			}
		}
	}
	return nil
}

// move executes an order while wanted returns true. After an error the replica has not moved.
func (h *Host) move(ctx context.Context, order moveOrder, wanted func() bool) error {
	g := h.Group(order.id.Partition)
	if g == nil || g.id != order.id || h.DirOf(g.id) == order.dir {
		return nil
	}
	target := h.dirs.target(order.dir)
	if target == nil || g.Status().SizeBytes > h.opts.Room(order.dir) {
		return errors.New("the directory accepts no new replicas, or has too little free space")
	}
	if err := h.dirs.checkMarker(order.dir); err != nil {
		return err
	}
	c := &dirCopy{h: h, g: g, wanted: wanted, intact: map[string]bool{}, target: target, to: target.replicaDir(g.id)}
	if err := h.disk.fs.RemoveAll(c.to); err != nil {
		return err
	}
	h.mover.attempt.Store(c)
	defer h.mover.attempt.CompareAndSwap(c, nil)
	err := c.copyLive(ctx)
	if err == nil {
		err = c.swap(ctx)
	}
	if h.DirOf(g.id) != order.dir {
		h.disk.removeDir(c.to)
	}
	if now := h.Group(g.id.Partition); now != nil && (errors.Is(err, damage.ErrTable) || damage.IsLoss(err)) {
		now.Suspect()
	}
	return err
}

// dirCopy is one attempt to move a replica.
type dirCopy struct {
	h       *Host
	g       *Group
	wanted  func() bool
	target  *dataDir
	to      string          // the replica's directory there
	current string          // the name of its engine's directory
	copied  atomic.Uint64   // bytes
	intact  map[string]bool // the copies of tables that are verified
}

func (c *dirCopy) copyLive(ctx context.Context) (err error) {
	if c.current, err = c.h.disk.readCurrent(c.g.dir); err != nil {
		return err
	}
	if err := c.checkIdle(); err != nil {
		return err
	}
	if err := c.h.disk.fs.MkdirAll(filepath.Join(c.to, c.current), 0o755); err != nil {
		return err
	}
	for range moveRounds {
		if copied, err := c.mirror(ctx, true); err != nil || copied < closedCopyBytes {
			return err
		}
	}
	return errors.New("the replica is written faster than it is copied")
}

// checkIdle fails unless the replica is a follower whose directory holds nothing but its engine.
func (c *dirCopy) checkIdle() error {
	g, fs := c.g, c.h.disk.fs
	if g.soft.Load().role == raft.StateLeader || g.Unborn() || g.meta.Load().birth != nil {
		return errMoveBusy
	}
	names, err := fs.List(g.dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if name == loadsName {
			if staged, err := fs.List(filepath.Join(g.dir, name)); err == nil && len(staged) == 0 {
				continue
			}
		}
		if name != currentName && name != c.current && name != verifiedName {
			return errMoveBusy
		}
	}
	return nil
}

// mirror makes the copy of the engine's directory equal to the original, and returns the bytes that
// it copied. The copy of an SSTable is final once it is verified. While the engine is live, other files
// are skipped, and SSTables may be incomplete or vanish.
func (c *dirCopy) mirror(ctx context.Context, live bool) (copied int64, err error) {
	fs := c.h.disk.fs
	from := filepath.Join(c.g.dir, c.current)
	to := filepath.Join(c.to, c.current)
	names, err := fs.List(from)
	if err != nil {
		return 0, err
	}
	stale, err := fs.List(to)
	if err != nil {
		return 0, err
	}
	slices.Sort(names)
	for _, name := range stale {
		if _, found := slices.BinarySearch(names, name); !found {
			delete(c.intact, name)
			if err := fs.Remove(filepath.Join(to, name)); err != nil {
				return 0, err
			}
		}
	}
	for _, name := range names {
		src := filepath.Join(from, name)
		dst := filepath.Join(to, name)
		table := strings.HasSuffix(name, ".sst")
		if c.intact[name] || live && (!table || c.sameSize(src, dst)) {
			continue
		}
		n, err := c.copyFile(ctx, src, dst, live)
		copied += n
		if err != nil && !(live && isNotExist(err)) {
			return copied, fmt.Errorf("copy %s: %w", src, err)
		}
		if table {
			err := c.h.disk.checkBlocks(dst)
			c.intact[name] = err == nil
			if err != nil && !live {
				return copied, fmt.Errorf("copy %s: %w", src, err)
			}
		}
	}
	return copied, c.h.disk.syncDir(to)
}

func (c *dirCopy) sameSize(a, b string) bool {
	x, errA := c.h.disk.fs.Stat(a)
	y, errB := c.h.disk.fs.Stat(b)
	return errA == nil && errB == nil && x.Size() == y.Size()
}

// copyFile copies a file durably. While the replica is live, it is throttled and can be cancelled.
func (c *dirCopy) copyFile(ctx context.Context, src, dst string, live bool) (copied int64, err error) {
	in, err := c.h.disk.fs.Open(src)
	if err != nil {
		return 0, err
	}
	defer in.Close()
	out, err := c.h.disk.fs.Create(dst)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	for {
		n, err := io.CopyN(out, in, moveChunkBytes)
		copied += n
		c.copied.Add(uint64(n))
		if err != nil && !errors.Is(err, io.EOF) {
			return copied, err
		}
		if live {
			if err := c.pace(ctx, n); err != nil {
				return copied, err
			}
		}
		if n < moveChunkBytes {
			return copied, out.Sync()
		}
	}
}

func (c *dirCopy) pace(ctx context.Context, bytes int64) error {
	if !c.wanted() {
		return errMoveCancelled
	}
	return retry.Sleep(ctx, time.Duration(bytes)*time.Second/time.Duration(c.h.opts.MoveBytesPerSecond))
}

// swap closes the group and reopens it from the copy, or after an error from the original. The
// closed group stays listed meanwhile, or the control plane would consider the replica lost.
func (c *dirCopy) swap(ctx context.Context) error {
	h, g := c.h, c.g
	h.mover.swapping.Lock()
	defer h.mover.swapping.Unlock()
	if !c.wanted() || h.Group(g.id.Partition) != g || g.Failure() != nil {
		return errMoveCancelled
	}
	if err := c.checkIdle(); err != nil {
		return err
	}
	if err := h.dirs.checkMarker(c.target.path); err != nil {
		return err
	}
	if err := errors.Join(g.verifier.repairCurrent(), g.eng.opened.Load().Repair()); err != nil { // only an open replica can
		return err
	}
	err := errors.Join(g.close(), h.awaitLog(ctx, g))
	var next *Group
	if err == nil {
		next, err = c.openCopy(ctx)
	}
	if err != nil {
		// With two CURRENT files the copy wins after a restart, so the original runs only once the
		// copy's is gone.
		undone := h.disk.removeCurrent(c.to)
		if undone == nil {
			next, undone = h.open(g.id, g.dir)
		}
		if undone != nil {
			h.damage.noteQuarantine(g.id, g.dir, undone)
			h.mu.Lock()
			h.drop(g.id.Partition)
			h.failed[g.id] = undone.Error()
			h.mu.Unlock()
			return errors.Join(err, undone)
		}
	}
	if err == nil {
		h.dirs.placed(g.id, c.target)
	}
	next.gate.Store(g.gate.Load())
	h.mu.Lock()
	h.put(next)
	h.mu.Unlock()
	h.wakeRaft(next)
	if err == nil {
		h.opts.Logger.Info("replica moved to another disk", "replica", g.id.String(), "dir", c.target.path)
		if err := h.disk.removeCurrent(g.dir); err == nil {
			h.disk.removeDir(g.dir)
		} else {
			h.opts.Logger.Warn("the original of a moved replica stays until the next start", "dir", g.dir, "error", err)
		}
	}
	h.changed()
	return err
}

// awaitLog waits for the writes that a closed group has queued: its successor must find them.
func (h *Host) awaitLog(ctx context.Context, g *Group) error {
	for {
		err := h.writeNow(logstore.Write{Log: g.log, Sync: true})
		if !errors.Is(err, logstore.ErrBusy) || retry.Sleep(ctx, h.opts.TickInterval) != nil {
			return err
		}
	}
}

// openCopy completes the copy of a closed group, and opens it.
func (c *dirCopy) openCopy(ctx context.Context) (*Group, error) {
	h := c.h
	if err := c.checkIdle(); err != nil {
		return nil, err
	}
	if _, err := c.mirror(ctx, false); err != nil {
		return nil, err
	}
	if err := damage.CheckManifest(h.disk.fs, filepath.Join(c.to, c.current), false); err != nil {
		return nil, err
	}
	if err := errors.Join(h.disk.syncDir(c.to), h.disk.syncDir(c.target.path), h.disk.writeSmall(c.g.dir, movedName, nil)); err != nil {
		return nil, err
	}
	if err := h.disk.writeCurrent(c.to, c.current); err != nil {
		return nil, err
	}
	return h.open(c.g.id, c.to)
}

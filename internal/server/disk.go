package server

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
)

// replicaDirs are node.data_dirs as the replicas see them: node.data_dir stands for the directory of replicas in it.
func (s *Server) replicaDirs() (dirs []string) {
	for _, dir := range s.cfg.Node.DataDirs {
		if dir = filepath.Clean(dir); dir == filepath.Clean(s.cfg.Node.DataDir) {
			dir = s.path("replicas")
		}
		dirs = append(dirs, dir)
	}
	return dirs
}

// disks watches and frees the space of a node's data directories.
type disks struct {
	dataDir   string
	host      *replica.Host
	logs      *logstore.Store
	log       *slog.Logger
	truncated chan struct{} // holds one token when the raft log is to be compacted
}

// dataDirs are the directories whose disks are watched: those in use, node.data_dir first.
func (d *disks) dataDirs() []string {
	dirs := slices.Clone(d.host.Dirs())
	dirs[0] = d.dataDir
	return dirs
}

// diskUsage reports on one of dataDirs.
func (d *disks) diskUsage(dir string) (metaapi.Disk, error) {
	disk, err := node.DiskUsage(dir)
	if dir == d.dataDir {
		dir = filepath.Join(dir, "replicas")
	}
	disk.NoReplicas = !d.host.TakesReplicas(dir)
	return disk, err
}

// engineOf is for work that takes long, or waits for room on the disk, which may come of the removal of this replica only: the engine may be closed
// meanwhile, and says so. It is nil where the group is closed already.
func engineOf(g *replica.Group) (eng *engine.Engine) {
	_ = g.ReadApplied(func(v replica.View) error { eng = v.Engine(); return nil })
	return eng
}

// reclaim makes the raft log let go of what it need not keep: once the replicas' memory is in their own files, what it says is truncated,
// and a compaction gives that space back.
func (d *disks) reclaim() error {
	var errs []error
	d.host.Each(func(g *replica.Group) {
		if eng := engineOf(g); eng != nil {
			if err := eng.Flush(); err != nil && !errors.Is(err, engine.ErrClosed) {
				errs = append(errs, err)
			}
		}
	})
	d.host.StepMaintain()
	wake.Signal(d.truncated)
	return errors.Join(errs...)
}

// A busy raft log frees its space as it grows. An idle one would keep up to a GiB of truncated entries,
// so it is checked every idleLogEvery.
const (
	idleLogEvery        = 10 * time.Second
	idleLogWrittenBytes = 4 << 20 // at most, between two checks
	idleLogGarbageBytes = 8 << 20 // at least

	// Even a busy one may keep more, once entries that a link has long retained are truncated: in
	// format 2, Pebble then gets too few writes to compact.
	busyLogGarbageBytes = 3 << 30

	// Its spare write-ahead files are freed only when it is nearly silent, after a busy time.
	silentLogWrittenBytes = 256 << 10
	trimLogAfterBytes     = 16 << 20
)

// logIsWasteful reports whether most of the raft log's tables are truncated entries.
func (d *disks) logIsWasteful(tableBytes uint64, busy bool) bool {
	var live uint64
	d.host.Each(func(g *replica.Group) { live += g.Status().LogBytes })
	if busy {
		return tableBytes > 2*live+busyLogGarbageBytes
	}
	return tableBytes > 2*live+idleLogGarbageBytes
}

// runCompact compacts the raft log after each reclaim, and when it is idle and wasteful. It ends with
// the log store, not with the groups: only the end of the store ends its waiting for room.
func (d *disks) runCompact(ctx context.Context) error {
	tick := time.NewTicker(idleLogEvery)
	defer tick.Stop()
	var written, trimmed, toDisk uint64
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-d.truncated:
		case <-tick.C:
			st := d.logs.Stats()
			recent := st.Bytes - written
			if written = st.Bytes; recent <= silentLogWrittenBytes && written-trimmed >= trimLogAfterBytes {
				trimmed = written
				if err := d.logs.Trim(); err != nil && ctx.Err() == nil {
					d.log.Warn("cannot free the spare write-ahead files of the raft log", "error", err)
				}
			}
			busy := st.WALBytes-toDisk > idleLogWrittenBytes // with the padding, which is garbage too
			toDisk = st.WALBytes
			if !d.logIsWasteful(st.TableBytes, busy) {
				continue
			}
			trimmed = 0 // Reclaim leaves another spare file
		}
		if err := d.logs.Reclaim(); err != nil && ctx.Err() == nil {
			d.log.Warn("cannot reclaim the space of the raft log; retrying later", "error", err)
		}
	}
}

// starved says whether something that is written to the data directory finds no room.
func (d *disks) starved() bool {
	if d.logs.Starved() {
		return true
	}
	found := false
	d.host.Each(func(g *replica.Group) {
		_ = g.ReadApplied(func(v replica.View) error { // a group that is closing writes nothing
			found = found || v.Engine().Starved()
			return nil
		})
	})
	return found
}

// configuredDirs are all data directories, also those that are not in use.
func (s *Server) configuredDirs() []string {
	dirs := []string{s.path("")}
	for _, dir := range s.cfg.Node.DataDirs {
		dirs = append(dirs, filepath.Clean(dir))
	}
	return slices.Compact(slices.Sorted(slices.Values(dirs)))
}

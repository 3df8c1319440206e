package replica

import (
	"errors"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/logstore"
)

// storage implements raft.Storage: the log comes from the log store, the configuration from the
// engine, and snapshots from checkpoints. Raft calls it under Group.mu.
type storage struct {
	*logstore.Log
	g *Group
}

var _ raft.Storage = (*storage)(nil)

// Entries implements raft.Storage. It saves a read error in Group.readErr, because raft panics with
// only the error's text if it cannot read entries to apply.
func (s *storage) Entries(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	entries, err := s.Log.Entries(lo, hi, maxBytes)
	if err != nil && !errors.Is(err, raft.ErrCompacted) && !errors.Is(err, raft.ErrUnavailable) {
		s.g.readErr = err
	}
	return entries, err
}

// InitialState is called once, while the RawNode is made.
func (s *storage) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	return s.Log.HardState(), s.g.conf.state(), nil
}

// Snapshot returns the newest checkpoint, or starts making one. Raft retries at the next message
// from the member that needs it.
func (s *storage) Snapshot() (*raftpb.Snapshot, error) {
	snap := s.g.snapSender.snapshot()
	if snap == nil {
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return snap, nil
}

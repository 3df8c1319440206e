package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

// logEndFile has a sequence that the raft log has reached. No log can notice that its end was deleted,
// or that it was replaced by an older copy, so this file is outside its directory. It is not synced:
// whichever value reaches the disk was durable in the log before.
const logEndFile = "log-sequence"

// logEnd is the state of that file.
type logEnd struct {
	mu      sync.Mutex // held while the file is used
	written uint64     // by this process, 0 = nothing yet
}

func logEndText(sequence uint64) []byte { return fmt.Appendf(nil, "%020d\n", sequence) }

// repairLogEnd rewrites a damaged file, whose number might make the next start distrust the log.
func (s *Server) repairLogEnd(repaired func(found error)) error {
	s.logEnd.mu.Lock()
	defer s.logEnd.mu.Unlock()
	if s.logEnd.written == 0 {
		return nil
	}
	want := logEndText(s.logEnd.written)
	found, err := damage.Compare(engine.OSFS, s.path(logEndFile), want)
	if found != nil {
		if err = s.small.dir.Replace(logEndFile, want); err == nil {
			repaired(found)
		}
	}
	return err
}

// explainLog adds the remedy to the error of a raft log that does not open.
func explainLog(err error, dir string) error {
	if !errors.Is(err, logstore.ErrCorrupt) && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return fmt.Errorf("%w; if files of that directory were moved or deleted, put them back, and delete no others. "+
		"Otherwise rename it to %s, and start the node: see \"A damaged raft log\" in docs/reference/failures.md", err, dir+damage.LogSuffix)
}

// checkLogEnd sets startSequence. A log that has lost its end reports that of a new log, so that even
// nodes which have long been down take the disk for an old copy. A single member has nobody to tell.
func (s *Server) checkLogEnd() error {
	s.startSequence = s.logs.Sequence()
	text, err := os.ReadFile(s.path(logEndFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("node.data_dir: %w", err)
	}
	reached, _ := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64) // a crash may leave it empty
	if reached <= s.startSequence {
		return nil
	}
	lost := fmt.Sprintf("the raft log in %s ends with batch %d, but had reached %d: its newest files are deleted, damaged or from an old copy",
		s.path("log"), s.startSequence, reached)
	replicas, damaged := s.logs.Replicas(), s.path("log"+damage.LogSuffix)
	if _, err := os.Stat(damaged); err == nil && !slices.ContainsFunc(replicas, func(id keys.ReplicaID) bool { return id.Partition.Table != 0 }) {
		return fmt.Errorf("%s is not read while %s exists, which has no table's entries: move that out of the data directory",
			damaged, s.path("log"))
	}
	salvaged := len(replicas) > 0 && !slices.ContainsFunc(replicas, func(id keys.ReplicaID) bool { return s.logs.Log(id).Check() == nil })
	if s.cfg.HasRole("meta") && len(s.cfg.Meta.Members) == 1 && !salvaged { // else nothing runs without an operator
		return fmt.Errorf("%s. Put them back, or restore a backup into a new cluster. To start without the acknowledged writes "+
			"and new tables that were in them, delete %s", lost, s.path(logEndFile))
	}
	s.log.Error("this node has lost data, and its replicas must be rebuilt from the other nodes", "reason", lost)
	s.damage.Found(s.path(""), errors.New(lost))
	s.startSequence, s.lostData = 1, true
	return nil
}

// runLogEnd updates logEndFile every second, and when ctx ends. It begins once the node is confirmed,
// so that a restart before that finds the same loss again.
func (s *Server) runLogEnd(ctx context.Context) error {
	var confirmed, warned bool
	update := func() {
		data := s.data.Load()
		confirmed = confirmed || (s.member == nil || s.member.Ready() == nil) && (data == nil || data.Ready() == nil)
		sequence := s.logs.Sequence()
		s.logEnd.mu.Lock()
		defer s.logEnd.mu.Unlock()
		if !confirmed || sequence == s.logEnd.written {
			return
		}
		f, err := os.OpenFile(s.path(logEndFile), os.O_WRONLY|os.O_CREATE, 0o644)
		if err == nil {
			_, err = f.Write(logEndText(sequence))
			err = errors.Join(err, f.Close())
		}
		if err == nil {
			s.logEnd.written = sequence
		} else if !warned {
			warned = true
			s.log.Warn("cannot record the end of the raft log", "error", err)
		}
	}
	wake.Every(ctx, time.Second, nil, update)
	update()
	return nil
}

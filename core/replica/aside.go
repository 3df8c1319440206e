package replica

import (
	"bytes"
	"slices"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/mutation"
)

// worker is the kind of goroutine that applies a group's tasks.
type worker int

const (
	sharedApplier worker = iota // serves many groups, so it must not wait for one engine
	ownWorker                   // serves one group, and may wait
	ingestWorker
)

// aside holds the goroutines that apply the tasks of one group each.
type aside struct {
	open    atomic.Bool // the host runs; one that is stepped starts no goroutines
	running sync.WaitGroup
}

// applyAside hands a group from its shared applier to a goroutine of its own, and reports whether
// it did.
func (h *Host) applyAside(g *Group) bool {
	if !h.aside.open.Load() {
		return false
	}
	g.loads.ingest.setQueued(true)
	h.aside.running.Go(func() {
		g.applyTasks(ownWorker)
		g.loads.ingest.setQueued(false)
		h.wakeApply(g)
	})
	return true
}

// waitsForDisk reports whether a task may wait for a flush, which on a full disk need not end, or
// reads many rows.
func waitsForDisk(t applyTask) bool {
	return t.snapshot != nil || slices.ContainsFunc(t.entries, func(e *raftpb.Entry) bool { return asksForCheckpoint(e) || isSweep(e) || isSplit(e) })
}

func isSweep(e *raftpb.Entry) bool {
	return isNormal(e) && mutation.KindOf(e.GetData()) == mutation.KindSweep
}

// asksForCheckpoint finds a storedCut with Checkpoint without decoding the entry. A row that looks
// like one only costs a goroutine.
func asksForCheckpoint(e *raftpb.Entry) bool {
	const maxCutBytes = 512
	return len(e.GetData()) <= maxCutBytes && bytes.Contains(e.GetData(), []byte(`"checkpoint":true`))
}

package server

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/pegasuskv/pegasus/internal/wake"
)

const (
	// minHeadroomBytes is by how much the heap may always grow between two collections. By the runtime's own rule it may double: too little for a node
	// that holds a few MiB and makes garbage at the pace of its writes, and too much for one whose heap is the buffers of a thousand engines.
	minHeadroomBytes = 96 << 20
	// headroomShare is the part of the memory budget that it may grow by, if that is more.
	headroomShare = 16

	minGCPercent = 20
	maxGCPercent = 400
	startPercent = 100 // the runtime's default

	headroomEvery = 2 * time.Second
)

// headroom adjusts how often garbage is collected. The variable GOGC, where it is set, goes before it.
type headroom struct {
	bytes   uint64
	percent int
	live    func() uint64 // bytes of the heap that the last collection left
	set     func(percent int) int
}

func newHeadroom(budgetBytes uint64) *headroom {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	bytes := max(minHeadroomBytes, budgetBytes/headroomShare)
	return &headroom{bytes: bytes, percent: startPercent, set: debug.SetGCPercent, live: func() uint64 {
		metrics.Read(sample)
		return sample[0].Value.Uint64()
	}}
}

// run adjusts until ctx ends.
func (h *headroom) run(ctx context.Context) error {
	if os.Getenv("GOGC") != "" {
		return nil
	}
	wake.Every(ctx, headroomEvery, nil, h.step)
	return nil
}

// step sets another percentage when the right one is far from what was set: each change stops the process for a moment.
func (h *headroom) step() {
	want := gcPercent(h.live(), h.bytes)
	if diff := want - h.percent; diff > h.percent/4 || -diff > h.percent/4 {
		h.percent = want
		h.set(want)
	}
}

// gcPercent is what makes the heap grow by headroomBytes beside so many live ones.
func gcPercent(live, headroomBytes uint64) int {
	if live == 0 {
		return startPercent // nothing was collected yet
	}
	return int(min(max(headroomBytes*100/live, minGCPercent), maxGCPercent))
}

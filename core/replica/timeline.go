package replica

import (
	"cmp"
	"math"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/basics/memberlog"
)

// Before a leader logs anything in its term, it logs an entry with a random timeline id (S7). Raft
// terms cannot serve as that id: a partition that restarts from an older disk image repeats them.

// ownTimeline names the metadata key of that entry, with the id in hex. It is not stored: applying
// it adds a timeline to the history.
const ownTimeline = "timeline"

const (
	// keptTimelines is how many timelines a partition remembers, beyond those that its streams
	// still have to publish.
	keptTimelines = memberlog.KeptTimelines
	// maxTimelines bounds the total. Records from an older timeline carry none, and their readers
	// resync.
	maxTimelines = 2048
)

// Timelines implements stream.TimelineLog.
func (g *Group) Timelines() stream.Timelines { return g.meta.Load().links.history.Timelines }

// LiveTimelines is Timelines plus a placeholder for the timeline of an idle new leader. Without it,
// entries that the previous leader wrote in another history would be mistaken for part of this one.
func (g *Group) LiveTimelines() stream.Timelines { return g.meta.Load().links.history.live() }

func (h *history) live() stream.Timelines {
	if h.Branch == 0 {
		return h.Timelines
	}
	return h.Timelines.Add(stream.Timeline{ID: stream.UnnamedTimeline, From: h.Branch})
}

// usesTimelines reports whether leaders begin timelines. A log that has one always continues with
// another, even on a node that has not learned of cluster version 3 yet.
func (g *Group) usesTimelines() bool {
	return !g.Timelines().IsZero() || g.host.opts.Timelines()
}

// beginTimeline queues the entry that begins this leader's timeline, unless it has done so. The
// caller holds mu, and no entry is open.
func (p *proposer) beginTimeline(now int64) {
	if p.timeline != nil || !p.g.usesTimelines() {
		return
	}
	id := stream.TimelineID(max(p.g.host.opts.Rand(), 1))
	p.seq++
	e := &pendingEntry{seq: p.seq, kind: mutation.KindData, openedAt: now}
	e.builder.Add(&mutation.Batch{TS: p.timestamp(), Mutations: []mutation.Mutation{
		{Op: mutation.OpOwnPut, Key: keys.Own(ownTimeline), Value: []byte(id.String())},
	}})
	p.bytes += e.builder.Bytes()
	p.writes++
	p.queue, p.timeline = append(p.queue, e), e
}

// BeginTimeline makes an idle leader begin its timeline now, so that other replicas can be compared with it.
func (g *Group) BeginTimeline() {
	g.prop.mu.Lock()
	if g.prop.term != 0 && g.prop.open == nil {
		g.prop.beginTimeline(g.host.opts.Mono())
	}
	g.prop.mu.Unlock()
	g.host.wakeRaft(g)
}

// forgetRefusedTimeline takes back a timeline that never reached the log. The caller holds mu.
func (p *proposer) forgetRefusedTimeline() {
	if e := p.timeline; e != nil && e.index == 0 && !slices.Contains(p.inflight, e) {
		p.timeline = nil
	}
}

// endTimeline runs before the first entry of a term is applied. Raft's own entries precede the one
// that names the next timeline, and must not count as the last leader's: in another history, that
// leader has written rows under their indexes.
func (a *applier) endTimeline() {
	if h := a.meta.links.history; !h.Timelines.IsZero() && h.Branch == 0 {
		h.Branch = a.index
		a.setHistory(h)
	}
}

// trail identifies the history of a state that has applied the entries up to an index.
func (h *history) trail(applied uint64) stream.Trail {
	switch {
	case h.Timelines.IsZero():
		return stream.Trail{}
	case h.Branch != 0:
		return stream.Trail{Timelines: h.Timelines, Index: h.Branch - 1}
	}
	return stream.Trail{Timelines: h.Timelines, Index: applied}
}

// wholeTrail is Status.Trail. It also identifies the entries before the first timeline, unless the
// replica may have forgotten one.
func (g *Group) wholeTrail() stream.Trail {
	applied, t := g.applied.Load(), g.Trail()
	if t.Timelines.IsZero() {
		t.Index = applied
	}
	origin := stream.NewTimelines(stream.Timeline{ID: memberlog.Origin, From: 1})
	if all, err := stream.DecodeTimelines(append(origin.Bytes(), t.Timelines.Bytes()...)); err == nil && t.Timelines.Len() < keptTimelines {
		t.Timelines = all
	}
	return t
}

// addTimeline applies the entry that begins a timeline.
func (a *applier) addTimeline(value []byte) error {
	id, err := stream.ParseTimelineID(string(value))
	if err != nil {
		return err
	}
	h := a.meta.links.history
	all, oldest := h.Timelines.Add(stream.Timeline{ID: id, From: cmp.Or(h.Branch, a.index)}), a.index
	for i := range a.meta.streams {
		if s := &a.meta.streams[i]; !s.Stopped() {
			oldest = min(oldest, s.Progress.Sent.Index)
		}
	}
	h.Timelines = all.Newest(min(all.Between(oldest, math.MaxUint64).Len()+keptTimelines, maxTimelines))
	h.Branch = 0
	a.setHistory(h)
	return nil
}

// checkHistory stops the replica if its leader's snapshot lacks entries that it has applied. Raft would
// replace them without a comparison.
func (g *Group) checkHistory(m *raftpb.Message, snapshotDir string) error {
	g.applyMu.Lock()
	applied := g.applied.Load()
	own := g.meta.Load().links.history.trail(applied)
	g.applyMu.Unlock()
	if own.Timelines.IsZero() || m.GetSnapshot().GetMetadata().GetIndex() <= applied || m.GetTerm() < g.soft.Load().term {
		return nil
	}
	e, err := engine.Open(snapshotDir, engine.Options{FS: g.host.disk.fs, Shared: g.host.opts.Shared, ReadOnly: true})
	if err != nil {
		return err
	}
	defer e.Close()
	theirs, err := readRecord[history](e, ownHistory)
	if err == nil && own.Forks(stream.Trail{Timelines: theirs.live(), Index: e.Applied().Index}) {
		g.quarantine(errDiverged)
		return errDiverged
	}
	return err
}

package linksim

import (
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/testenv/linkplane"
)

// What control planes say of links, and what operators do to them.

const streamName = "kafka/main/t"

// outgoing is what a cluster's table publishes.
type outgoing struct {
	generation    uint32
	removed       bool
	paused        string
	retainSeconds int64 // 0 = unbounded
}

// way is a link in one of its directions.
type way struct {
	from, to *site
	removed  bool // the target's nodes do not know it for a while
	// upset: something has given a reason for a seed.
	upset   bool
	noticed int64 // the sync that the operator has seen diverged
}

// link returns the state of the link at the target.
func (w *way) link() *linkrole.Link { return w.to.plane.Named(linkName(w.from, w.to)) }

// way returns nil if the rows of a cluster do not go to another.
func (x *world) way(from uint8, to *site) *way {
	if i := slices.IndexFunc(x.ways, func(w *way) bool { return w.from.id == from && w.to == to }); i >= 0 {
		return x.ways[i]
	}
	return nil
}

func (w *way) String() string { return fmt.Sprintf("%d to %d", w.from.id, w.to.id) }

func (w *way) config() links.InboundConfig {
	t := w.from.table
	return links.InboundConfig{SourceTable: t.Name, SourceTableID: t.ID, SourcePartitions: w.from.linkedAt, Both: true, OnExisting: links.Merge}
}

// number returns a new one.
func (x *world) number() int64 {
	x.last++
	return x.last
}

// directionTo is that of the links whose target is a cluster. A link's source is the one with the lower id.
func (x *world) directionTo(id uint8) links.Direction {
	if x.copies && id == 3 {
		return links.OneWay
	}
	return x.direction
}

// link links each cluster with each other.
func (x *world) link() {
	for _, from := range x.sites {
		for _, to := range x.sites {
			if from.id < to.id || from.id > to.id && x.directionTo(from.id) != links.OneWay {
				x.ways = append(x.ways, &way{from: from, to: to, upset: true})
			}
		}
	}
	for _, s := range x.sites {
		x.apply(s)
	}
	if x.profile != Witnessed {
		x.watchPeers()
	}
}

// apply is link apply at a cluster.
func (x *world) apply(s *site) {
	var parts []admin.LinkPart
	for _, peer := range x.sites {
		if peer == s {
			continue
		}
		k := admin.LinkPart{Name: linkName(s, peer), Table: s.table.Name, Remote: linkplane.Name(peer.id)}
		if x.way(s.id, peer) != nil {
			k.Stream = &admin.LinkStream{Name: streamName}
		}
		if x.way(peer.id, s) != nil {
			k.Inbound = new(admin.LinkInbound)
		}
		if s.guard != nil {
			s.guard.configure(&k)
		} else if peer.id < s.id && x.directionTo(s.id) != links.Both {
			k.ReadOnly = "it is a target"
		}
		parts = append(parts, k)
	}
	x.store(s, func() {
		if err := s.plane.Edit(linkrole.Edit{}, nil, parts...); err != nil {
			x.Fail(CheckStream, "apply the links at cluster %d: %v", s.id, err)
		}
	})
}

func (x *world) described() {
	for _, s := range x.sites {
		s.Described()
	}
}

// describe completes what a cluster's nodes are told of its table.
func (x *world) describe(s *site, t *metaapi.Table) {
	var derived metaapi.Table
	s.plane.Table().UpdateDescriptor(&derived)
	t.Linked, t.ReadOnly = true, derived.ReadOnly
	if s.opened {
		t.ReadOnly = ""
	}
	if s.unlinked || t.Name != s.table.Name {
		return
	}
	if !s.out.removed {
		t.Streams = []metaapi.Stream{{Name: streamName, Generation: s.out.generation, Paused: s.out.paused, RetainSeconds: s.out.retainSeconds}}
	}
	t.Inbound = nil
	for _, in := range derived.Inbound {
		if w := x.way(in.Cluster, s); !w.removed {
			in.Config = links.Encode(new(w.config()))
			t.Inbound = append(t.Inbound, in)
		}
	}
}

// unseeded says what is missing until a way goes on in its stream, "" = nothing.
func (x *world) unseeded(w *way) string {
	for holder := range w.to.table.Partitions {
		g, _ := w.to.leader(holder)
		if g == nil {
			return fmt.Sprintf("partition %d of cluster %d is not served", holder, w.to.id)
		}
		seeds := g.Seeds()
		for _, p := range w.covering(holder, seeds) {
			source := w.from.source(p)
			i := slices.IndexFunc(seeds, func(s stream.Seeding) bool { return s.Source == source })
			at, _, _ := g.Position(source)
			if i < 0 || !seeds[i].Done || seeds[i].MissedSplit || seeds[i].Number < w.link().SyncID || seeds[i].Yield < w.link().FailbackID ||
				at.Ended() || at.Generation != w.from.out.generation {
				return fmt.Sprintf("partition %d of cluster %d waits for a seed of partition %s; %s", holder, w.to.id, source, x.states())
			}
		}
	}
	return ""
}

// upset has operators and Kafka do something to the links of most runs.
func (x *world) upset() {
	if x.profile == switchovers {
		x.After(x.Between(time.Second, x.eventful()), x.switchOver)
		return
	}
	if x.disaster {
		x.planDisaster()
	}
	undisturbed := 0.3
	if x.profile == LightSplits { // any resync fails such a run
		undisturbed = 0.6
	}
	if !x.failover && !x.switchover && x.Chance(undisturbed) {
		return
	}
	kinds := []struct {
		name string
		do   func(w *way, after func(time.Duration, func()))
	}{
		{"pause", x.pause}, {"add anew", x.addAnew}, {"publish anew", x.publishAnew}, {"overrun", x.overrun}, {"truncate", x.truncate},
	}
	for range 1 + x.Rand.IntN(4) {
		k, w := kinds[x.Rand.IntN(len(kinds))], x.ways[x.Rand.IntN(len(x.ways))]
		x.res.Upset += k.name + " " + w.String() + ", "
		x.After(x.Between(0, x.eventful()), func() {
			if x.lost != nil || x.struck || x.quiet || w.held() {
				return
			}
			x.Trace.Printf("link %s: %s", w, k.name)
			k.do(w, x.later)
		})
	}
	if x.switchover && len(x.sites) == 2 {
		x.After(x.Between(0, x.eventful()), x.switchOver)
	} else if x.failover || !x.disaster && x.direction != links.OneWay && x.Chance(0.5) {
		x.After(x.Between(2*time.Second, x.eventful()), x.lose)
	}
}

// eventful is the time within which things begin to happen to links.
func (x *world) eventful() time.Duration {
	if x.profile == LightSplits {
		return 4 * time.Second
	}
	return 8 * time.Second
}

// later is After for what has to come to its end before the clusters are compared.
func (x *world) later(d time.Duration, fn func()) {
	x.pending++
	x.After(d, func() {
		x.pending--
		fn()
	})
}

// when runs fn once nothing is missing any more.
func (x *world) when(missing func() string, fn func()) {
	x.missing = missing()
	if x.missing != "" {
		x.later(200*time.Millisecond, func() { x.when(missing, fn) })
		return
	}
	fn()
}

// mended says whether all that was done to links has come to its end.
func (x *world) mended() (string, bool) {
	if x.pending > 0 {
		return fmt.Sprintf("%d things are to be done yet; the last one waits for: %s", x.pending, x.missing), false
	}
	if why := x.anySplit(); why != "" {
		return why, false
	}
	for _, w := range x.ways {
		if w.from == x.lost || w.to == x.lost {
			continue
		}
		if why := x.unseeded(w); why != "" {
			return why, false
		}
	}
	return "", true
}

// held says whether somebody keeps a way from going on.
func (w *way) held() bool {
	return w.removed || w.to.plane.StopReason(w.link()) != "" || w.from.out.removed || w.from.out.paused != ""
}

// pause stops what a target receives, for a while.
func (x *world) pause(w *way, after func(time.Duration, func())) {
	x.setPaused(w, "by an operator")
	after(x.Between(0, 5*time.Second), func() { x.setPaused(w, "") })
}

// addAnew removes what a target receives, and adds it again.
func (x *world) addAnew(w *way, after func(time.Duration, func())) {
	w.removed, w.upset = true, true
	w.to.Described()
	after(x.Between(0, 3*time.Second), func() {
		w.removed = false
		x.resync(w)
	})
}

// publishAnew removes what a source publishes, and adds it again.
func (x *world) publishAnew(w *way, after func(time.Duration, func())) {
	s := w.from
	x.unsettle(s)
	s.out.removed = true
	s.Described()
	after(x.Between(0, 5*time.Second), func() {
		s.out.removed, s.out.generation = false, s.out.generation+1
		s.Described()
	})
}

// overrun pauses what a source publishes for longer than it retains its log.
func (x *world) overrun(w *way, after func(time.Duration, func())) {
	s := w.from
	x.unsettle(s)
	s.out.paused, s.out.retainSeconds = "by an operator", 1
	s.Described()
	after(x.Between(2*time.Second, 6*time.Second), func() {
		s.out.paused, s.out.retainSeconds = "", 0
		s.Described()
	})
}

// truncate has Kafka drop the oldest records, whoever still needs them.
func (x *world) truncate(w *way, _ func(time.Duration, func())) {
	x.unsettle(w.from)
	for _, t := range w.from.topics {
		t.first = max(t.first, len(t.records)-x.Rand.IntN(10))
	}
}

// unsettle gives all that read what a cluster publishes a reason for a seed.
func (x *world) unsettle(from *site) {
	for _, w := range x.ways {
		w.upset = w.upset || w.from == from
	}
}

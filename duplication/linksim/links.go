package linksim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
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
	from, to    *site
	removed     bool
	paused      string
	yield, seed int64 // see metaapi.Inbound
	// upset: something has given a reason for a seed.
	upset bool

	// The state of a switchover or failover at the target: see admin.Link.
	turn           admin.Turn
	run            string
	givenUp        string
	givenUps       int64
	awaitsFailback bool

	noticed    bool // the operator has seen it diverged
	resolution metaapi.Resolution
}

func (w *way) String() string { return fmt.Sprintf("%d to %d", w.from.id, w.to.id) }

func (w *way) config() links.InboundConfig {
	t := w.from.table
	return links.InboundConfig{SourceTable: t.Name, SourceTableID: t.ID, SourcePartitions: w.from.linkedAt, Both: true, OnExisting: links.Merge}
}

// stopped says why the target applies nothing, "" if it does.
func (w *way) stopped() string {
	if w.awaitsFailback {
		return "until the failback"
	}
	return cmp.Or(w.paused, w.givenUp)
}

// number is what a control plane numbers seeds with.
func (x *world) number() int64 {
	x.last++
	return x.last
}

// link links each cluster with each other.
func (x *world) link() {
	for _, from := range x.sites {
		for _, to := range x.sites {
			if from != to && (x.direction != links.OneWay || from == x.sites[0]) {
				x.ways = append(x.ways, &way{from: from, to: to, seed: x.number(), upset: true})
			}
		}
	}
	x.described()
}

func (x *world) described() {
	for _, s := range x.sites {
		s.Described()
	}
}

// describe completes what a cluster's nodes are told of its table.
func (x *world) describe(s *site, t *metaapi.Table) {
	t.Linked, t.ReadOnly = true, s.readOnly
	if s.unlinked || t.Name != s.table.Name {
		return
	}
	if !s.out.removed {
		t.Streams = []metaapi.Stream{{Name: streamName, Generation: s.out.generation, Paused: s.out.paused, RetainSeconds: s.out.retainSeconds}}
	}
	t.Inbound = nil
	for _, w := range x.ways {
		if w.to != s || w.removed {
			continue
		}
		config := w.config()
		t.Inbound = append(t.Inbound, metaapi.Inbound{
			Link: w.String(), Cluster: w.from.id, Paused: w.stopped(), Yield: w.yield, Seed: w.seed, Config: links.Encode(&config),
			Resolution: w.resolution,
		})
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
			if i < 0 || !seeds[i].Done || seeds[i].MissedSplit || seeds[i].Number < w.seed || seeds[i].Yield < w.yield ||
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
	} else if x.failover || !x.disaster && x.Chance(0.5) {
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
	return w.removed || w.stopped() != "" || w.from.out.removed || w.from.out.paused != ""
}

// pause stops what a target receives, for a while.
func (x *world) pause(w *way, after func(time.Duration, func())) {
	w.paused = "by an operator"
	w.to.Described()
	after(x.Between(0, 5*time.Second), func() {
		w.paused = ""
		w.to.Described()
	})
}

// addAnew removes what a target receives, and adds it again.
func (x *world) addAnew(w *way, after func(time.Duration, func())) {
	w.removed, w.upset = true, true
	w.to.Described()
	after(x.Between(0, 3*time.Second), func() {
		w.removed, w.seed = false, x.number()
		w.to.Described()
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

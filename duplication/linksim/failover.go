package linksim

import (
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/sim"
)

// lose has the first cluster be lost, for good or for a while: dead, or cut off so that it does not notice. The others give it up.
func (x *world) lose() {
	l := x.sites[0]
	missing := func(w *way) bool { return w.held() || w.from == l && x.unseeded(w) != "" } // who lacks rows cannot take over
	switch {
	case x.quiet:
		return
	case slices.ContainsFunc(x.ways, missing):
		x.After(200*time.Millisecond, x.lose)
		return
	}
	x.lost, x.res.Lost = l, true
	if x.Chance(0.5) {
		l.faults.Stop()
		for _, n := range l.All() {
			n.Crash()
		}
	}
	x.Trace.Printf("cluster %d is lost", l.id)
	for _, w := range x.ways {
		if w.from == l {
			x.later(x.Between(0, 3*time.Second), func() { x.giveUp(w) })
		}
	}
}

// giveUp has a cluster take nothing more of the lost one.
func (x *world) giveUp(w *way) {
	w.paused, w.upset = "the source was given up", true
	w.to.Described()
	x.when(func() string { return x.endStream(w) }, x.level)
}

// endStream has the partitions of a target confirm that they take nothing more of a source, and says who has not.
func (x *world) endStream(w *way) (missing string) {
	for _, p := range w.pairs() {
		if x.ended[p] {
			continue
		}
		missing = "the end of partition " + p.source.String()
		if g, proc := p.to.leader(p.holder); g != nil {
			proc.Do(func() {
				g.Receive(&sim.Received{Source: p.source, End: true, Seed: w.seed, Done: func(r sim.ReceivedResult) {
					x.ended[p] = x.ended[p] || r.Err == nil
				}})
			})
		}
	}
	return missing
}

// level has those that are left get what the others have of the lost cluster, once none of them takes more of it.
func (x *world) level() {
	for _, w := range x.ways {
		if w.from == x.lost && slices.ContainsFunc(w.pairs(), func(p pair) bool { return !x.ended[p] }) {
			return
		}
	}
	if x.alone { // two have got there at once
		return
	}
	x.alone = true
	for _, w := range x.ways {
		if w.from != x.lost && w.to != x.lost {
			w.seed, w.upset = x.number(), true
			w.to.Described()
		}
	}
	x.Trace.Printf("cluster %d was given up by all others", x.lost.id)
	if x.Chance(0.7) {
		x.later(x.Between(0, 5*time.Second), func() { x.when(x.uneven, x.comeBack) })
	}
}

// uneven says whether those that are left still get something from each other.
func (x *world) uneven() string {
	for _, w := range x.ways {
		if w.from == x.lost || w.to == x.lost {
			continue
		}
		if why := x.unseeded(w); why != "" {
			return why
		}
	}
	return ""
}

// comeBack has the lost cluster hear that it was given up. It takes no writes, and gives way to one of the others after the other, which then hear it again.
func (x *world) comeBack() {
	l := x.lost
	x.Trace.Printf("cluster %d is back", l.id)
	l.readOnly, l.mayLose = "another cluster took over", true
	var to []*way
	for _, w := range x.ways {
		if w.to == l {
			w.paused, w.upset = "until it has given way", true
			to = append(to, w)
		}
	}
	l.Described()
	for _, n := range l.All() {
		n.Start()
	}
	x.giveWay(to)
}

func (x *world) giveWay(to []*way) {
	l := x.lost
	if len(to) == 0 {
		x.Trace.Printf("cluster %d takes writes again", l.id)
		x.lost, x.res.Back, l.readOnly, l.mayLose = nil, true, "", false
		l.Described()
		return
	}
	w := to[0]
	w.paused, w.yield = "", x.number()
	l.Described()
	x.when(func() string { return x.unseeded(w) }, func() {
		back := x.ways[slices.IndexFunc(x.ways, func(b *way) bool { return b.from == l && b.to == w.from })]
		for _, p := range back.pairs() {
			delete(x.ended, p)
		}
		back.paused, back.seed = "", x.number()
		back.to.Described()
		x.when(func() string { return x.unseeded(back) }, func() { x.giveWay(to[1:]) })
	})
}

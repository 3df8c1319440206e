package applier

import (
	"encoding/hex"
	"hash/crc32"
	"slices"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
)

// With Options.Points an applier goes from one consistent point of the source's table to the next, as all others of the link do. It reads on as far
// as there is room, and sends nothing that lies behind the point that it was told last (Reach):
//
//	stored ------ goal ------ read ------------------ scouted
//	   may be sent |  waits    |  looked through for cuts, not kept: it is read again
//
//	(A5) Nothing behind the goal is sent. Every target partition comes to stand exactly there, unless a seed has brought it, or some of its rows,
//	     further: then the table is at no consistent point before a goal behind what the seed has read.
//	(A6) Cuts are only told of where every record before them was found: a goal can be reached without the source.

// Cut is a cut of the source's table in the stream, ahead of the goal.
type Cut struct {
	ID     string
	Place  stream.Position // of its barrier: what comes up to there is in it
	At     hlc.Timestamp   // of the barrier
	Counts bool            // this partition's stream says so
	// Partitions is the source's partition count at the barrier.
	Partitions int32
}

// maxCuts is how many cuts are looked for where there is no room to read on. The search continues
// once Reach or SkipCuts has dropped some.
const maxCuts = 64

// goal is up to where an applier may go.
type goal struct {
	id string
	at stream.Position
}

// Reach has an applier with Options.Points bring every target partition to the place of a cut, and no further. A place that lies before the last one
// changes nothing.
func (a *Applier) Reach(id string, at stream.Position) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if at.Compare(a.goal.at) <= 0 {
		return
	}
	a.goal = goal{id, at}
	a.cuts = slices.DeleteFunc(a.cuts, func(c Cut) bool { return c.Place.Compare(at) <= 0 })
	for _, l := range a.lanes {
		wake.Signal(l.wake)
	}
	wake.Signal(a.room)
	wake.Signal(a.ahead)
}

// SkipCuts has an applier with Options.Points forget the cuts that precede the result of
// metaapi.EarliestCut, including those that it finds later. The zero value ends that.
func (a *Applier) SkipCuts(earliest metaapi.LinkCut) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.earliest = earliest
	if a.skipCuts() {
		wake.Signal(a.ahead)
	}
}

// skipCuts reports whether it dropped a cut. It drops none while all of them can be reported, so a
// link that keeps up is not affected. The caller holds mu.
func (a *Applier) skipCuts() bool {
	n := 0
	for n < len(a.cuts)-metaapi.LeadingCuts && (metaapi.LinkCut{ID: a.cuts[n].ID, Micros: uint64(a.cuts[n].At)}).Precedes(a.earliest) {
		n++
	}
	a.cuts = slices.Delete(a.cuts, 0, n)
	return n > 0
}

// mayGo says whether what leads to a position may be sent; the caller holds mu.
func (a *Applier) mayGo(to stream.Position) bool { return !a.opts.Points || to.Compare(a.goal.at) <= 0 }

// idle says whether nothing that is queued may be sent; the caller holds mu.
func (a *Applier) idle() bool {
	for _, l := range a.lanes {
		if len(l.items) > 0 && a.mayGo(l.items[0].to) {
			return false
		}
	}
	return true
}

// full says whether nothing more is read now; the caller holds mu.
func (a *Applier) full() bool {
	room := a.opts.MaxBytes
	if a.opts.Room != nil {
		room = min(room, a.opts.Room())
	}
	return a.bytes >= room
}

// takeCut takes in the record of a cut. In a link that does not look for them it is a place as any other.
func (a *Applier) takeCut(r *stream.Record) trouble {
	if !a.opts.Points {
		a.enqueue(r, nil, 0, nil)
		return trouble{}
	}
	c, err := r.Cut()
	if err != nil {
		return trouble{Unreadable, err.Error()}
	}
	a.enqueue(r, nil, 0, a.splitter.CatchUp(r.Position)) // (A5)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.note(r, &c)
	return trouble{}
}

// note remembers a cut, or what became of it. It may be told of each twice, by the reader and by the scout; the caller holds mu.
func (a *Applier) note(r *stream.Record, c *stream.Cut) {
	at := r.Position
	i := slices.IndexFunc(a.cuts, func(o Cut) bool { return o.ID == c.ID })
	switch {
	case !c.Released && at.Compare(a.noted) > 0:
		a.noted = at
		if at.Compare(a.goal.at) > 0 {
			a.cuts = append(a.cuts, Cut{ID: c.ID, Place: at, At: c.At, Partitions: r.Partitions})
			a.skipCuts()
		}
	case c.Released && c.Counted && i >= 0:
		a.cuts[i].Counts = true
	case c.Released && i >= 0: // it is none
		a.cuts = slices.Delete(a.cuts, i, i+1)
	}
}

// point says how the target partitions stand to the goal; the caller holds mu.
func (a *Applier) point(s *Status) {
	s.Cuts = slices.Clone(a.cuts)
	for _, l := range a.lanes {
		if !l.active() {
			continue
		}
		if a.goal.id == "" || l.stored.Compare(a.goal.at) < 0 {
			return
		}
		s.Ahead = s.Ahead || l.stored != a.goal.at || a.goal.at.Compare(l.newest) < 0
	}
	s.Point = a.goal.id
}

// toldCuts is how many of the first and of the last cuts the control plane is told of, and what part of the first maxCuts: the same ones for all partitions.
const toldCuts = metaapi.LeadingCuts

// tellCuts is what the control plane is told of the cuts ahead.
func tellCuts(cuts []Cut) (list []metaapi.LinkCut) {
	for i, c := range cuts {
		if i < toldCuts || i >= len(cuts)-toldCuts || i < maxCuts && crc32.ChecksumIEEE([]byte(c.ID))%toldCuts == 0 {
			list = append(list, metaapi.LinkCut{
				ID: c.ID, Micros: uint64(c.At), Place: hex.EncodeToString(stream.AppendPosition(nil, c.Place)), Counts: c.Counts, Partitions: c.Partitions,
			})
		}
	}
	return list
}

// reach tells a run's applier of its goal; the caller holds Manager.mu.
func (m *Manager) reach(r *run) {
	g := m.goals[goalOf{r.job.Table, r.job.Link}]
	if r.applier == nil {
		return
	}
	r.applier.SkipCuts(g.Earliest)
	if p := r.job.Source.Partition; int(p) < len(g.Places) {
		place, err := hex.DecodeString(g.Places[p])
		if err != nil || len(place) != stream.PositionBytes {
			m.opts.Logger.Error("the control plane names an invalid log position", "link", r.job.Link, "partition", p, "place", g.Places[p])
			return
		}
		r.applier.Reach(g.ID, stream.ParsePosition(place))
	}
}

// goalOf names a link that goes by consistent points.
type goalOf struct {
	table int32
	link  string
}

// Reach says up to where links that go by consistent points may apply.
func (m *Manager) Reach(goals []metaapi.LinkGoal) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.goals = make(map[goalOf]metaapi.LinkGoal, len(goals))
	for _, g := range goals {
		m.goals[goalOf{g.Table, g.Link}] = g
	}
	for _, r := range m.runs {
		m.reach(r)
	}
}

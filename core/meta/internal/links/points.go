package links

import (
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// A target with LinkInbound.Points advances from one consistent cut of the source's table to the
// next. Its nodes report the cuts that they find ahead in the streams. The control plane stores a
// valid one that all partitions have, and tells the nodes to apply up to it. Once every partition
// has reached it, the next one is chosen. See meta.M10. If the reports have no cut in common, as when
// partitions were resynced hours apart, the nodes are told which cuts to skip.

// pointState is a target's progress towards its consistent point.
type pointState struct {
	reached  bool // every partition is at or past the point
	exact    bool // every partition is exactly at the point, so the table is consistent
	torn     bool // a resync has changed a partition since the last point
	next     *metaapi.LinkPoint
	earliest metaapi.LinkCut // the oldest cut that can become the next point, if next is nil
	waits    string          // which partition the link waits for, and why

	point   *metaapi.LinkPoint  // the link's, unless it is of another source table
	cuts    [][]metaapi.LinkCut // after the point by partition, once it is reached
	stopped string              // the state of a partition for which stopsCuts holds
}

// consistentAt returns the time of the last point that a table has reached, 0 if it is not consistent.
func (s *pointState) consistentAt(k *Link) uint64 {
	switch {
	case k.Point == nil:
	case s.exact:
		return k.Point.Micros
	case !s.reached && !s.torn:
		return k.PreviousPointMicros
	}
	return 0
}

// pointOf compares the nodes' reports with the link's current point.
func (lm *Monitor) pointOf(k *Link) (s pointState) {
	t := lm.Tables[k.TableID]
	if t == nil {
		return s
	}
	reports := lm.linkReports(t, metaapi.SideIn, k.Name)
	partitions, point := int32(0), k.Point
	for _, r := range reports {
		partitions = max(partitions, r.Partitions)
		if stopsCuts(r.State) {
			s.stopped = max(s.stopped, r.State)
		}
	}
	switch {
	case partitions == 0:
		s.waits = "no node has reported yet"
		return s
	case point == nil || stream.SplitsTo(int32(len(point.Places)), partitions):
	case stream.SplitsTo(partitions, int32(len(point.Places))): // no applier has found the split yet
		partitions = int32(len(point.Places))
	default: // the source table was recreated
		point = nil
	}
	s.reached = true
	s.exact = point != nil
	s.point = point
	cuts := make([][]metaapi.LinkCut, partitions)
	for i := range partitions {
		r, ancestor := reports[i], ancestorOf(reports, i, partitions)
		s.torn = s.torn || r != nil && (r.Ahead || r.State == metaapi.LinkUnseeded)
		switch {
		case ancestor != nil && (point == nil || ancestor.Point == point.ID): // its split is after the point
			if r != nil {
				cuts[i] = r.Cuts
			}
		case r == nil:
			s.reached = false
			s.exact = false
			s.waits = fmt.Sprintf("no node reports partition %d", i)
		case point != nil && int(i) >= len(point.Places): // a resync has skipped its split
			cuts[i], s.exact = r.Cuts, false
		case k.InLastStep() && r.State == metaapi.LinkUnseeded: // its resync needs the lost source
			s.exact = false
		case point != nil && r.Point != point.ID:
			s.reached = false
			s.exact = false
			s.waits = fmt.Sprintf("partition %d has not reached the consistent point: %s", i, stateOf(r))
		default:
			cuts[i], s.exact = r.Cuts, s.exact && !r.Ahead
		}
	}
	if !s.reached {
		return s
	}
	// Reported cuts follow the point in their streams, even if a rebuilt source stamps them earlier.
	s.cuts, s.next = cuts, metaapi.NextPoint(0, cuts)
	if s.next == nil {
		s.earliest, s.waits = metaapi.EarliestCut(cuts), lastCut(reports, partitions)
	}
	return s
}

// stateOf describes a partition's state, with its reason or its lag.
func stateOf(r *admin.LinkReport) string {
	if r.Why != "" {
		return r.State + ", " + r.Why
	}
	return fmt.Sprintf("%s, %d ms behind", r.State, r.LagMS)
}

// lastCut describes the partition that delays the next point: the one whose newest cut is oldest.
func lastCut(reports map[int32]*admin.LinkReport, partitions int32) string {
	slowest, oldest := int32(-1), uint64(0)
	for i := range partitions {
		if reports[i] == nil { // its parent reports for it
			continue
		}
		newest := uint64(0)
		for _, c := range reports[i].Cuts {
			newest = max(newest, c.Micros)
		}
		if slowest < 0 || newest < oldest {
			slowest, oldest = i, newest
		}
	}
	switch r := reports[slowest]; {
	case r.Unread && r.ScannedIndex > r.ReadIndex && r.Why == "":
		return fmt.Sprintf("partition %d is searching its backlog for a cut that all partitions have, and is at entry %d: %s", slowest, r.ScannedIndex, stateOf(r))
	case oldest == 0:
		return fmt.Sprintf("partition %d has no further cut in its stream yet: %s", slowest, stateOf(r))
	}
	return fmt.Sprintf("partition %d has no cut after %s in its stream yet: %s", slowest, time.UnixMicro(int64(oldest)).UTC().Format("15:04:05.000"), stateOf(reports[slowest]))
}

// AdvancePoints stages the next point of each link that has reached its current one, until the write is full. It returns
// the fenced links that have finished their last step, at most limit, to which the caller applies EndLastStep.
func (lm *Monitor) AdvancePoints(put func(*Link), full func() bool, limit int) (finished []string) {
	for _, g := range lm.planPoints() {
		if full() { // a group may exceed the size of a write, because a failover must find it at one point
			break
		}
		for _, p := range g {
			switch next := *p.link; {
			case p.reached && next.InLastStep() && len(finished) < limit:
				finished = append(finished, next.Name)
			case p.next != nil && !next.HasFencedPeer():
				next.Point, next.PreviousPointMicros = p.next, p.at()
				put(&next)
			}
		}
	}
	return finished
}

// EndLastStep is the Transition that stops a link which AdvancePoints has found finished.
func (lm *Monitor) EndLastStep(t *linkrole.Table, link string) error {
	t.EndLastStep(link, lm.plans[link].exact)
	return nil
}

// Waits says which partition keeps a link from its next point, and why.
func (lm *Monitor) Waits(k *Link) string {
	return lm.pointOf(k).waits
}

// Goals returns the points that nodes must advance to.
func (lm *Monitor) Goals() (list []metaapi.LinkGoal) {
	for _, name := range sortedKeys(lm.Links) {
		k := lm.Links[name]
		if !k.Consistent() {
			continue
		}
		g := metaapi.LinkGoal{Table: k.TableID, Link: name}
		if p := lm.plans[name]; p != nil {
			g.Earliest = p.earliest
		}
		if k.Point != nil {
			g.LinkPoint = *k.Point
		}
		list = append(list, g)
	}
	return list
}

// TimeOf converts microseconds since 1970, where 0 means unknown.
func TimeOf(micros uint64) time.Time {
	if micros == 0 {
		return time.Time{}
	}
	return time.UnixMicro(int64(micros)).UTC()
}

// Point describes the consistent point of a link for the API. It returns nil if the link has no consistent points.
func (lm *Monitor) Point(k *Link) *admin.Point {
	if !k.Consistent() {
		return nil
	}
	plan := lm.planOf(k)
	out := &admin.Point{Grouped: plan.anchor != "", WaitsFor: plan.waitsFor, Apart: lm.apartFromGroup(plan)}
	if k.Point != nil {
		out.Cut = k.Point.ID
	}
	if k.HasFencedPeer() && k.LastStepEnded { // nodes no longer report on the link
		out.At = TimeOf(k.PreviousPointMicros)
		return out
	}
	s := lm.pointOf(k)
	if plan.waitsFor != "" && s.next != nil && plan.next == nil {
		s.next, s.waits = nil, plan.waits
	}
	out.At = TimeOf(s.consistentAt(k))
	out.More = s.next != nil
	out.Waits = s.waits
	out.Ending = k.InLastStep()
	if k.Point != nil && !s.reached {
		out.To = TimeOf(k.Point.Micros)
	}
	return out
}

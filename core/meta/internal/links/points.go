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
//
// A link's Point is the cut that it is advancing to, or has reached, with one of its Places for each source partition.
// A report has the last Point that its partition has reached, and the Cuts that follow. It is Ahead if the partition has
// rows from after that point. LinkUnseeded means that the partition's sync has not ended.

// pointState is a target's progress towards its consistent point.
type pointState struct {
	stepEnded       bool // every partition is at or past the point
	isConsistent    bool // every partition is exactly at the point, so the table is consistent
	changedByResync bool // a resync has changed a partition since the last point
	next            *metaapi.LinkPoint
	earliestCut     metaapi.LinkCut // the oldest cut that can become the next point, if next is nil
	waitReason      string          // which partition the link waits for, and why

	point         *metaapi.LinkPoint  // the link's, unless it is of another source table
	cutsAhead     [][]metaapi.LinkCut // after the point by partition, once it is reached
	blockingState string              // the state of a partition that needs a resync or an operator before its next cut
}

// consistentAt returns the time of the last point that a table has reached, 0 if it is not consistent.
func (s *pointState) consistentAt(k *Link) uint64 {
	switch {
	case k.Point == nil:
	case s.isConsistent:
		return k.Point.Micros
	case !s.stepEnded && !s.changedByResync: // a step is running
		return k.ReachedPointMicros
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
			s.blockingState = max(s.blockingState, r.State)
		}
	}
	switch {
	case partitions == 0:
		s.waitReason = "no node has reported yet"
		return s
	case point == nil || stream.SplitsTo(int32(len(point.Places)), partitions): // the source has the same count, or has split since
	case stream.SplitsTo(partitions, int32(len(point.Places))): // no applier has found the split yet
		partitions = int32(len(point.Places))
	default: // the source table was recreated
		point = nil
	}
	s.stepEnded = true
	s.isConsistent = point != nil
	s.point = point
	cuts := make([][]metaapi.LinkCut, partitions)
	for i := range partitions {
		r, ancestor := reports[i], ancestorOf(reports, i, partitions)
		s.changedByResync = s.changedByResync || r != nil && (r.Ahead || r.State == metaapi.LinkUnseeded)
		switch {
		case ancestor != nil && (point == nil || ancestor.Point == point.ID):
			// Partition i is the child of a split that is not applied yet. Its parent still covers
			// its keys, and is at the point.
			if r != nil {
				cuts[i] = r.Cuts
			}
		case r == nil:
			s.stepEnded = false
			s.isConsistent = false
			s.waitReason = fmt.Sprintf("no node reports partition %d", i)
		case point != nil && int(i) >= len(point.Places):
			// The point is from before partition i was split off, and a resync has skipped that
			// split. The partition can never reach the point, so it is not waited for.
			cuts[i], s.isConsistent = r.Cuts, false
		case k.InLastStep() && r.State == metaapi.LinkUnseeded:
			// Its resync needs the lost source, so waiting for it would block the failover for
			// ever.
			s.isConsistent = false
		case point != nil && r.Point != point.ID:
			s.stepEnded = false
			s.isConsistent = false
			s.waitReason = fmt.Sprintf("partition %d has not reached the consistent point: %s", i, describeState(r))
		default:
			cuts[i], s.isConsistent = r.Cuts, s.isConsistent && !r.Ahead
		}
	}
	if !s.stepEnded {
		return s
	}
	// Reported cuts follow the point in their streams, even if a rebuilt source stamps them earlier.
	s.cutsAhead, s.next = cuts, metaapi.NextPoint(0, cuts)
	if s.next == nil {
		s.earliestCut, s.waitReason = metaapi.EarliestCut(cuts), describeSlowestPartition(reports, partitions)
	}
	return s
}

// describeState describes a partition's state, with its reason or its lag.
func describeState(r *admin.LinkReport) string {
	if r.Why != "" {
		return r.State + ", " + r.Why
	}
	return fmt.Sprintf("%s, %d ms behind", r.State, r.LagMS)
}

// describeSlowestPartition describes the partition that delays the next point: the one whose newest cut is oldest.
func describeSlowestPartition(reports map[int32]*admin.LinkReport, partitions int32) string {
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
	case r.Unread && r.ScannedIndex > r.ReadIndex && r.Why == "": // its memory is full, so it only scans Kafka for cuts
		return fmt.Sprintf("partition %d is searching its backlog for a cut that all partitions have, and is at entry %d: %s", slowest, r.ScannedIndex, describeState(r))
	case oldest == 0:
		return fmt.Sprintf("partition %d has no further cut in its stream yet: %s", slowest, describeState(r))
	}
	return fmt.Sprintf("partition %d has no cut after %s in its stream yet: %s", slowest, time.UnixMicro(int64(oldest)).UTC().Format("15:04:05.000"), describeState(reports[slowest]))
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
			case p.stepEnded && next.InLastStep() && len(finished) < limit:
				finished = append(finished, next.Name)
			case p.next != nil && !next.HasFencedPeer(): // no new step begins after a fence
				next.Point, next.ReachedPointMicros = p.next, p.consistentMicros()
				put(&next)
			}
		}
	}
	return finished
}

// EndLastStep is the Transition that stops a link which AdvancePoints has found finished.
func (lm *Monitor) EndLastStep(t *linkrole.Table, link string) error {
	t.EndLastStep(link, lm.plans[link].isConsistent)
	return nil
}

// Waits says which partition keeps a link from its next point, and why.
func (lm *Monitor) Waits(k *Link) string {
	return lm.pointOf(k).waitReason
}

// Goals returns the points that nodes must advance to, each with the earliest cut that is still of use.
func (lm *Monitor) Goals() (list []metaapi.LinkGoal) {
	for _, name := range sortedKeys(lm.Links) {
		k := lm.Links[name]
		if !k.Consistent() {
			continue
		}
		g := metaapi.LinkGoal{Table: k.TableID, Link: name}
		if p := lm.plans[name]; p != nil {
			g.Earliest = p.earliestCut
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
		out.At = TimeOf(k.ReachedPointMicros)
		return out
	}
	s := lm.pointOf(k)
	if plan.waitsFor != "" && s.next != nil && plan.next == nil { // the link could advance, but its group cannot
		s.next, s.waitReason = nil, plan.waitReason
	}
	out.At = TimeOf(s.consistentAt(k))
	out.More = s.next != nil
	out.Waits = s.waitReason
	out.Ending = k.InLastStep()
	if k.Point != nil && !s.stepEnded {
		out.To = TimeOf(k.Point.Micros)
	}
	return out
}

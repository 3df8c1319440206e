package links

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/checkpoint"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// A dropped table serves no clients, but its leaders keep publishing its log archives until the
// sinks have the whole log. The log ends with a cut, so that the final state can be restored as one
// point in time. It must end soon after the drop: later, the name may be another table's.
//
// The times count from Table.DropUnix.
const (
	// FinalCutFrom allows for the rounding of DropUnix and for the heartbeat that stops the writes.
	FinalCutFrom  = 2 * time.Second
	FinalCutUntil = 4 * time.Second
	// LateCutUntil is how long a final cut is retried if it has not succeeded, as during an election.
	LateCutUntil  = time.Minute
	finalCutEvery = 500 * time.Millisecond
)

// DrainProgress reports how much of a dropped table's log has reached the sink of a stream.
func (lm *Monitor) DrainProgress(t *metaapi.Table, s *metaapi.Stream) (hasWholeLog, hasFinalCut bool) {
	out := lm.SideStatus(t, metaapi.SideOut, s.Name, t.PartitionCount, false)
	hasWholeLog = out.States[metaapi.LinkRunning] == out.Partitions && out.BehindEntries == 0
	return hasWholeLog, !out.Reached.Before(time.Unix(t.DropUnix, 0).Add(FinalCutFrom))
}

// wantsFinalCut reports whether a dropped table is to be cut now, for a stream that still publishes its log: always until
// FinalCutUntil, and then only if the sink has the whole log without a final cut.
func (lm *Monitor) wantsFinalCut(t *metaapi.Table) bool {
	age := lm.Now().Sub(time.Unix(t.DropUnix, 0))
	if t.Status != metaapi.TableDropped || age < FinalCutFrom || age > LateCutUntil {
		return false
	}
	return slices.ContainsFunc(t.Streams, func(s metaapi.Stream) bool {
		hasWholeLog, hasFinalCut := lm.DrainProgress(t, &s)
		// Draining marks a stream that still publishes the log of a dropped table.
		return s.Draining && (age < FinalCutUntil || hasWholeLog && !hasFinalCut)
	})
}

// ShortestInterval returns the shorter of two intervals, where 0 means never.
func ShortestInterval(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// CutTables lists the tables whose streams need periodic consistent cuts. It is empty on members
// that do not lead.
func (s *Service) CutTables() (list []checkpoint.Table) {
	s.Host.View(func(l *Leader) {
		for _, id := range slices.Sorted(maps.Keys(l.Tables)) {
			t := l.Tables[id]
			if t.Dividing() { // no cut is valid until all partitions have the new count
				continue
			}
			every := int64(0)
			for i := range t.Streams {
				every = ShortestInterval(every, t.Streams[i].CutEveryMS)
			}
			if l.Monitor.wantsFinalCut(t) {
				list = append(list, checkpoint.Table{ID: id, Partitions: t.PartitionCount, Every: finalCutEvery})
			}
			if every > 0 && t.Status == metaapi.TableAvailable {
				list = append(list, checkpoint.Table{ID: id, Partitions: t.PartitionCount, Every: time.Duration(every) * time.Millisecond})
			}
		}
	})
	return list
}

// CutGroups lists the sets of tables that this source cuts together: one for each remote cluster
// and group of links. A set has the shortest interval of its links, and their latest request for a
// cut. The list is empty on members that do not lead.
//
// A table without a group is normally cut through CutTables. It is listed here, by itself, only
// while its switchover asks for a cut, because only a checkpoint.Group can carry that request.
func (s *Service) CutGroups() (list []checkpoint.Group) {
	groups := map[string]checkpoint.Group{}
	s.Host.View(func(l *Leader) {
		for _, k := range l.Links {
			t := l.Tables[k.TableID]
			// Below cluster version 4 every table is cut by itself, so group is "" for all links.
			group := k.CutGroup(l.Version4())
			asked := l.Leases.Session(k.Name).CutAsked // zero unless a switchover waits for a cut
			if t == nil || t.Status != metaapi.TableAvailable || !k.PublishesCuts() || group == "" && asked.IsZero() {
				continue
			}
			name := k.Remote + "/" + group
			if group == "" { // the second slash keeps the link apart from a group with its name
				name = k.Remote + "//" + k.Name
			}
			every := time.Duration(k.Stream.CutEveryMS) * time.Millisecond
			g := groups[name]
			if g.Asked.After(asked) {
				asked = g.Asked
			}
			groups[name] = checkpoint.Group{Name: name, Tables: append(g.Tables, t.ID), Every: min(cmp.Or(g.Every, every), every), Asked: asked}
		}
	})
	for _, name := range sortedKeys(groups) {
		g := groups[name]
		slices.Sort(g.Tables)
		g.Tables = slices.Compact(g.Tables)
		list = append(list, g)
	}
	return list
}

// minCutEvery is the shortest allowed interval between consistent cuts of a table.
const minCutEvery = 100 * time.Millisecond

// CheckCutInterval validates the interval between the consistent cuts of a stream.
func CheckCutInterval(everyMS int64) error {
	if everyMS != 0 && everyMS < minCutEvery.Milliseconds() {
		return invalid("cut_every_ms must be at least 100, or 0 for no consistent cuts")
	}
	return nil
}

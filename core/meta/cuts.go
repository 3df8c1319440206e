package meta

import (
	"cmp"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/checkpoint"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// minCutEvery is the shortest allowed interval between consistent cuts of a table.
const minCutEvery = 100 * time.Millisecond

const cutsBadly = "cut_every_ms must be at least 100, or 0 for no consistent cuts"

func cutsWell(everyMS int64) bool { return everyMS == 0 || everyMS >= minCutEvery.Milliseconds() }

// oftenest returns the shorter of two intervals, where 0 means never.
func oftenest(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// CutTables lists the tables whose streams need periodic consistent cuts. It is empty on members
// that do not lead.
func (s *Service) CutTables() (list []checkpoint.Table) {
	s.view(func(l *leading) outcome {
		for _, id := range l.state.tableIDs() {
			t := l.state.tables[id]
			if t.Dividing() { // no cut is valid until all partitions have the new count
				continue
			}
			every := int64(0)
			for i := range t.Streams {
				every = oftenest(every, t.Streams[i].CutEveryMS)
			}
			if l.links.wantsFinalCut(t) {
				list = append(list, checkpoint.Table{ID: id, Partitions: t.PartitionCount, Every: finalCutEvery})
			}
			if every > 0 && t.Status == metaapi.TableAvailable {
				list = append(list, checkpoint.Table{ID: id, Partitions: t.PartitionCount, Every: time.Duration(every) * time.Millisecond})
			}
		}
		return done
	})
	return list
}

// CutGroups lists the tables that are cut together for the links of a group. A link without a group is
// listed once its switchover has asked for a cut. It is empty on members that do not lead.
func (s *Service) CutGroups() (list []checkpoint.Group) {
	groups := map[string]checkpoint.Group{}
	s.view(func(l *leading) outcome {
		for _, k := range l.state.links {
			t, group := l.state.tables[k.TableID], k.CutGroup(l.state.version.Acknowledged >= metaapi.Version4)
			asked := l.leases.Session(k.Name).CutAsked
			if t == nil || t.Status != metaapi.TableAvailable || !k.PublishesCuts() || group == "" && asked.IsZero() {
				continue
			}
			name, every := k.Remote+"/"+cmp.Or(group, "/"+k.Name), time.Duration(k.Stream.CutEveryMS)*time.Millisecond
			g := groups[name]
			if g.Asked.After(asked) {
				asked = g.Asked
			}
			groups[name] = checkpoint.Group{Name: name, Tables: append(g.Tables, t.ID), Every: min(cmp.Or(g.Every, every), every), Asked: asked}
		}
		return done
	})
	for _, name := range sortedKeys(groups) {
		g := groups[name]
		slices.Sort(g.Tables)
		g.Tables = slices.Compact(g.Tables)
		list = append(list, g)
	}
	return list
}

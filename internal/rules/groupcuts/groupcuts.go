// Package groupcuts finds the consistent cuts that several tables have in common. The control plane
// chooses a group's next point with it, and a failover decides whether Kafka has another.
package groupcuts

import (
	"slices"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// UpTo is metaapi.NextPoint for a table that must not pass the point of another table.
func UpTo(limit metaapi.LinkPoint, partitions [][]metaapi.LinkCut) *metaapi.LinkPoint {
	return newestPoint(pointsIn(partitions), func(p *metaapi.LinkPoint) bool { return p.ID == limit.ID || p.Micros < limit.Micros })
}

func newestPoint(points []*metaapi.LinkPoint, qualifies func(*metaapi.LinkPoint) bool) (newest *metaapi.LinkPoint) {
	for _, p := range points {
		if (newest == nil || p.Micros > newest.Micros) && qualifies(p) {
			newest = p
		}
	}
	return newest
}

// Table is the point that a table is at, if any, and the later cuts in each of its partitions.
type Table struct {
	Point      *metaapi.LinkPoint
	Partitions [][]metaapi.LinkCut
}

// Next returns, for each of one or more tables, its point at the newest cut that all have or are
// at. It returns nil if that would advance none of them. A table that is there already keeps its Point.
func Next(tables []Table) []*metaapi.LinkPoint {
	byCut, ahead := map[string][]*metaapi.LinkPoint{}, []*metaapi.LinkPoint{}
	for i, t := range tables {
		points := pointsIn(t.Partitions)
		ahead = append(ahead, points...)
		if t.Point != nil {
			points = append(points, t.Point)
		}
		for _, p := range points {
			if len(byCut[p.ID]) == i {
				byCut[p.ID] = append(byCut[p.ID], p)
			}
		}
	}
	if newest := newestPoint(ahead, func(p *metaapi.LinkPoint) bool { return len(byCut[p.ID]) == len(tables) }); newest != nil {
		return byCut[newest.ID]
	}
	return nil
}

// pointsIn returns the valid cuts that all partitions of a table have.
func pointsIn(partitions [][]metaapi.LinkCut) (points []*metaapi.LinkPoint) {
	if len(partitions) == 0 {
		return nil
	}
	narrowed := slices.Clone(partitions)
	for narrowed[0] = range slices.Chunk(partitions[0], 1) {
		if p := metaapi.NextPoint(0, narrowed); p != nil {
			points = append(points, p)
		}
	}
	return points
}

// Earliest is metaapi.EarliestCut for the tables in which Next has found no point.
func Earliest(tables []Table) metaapi.LinkCut {
	var all [][]metaapi.LinkCut
	for _, t := range tables {
		count := int32(len(t.Partitions)) // a cut before a split needs no child of that split
		for _, cuts := range t.Partitions {
			if len(cuts) > 0 && cuts[0].Partitions != 0 {
				count = min(count, cuts[0].Partitions)
			}
		}
		for _, cuts := range t.Partitions[:count] {
			all = append(all, untilSplit(cuts, count))
		}
	}
	return metaapi.EarliestCut(all)
}

// untilSplit returns cuts without their counts. It ends with the first that needs more than count
// partitions, which must not be skipped before those have reported.
func untilSplit(cuts []metaapi.LinkCut, count int32) (list []metaapi.LinkCut) {
	for _, c := range cuts {
		list = append(list, metaapi.LinkCut{ID: c.ID, Micros: c.Micros})
		if c.Partitions > count {
			break
		}
	}
	return list
}

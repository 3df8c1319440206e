package metaapi

import (
	"cmp"
	"slices"
)

// Demand is what a node needs of one of a table's throttles, as fractions of its rate.
type Demand struct {
	Fair   float64 `json:"fair"` // the part of the table's partitions that it leads
	Wanted float64 `json:"wanted"`
}

// leastFair gives a node that leads nothing a claim too: followers serve backup requests.
const leastFair = 1e-3

// Share returns the fraction of a rate that goes to own beside the others, by weighted max-min
// fairness. Nodes that want less than their fair part get it, and the rest is divided among those
// that want more. What nobody wants is spread over all.
func Share(own Demand, others []Demand) float64 {
	weight := func(d Demand) float64 { return max(d.Fair, leastFair) }
	all := append(slices.Clone(others), own)
	slices.SortFunc(all, func(a, b Demand) int { return cmp.Compare(a.Wanted/weight(a), b.Wanted/weight(b)) })
	var total float64
	for _, d := range all {
		total += weight(d)
	}
	left, weights := 1.0, total
	for _, d := range all {
		if level := left / weights; d.Wanted > level*weight(d) { // it and all after it get less than they want
			return min(own.Wanted, level*weight(own))
		}
		left, weights = left-d.Wanted, weights-weight(d)
	}
	return own.Wanted + left*weight(own)/total
}

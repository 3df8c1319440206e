package placement

import (
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
)

// Place chooses the nodes of the partitions [from, to) of a new table: for each one as many as replicas says, the intended leader
// first. What the topology holds already counts, so a table can be placed in several calls. Nodes whose disk is slow or full get what the
// others cannot take, and those that cannot make a replica now a minority: it is made later, there or elsewhere. It fails when fewer nodes are left than one
// partition needs.
func Place(t *Topology, rules Rules, table int32, from, to int32, replicas int) ([][]keys.NodeID, error) {
	v := newView(t, rules)
	v.empty = true
	v.setNodes(t.Nodes) // only known sites can take a new table
	v.intendLeaders(t)
	working, open := 0, 0
	for _, id := range v.order {
		if v.takesAtNeed(id) {
			working++
		}
		if v.open(id) {
			open++
		}
	}
	if open < replicas && !v.bound(table, replicas) || working <= replicas/2 {
		return nil, fmt.Errorf("place table %d with %d replicas: too few nodes accept replicas (%d) or are up (%d)", table, replicas, open, working)
	}
	out := make([][]keys.NodeID, 0, to-from)
	for index := from; index < to; index++ {
		nodes := v.placeOne(table, replicas)
		if nodes == nil {
			return nil, fmt.Errorf("place table %d with %d replicas: too few sites have nodes that accept replicas", table, replicas)
		}
		out = append(out, nodes)
	}
	return out, nil
}

// intendLeaders counts partitions whose first leader is still to be elected: their first member is meant to become it.
func (v *view) intendLeaders(t *Topology) {
	for i := range t.Partitions {
		if p := &t.Partitions[i]; p.Leader == 0 && len(p.Members) > 0 {
			v.load.addLeader(p.ID.Table, p.Members[0].Node, 1)
		}
	}
}

// placeOne returns nil if O8 leaves too few nodes.
func (v *view) placeOne(table int32, replicas int) []keys.NodeID {
	c, working := crowd{racks: map[string]int{}}, 0
	var nodes []keys.NodeID
	free := func(id keys.NodeID) bool {
		site := v.site(id)
		return !slices.Contains(nodes, id) && (!v.bound(table, replicas) || site != "" && c.sites.Count(site) < replicas/2)
	}
	for range replicas {
		best := v.best(table, c, v.taking(free))
		if best == 0 { // a site is down, and makes its replica when it returns
			best = v.best(table, c, free)
		}
		if best == 0 {
			return nil
		} else if v.takesAtNeed(best) {
			working++
		}
		c.racks[v.rack(best)]++
		nodes, c.sites = append(nodes, best), append(c.sites, v.site(best))
		v.load.addReplica(table, best, 1)
	}
	if working <= replicas/2 {
		return nil
	}
	slices.SortFunc(nodes, func(a, b keys.NodeID) int {
		if x, y := v.leads(a), v.leads(b); x && !y || x == y && v.betterLeader(table, a, b) {
			return -1
		}
		return 1
	})
	v.load.addLeader(table, nodes[0], 1)
	return nodes
}

// taking says which of the nodes that are free for a replica take it. Those that take one at need do only where no other is left: a replica there is better
// than none.
func (v *view) taking(free func(keys.NodeID) bool) (takes func(keys.NodeID) bool) {
	willing := []func(keys.NodeID) bool{v.takes, v.takesAtNeed}
	if v.empty {
		willing = append(willing, v.open)
	}
	for _, is := range willing {
		takes = func(id keys.NodeID) bool { return is(id) && free(id) }
		if slices.ContainsFunc(v.order, takes) {
			break
		}
	}
	return takes
}

// best is the best of the nodes that take a replica, 0 = none.
func (v *view) best(table int32, c crowd, takes func(keys.NodeID) bool) (best keys.NodeID) {
	for _, id := range v.order {
		if takes(id) && (best == 0 || v.better(table, c, id, best)) {
			best = id
			if v.anyTarget {
				break
			}
		}
	}
	return best
}

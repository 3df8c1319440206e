package meta

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/damagelog"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

const (
	nodeDamaged = "damaged"
	// A node with more than promptFindings gets one event per findingsPause, so that a dying disk
	// cannot fill the event log.
	promptFindings = 8
	findingsPause  = 10 * time.Minute
)

// findings returns the reports of the nodes that have found damage. A member without the data role
// sends no heartbeats, and reports to the other members instead.
func (l *leading) findings() map[keys.NodeID]damagelog.Report {
	all := map[keys.NodeID]damagelog.Report{}
	if l.opts.MemberDamage != nil {
		all = l.opts.MemberDamage()
	}
	for id, n := range l.state.nodes {
		if seen := l.nodes.last(id); !n.Removed && seen != nil && seen.heard && l.nodes.alive(id) {
			all[id] = seen.hb.Damage
		}
	}
	maps.DeleteFunc(all, func(_ keys.NodeID, r damagelog.Report) bool { return r.Count == 0 })
	return all
}

// noteFindings adds an event for each report that differs from the node's last such event.
func (tx *tx) noteFindings() {
	all := tx.l.findings()
	for _, id := range slices.Sorted(maps.Keys(all)) {
		r := all[id]
		node := fmt.Sprint(id)
		before := len(tx.events)
		last := tx.state().events.last[aspect{node, nodeDamaged}]
		if before >= maxEventsAtOnce/2 || r.Count > promptFindings && tx.now.Sub(last.Time).Abs() < findingsPause {
			continue
		}
		tx.event(admin.EventNode, node, nodeDamaged, nil, "node %d found damage on the disk of %s (%s since its start, the last at %s): %s",
			id, r.Dirs, units.Plural(r.Count, "finding"), time.UnixMilli(r.LastUnixMS).UTC().Format(time.RFC3339), r.Last)
		if tx.events[before].What == last.What {
			tx.events = tx.events[:before]
		}
	}
}

// unrepairedDamage is admin.Info.Damage.
func (l *leading) unrepairedDamage() (list []admin.NodeDamage) {
	all := l.findings()
	for _, id := range slices.Sorted(maps.Keys(all)) {
		if what := all[id].Unrepaired; what != "" {
			list = append(list, admin.NodeDamage{Node: uint32(id), What: what})
		}
	}
	return list
}

package linksim

import (
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/sim"
)

// model is what clusters may not fall behind: for each, the newest row of a key that was there right after a write had been acknowledged. Without it
// clusters would be equal that have all lost the same write.
type model struct {
	rows map[uint8]map[string]mutation.Value
	// What removes a row leaves nothing in the end: gone is the newest of each key that was seen in any cluster, unsure counts those that were not seen.
	gone   map[string]hlc.Timetag
	unsure map[string]int
}

func newModel() *model {
	return &model{rows: map[uint8]map[string]mutation.Value{}, gone: map[string]hlc.Timetag{}, unsure: map[string]int{}}
}

// removes says whether a write leaves nothing of its row, at once or later.
func removes(m *mutation.Mutation) bool { return m.Op == mutation.OpDelete || m.ExpireTS != 0 }

// begin counts a write that is about to be proposed.
func (m *model) begin(w *mutation.Mutation) {
	if removes(w) {
		m.unsure[string(w.Key)]++
	}
}

// note reads a row at the leader that has acknowledged a write of it. One that does not lead any more says nothing.
func (m *model) note(s *site, g *sim.Group, w *mutation.Mutation) {
	_ = g.TryRead(func(v sim.View) error {
		row, found, err := v.Get(w.Key)
		if err != nil || !found {
			return err
		}
		key := string(w.Key)
		if m.rows[s.id] == nil {
			m.rows[s.id] = map[string]mutation.Value{}
		}
		if row.Timetag > m.rows[s.id][key].Timetag {
			m.rows[s.id][key] = row
		}
		if removes(w) { // by now there may be something newer: then this is a bound
			m.gone[key] = max(m.gone[key], row.Timetag)
			m.unsure[key]--
		}
		return nil
	})
}

// checkModel compares the rows of a cluster with what each has acknowledged. What a cluster had alone that was given up, or struck by a disaster, may be gone.
func (x *world) checkModel(s *site) {
	rows, err := s.Rows(s.table)
	if err != nil {
		x.Fail(CheckConverged, "read the rows: %v", err)
		return
	}
	for _, from := range x.sites {
		if !(x.res.Lost || x.struck) || from != x.sites[0] {
			x.checkAcknowledged(CheckConverged, from, s, rows)
		}
	}
}

// checkAcknowledged fails a checker if the rows of cluster s lack a write that from has acknowledged.
func (x *world) checkAcknowledged(checker string, from, s *site, rows map[string]sim.Row) {
	now := keys.ExpiryNow(s.All()[0].Wall().Add(2 * maxOffset)) // of any cluster
	for _, key := range slices.Sorted(maps.Keys(x.model.rows[from.id])) {
		want := x.model.rows[from.id][key]
		row, found := rows[key]
		found = found && !row.Timetag.Deleted() // an older one is left where a newer one went before the link was added again
		removed := x.model.unsure[key] > 0 || x.model.gone[key] > want.Timetag
		if found && row.Timetag < want.Timetag || !found && want.Live(now) && !removed {
			x.Fail(checker, "cluster %d had acknowledged %v of key %q, and cluster %d has %v (found: %t)", from.id, want.Timetag, key, s.id, row, found)
			return
		}
	}
}

package meta

import (
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
)

// Stats are the control plane's metrics. All are zero on a member that does not lead.
type Stats struct {
	Leads                 bool
	Term                  uint64
	NodesAlive, NodesDead int
	Operators             int
	Tables                []TableStats
}

// TableStats counts the partitions of an available table by health. Unwritable ones have no serving
// leader, and include the Dead ones, which have no quorum. Ill ones serve but are under-replicated.
type TableStats struct {
	ID                             int32
	Name                           string
	Healthy, Ill, Unwritable, Dead int
	// UnderReplicated counts partitions with fewer good replicas than wanted, whether they serve or not.
	UnderReplicated int
	// Survival is judged by the heartbeats.
	Survival spread.Survival
}

// Stats returns the current metrics. It takes the lock for one table at a time, so that heartbeats do not wait for a scrape.
func (s *Service) Stats() (out Stats) {
	var lead *leading
	var tables []*metaapi.Table
	var judge *spread.Judge
	s.view(func(l *leading) outcome {
		out = Stats{Leads: true, Term: l.term, Operators: l.state.operators(), NodesAlive: l.nodes.aliveNodes()}
		out.NodesDead = len(l.nodes.sortedNodes()) - out.NodesAlive
		lead = l
		tables = l.state.availableTables()
		judge = l.spreadJudge()
		return done
	})
	for _, t := range tables {
		var stats TableStats
		var voters []spread.Group
		s.locked(func() {
			if out.Leads = s.lead == lead; out.Leads && lead.state.tables[t.ID] != nil {
				stats = lead.parts.tableStats(t)
				if judge.Control() != (spread.Survival{}) {
					voters = lead.parts.votersOf(t)
				}
			}
		})
		if !out.Leads {
			return Stats{}
		}
		if stats.ID == t.ID { // unless it was deleted meanwhile
			stats.Survival = judge.Table(voters)
			out.Tables = append(out.Tables, stats)
		}
	}
	return out
}

func (pt *partitionTracker) tableStats(t *metaapi.Table) TableStats {
	out := TableStats{ID: t.ID, Name: t.Name}
	for _, p := range pt.state.partitionsOf(t) {
		h := pt.healthOf(t, p)
		if h.liveVoters < int(t.ReplicaCount) {
			out.UnderReplicated++
		}
		switch {
		case h.dead:
			out.Dead++
			out.Unwritable++
		case !h.writable:
			out.Unwritable++
		case h.healthy:
			out.Healthy++
		default:
			out.Ill++
		}
	}
	return out
}

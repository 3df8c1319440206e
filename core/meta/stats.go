package meta

import (
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/spread"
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

// Stats returns the current metrics.
func (s *Service) Stats() Stats {
	var out Stats
	s.view(func(l *leading) outcome {
		out = l.stats()
		return done
	})
	return out
}

func (l *leading) stats() Stats {
	out := Stats{Leads: true, Term: l.term, Operators: l.state.operators(), NodesAlive: l.nodes.aliveNodes()}
	out.NodesDead = len(l.nodes.sortedNodes()) - out.NodesAlive
	judge := l.spreadJudge()
	for _, t := range l.state.availableTables() {
		stats := l.parts.tableStats(t)
		if judge.Control() != (spread.Survival{}) {
			stats.Survival = judge.Table(l.parts.votersOf(t))
		}
		out.Tables = append(out.Tables, stats)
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

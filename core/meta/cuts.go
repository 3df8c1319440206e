package meta

import (
	"time"

	"github.com/pegasuskv/pegasus/core/checkpoint"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// minCutEvery is the shortest time between two cuts of a table that may be asked for.
const minCutEvery = 100 * time.Millisecond

const cutsBadly = "cut_every_ms must be at least 100, or 0 for no consistent cuts"

func cutsWell(everyMS int64) bool { return everyMS == 0 || everyMS >= minCutEvery.Milliseconds() }

// oftenest is the shorter of two intervals, of which 0 is none.
func oftenest(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// CutTables are the tables that are to be cut again and again, because somebody who reads one of their streams needs it. Members that do not lead have
// none.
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

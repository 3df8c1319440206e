package node

import (
	"math/rand/v2"

	"github.com/pegasuskv/pegasus/core/keys"
)

// A new leader must read a whole partition to know that no row expires. In a table without TTLs that
// pass only takes the disk and the caches from clients. So a pass becomes a survey after
// sweepProbeBytes without a sign of expiry, and a node reads one chunk of one survey per
// sweepAssessEvery. The first sign of expiry makes the pass a routine one again.
const sweepProbeBytes = 1 << 20

func (p *pass) surveys() bool {
	return p.next != nil && !p.expiring && p.read.live >= sweepProbeBytes
}

// survey reads the next chunk of a survey. All surveys together may take longer than a node runs, so
// each is finished before the next, in random order: restarts then leave no partition out for good.
func (s *sweeper) survey() {
	if s.surveyDue(s.surveyed) && s.chunkOf(s.surveyed) {
		return
	}
	var waiting []keys.PartitionID
	for id := range s.passes {
		if s.surveyDue(id) {
			waiting = append(waiting, id)
		}
	}
	if len(waiting) > 0 {
		s.surveyed = waiting[rand.N(len(waiting))]
		s.chunkOf(s.surveyed)
	}
}

func (s *sweeper) surveyDue(id keys.PartitionID) bool { return s.due(id) && s.passes[id].surveys() }

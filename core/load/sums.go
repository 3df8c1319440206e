package load

import (
	"fmt"
	"maps"
	"slices"
	"sync"
)

// sums add up what partitions say.
type sums struct {
	tell   Progress
	firsts map[int32]bool // of batches

	mu       sync.Mutex // guards what follows
	of       map[int32]Making
	earlier  int64 // batches whose files an earlier driver had made
	rows     uint64
	troubles map[int32]error
}

func newSums(batches []batch, tell Progress) *sums {
	s := &sums{tell: tell, firsts: map[int32]bool{}, of: map[int32]Making{}, troubles: map[int32]error{}}
	for _, b := range batches {
		s.firsts[b.First] = true
	}
	return s
}

func (s *sums) add(rows uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rows += rows
}

// note takes in how far a partition is, or why it is not; err nil ends the trouble that there was.
func (s *sums) note(p int32, m *Making, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m != nil {
		s.of[p] = *m
	}
	delete(s.troubles, p)
	if err != nil {
		s.troubles[p] = err
	}
	trouble := ""
	if len(s.troubles) > 0 {
		first := slices.Min(slices.Collect(maps.Keys(s.troubles)))
		trouble = fmt.Sprintf("partition %d: %v", first, s.troubles[first])
	}
	completed, total := s.bytes()
	s.tell(completed, total, trouble)
}

func (s *sums) staged(p int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, reported := s.of[p]; !reported && s.firsts[p] {
		s.earlier++
	}
}

// bytes is the progress of the whole table. A batch reports its size only once a node works on it, so the others
// count with the mean size. A sibling reports a size only if it needs a pass of its own.
func (s *sums) bytes() (completed, total int64) {
	known, knownBytes := int64(0), int64(0)
	for p, m := range s.of {
		completed += m.Completed
		total += m.Total
		if s.firsts[p] && (m.Total > 0 || m.Done) {
			known, knownBytes = known+1, knownBytes+m.Total
		}
	}
	mean, unknown := knownBytes/max(known, 1), int64(len(s.firsts))-known
	return completed + mean*min(s.earlier, unknown), total + mean*unknown
}

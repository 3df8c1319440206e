package salvage

import "time"

// LineageSize is how many member numbers belong to each second in which a table or a split may begin. It keeps
// the numbers below 2^53, for readers of JSON.
const LineageSize = 1_000_000

// UnusedMember numbers the copy that a member sets aside at a time. It counts down from the end of that second's
// range, where groups count up from the start.
func UnusedMember(at time.Time, member uint64) uint64 {
	return uint64(at.Unix()+1)*LineageSize - 1 - member%LineageSize
}

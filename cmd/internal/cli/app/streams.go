package app

import (
	"fmt"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
)

// StateText is the state of the worst partition, and how many of them are not running where only some are.
// A side that runs at the rate of a Kafka quota is "throttled".
func StateText(s *admin.LinkSide) string {
	if linkverdict.OnlyThrottled(s) {
		return "throttled"
	}
	if n := s.States[s.State]; n > 0 && n < s.Partitions {
		return fmt.Sprintf("%s (%d of %d)", s.State, n, s.Partitions)
	}
	return s.State
}

// LagText is "-" where the lag is not known. A source knows how old what waits is, also while nothing of a partition has got to Kafka yet.
func LagText(s *admin.LinkSide, source bool) string {
	if s.Reached.IsZero() && (!source || s.LagMS <= 0) {
		return "-"
	}
	return fmt.Sprintf("%.1f s", float64(s.LagMS)/1000)
}

// RetentionText says how much more log a source can retain.
func RetentionText(r *admin.Retention) string {
	var left []string
	if r != nil && r.BytesLeft != nil {
		left = append(left, units.Bytes(uint64(*r.BytesLeft)))
	}
	if r != nil && r.SecondsLeft != nil {
		left = append(left, units.Age(time.Duration(*r.SecondsLeft)*time.Second))
	}
	if len(left) == 0 {
		return "-"
	} else if r.Unknown {
		return "unknown"
	}
	return strings.Join(left, ", ")
}

// LastError describes the last error of a link or an archive, or returns "-".
func LastError(s *admin.LinkSide) string {
	e := s.LastError
	if e == nil {
		return "-"
	}
	at := fmt.Sprintf("(partition %d, %s)", e.Partition, Stamp(time.UnixMilli(e.LastErrorUnixMS)))
	if s.Worst != nil && s.Worst.Why == e.LastError {
		return "same as above " + at
	}
	return e.LastError + " " + at
}

package linkverdict

import (
	"fmt"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// OnlyThrottled reports whether a side runs, but at the rate of a Kafka quota.
func OnlyThrottled(s *admin.LinkSide) bool {
	return s != nil && s.State == admin.LinkRunning && s.Throttled > 0
}

// ThrottledText says how many partitions of a side a Kafka quota delays, or is "".
func ThrottledText(s *admin.LinkSide) string {
	if s.Throttled == 0 {
		return ""
	}
	return fmt.Sprintf("throttled by a Kafka quota in %d of %d partitions; records flow at the quota's rate", s.Throttled, s.Partitions)
}

// diagnoseQuota diagnoses a direction that lags because of a Kafka quota: the publisher's, or else the receiver's. Either
// side may be nil.
func diagnoseQuota(out, in *admin.LinkSide) (d admin.Diagnosis, ok bool) {
	side := out
	stage := stageProduce
	quota := "producer_byte_rate"
	if !OnlyThrottled(out) || out.LagMS < toleratedLagMS {
		side = in
		stage = stageFetch
		quota = "consumer_byte_rate"
	}
	if !OnlyThrottled(side) || side.LagMS < toleratedLagMS {
		return d, false
	}
	fix := "wait, or raise " + quota + " for the client id pegasus or its user (kafka-configs.sh --alter --entity-type clients)"
	return admin.Diagnosis{Stage: stage, What: ThrottledText(side), Fix: fix, LagMS: side.LagMS}, true
}

package pairing

import (
	"encoding/json"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// SharedSchedule returns what a pair would copy of a schedule, nil if the schedule stays at its site.
func SharedSchedule(pair *admin.PairPart, s *admin.Schedule) json.RawMessage {
	if shared := shareSchedule(pair, &job.Schedule{Kind: s.Kind, Cron: s.Cron, Paused: s.Paused, Spec: s.Spec}); shared != nil {
		return encode(shared)
	}
	return nil
}

package mirror

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/job"
)

// recordKey is the key under which the spec of a backed-up schedule lists the cluster's mirrors. Released
// readers refuse a manifest with a new field, and ignore one in the spec of a backup.
const recordKey = "mirrors"

// Record adds the mirrors that run to the first schedule of backups, if there is one.
func Record(schedules []manifest.Schedule, jobs []*job.Job) {
	Extract(schedules) // an older release restores a spec with its list
	var all []Spec
	for _, j := range jobs {
		if spec, is := SpecOf(j.Kind, j.Spec); is && j.Phase == job.Running {
			spec.Folder = ""
			all = append(all, spec)
		}
	}
	slices.SortFunc(all, func(a, b Spec) int { return strings.Compare(a.To, b.To) })
	for i := range schedules {
		if keys := keysOf(&schedules[i]); keys != nil && len(all) > 0 {
			keys[recordKey], _ = json.Marshal(all) // plain fields
			schedules[i].Spec, _ = json.Marshal(keys)
			return
		}
	}
}

// Extract removes from schedules what Record has added, and returns it.
func Extract(schedules []manifest.Schedule) (all []Spec) {
	for i := range schedules {
		var own []Spec
		if keys := keysOf(&schedules[i]); json.Unmarshal(keys[recordKey], &own) == nil {
			delete(keys, recordKey)
			schedules[i].Spec, _ = json.Marshal(keys) // it was just parsed
			all = append(all, own...)
		}
	}
	return all
}

func keysOf(s *manifest.Schedule) (keys map[string]json.RawMessage) {
	if s.Kind == create.Kind {
		_ = json.Unmarshal(s.Spec, &keys) // nil for a spec that is no object
	}
	return keys
}

package compactjob

import (
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/node/env"
)

// Triggered returns the id of the job that a table's manual_compact envs ask for now, "" if none.
// The id names the trigger, and jobs are remembered for longer than triggers stay due, so each starts
// one job. A trigger waits while another compaction of the table runs.
func Triggered(now time.Time, id int32, name string, envs map[string]string, jobs []*job.Job) string {
	at, due := env.ParseCompaction(envs).Due(now)
	if !due {
		return ""
	}
	want := fmt.Sprintf("compact-%d-%s", id, at.UTC().Format("20060102T150405"))
	if slices.ContainsFunc(jobs, func(j *job.Job) bool { return j.ID == want }) || oldestRunning(jobs, id, name) != nil {
		return ""
	}
	return want
}

// Percent is a job's progress for tools that know no stages. Compacting counts as its second half.
func Percent(j *job.Job) int32 {
	within := int32(49 * j.Completed / max(j.Total, 1))
	switch {
	case j.Phase == job.Done:
		return 100
	case Stage(j.State) == StageSweep:
		return within
	case Stage(j.State) == StageCompact && j.Unit == "replicas", Stage(j.State) == stageDone:
		return 50 + within
	case Stage(j.State) == StageCompact:
		return 50
	}
	return 0
}

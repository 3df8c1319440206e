package clusterbackup

import (
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/retry"
)

const (
	lookEvery = 250 * time.Millisecond
	// firstsAtOnce bounds the first backups of one schedule. A large table's should not delay the next.
	firstsAtOnce = 4
	// tablesPerFirst keeps a job's spec small.
	tablesPerFirst = 1000
	// A table's first backup is repeated after a pause that doubles with each failure.
	firstRetry, lastRetry = 10 * time.Second, 30 * time.Minute
)

// Firsts starts the backups that archives need between the runs of their schedules: of a table that is
// new, renamed, swapped in or recalled. All fields are required.
type Firsts struct {
	// Schedules and Tables are empty on members that do not lead.
	Schedules func() []job.Schedule
	Tables    func() []*metaapi.Table
	Jobs      func() []*job.Job
	// Start returns once Jobs has the new job.
	Start  func(ctx context.Context, schedule string, spec *create.Spec) error
	Logger *slog.Logger
}

// Run works until ctx ends.
func (f *Firsts) Run(ctx context.Context) {
	for pause := lookEvery; retry.Sleep(ctx, pause) == nil; {
		pause = lookEvery
		for _, s := range f.Schedules() {
			spec := f.next(&s, time.Now())
			if spec == nil {
				continue
			}
			if err := f.Start(ctx, s.Name, spec); err != nil && ctx.Err() == nil {
				f.Logger.Warn("a schedule cannot start the first backup of new tables", "schedule", s.Name, "error", err)
				pause = firstRetry
			}
		}
	}
}

// next returns the backup that a schedule needs now, or nil.
func (f *Firsts) next(s *job.Schedule, now time.Time) *create.Spec {
	var spec create.Spec
	if s.Kind != create.Kind || s.Paused != "" || json.Unmarshal(s.Spec, &spec) != nil || !spec.Archive {
		return nil
	}
	needy := slices.DeleteFunc(f.Tables(), func(t *metaapi.Table) bool {
		own := archiveOf(t, spec.To)
		return !spec.All && !slices.Contains(spec.Tables, t.Name) || settled(own, &spec) && own.Based == own.Base(t.Name)
	})
	if len(needy) == 0 {
		return nil
	}
	tried, running := f.attempts(s, &spec)
	first := &create.Spec{
		To: spec.To, BytesPerSecond: spec.BytesPerSecond, Schedule: spec.Schedule, Lock: spec.Lock,
		Archive: true, First: true, Settings: spec.All,
	}
	for _, t := range needy {
		if tried[t.Name].due(now) && len(first.Tables) < tablesPerFirst {
			first.Tables = append(first.Tables, t.Name)
		}
	}
	if len(first.Tables) == 0 || running >= firstsAtOnce {
		return nil
	}
	return first
}

// attempt is how the first backups of one table name have gone.
type attempt struct {
	running  bool
	failures int
	ended    int64 // when the last failure was, in seconds since 1970
}

func (a attempt) due(now time.Time) bool {
	return !a.running && (a.failures == 0 || now.Sub(time.Unix(a.ended, 0)) >= retry.Nth(a.failures, firstRetry, lastRetry))
}

// attempts sums up a schedule's first backups, and counts those that run. Failures from before the
// schedule was last set or run do not count.
func (f *Firsts) attempts(s *job.Schedule, spec *create.Spec) (byName map[string]attempt, running int) {
	byName = map[string]attempt{}
	for _, j := range f.Jobs() {
		var own create.Spec
		if j.Kind != create.Kind || j.Phase == job.Done || j.Ended() && j.EndUnix < s.DoneUnix ||
			json.Unmarshal(j.Spec, &own) != nil || !own.First || own.Schedule != spec.Schedule || own.To != spec.To {
			continue
		}
		if !j.Ended() {
			running++
		}
		for _, name := range own.Tables {
			a := byName[name]
			if a.running = a.running || !j.Ended(); j.Ended() {
				a.failures, a.ended = a.failures+1, max(a.ended, j.EndUnix)
			}
			byName[name] = a
		}
	}
	return byName, running
}

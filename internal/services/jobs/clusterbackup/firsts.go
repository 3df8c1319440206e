package clusterbackup

import (
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

const (
	lookEvery = 250 * time.Millisecond
	// firstsAtOnce bounds the first backups of one schedule. A large table's should not delay the next.
	firstsAtOnce = 4
	// tablesPerFirst keeps a job's spec small.
	tablesPerFirst = 1000
	// A table's first backup is repeated after a pause that doubles with each failure.
	firstRetry, lastRetry = 10 * time.Second, 30 * time.Minute
	// After a gap, it also doubles with each one that has succeeded within this time, since they did not last.
	relapseWithin = 6 * time.Hour
)

// Firsts starts the backups that archives need between the runs of their schedules: of a table that is
// new, renamed, swapped in or recalled, or whose log has a gap. All fields are required.
type Firsts struct {
	// Schedules and Tables are empty on members that do not lead.
	Schedules func() []job.Schedule
	Tables    func() []*metaapi.Table
	Jobs      func() []*job.Job
	// Broken returns the tables that needed a new base in a folder when that was read.
	Broken func(url string) (tables []int32, at time.Time)
	// Interrupted returns those of them that have had a backup there.
	Interrupted func(url string) []int32
	// Start returns once Jobs has the new job. schedule is "" for an archive without one.
	Start  func(ctx context.Context, schedule string, spec *create.Spec) error
	Logger *slog.Logger

	noticed map[archiveID]time.Time // the gaps of archives without a schedule
}

// Run works until ctx ends.
func (f *Firsts) Run(ctx context.Context) {
	for pause := lookEvery; retry.Sleep(ctx, pause) == nil; {
		pause = lookEvery
		for _, s := range slices.Concat(f.Schedules(), f.standIns(time.Now())) {
			spec := f.next(&s, time.Now())
			if spec == nil {
				continue
			}
			if err := f.Start(ctx, s.Name, spec); err != nil && ctx.Err() == nil {
				f.Logger.Warn("cannot start the base backup of a log archive", "schedule", s.Name, "error", err)
				pause = firstRetry
			}
		}
	}
}

// Wanted reports whether there is an archive, so that Broken matters.
func (f *Firsts) Wanted() bool {
	archives := func(s metaapi.Stream) bool { return strings.HasPrefix(s.Name, archive.StreamPrefix) }
	return slices.ContainsFunc(f.Tables(), func(t *metaapi.Table) bool { return slices.ContainsFunc(t.Streams, archives) })
}

func runningSpec(s *job.Schedule) (spec create.Spec, runs bool) {
	runs = s.Kind == create.Kind && s.Paused == "" && json.Unmarshal(s.Spec, &spec) == nil && (spec.Schedule != "" || s.Name == "")
	return spec, runs
}

// next returns the backup that a schedule needs now, or nil.
func (f *Firsts) next(s *job.Schedule, now time.Time) *create.Spec {
	spec, runs := runningSpec(s)
	if !runs {
		return nil
	}
	broken, read := f.Broken(spec.To)
	if !spec.Archive && len(broken) == 0 {
		return nil
	}
	unbased := func(t *metaapi.Table) bool {
		own := archiveOf(t, spec.To)
		return spec.Archive && (!settled(own, &spec) || own.Based != own.Base(t.Name))
	}
	needy := slices.DeleteFunc(f.Tables(), func(t *metaapi.Table) bool {
		return !spec.All && !slices.Contains(spec.Tables, t.Name) || !unbased(t) && !slices.Contains(broken, t.ID)
	})
	if len(needy) == 0 {
		return nil
	}
	tried, running := f.attempts(s, &spec, needy, read, now)
	first := &create.Spec{
		To: spec.To, BytesPerSecond: spec.BytesPerSecond, Schedule: spec.Schedule, Lock: spec.Lock,
		Archive: spec.Archive, First: spec.Schedule != "", Settings: spec.All,
	}
	for _, t := range needy {
		if a := tried[t.Name]; a.due(now) && (unbased(t) || a.dueAfterGap(now)) && len(first.Tables) < tablesPerFirst {
			first.Tables = append(first.Tables, t.Name)
		}
	}
	if len(first.Tables) == 0 || running >= firstsAtOnce {
		return nil
	}
	return first
}

// series counts jobs, and has the end of the last in seconds since 1970.
type series struct {
	count int
	ended int64
	took  int64 // seconds, in all
}

func (s *series) add(j *job.Job) {
	s.count++
	s.ended = max(s.ended, j.EndUnix)
	s.took = s.took + j.EndUnix - j.CreateUnix
}

// rested reports whether the pause after the series is over. So many of its jobs cause none.
func (s series) rested(now time.Time, free int) bool {
	return s.count <= free || now.Sub(time.Unix(s.ended, 0)) >= retry.Nth(s.count-free, firstRetry, lastRetry)
}

// attempt is how the first backups of one table name have gone.
type attempt struct {
	running bool
	failed  series // since the schedule was last set or run
	done    series // within relapseWithin, by any schedule of the folder
	// unseen says that a backup of any kind runs, or has succeeded since the folder was read.
	unseen bool
}

func (a attempt) due(now time.Time) bool { return !a.running && a.failed.rested(now, 0) }

// dueAfterGap also waits as long as the backups took that did not last, which matters for a large table.
func (a attempt) dueAfterGap(now time.Time) bool {
	return !a.unseen && a.done.rested(now, 1) && (a.done.count <= 1 || now.Unix()-a.done.ended >= a.done.took)
}

// attempts sums up the backups of some tables to a schedule's folder, which was read at a time. It also
// counts the schedule's first backups that run.
func (f *Firsts) attempts(
	s *job.Schedule, spec *create.Spec, tables []*metaapi.Table, read, now time.Time,
) (byName map[string]attempt, running int) {
	byName = map[string]attempt{}
	for _, j := range f.Jobs() {
		var of create.Spec
		done, unseen := j.Phase == job.Done, !j.Ended() || j.Phase == job.Done && j.EndUnix >= read.Unix()
		if j.Kind != create.Kind || done && !unseen && now.Sub(time.Unix(j.EndUnix, 0)) > relapseWithin ||
			json.Unmarshal(j.Spec, &of) != nil || of.To != spec.To {
			continue
		}
		of.First = of.First || of.Schedule == "" && spec.Schedule == ""
		own := of.First && of.Schedule == spec.Schedule
		if own && !j.Ended() {
			running++
		}
		for i := 0; of.All && i < len(tables); i++ {
			of.Tables = append(of.Tables, tables[i].Name)
		}
		for _, name := range of.Tables {
			a := byName[name]
			a.unseen = a.unseen || unseen
			switch {
			case of.First && done:
				a.done.add(j)
			case own && !j.Ended():
				a.running = true
			case own && j.EndUnix >= s.DoneUnix:
				a.failed.add(j)
			}
			byName[name] = a
		}
	}
	return byName, running
}

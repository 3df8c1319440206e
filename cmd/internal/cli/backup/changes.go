package backup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
	"github.com/pegasuskv/pegasus/internal/services/jobs/mirror"
)

// settings are those of a schedule or a mirror, which its command replaces as a whole.
type settings struct {
	create.Spec
	folders  []string // that a schedule writes to or tests, or that a mirror follows
	cron     string
	every    time.Duration
	rehearse bool
}

func mirrorSettings(s *mirror.Spec) *settings {
	spec := create.Spec{All: true, KeepLast: s.KeepLast, KeepSeconds: s.KeepSeconds, Lock: s.Lock, BytesPerSecond: s.BytesPerSecond}
	return &settings{Spec: spec, folders: []string{s.From}, every: s.Every()}
}

func orNone[T comparable](v T) string {
	if v == *new(T) {
		return "none"
	}
	return fmt.Sprint(v)
}

func (s *settings) fields() [][2]string {
	spec, rate := s.Spec, ""
	spec.Tables = slices.Sorted(slices.Values(s.Tables))
	if s.BytesPerSecond > 0 {
		rate = units.Bytes(uint64(s.BytesPerSecond))
	}
	return [][2]string{
		{"--rehearse", fmt.Sprint(s.rehearse)}, {"--cron", fmt.Sprintf("%q", s.cron)}, {"--every", s.every.String()},
		{"tables", tablesOf(&spec)}, {"folder", strings.Join(s.folders, ", ")}, {"--archive", fmt.Sprint(s.Archive)},
		{"--keep", orNone(s.KeepLast)}, {"--keep-for", orNone(s.Promise().Window)}, {"--lock", orNone(s.Lock.Duration())}, {"--rate", orNone(rate)},
		{"--no-log", fmt.Sprint(s.NoLog)},
	}
}

// pauses returns the mean and the longest time between the next runs.
func (s *settings) pauses(now time.Time) (mean, longest time.Duration) {
	if s.cron == "" {
		return 0, s.every
	}
	return retention.Pauses(s.cron, now)
}

// shrinks lists the ways in which next protects less than s.
func (s *settings) shrinks(next *settings, now time.Time) (ways []string) {
	note := func(shrinks bool, format string, args ...any) {
		if shrinks {
			ways = append(ways, fmt.Sprintf(format, args...))
		}
	}
	if s.rehearse != next.rehearse {
		note(s.rehearse, "the restore tests end")
		note(next.rehearse, "the backups END, because restore tests replace them: give those another name")
		return ways
	}
	note(!s.NoLog && next.NoLog, "new backups keep no log, so the times between them will not stay restorable")
	note(s.All && !next.All, "only these tables are covered: %s", tablesOf(&next.Spec))
	for _, table := range s.Tables {
		note(!next.All && !slices.Contains(next.Tables, table), "table %s is no longer covered", table)
	}
	for _, url := range s.folders {
		note(!slices.ContainsFunc(next.folders, func(o string) bool { return mirror.Same(o, url) }), "%s is no longer used", url)
	}
	mean, longest := s.pauses(now)
	nextMean, nextLongest := next.pauses(now)
	note(nextLongest > longest, "up to %s pass between two runs, instead of %s", nextLongest, longest)
	was, will := s.Promise(), next.Promise()
	note(!will.Covers(was) && (mean == 0 || will.Window < was.Reach(mean)) || will.Reach(nextMean) < was.Reach(mean),
		"older backups and their log will be DELETED sooner (keeping %s, instead of %s)", keeps(&next.Spec), keeps(&s.Spec))
	note(next.Lock < s.Lock, "the lock of new files is %s, instead of %s", orNone(will.Lock), was.Lock)
	note(s.Archive && !next.Archive, "new tables get no log archive")
	return ways
}

// reportChanges prints how next differs from s, and warns where that protects less.
func (s *settings) reportChanges(a *app.App, next *settings) {
	after := next.fields()
	for i, f := range s.fields() {
		a.ReportSetting(f[0], f[1], after[i][1])
	}
	a.WarnOfShrinking(s.shrinks(next, time.Now())...)
	if limited := func(s *settings) bool { return cmp.Or(int64(s.KeepLast), s.KeepSeconds) != 0 }; limited(s) && !limited(next) && !next.rehearse {
		a.Warn("without --keep or --keep-for, no backup or log is removed any more, and the folder grows without limit")
	}
}

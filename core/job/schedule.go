package job

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/adhocore/gronx"
)

// Schedule begins jobs of one kind again and again. It is a value: who changes it makes a copy.
type Schedule struct {
	Name string `json:"name"`
	Kind string `json:"kind"`
	// Spec is that of each job.
	Spec json.RawMessage `json:"spec"`
	// Cron says when: minute, hour, day of the month, month, day of the week; in UTC.
	Cron   string `json:"cron"`
	Paused string `json:"paused,omitempty"` // why, "" = it is not
	// MadeUnix is when the schedule was made.
	MadeUnix int64 `json:"made_unix"`
	// DoneUnix is the moment up to which nothing is due any more: of the newest run, or of the schedule's last change.
	DoneUnix int64  `json:"done_unix"`
	LastJob  string `json:"last_job,omitempty"`
	// GoodJob is the newest that has ended well, begun at GoodUnix.
	GoodJob  string `json:"good_job,omitempty"`
	GoodUnix int64  `json:"good_unix,omitempty"`
}

var scheduleName = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{0,39}$`)

// Check says what is wrong with a schedule.
func (s *Schedule) Check() error {
	if !scheduleName.MatchString(s.Name) {
		return fmt.Errorf("invalid schedule name %.60q: want up to 40 lower-case letters, digits and hyphens", s.Name)
	}
	if len(strings.Fields(s.Cron)) != 5 || !gronx.IsValid(s.Cron) {
		return fmt.Errorf("schedule %s: %.100q is not a cron expression: want minute, hour, day of the month, month and day of the week, such as \"0 2 * * *\"", s.Name, s.Cron)
	}
	if s.Next(time.Unix(0, 0)).IsZero() {
		return fmt.Errorf("schedule %s: %.100q would never be due: no year has such a day", s.Name, s.Cron)
	}
	return nil
}

// mostSeeks bounds a search. In 28 years each date falls on each day of the week.
const mostSeeks = 29 * 366

// seek returns the first minute that fits, starting with that of at, or zero. Going back, it ends at DoneUnix.
// The searches of gronx return days that do not fit, such as 4 March for 29 February.
func (s *Schedule) seek(at time.Time, back bool) time.Time {
	minute, err := gronx.Segments(s.Cron) // the first is for seconds
	if err != nil {
		return time.Time{}
	}
	hour, day := slices.Concat([]string{"*", "*"}, minute[2:]), slices.Concat([]string{"*", "*", "*"}, minute[3:])
	g := gronx.New()
	fits := func(segments []string) bool {
		due, err := g.SegmentsDue(segments)
		return due && err == nil
	}
	at = at.UTC().Truncate(time.Minute)
	for n := 0; n < mostSeeks && (!back || at.Unix() > s.DoneUnix); n++ {
		skip := time.Minute
		g.C.SetRef(at)
		switch {
		case !fits(day):
			skip = 24 * time.Hour
		case !fits(hour):
			skip = time.Hour
		case fits(minute):
			return at
		}
		at = at.Truncate(skip)
		if back {
			skip = -time.Minute
		}
		at = at.Add(skip)
	}
	return time.Time{}
}

// Due is the newest moment up to now for which no job was begun, false if there is none. Of several that were missed, because the schedule was
// paused or nobody led, only the newest is made up for.
func (s *Schedule) Due(now time.Time) (at time.Time, ok bool) {
	if s.Paused != "" {
		return at, false
	}
	at = s.seek(now, true)
	return at, !at.IsZero()
}

// Next is when the schedule is due after now, zero if never.
func (s *Schedule) Next(now time.Time) time.Time { return s.seek(now.Add(time.Minute), false) }

// JobID is the name of the job that is due at a moment: begun twice, it is the same.
func (s *Schedule) JobID(at time.Time) string { return s.Name + "-" + at.UTC().Format("20060102T1504") }

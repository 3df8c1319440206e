package job

import (
	"encoding/json"
	"fmt"
	"regexp"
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
	if !hasDay(s.Cron) {
		return fmt.Errorf("schedule %s: %.100q would never be due: no year has such a day", s.Name, s.Cron)
	}
	return nil
}

// hasDay says whether any day fits a valid expression. In 28 years each date falls on each day of the week.
func hasDay(cron string) bool {
	segments, err := gronx.Segments("* * " + strings.Join(strings.Fields(cron)[2:], " "))
	if err != nil {
		return false
	}
	g := gronx.New()
	for day := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC); day.Year() < 2028; day = day.AddDate(0, 0, 1) {
		g.C.SetRef(day)
		if due, err := g.SegmentsDue(segments); err == nil && due {
			return true
		}
	}
	return false
}

// Due is the newest moment up to now for which no job was begun, false if there is none. Of several that were missed, because the schedule was
// paused or nobody led, only the newest is made up for.
func (s *Schedule) Due(now time.Time) (at time.Time, ok bool) {
	if s.Paused != "" {
		return at, false
	}
	at, err := gronx.PrevTickBefore(s.Cron, now.UTC(), true)
	at = at.Truncate(time.Minute)
	return at, err == nil && at.Unix() > s.DoneUnix
}

// Next is when the schedule is due after now, zero if never.
func (s *Schedule) Next(now time.Time) time.Time {
	at, err := gronx.NextTickAfter(s.Cron, now.UTC(), false)
	if err != nil {
		return time.Time{}
	}
	return at
}

// JobID is the name of the job that is due at a moment: begun twice, it is the same.
func (s *Schedule) JobID(at time.Time) string { return s.Name + "-" + at.UTC().Format("20060102T1504") }

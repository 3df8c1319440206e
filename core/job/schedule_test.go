package job

import (
	"testing"
	"time"

	"github.com/adhocore/gronx"
)

func TestScheduleIsDue(t *testing.T) {
	at := func(text string) time.Time {
		when, err := time.Parse("2006-01-02 15:04:05", text)
		if err != nil {
			t.Fatal(err)
		}
		return when
	}
	s := Schedule{Name: "nightly", Cron: "30 2 * * *", DoneUnix: at("2026-12-01 12:00:00").Unix()}
	for _, row := range []struct{ now, due string }{
		{"2026-12-01 12:00:01", ""},
		{"2026-12-02 02:29:59", ""},
		{"2026-12-02 02:30:00", "nightly-20261202T0230"},
		{"2026-12-02 02:30:40", "nightly-20261202T0230"},
		{"2026-12-05 01:00:00", "nightly-20261204T0230"}, // two were missed
	} {
		due, ok := s.Due(at(row.now))
		if id := s.JobID(due); ok != (row.due != "") || ok && id != row.due {
			t.Errorf("at %s: %s, %t, want %q", row.now, id, ok, row.due)
		}
	}
	if next := s.Next(at("2026-12-02 02:30:00")); next != at("2026-12-03 02:30:00") {
		t.Errorf("next: %s", next)
	}
	s.Paused = "holidays"
	if _, ok := s.Due(at("2026-12-05 01:00:00")); ok {
		t.Error("a paused schedule is due")
	}
	for _, bad := range []Schedule{{Name: "A", Cron: "* * * * *"}, {Name: "a", Cron: "* * * *"}, {Name: "a", Cron: "61 * * * *"}, {Name: "a", Cron: "0 0 2 * * *"}} {
		if bad.Check() == nil {
			t.Errorf("%+v is taken", bad)
		}
	}
	if err := s.Check(); err != nil {
		t.Error(err)
	}
}

func TestScheduleThatIsNeverDue(t *testing.T) {
	for cron, good := range map[string]bool{
		"0 0 31 2 *": false, "0 0 30,31 FEB *": false, "* * 31 4,6,9,11 *": false,
		"0 0 29 2 *": true, "59 23 31 2,3 *": true, "0 0 L 2 *": true, "0 0 * 2 1#5": true, "* * * * *": true,
		"0 0 31 2 1": true, // the 31st, or a Monday
	} {
		if err := (&Schedule{Name: "a", Cron: cron}).Check(); (err == nil) != good {
			t.Errorf("%q: %v", cron, err)
		}
	}
}

func TestScheduleRunsOnItsDaysOnly(t *testing.T) {
	start := time.Date(2027, 1, 1, 2, 30, 0, 0, time.UTC)
	for _, days := range []string{"29 2 *", "31 * *", "30 * *", "L * *", "1 */3 *", "13 * 5", "* * 1#5"} {
		s := Schedule{Cron: "30 2 " + days, DoneUnix: start.Unix() - 1}
		next := s.Next(start.Add(-time.Second))
		for day := range 430 {
			at := start.AddDate(0, 0, day)
			want, _ := gronx.New().IsDue(s.Cron, at)
			if due, ok := s.Due(at.Add(time.Hour)); ok != want || due.Equal(at) != want || next.Equal(at) != want {
				t.Fatalf("%q on %s: due %s, next %s", s.Cron, at, due, next)
			}
			if want {
				s.DoneUnix, next = at.Unix(), s.Next(at)
			}
		}
	}
}

package retention

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

const day = 24 * time.Hour

func on(n int) time.Time { return time.Unix(18e8, 0).Add(time.Duration(n) * day) }

// Every folder of five daily backups of one table, with a gap before any of them and damage in any of them.
func TestEveryPromisedDayStaysRestorable(t *testing.T) {
	const days = 5
	kinds := []Copy{{Schedule: "a"}, {Schedule: "a", Extra: true}, {Schedule: "b"}, {}, {LogReleased: true}}
	removed := 0
	for code := range 5 * 5 * 5 * 5 * days * (days + 1) {
		digit := func(base int) int { d := code % base; code /= base; return d }
		gap, damaged := digit(days), digit(days+1)
		f := Folder{Making: on(days), Leads: func(from, to int) bool { return from != damaged && (gap <= from || gap > to) }}
		f.State = func(i int) State { return map[bool]State{true: Damaged}[i == damaged] }
		for i := range days {
			c := kinds[1]
			if i > 0 {
				c = kinds[digit(len(kinds))]
			}
			c.Backup, c.Cut = fmt.Sprint(i), on(i)
			f.Copies, f.Log = append(f.Copies, c), append(f.Log, Piece{End: on(i + 1).Add(-2 * Slack)})
		}
		restorable := func(plan *Plan, at int) bool {
			for i := range at + 1 {
				if f.Leads(i, at) && (plan == nil || !slices.Contains(plan.Remove, fmt.Sprint(i)) && plan.Log.Of(0).Before(on(i))) {
					return true
				}
			}
			return false
		}
		for window := 1; window < days; window++ {
			p := Promise{Window: time.Duration(window)*day - day/2, Enforced: true}
			if window%2 == 0 {
				p.Count, p.Lock, p.Window = 1, p.Window, 0
			}
			plan := Decide(f, map[string]Promise{"a": p, "b": {Count: 1, Enforced: true}}, on(days))
			removed += len(plan.Remove)
			for at := days - window; at < days; at++ {
				if restorable(nil, at) && !restorable(plan, at) {
					t.Fatalf("day %d is lost under %+v, with a gap before %d and damage in %d: %+v\n%+v", at, p, gap, damaged, plan, f.Copies)
				}
			}
		}
	}
	if removed == 0 {
		t.Error("nothing was ever removed")
	}
}

func TestTheLongestPromiseCounts(t *testing.T) {
	var f Folder
	for i := range 10 {
		f.Copies = append(f.Copies, Copy{Backup: fmt.Sprint(i), Schedule: "a", Cut: on(i), Keys: []string{fmt.Sprint(i)}})
	}
	for p, kept := range map[Promise]int{
		{}: 10, {Lock: day}: 10, {Count: 100}: 10, {Count: 3}: 3, {Window: time.Second}: 1, {Window: 5 * day}: 6,
		{Count: 7, Window: 5 * day}: 7, {Count: 3, Window: 5 * day}: 6, {Count: 1, Lock: 5 * day}: 6,
	} {
		p.Enforced = true
		yearAhead := Now(on(365), on(9))
		if plan := Decide(f, map[string]Promise{"a": p}, yearAhead); len(plan.Remove) != 10-kept || len(plan.Keys) != kept {
			t.Errorf("%+v keeps %d: %+v", p, kept, plan)
		}
	}
}

func TestManualBackupHoldsTheLogUntilItIsReleased(t *testing.T) {
	f := Folder{
		Making: on(9), Copies: []Copy{{Backup: "manual", Cut: on(0)}, {Backup: "nightly", Schedule: "a", Cut: on(5)}},
		Log: []Piece{{End: on(1), Bytes: 100}, {End: on(6), Bytes: 10}},
	}
	want := func(promises map[string]Promise, since int, hold string) {
		t.Helper()
		if plan := Decide(f, promises, on(9)); !plan.Log.Of(0).Equal(on(since).Add(-Slack)) || fmt.Sprintf("{%v %d %d}", plan.Hold.Backups, plan.Hold.Bytes, plan.Hold.OnlyBytes) != hold || plan.Remove != nil {
			t.Errorf("%+v", plan)
		}
	}
	want(nil, 0, "{[manual] 110 100}")
	f.Copies[0].LogReleased = true
	want(nil, 5, "{[] 0 0}")
	want(map[string]Promise{"renamed": {}}, 5, "{[nightly] 10 10}")
	want(map[string]Promise{"a": {Paused: true}}, 5, "{[nightly] 10 10}")
	f.Copies[0].Pinned = true
	want(nil, 0, "{[] 0 0}")
	f.Copies[0].Pinned, f.State = false, func(int) State { return Damaged }
	want(nil, 0, "{[manual] 110 100}")
	f.State, f.Copies = nil, []Copy{{Backup: "nightly", Schedule: "a", Cut: on(0)}, {Backup: "manual", Cut: on(5), LogReleased: true}}
	want(map[string]Promise{"a": {}}, 0, "{[] 0 0}") // the schedule's next backup ends the hold
}

func TestTableThatLeftItsScheduleKeepsOnlyItsOwnLog(t *testing.T) {
	f := Folder{Making: on(9), Log: []Piece{{TableID: 1, End: on(9)}}, Copies: []Copy{
		{Backup: "both", Schedule: "a", Cut: on(0)}, {Backup: "both", Schedule: "a", Cut: on(0), Table: 1, TableID: 1},
		{Backup: "one", Schedule: "a", Cut: on(8)},
	}}
	plan := Decide(f, map[string]Promise{"a": {Count: 1, Enforced: true}}, on(9))
	if plan.Remove != nil || plan.Log.Of(0).Before(on(7)) || plan.Log.Of(1).After(on(0)) {
		t.Errorf("%+v", plan)
	}
}

func TestAnIdleScheduleBorrowsBasesForItsWindowOnly(t *testing.T) {
	for _, paused := range []bool{false, true} { // else it has never run
		f, gapEvery := Folder{}, 1000*day
		if paused {
			f.Copies, gapEvery = []Copy{{Backup: "own", Schedule: "idle", Cut: on(-1)}}, 3*day
		}
		leads := func(from, to time.Time) bool {
			return !from.After(to) && from.Sub(on(0))/gapEvery == to.Sub(on(0))/gapEvery
		}
		f.Leads = func(from, to int) bool { return leads(f.Copies[from].Cut, f.Copies[to].Cut) }
		for n := range 60 {
			f.Copies, f.Log = append(f.Copies, Copy{Backup: fmt.Sprint(n), Schedule: "b", Cut: on(n), CoveredBy: []string{"idle"}}), []Piece{{End: on(n)}}
			plan := Decide(f, map[string]Promise{"idle": {Window: 10 * day, Paused: paused}, "b": {Count: 1, Enforced: true}}, on(n))
			f.Copies = slices.DeleteFunc(f.Copies, func(c Copy) bool { return slices.Contains(plan.Remove, c.Backup) })
			if !slices.ContainsFunc(f.Copies, func(c Copy) bool { return leads(c.Cut, on(max(0, n-10))) }) ||
				slices.ContainsFunc(f.Copies, func(c Copy) bool { return c.Schedule == "b" && c.Cut.Before(on(n-22)) }) {
				t.Fatalf("paused %t, day %d: %+v", paused, n, f.Copies)
			}
		}
	}
}

// The nightly backup after a monthly one ends a gap in the monthly window. If it stayed for that, so would all its log.
func TestMonthlyBackupsWithoutLogLeaveTheLogWindowShort(t *testing.T) {
	var f Folder
	logSince := on(0)
	f.Leads = func(from, _ int) bool { return !f.Copies[from].Cut.Before(logSince) }
	promises := map[string]Promise{
		"nightly": {Window: 3 * day, Enforced: true}, "monthly": {Window: 100 * day, Enforced: true, NoLog: true},
	}
	for n := range 200 {
		f.Making, f.Log = on(n+1), []Piece{{End: on(n).Add(time.Hour)}}
		f.Copies = append(f.Copies, Copy{Backup: fmt.Sprint(n), Schedule: "nightly", Cut: on(n), CoveredBy: []string{"monthly"}})
		if n%30 == 29 {
			f.Copies = append(f.Copies, Copy{Backup: fmt.Sprint("m", n), Schedule: "monthly", Cut: on(n).Add(time.Minute), LogReleased: true})
		}
		plan := Decide(f, promises, on(n).Add(time.Hour))
		f.Copies = slices.DeleteFunc(f.Copies, func(c Copy) bool { return slices.Contains(plan.Remove, c.Backup) })
		if logSince = plan.Log.Of(0); !logSince.Equal(on(max(0, n-3)).Add(-Slack)) || len(plan.Hold.Backups) > 0 {
			t.Fatalf("on day %d the log is kept since %v: %+v", n, logSince, f.Copies)
		}
	}
	if monthly := slices.DeleteFunc(f.Copies, func(c Copy) bool { return c.Schedule != "monthly" }); len(monthly) != 4 {
		t.Errorf("monthly backups: %+v", monthly)
	}
}

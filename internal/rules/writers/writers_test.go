package writers

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// Each history has four steps. A step sets the other writer, and the clock stands still, advances or goes back.
func TestNoTimeWithAnotherWriterIsForgotten(t *testing.T) {
	var walk func(states []Other, affected []time.Time, now time.Time)
	walk = func(states []Other, affected []time.Time, now time.Time) {
		last := states[len(states)-1]
		for _, at := range affected {
			if !last.Affects(at) {
				t.Fatalf("%+v do not affect %v", states, at)
			}
		}
		for _, earlier := range states {
			if Later(earlier, last) != last || Later(last, earlier) != last {
				t.Fatalf("%+v are not in order", states)
			}
		}
		if len(states) == 5 {
			return
		}
		for _, cluster := range []string{"", "rome", "oslo"} {
			for _, step := range []time.Duration{0, 1500 * time.Millisecond, -time.Hour} {
				now, affected := now.Add(step), slices.Clone(affected)
				next := last.Next(cluster, now)
				if next.Continues() != (cluster != "") || cluster != "" && next.Cluster != cluster {
					t.Fatalf("%+v, and then %q: %+v", states, cluster, next)
				}
				if step < 0 { // the times that follow were seen before
					affected = nil
				} else if last.Continues() {
					affected = append(affected, now)
				}
				walk(append(slices.Clone(states), next), affected, now)
			}
		}
	}
	walk([]Other{{}}, nil, time.Unix(1e6, 5e8))
}

func TestRestoreWarnsUnlessTheFolderIsThatOfTheWriter(t *testing.T) {
	const noted, unsure = "may have been the writer", "may not have been the writer"
	since := func(cluster string, at int64) Other { return Other{Cluster: cluster, Since: time.Unix(at, 0)} }
	until := func(cluster string, at int64) Other { return Other{Cluster: cluster, Until: time.Unix(at, 0)} }
	for name, c := range map[string]struct {
		Restore
		want string
	}{
		"always the writer":                     {Restore{IsOwn: true}, ""},
		"the writer since before":               {Restore{IsOwn: true, Noted: Notes{Other: until("rome", 999)}}, ""},
		"the writer since that second":          {Restore{IsOwn: true, Noted: Notes{Other: until("rome", 1000)}}, noted},
		"the folder has missed a failover":      {Restore{IsOwn: true, Local: until("rome", 2000)}, noted},
		"the folder has missed the switch back": {Restore{IsOwn: true, Noted: Notes{Other: since("rome", 5)}, Local: until("rome", 999)}, ""},
		"a disk rollback has undone the record": {Restore{IsOwn: true, Noted: Notes{Other: until("rome", 2000)}, Local: until("rome", 5)}, noted},
		"while a peer is silent":                {Restore{Noted: Notes{Other: until("rome", 5), Silence: since("rome", 2000)}}, "may have taken over"},
		"after its answer":                      {Restore{Noted: Notes{Other: until("rome", 5), Silence: until("rome", 2000)}}, ""},
		"in a new cluster":                      {Restore{}, ""},
		"in a new cluster, from a standby":      {Restore{Noted: Notes{Other: since("rome", 5)}}, "may go to cluster rome"},
		"at the owner's standby":                {Restore{Local: since("paris", 5)}, ""},
		"before a failover from the owner":      {Restore{Local: until("paris", 2000)}, ""},
		"after a failover that it has missed":   {Restore{Local: until("paris", 999)}, unsure},
		"after a third site's failover":         {Restore{Local: since("oslo", 999)}, unsure},
	} {
		c.At, c.Owner = time.Unix(1000, 5e8), "paris"
		if got := c.Warning(); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestOnlyAnAnswerCancelsASilence(t *testing.T) {
	at := func(seconds int64) time.Time { return time.Unix(seconds, 0).UTC() }
	silent := Notes{}.Next(Live{Silent: "rome", KnownSince: at(5)}, at(1000))
	for name, c := range map[string]struct {
		live  Live
		asked int64
		want  Other
	}{
		"an answer":                 {Live{KnownSince: at(5)}, 2000, Other{}},
		"an answer from before":     {Live{KnownSince: at(5)}, 999, Other{Cluster: "rome", Since: at(1000), Silent: true}},
		"another cluster is silent": {Live{Silent: "oslo", KnownSince: at(5)}, 2000, Other{Cluster: "rome", Since: at(1000), Silent: true}},
		"a newer link":              {Live{KnownSince: at(1001)}, 2000, Other{Cluster: "rome", Until: at(2000)}},
		"no link":                   {Live{}, 2000, Other{Cluster: "rome", Until: at(2000)}},
		"no link, and a writer":     {Live{Other: Other{Cluster: "oslo", Since: at(7)}}, 2000, Other{Cluster: "oslo", Since: at(7)}},
	} {
		next := silent.Next(c.live, at(c.asked))
		if got := next.Merge(silent).Limit(Other{}); got != c.want || next.Next(c.live, at(c.asked)) != next {
			t.Errorf("%s: %+v limit to %+v", name, next, got)
		}
		later := next.Next(Live{Silent: "rome"}, at(3000)).Next(Live{KnownSince: at(5)}, at(4000))
		if got := later.Limit(Other{}); !c.want.Silent && got != c.want {
			t.Errorf("%s, and an answer to the next silence: %+v", name, got)
		}
	}
}

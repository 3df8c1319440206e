package clusterbackup

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

func TestBasesAfterAGap(t *testing.T) {
	for name, c := range map[string]struct {
		ends          job.Phase
		stale, paused bool
		other         bool // a regular run is under way
		least, most   int
	}{
		"the gap stays":          {ends: job.Done, least: 16, most: 26},
		"backups fail":           {ends: job.Failed, least: 16, most: 26},
		"the backup takes long":  {ends: job.Running, least: 1, most: 1},
		"the folder is not read": {ends: job.Done, stale: true, least: 1, most: 1},
		"a regular run":          {other: true},
		"paused":                 {paused: true},
	} {
		start := time.Unix(1e9, 0)
		read, made := start, 0
		s := &job.Schedule{Kind: create.Kind, Spec: []byte(`{"to":"file:///b","all":true,"schedule":"s"}`)}
		var jobs []*job.Job
		if c.paused {
			s.Paused = "why"
		} else if c.other {
			jobs = append(jobs, &job.Job{Kind: create.Kind, Phase: job.Running, Spec: s.Spec})
		}
		f := Firsts{
			Tables: func() []*metaapi.Table { return []*metaapi.Table{{ID: 1, Name: "broken"}, {ID: 2, Name: "sound"}} },
			Jobs:   func() []*job.Job { return jobs },
			Broken: func(string) ([]int32, time.Time) { return []int32{1}, read },
		}
		for now := start; now.Sub(start) < 8*time.Hour; now = now.Add(20 * time.Second) {
			if !c.stale {
				read = now
			}
			if spec := f.next(s, now); spec != nil {
				if made++; !slices.Equal(spec.Tables, []string{"broken"}) || made == 1 && now.After(start) {
					t.Fatalf("%s: %+v after %v", name, spec, now.Sub(start))
				}
				raw, _ := json.Marshal(spec)
				jobs = append(jobs, &job.Job{Kind: create.Kind, Phase: c.ends, Spec: raw, CreateUnix: now.Unix(), EndUnix: now.Unix()})
			}
		}
		if made < c.least || made > c.most {
			t.Errorf("%s: %d backups in 8 hours, want %d to %d", name, made, c.least, c.most)
		}
	}
}

func TestBasesWithoutASchedule(t *testing.T) {
	paused := job.Schedule{Name: "s", Kind: create.Kind, Paused: "why", Spec: []byte(`{"to":"file:///b","all":true,"schedule":"s"}`)}
	for want, schedules := range map[int][]job.Schedule{0: {paused}, 3: nil} {
		now, streams := time.Unix(1e9, 0), []metaapi.Stream{{Name: "archive/file:///b"}}
		var jobs []*job.Job
		f := Firsts{
			Schedules: func() []job.Schedule { return schedules }, Jobs: func() []*job.Job { return jobs },
			Tables: func() []*metaapi.Table {
				return []*metaapi.Table{{ID: 1, Name: "gap", Streams: streams}, {ID: 2, Name: "new", Streams: streams}}
			},
			Broken: func(string) ([]int32, time.Time) { return []int32{1, 2}, now }, Interrupted: func(string) []int32 { return []int32{1} },
		}
		for end := now.Add(7 * time.Hour); now.Before(end); now = now.Add(time.Minute) {
			for _, s := range f.standIns(now) {
				if spec := f.next(&s, now); spec != nil {
					raw, _ := json.Marshal(spec)
					if err := new(create.Worker).Check(raw); err != nil || !slices.Equal(spec.Tables, []string{"gap"}) {
						t.Fatalf("%s: %v", raw, err)
					}
					jobs = append(jobs, &job.Job{Kind: create.Kind, Phase: job.Done, Spec: raw, CreateUnix: now.Unix(), EndUnix: now.Unix() + 3600})
				}
			}
		}
		if len(jobs) != want {
			t.Errorf("%d backups of an hour each, want %d", len(jobs), want)
		}
	}
}

package handover

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestHasBacklog(t *testing.T) {
	for name, c := range map[string]struct {
		report         admin.LinkReport
		arriving, want bool
	}{
		"all is stored":      {admin.LinkReport{State: "running", ReachedMicros: 5}, false, false},
		"storing is slow":    {admin.LinkReport{State: "running", ReachedMicros: 5, QueuedBytes: 1}, false, true},
		"fetching is slow":   {admin.LinkReport{State: "running", ReachedMicros: 5}, true, true},
		"the source goes on": {admin.LinkReport{State: "running", ReachedMicros: 15, QueuedBytes: 1}, true, false},
		"it has stopped":     {admin.LinkReport{State: "gap", ReachedMicros: 5}, true, false},
	} {
		k := &admin.Link{In: &admin.LinkSide{Reports: []admin.LinkReport{c.report}}}
		if got := hasBacklog(k, time.UnixMicro(10), c.arriving); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

// drainingTarget is a cluster whose link is a function of time.
type drainingTarget struct {
	Control
	link func() admin.Link
}

func (d drainingTarget) Link(context.Context, string) (admin.Link, error) { return d.link(), nil }
func (drainingTarget) Jobs(context.Context) ([]admin.Job, error)          { return nil, nil }

// A backlog of five minutes is waited for as long as it gets on, and no longer. What is left of it is told of.
func TestDrainWaitsWhileItGetsOn(t *testing.T) {
	const whole = 5 * time.Minute
	for name, c := range map[string]struct {
		points bool
		state  string
		getsOn time.Duration
	}{
		"fresh":                                {false, "running", whole},
		"fresh, what was read of a lost Kafka": {false, "source-unreachable", whole},
		"fresh, busy for ever":                 {false, "target-busy", time.Minute},
		"fresh, without a leader":              {false, "target-unreachable", 0},
		"consistent":                           {true, "running", whole},
		"consistent, Kafka is lost in a step":  {true, "source-unreachable", time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			target := drainingTarget{link: func() admin.Link {
				done := min(time.Since(began), c.getsOn)
				k := admin.Link{In: &admin.LinkSide{Reports: []admin.LinkReport{{State: c.state, Index: uint64(done), QueuedBytes: int(whole - done)}}}}
				if c.points {
					k.In.Reports[0].QueuedBytes++ // behind the last point
					if k.Point = (&admin.Point{At: began.Add(done.Truncate(time.Minute) - time.Hour)}); done < whole {
						k.Point.To = k.Point.At.Add(time.Minute)
					}
				}
				return k
			}}
			f := &failover{Job: &Job{Journal: &journal{}}, target: &Site{control: target, Link: target.link()}}
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			_, err := f.drain(ctx, func(context.Context) ([]Origin, error) { return nil, nil })
			if took := time.Since(began); err != nil || took < c.getsOn || took > c.getsOn+time.Minute {
				t.Errorf("%s: waited for %s: %v", name, took, err)
			}
			if left, err := f.backlog(ctx, began); err != nil || (left == "") != (c.getsOn == whole) {
				t.Errorf("%s: to come: %q, %v", name, left, err)
			}
		})
	}
}

// A target that has just restarted shows no further point, because it has not read Kafka yet.
func TestRestartedTargetHasBacklog(t *testing.T) {
	for name, c := range map[string]struct {
		reports []admin.LinkReport
		want    bool
	}{
		"no node reports":   {nil, true},
		"unreported":        {[]admin.LinkReport{{State: admin.LinkUnreported}}, true},
		"starting":          {[]admin.LinkReport{{State: "starting"}}, true},
		"before the end":    {[]admin.LinkReport{{State: "running", Unread: true}}, true},
		"at the end":        {[]admin.LinkReport{{State: "running"}}, false},
		"Kafka is lost too": {[]admin.LinkReport{{State: "source-unreachable", Unread: true}}, false},
	} {
		for _, point := range []*admin.Point{nil, {At: time.UnixMicro(5)}} {
			k := &admin.Link{In: &admin.LinkSide{Reports: c.reports}, Point: point}
			if got := hasBacklog(k, time.UnixMicro(10), false); got != c.want {
				t.Errorf("%s, point %v: %t", name, point, got)
			}
		}
	}
}

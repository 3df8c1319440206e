package applier_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/position"
)

// One target partition gets no row of the last records, so each new look reads them again.
func TestRereadingIsNoRecovery(t *testing.T) {
	r := seeded(t, position.Shape{Sources: 4, Targets: 8}, nil)
	r.topic.chunk = func() int { return 1 }
	r.script.next(r.script.put(r.script.key("row", 0), "v"))
	r.script.prev = stream.Position{Generation: 2, Epoch: 1, Index: 50}
	r.script.next()
	r.publish()
	for range 3 {
		r.steps()
		if s := r.want(applier.Recreated); s.Since != epoch || !s.WantsSeed(r.clock.Now()) {
			t.Errorf("%+v", s)
		}
		r.clock.advance(6 * time.Second)
	}
}

// A restarted applier meets a record whose position fits, from a source without timelines.
func TestForkIsFoundAfterARestart(t *testing.T) {
	const minute = 60e6
	now := hlc.Of(epoch)
	for name, c := range map[string]struct {
		next hlc.Timestamp
		hole stream.Hole
		err  error
		want applier.State
	}{
		"the source was down":           {now + minute, stream.Hole{After: now + 100, Before: now + minute}, nil, applier.Running},
		"it was rolled back":            {now + minute, stream.Hole{After: now - 100, Before: now + minute}, nil, applier.Regression},
		"a backlog of the lost history": {now + minute, stream.Hole{Before: now + 2*minute}, nil, applier.Running},
		"lost history after a seed":     {now - minute, stream.Hole{Before: now - 100}, nil, applier.Regression},
		"the source is gone":            {now + minute, stream.Hole{}, errors.New("no route"), applier.Running},
	} {
		t.Run(name, func(t *testing.T) {
			r := seeded(t, square, nil)
			r.script.close()
			r.publish()
			r.steps()
			r.opts.Head = func(context.Context) (*export.Header, error) {
				return &export.Header{HLC: now + 3*minute, Holes: stream.Holes{c.hole}}, c.err
			}
			r.Applier = applier.New(r.opts)
			if r.StepRead(t.Context()); !r.Status().Unread {
				t.Error("the topic counts as read before the first fetch")
			}
			r.script.clock = c.next
			r.script.next()
			r.publish()
			r.steps()
			if s := r.want(c.want); s.State == applier.Running && s.Unread {
				t.Error("the end of the topic was not noticed")
			}
		})
	}
}

package changefeed

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestChildWaitsForItsParent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var report atomic.Pointer[admin.LinkReport]
		var requests atomic.Int32
		all := newParents(func(context.Context, string) (admin.Feed, error) {
			requests.Add(1)
			if r := report.Load(); r != nil {
				return admin.Feed{Out: admin.LinkSide{Reports: []admin.LinkReport{*r}}}, nil
			}
			return admin.Feed{}, errors.New("no leader")
		})
		open := func(partition int32, begun bool) *gate {
			g := newGate("changes", 7, Partition{Source: stream.Source{Partition: partition}, Original: 2, Begun: func() bool { return begun }})
			go g.run(t.Context(), all)
			return g
		}
		original, begun, child, sibling := open(1, false), open(3, true), open(7, false), open(6, false)
		time.Sleep(10*pollEvery + time.Millisecond)
		if original.reason() != "" || begun.reason() != "" || !strings.Contains(child.reason(), "no leader") || requests.Load() > 11 {
			t.Fatalf("%q, %q, %q after %d requests", original.reason(), begun.reason(), child.reason(), requests.Load())
		}
		// Partition 7 of a table that began with 2 was born of partition 3, in the split to 8.
		for _, early := range []admin.LinkReport{
			{Partition: 3, Generation: 7, Settled: 4}, {Partition: 3, Generation: 6, Settled: 8}, {Partition: 1, Generation: 7, Settled: 8},
		} {
			report.Store(&early)
			if time.Sleep(2 * pollEvery); child.reason() == "" {
				t.Fatalf("%+v opens the gate", early)
			}
		}
		report.Store(&admin.LinkReport{Partition: 3, Generation: 7, Settled: 16})
		if time.Sleep(2 * pollEvery); child.reason() != "" || sibling.reason() == "" {
			t.Errorf("child %q, sibling %q", child.reason(), sibling.reason())
		}
	})
}

package applier

import (
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/position"
)

func TestLagOfASourceThatIsAhead(t *testing.T) {
	began := time.Unix(1_700_000_000, 0)
	a := New(Options{Clock: func() time.Time { return began }, Shape: position.Shape{Sources: 1, Targets: 1}})
	for _, step := range []struct {
		what               string
		now, heard, want   time.Duration // in seconds
		read, stored, held int
		unread             bool
	}{
		{what: "keeps up", now: 10, heard: 9, read: 5, stored: 5, want: 1},
		{what: "the source is silent", now: 30, heard: 9, read: 5, stored: 5, want: 21},
		{what: "records wait in Kafka", now: 40, heard: 40, read: 8, stored: 8, unread: true, want: 31},
		{what: "records wait here", now: 50, heard: 50, read: 20, stored: 10, held: 1, want: 41},
		{what: "those are stored", now: 52, heard: 52, read: 25, stored: 20, held: 1, want: 2},
	} {
		a.read.at, a.heard, a.bytes = stream.Position{Index: uint64(step.read)}, began.Add(step.heard*time.Second), step.held
		s := Status{Began: began, Position: stream.Position{Index: uint64(step.stored)}, Unread: step.unread, Reached: hlc.Of(began.Add(time.Hour))}
		if lag := a.lag(&s, began.Add(step.now*time.Second)); lag != step.want*time.Second {
			t.Errorf("%s: lag %s, want %d s", step.what, lag, step.want)
		}
	}
}

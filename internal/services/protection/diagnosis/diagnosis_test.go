package diagnosis

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

func TestHeldBackNamesTheCause(t *testing.T) {
	in := &admin.LinkSide{Worst: &admin.LinkReport{State: admin.LinkRunning, LagMS: 60_000, QueuedBytes: 1 << 20}}
	for want, point := range map[string]*admin.Point{"backlog": nil, "cut_every": {}} {
		if note := HeldBack(admin.Link{In: in, Point: point}, in); !strings.Contains(note, want) {
			t.Error(note)
		}
	}
}

// unreadable is a cluster of which only the tables can be read.
type unreadable struct{ admin.Observed }

func (unreadable) Tables(context.Context, bool) ([]admin.Table, error) { return nil, nil }
func (unreadable) Links(context.Context) ([]admin.Link, error)         { return nil, admin.ErrNoLeader }
func (unreadable) Feeds(context.Context) ([]admin.Feed, error)         { return nil, admin.ErrNoLeader }
func (unreadable) Jobs(context.Context) ([]admin.Job, error)           { return nil, admin.ErrNoLeader }
func (unreadable) Streams(context.Context) ([]admin.Stream, error)     { return nil, admin.ErrNoLeader }

func TestUnreadableStreamsAreUnknown(t *testing.T) {
	if text := fmt.Sprint(Health(t.Context(), new(health.Survey), unreadable{}).Warnings); strings.Count(text, "is unknown") != 4 {
		t.Errorf("got %s", text)
	}
}

func (unreadable) Pair(context.Context) (*admin.Pair, error) { return nil, nil }

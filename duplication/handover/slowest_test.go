package handover

import (
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestCutIsPendingUnlessASiblingLacksIt(t *testing.T) {
	timeOf := func(cut rune) time.Time { return time.Unix(1.8e9+int64(cut), 0) }
	backlog := func(cuts string) *KafkaBacklog {
		b := export.Backlog{Entries: 1, Rows: 1, Last: at(1)}
		for _, id := range cuts {
			b.Cuts = append(b.Cuts, export.BacklogCut{ID: string(id), At: hlc.Of(timeOf(id)), Valid: true})
		}
		return &KafkaBacklog{Partitions: []export.Backlog{b}}
	}
	siteAt := func(cut rune) *Site {
		return &Site{Link: admin.Link{Point: &admin.Point{Cut: string(cut), At: timeOf(cut)}}}
	}
	for name, c := range map[string]struct {
		at      rune
		has     *KafkaBacklog
		pending bool
	}{
		"it has no cut":           {'a', backlog(""), false},
		"it has only its own":     {'a', backlog("bc"), false},
		"it has the cut":          {'a', backlog("bx"), true},
		"it may have it later on": {'a', backlog("bcdefghi"), true},
		"it is at the cut":        {'x', backlog(""), true},
		"its topic is unreadable": {'a', &KafkaBacklog{Unknown: "no broker"}, true},
	} {
		f := &failover{target: siteAt('a'), slowestLink: &slowestLink{failover{target: siteAt(c.at)}, c.has}}
		if got := f.mayStillApply(backlog("x")); got != c.pending {
			t.Errorf("%s: pending is %t", name, got)
		}
	}
}

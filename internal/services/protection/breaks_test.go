package protection

import (
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestFoldersAreReadOftenOnlyAfterAnArchiveRecovers(t *testing.T) {
	var w logWatch
	now := time.Unix(1e9, 0)
	for i, step := range []struct {
		state string
		lasts time.Duration
		reads int
	}{
		{admin.LinkRunning, alertFor, 17}, {admin.LinkRunning, time.Hour, 12}, {"failing", time.Minute, 0}, {admin.LinkRunning, time.Second, 1},
	} {
		reads := 0
		for end := now.Add(step.lasts); now.Before(end); now = now.Add(time.Second) {
			if w.due([]admin.Stream{{LinkStream: admin.LinkStream{Name: archive.StreamPrefix}, Out: admin.LinkSide{State: step.state}}}, now) {
				w.read, reads = now, reads+1
			}
		}
		if reads != step.reads {
			t.Errorf("step %d: %d readings, want %d", i, reads, step.reads)
		}
	}
}

func TestReadingsBackOffWhileAnArchiveFlaps(t *testing.T) {
	w, reads := logWatch{}, 0
	for i := range int64(3600) {
		if now := time.Unix(1e9+i, 0); w.due([]admin.Stream{{LinkStream: admin.LinkStream{Name: archive.StreamPrefix}, Out: admin.LinkSide{State: []string{admin.LinkRunning, "failing"}[i%2]}}}, now) {
			w.read, reads = now, reads+1
		}
	}
	if reads < 12 || reads > 50 {
		t.Errorf("%d readings in an hour", reads)
	}
}

// Only a reading can note where the log ends, and nobody may ask for a status before that log is lost.
func TestFoldersAreReadAfterTheLastArchiveEnds(t *testing.T) {
	link := admin.Stream{LinkStream: admin.LinkStream{Name: "kafka/k/t"}, Out: admin.LinkSide{State: admin.LinkRunning}}
	with := func(state string) []admin.Stream {
		return []admin.Stream{link, {LinkStream: admin.LinkStream{Name: archive.StreamPrefix}, Out: admin.LinkSide{State: state}}}
	}
	for name, end := range map[string][]admin.Stream{"stopped": {link}, "waits for its name": with(admin.StreamNoTable)} {
		w, now := logWatch{}, time.Unix(1e9, 0)
		reads := func(streams []admin.Stream) (n int) {
			for range 3600 {
				if now = now.Add(time.Second); !w.idle(now) && w.due(streams, now) {
					w.read, n = now, n+1
				}
			}
			return n
		}
		running, failing := reads(with(admin.LinkRunning)), reads(with("failing"))
		if after := reads(end); running == 0 || failing != 0 || after != 18 || !w.idle(now) {
			t.Errorf("%s: %d readings while it runs, %d while it fails, and %d afterwards", name, running, failing, after)
		}
	}
}

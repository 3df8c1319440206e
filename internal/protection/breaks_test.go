package protection

import (
	"testing"
	"time"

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
			if w.due([]admin.Stream{{Out: admin.LinkSide{State: step.state}}}, now) {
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
		if now := time.Unix(1e9+i, 0); w.due([]admin.Stream{{Out: admin.LinkSide{State: []string{admin.LinkRunning, "failing"}[i%2]}}}, now) {
			w.read, reads = now, reads+1
		}
	}
	if reads < 12 || reads > 50 {
		t.Errorf("%d readings in an hour", reads)
	}
}

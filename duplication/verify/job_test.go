package verify

import (
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
)

func TestHistories(t *testing.T) {
	of := func(link string, phase job.Phase, end int64, data string) *job.Job {
		return &job.Job{Kind: Kind, Phase: phase, EndUnix: end, Spec: []byte(`{"link":"` + link + `"}`), Data: []byte(data)}
	}
	all := Histories([]*job.Job{
		of("busy", job.Running, 0, ""),
		of("unlike", job.Failed, 300, ""), // the source was away: what was found before still stands
		of("unlike", job.Failed, 200, `{"different":3}`),
		of("mended", job.Done, 200, `{"different":0}`),
		of("mended", job.Failed, 100, `{"different":3}`),
		{Kind: "backup", Phase: job.Running, Spec: []byte(`{"link":"new"}`)},
	})
	if later, day := time.Unix(300, 0).Add(time.Hour), 24*time.Hour; !all["unlike"].Due(later, day) || all["mended"].Due(later, day) {
		t.Error("want another job after an hour where the last one came to no verdict, and only there")
	}
	for link, want := range map[string]struct {
		History
		due bool
	}{
		"busy":   {History{Running: true}, false},
		"unlike": {History{Ended: time.Unix(300, 0), Compared: time.Unix(200, 0), Different: 3}, false},
		"mended": {History{Ended: time.Unix(200, 0), Compared: time.Unix(200, 0)}, true},
		"new":    {History{}, true},
	} {
		if got, due := all[link], all[link].Due(time.Unix(330, 0), time.Minute); got != want.History || due != want.due {
			t.Errorf("%s: %+v, due %t; want %+v", link, got, due, want)
		}
	}
}

func TestStalledLinkIsNotVerified(t *testing.T) {
	if inconclusive(&Report{Stalled: true}) == "" || inconclusive(&Report{}) != "" || inconclusive(&Report{Stalled: true, Different: 1}) != "" {
		t.Error("want no verdict for a stalled link, unless a key differs")
	}
}

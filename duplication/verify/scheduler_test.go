package verify

import (
	"slices"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestVerificationsEndWithTheirLink(t *testing.T) {
	of := func(link string, phase job.Phase, created int64) *job.Job {
		return &job.Job{ID: link, Kind: Kind, Phase: phase, CreateUnix: created, Spec: []byte(`{"link":"` + link + `"}`)}
	}
	jobs := []*job.Job{
		of("anew", job.Running, 200), of("lost", job.Running, 200),
		of("anew", job.Failed, 100), of("removed", job.Running, 100), {Kind: "backup", Phase: job.Running},
	}
	theirs, pointless := verificationsOf([]admin.Link{
		{LinkPart: admin.LinkPart{Name: "anew"}, Created: time.Unix(200, 0)},
		{LinkPart: admin.LinkPart{Name: "lost"}, GivenUp: "under water"},
	}, jobs)
	if !slices.Equal(theirs, jobs[:2]) || !slices.Equal(pointless, []string{"lost", "removed"}) {
		t.Errorf("%d jobs count, want the first two; %v are cancelled", len(theirs), pointless)
	}
}

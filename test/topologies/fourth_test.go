package topologies

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/linkplane"
)

// Of four active clusters, only 2 fails over from 1. Cluster 4 may copy rolled-back rows from 3 until that has resynced.
func TestFourthClusterResyncsAfterTheThird(t *testing.T) {
	now := time.Unix(1e9, 0)
	var planes []*linkplane.Plane
	for id := uint8(1); id <= 4; id++ {
		p := linkplane.New(id, func() time.Time { return now })
		for other := uint8(1); other <= 4; other++ {
			if other != id {
				testenv.Must(t, p.Edit(linkrole.Edit{}, nil, admin.LinkPart{
					Name: fmt.Sprintf("l%d%d", min(id, other), max(id, other)), Remote: linkplane.Name(other), Stream: new(admin.LinkStream), Inbound: new(admin.LinkInbound),
				}))
			}
		}
		planes = append(planes, p)
	}
	settle := func() (seeds []int64) {
		for range 20 {
			now = now.Add(tick)
			for _, p := range planes[1:] {
				for _, peer := range planes {
					p.Ask(peer)
				}
			}
		}
		for _, p := range planes[1:] {
			seeds = append(seeds, p.Links[0].SyncID) // of the link from 1
		}
		return seeds
	}
	planes[2].Syncing = func(*linkrole.Link) bool { return true }
	for _, fenced := range []bool{true, false} {
		settle()
		testenv.Must(t, planes[1].Run(func(t *linkrole.Table) error { return t.SetFence("l12", &admin.GiveUp{GivenUp: fenced}) }))
	}
	before := settle()
	planes[2].Syncing = nil
	if after := settle(); after[2] == before[2] || !slices.Equal(after, settle()) {
		t.Errorf("sync numbers %v, then %v, then %v: want one more at cluster 4, and then an end", before, after, settle())
	}
}

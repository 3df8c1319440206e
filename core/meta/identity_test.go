package meta

import (
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/roster"
)

// A cluster answers before its identity is stored. Meanwhile it must not be told that it was replaced, which fences it.
func TestClusterIsNotReplacedByItsOwnAnswer(t *testing.T) {
	for _, stored := range []string{"", "predecessor"} {
		now, r := time.Unix(1, 0), &admin.Remote{Name: "east", ID: 1, Identity: admin.RemoteIdentity{Cluster: stored}}
		l := new(links.Service).NewLeader(&links.Env{Rows: &links.Rows{Remotes: map[string]*admin.Remote{r.Name: r}}, Now: func() time.Time { return now }})
		l.AdmitPeer("1", "new")
		l.AdmitPeer("1", "other")
		next := l.Identify(r, "new", now.Add(time.Second))
		if got := l.Standing("1", "new"); got == roster.Replaced || l.AdmitPeer("1", "new") != nil {
			t.Errorf("after %q, the cluster that has answered is refused, or %q", stored, got)
		}
		r.Identity = next
		if l.Standing("1", "new") != roster.Linked || l.Standing("1", "other") != roster.Replaced {
			t.Errorf("after %q and the stored identity: %q and %q", stored, l.Standing("1", "new"), l.Standing("1", "other"))
		}
	}
}

package health

import (
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestAdviceWithoutALeader(t *testing.T) {
	for name, c := range map[string]struct {
		running     []uint32
		notReady    string
		want, never string
	}{
		"a new cluster":   {[]uint32{1, 2}, admin.AwaitsAllMembers + "; missing: nodes [3]", "named as missing", "quorum-lost"},
		"a minority runs": {[]uint32{1}, "", "start a majority", "network"},
		"a majority runs": {[]uint32{1, 2}, "", "start nodes [3]", "start a majority"},
		"all run":         {[]uint32{1, 2, 3}, "", "check the network", "start"},
	} {
		var answers []admin.NodeStatus
		for _, id := range c.running {
			answers = append(answers, admin.NodeStatus{Node: id, NotReady: c.notReady, MetaMembers: []uint32{1, 2, 3}})
		}
		if fix := Leaderless(answers).Fix; !strings.Contains(fix, c.want) || strings.Contains(fix, c.never) {
			t.Errorf("%s: %s", name, fix)
		}
	}
}

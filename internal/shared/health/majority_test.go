package health

import (
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestMajorityNeeds(t *testing.T) {
	type nodes = map[string]*admin.NodeStatus
	for name, test := range map[string]struct {
		fault func(nodes)
		want  bool
	}{
		"healthy":          {func(nodes) {}, false},
		"another is down":  {func(n nodes) { delete(n, "3") }, true},
		"a replica lags":   {func(n nodes) { n["1"].Groups[1].Lagging = []uint32{3} }, true},
		"a member lags":    {func(n nodes) { n["1"].Groups[0].Lagging = []uint32{3} }, true},
		"itself broken":    {func(n nodes) { n["2"].NotReady = "starting" }, false},
		"no majority left": {func(n nodes) { delete(n, "1"); delete(n, "3") }, false},
	} {
		c := newSurveyed()
		test.fault(c.statuses)
		if s, err := TakeSurvey(t.Context(), c); err != nil || s.MajorityNeeds(2) != test.want {
			t.Errorf("%s: want %t; error %v", name, test.want, err)
		}
	}
}

package linkverdict

import (
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestQuotaIsNamedOnlyWhereItCausesTheLag(t *testing.T) {
	side := func(throttled int, lagMS int64) *admin.LinkSide {
		return &admin.LinkSide{State: admin.LinkRunning, Partitions: 4, Throttled: throttled, LagMS: lagMS}
	}
	for _, c := range []struct {
		out, in *admin.LinkSide
		want    string
	}{
		{side(2, 9000), side(0, 9000), "producer_byte_rate"},
		{side(2, 10), side(4, 9000), "consumer_byte_rate"},
		{nil, side(4, 9000), "consumer_byte_rate"},
		{side(2, 10), side(0, 9000), ""},
		{side(0, 9000), nil, ""},
	} {
		if d, ok := diagnoseQuota(c.out, c.in); ok != (c.want != "") || !strings.Contains(d.Fix, c.want) {
			t.Errorf("%+v to %+v: %+v, want %q", c.out, c.in, d, c.want)
		}
	}
}

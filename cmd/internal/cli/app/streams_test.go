package app

import (
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// The lag is wanted most while Kafka is away, also where the leader has changed since.
func TestLagOfASourceThatGetsNothingOut(t *testing.T) {
	waits := &admin.LinkSide{State: "failing", LagMS: 8600}
	for _, row := range []struct {
		side   *admin.LinkSide
		source bool
		want   string
	}{
		{waits, true, "8.6 s"}, {waits, false, "-"}, {&admin.LinkSide{}, true, "-"}, {&admin.LinkSide{Reached: time.Unix(1, 0)}, true, "0.0 s"},
	} {
		if got := LagText(row.side, row.source); got != row.want {
			t.Errorf("%+v, source %v: %s, want %s", row.side, row.source, got, row.want)
		}
	}
}

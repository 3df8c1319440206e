package bench

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

type stuckDriver struct{ Driver }

func (stuckDriver) Do(ctx context.Context, _ *Op) (int, error) {
	<-ctx.Done()
	return 0, ctx.Err()
}

func TestStalledOperationsAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, err := Run(t.Context(), stuckDriver{}, Options{Clients: 4, Duration: 7 * time.Second})
		var text strings.Builder
		if err != nil || r.WriteTable(&text) != nil || r.Stalled != 4 || !strings.Contains(text.String(), "unfinished") {
			t.Errorf("got %+v, %v:\n%s", r, err, &text)
		}
	})
}

package writelease

import (
	"context"
	"errors"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestWitnessFault(t *testing.T) {
	for err, want := range map[error]string{
		&net.OpError{Op: "dial"}:                          admin.WitnessUnreachable,
		context.DeadlineExceeded:                          admin.WitnessUnreachable,
		&admin.RefusedError{Status: http.StatusConflict}:  admin.WitnessReplaced,
		&admin.RefusedError{Status: http.StatusForbidden}: "",
		errors.New("it has another key"):                  "",
	} {
		var s Site
		s.WitnessFailed(err)
		if got := s.WitnessFault(Link{Enrolment: 1}, time.Now()); got != want {
			t.Errorf("%#v: got %q, want %q", err, got, want)
		}
	}
}

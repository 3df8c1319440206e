package diagnosis

import (
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestIdleLinkWarnsOfRefusedTimestamps(t *testing.T) {
	for _, refused := range []bool{false, true} {
		k := admin.Link{ClockAheadMS: time.Hour.Milliseconds(), ClockRefused: refused}
		notes := Wording{Stamp: time.Time.String}.Notes(k)
		if strings.Contains(strings.Join(notes, " "), "1h0m0s AHEAD") != refused {
			t.Errorf("refused %t: %q", refused, notes)
		}
	}
}

package gateway

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
)

func TestOutagesAreLoggedSparingly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		o := outages{log: slog.New(slog.NewTextHandler(&log, nil))}
		want := func(warnings, recoveries int) {
			t.Helper()
			if strings.Count(log.String(), "unreachable") != warnings || strings.Count(log.String(), "again") != recoveries {
				t.Fatalf("want %d warnings and %d recoveries:\n%s", warnings, recoveries, &log)
			}
		}
		o.observe(nil)
		o.observe(errSyntax)
		want(0, 0)
		for range 150 { // one partition is down for 15 seconds
			o.observe(client.ErrUnavailable)
			time.Sleep(100 * time.Millisecond)
			o.observe(nil)
		}
		want(2, 0)
		time.Sleep(outageQuiet)
		o.observe(nil)
		o.observe(nil)
		want(2, 1)
	})
}

func TestMissingTableIsLogged(t *testing.T) {
	var log strings.Builder
	f := start(t, Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	must(t, f.sdk.DropTable(t.Context(), "t", client.DropOptions{}))
	f.dial().want("GET a\nGET b", "-ERR table not found...", "-ERR table not found...")
	f.stop()
	if strings.Count(log.String(), "the table does not exist") != 1 {
		t.Errorf("want one warning:\n%s", &log)
	}
}

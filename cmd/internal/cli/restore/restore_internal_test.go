package restore

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
)

// A time may be copied out of a table that was printed.
func TestMomentIsTakenAsPrinted(t *testing.T) {
	cut := time.Date(2026, 12, 1, 10, 14, 59, 0, time.UTC)
	for _, text := range []string{
		app.Stamp(cut), cut.Local().Format("2006-01-02T15:04:05"), "2026-12-01T10:14:59Z", "2026-12-01T12:14:59+02:00",
		"2026-12-01 10:14:59+00",
	} {
		var spec restore.Spec
		if err := (&moment{at: text}).set(&spec); err != nil || spec.AtMicros != uint64(cut.UnixMicro()) {
			t.Errorf("%s: %d, %v", text, spec.AtMicros, err)
		}
	}
	if err := (&moment{at: "10:14:59"}).set(new(restore.Spec)); err == nil {
		t.Error("a time of day without a date is accepted")
	}
}

func TestOnlyTheBaseMustFit(t *testing.T) {
	for free, want := range map[uint64]string{4000: "", 400: "different rows", 399: "it needs 400 B"} {
		var said bytes.Buffer
		err := checkRoom(&app.App{Stderr: &said}, &restore.Spec{}, &RestorePlan{Disk: 4000, logDisk: 3600, Free: free})
		if err != nil {
			said.WriteString(err.Error())
		}
		if (err != nil) != (free < 400) || !strings.Contains(said.String(), want) || want == "" && said.Len() > 0 {
			t.Errorf("with %d bytes: %v, %q", free, err, &said)
		}
	}
}

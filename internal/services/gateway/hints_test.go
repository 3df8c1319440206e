package gateway

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
)

func TestHiddenRefusalsAreLoggedOnce(t *testing.T) {
	var log bytes.Buffer
	f := start(t, Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	p := f.dial()
	for range 3 {
		p.want("MULTI\nSET secret1 1\nSET secret2 2\nEXEC", "+OK", "+QUEUED", "-CROSSSLOT...", "-EXECABORT...")
		p.want("MSET secret1 1 secret2 2\nMSETNX secret1 1 secret2 2\nWATCH secret1 secret2\nUNWATCH", "-CROSSSLOT...", "-CROSSSLOT...", "-CROSSSLOT...", "+OK")
		p.want("FLUSHDB", "-ERR flushdb deletes all keys of table t, and is disabled: start the gateway with --allow-flush")
	}
	f.stop()
	for text, want := range map[string]int{"--atomic-per-key": 2, "--allow-flush": 1, "no flag": 2, "secret": 0} {
		if got := strings.Count(log.String(), text); got != want {
			t.Errorf("%q is logged %d times, want %d:\n%s", text, got, want, &log)
		}
	}
}

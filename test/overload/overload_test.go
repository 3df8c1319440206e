package main

import (
	"bytes"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// TestOverload runs every part for a moment, on a cluster of real processes that are built without the race detector. make overload
// takes its time, and makes more load than a test can.
//
//suite:alone
//suite:norace
func TestOverload(t *testing.T) {
	testenv.Slow(t)
	var stderr bytes.Buffer
	report, err := overload(t.Context(), options{seconds: 1500 * time.Millisecond, carried: 512, slow: 500}, &stderr)
	t.Logf("%s", stderr.String())
	if err != nil {
		t.Fatal(err)
	}
	if n := len(report.Parts); n < 6 {
		t.Errorf("%d parts were measured", n)
	}
}

func TestUsage(t *testing.T) {
	for _, args := range [][]string{{"-carried", "0"}, {"surplus"}, {"-nothing"}} {
		var out, complaint bytes.Buffer
		if code := run(t.Context(), args, &out, &complaint); code != 2 || complaint.Len() == 0 {
			t.Errorf("%v: exit %d, %q", args, code, complaint.String())
		}
	}
}

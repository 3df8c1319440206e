//suite:norace
package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// A short run takes only the faults that need a cure.
func TestPromises(t *testing.T) {
	testenv.Slow(t)
	kinds, err := stepsNamed("rollback,damage,tail,key")
	if err != nil {
		t.Fatal(err)
	}
	total, err := check(t.Context(), options{seed: 1, seeds: 2, steps: 2, parallel: 2, kinds: kinds}, t.Output())
	if err != nil {
		t.Fatal(err)
	}
	if total.Restores == 0 || total.Rebuilds == 0 || total.Cures == 0 || total.Mirrors == 0 || total.Failovers != 2 {
		t.Errorf("the seeds did not test every promise: %+v", total)
	}
}

func TestCommandIsTakenFromAdvice(t *testing.T) {
	for advice, want := range map[string]string{
		"wait for the node": "",
		"restore Kafka, then: pegasus link resync a --yes":   "pegasus link resync a --yes",
		"pegasus link resolve a --keep\npegasus link seed a": "pegasus link seed a",
	} {
		if got := commandIn(advice); got != want {
			t.Errorf("%q: got %q, want %q", advice, got, want)
		}
	}
}

func TestBadFlagsAreRefused(t *testing.T) {
	for args, want := range map[string]string{"-kinds=flood": `no step is called "flood"`, "-seeds=0": "positive", "200": "only flags"} {
		var stderr bytes.Buffer
		if code := run(t.Context(), []string{args}, t.Output(), &stderr); code != 2 || !strings.Contains(stderr.String(), want) {
			t.Errorf("%s: exit status %d, %q", args, code, &stderr)
		}
	}
}

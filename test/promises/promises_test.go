//suite:norace
package main

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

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

func TestOracleFindsPlantedFaults(t *testing.T) {
	at := func(second int) time.Time { return time.Unix(1e9+int64(second), 0) }
	h := newHistory(1)
	add := func(key, value string, second int, expires time.Time) {
		h.add(key, write{value: value, earliest: at(second), latest: at(second + 1), expires: expires})
	}
	add("kept", "a", 0, time.Time{})
	add("changed", "b", 2, time.Time{})
	add("changed", "c", 4, time.Time{})
	add("deleted", "d", 6, time.Time{})
	add("deleted", "", 8, time.Time{})
	add("expired", "e", 10, at(20))
	add("lasting", "f", 12, at(1000))
	add("unsure", "g", 49, time.Time{})
	add("later", "h", 60, time.Time{})
	until := at(49).Add(time.Second / 2)
	c := claim{has: until, hasNone: until, read: at(100)}

	for _, planted := range []struct {
		key, value string
		wrong      bool
	}{
		{"kept", "a", false}, {"unsure", "g", false},
		{"kept", "", true}, {"changed", "b", true}, {"deleted", "d", true}, {"expired", "e", true},
		{"lasting", "", true}, {"later", "h", true}, {"foreign", "x", true},
	} {
		got := rows{"kept": "a", "changed": "c", "lasting": "f"}
		if got[planted.key] = planted.value; planted.value == "" {
			delete(got, planted.key)
		}
		var want []string
		if planted.wrong {
			want = []string{planted.key}
		}
		if wrong := h.wrong(got, c); !slices.Equal(wrong, want) {
			t.Errorf("%+v: found %q", planted, wrong)
		}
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

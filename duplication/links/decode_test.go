package links_test

import (
	"slices"
	"strings"
	"testing"
	"time"
)

const blockLink = clusters + kafka + `links:
  - name: users
    table: users
    from: paris
    to: rome
    kafka: main
` // the next line is line 16

func TestDurations(t *testing.T) {
	f, err := parse(t, blockLink+`    retain_time: &long 2d # a weekend
    verify_every: *long
    fence_timeout: "1 minute"
    linger: 0
    hash_key_prefixes: [*long]
  - <<: {retain_time: 1w, kafka: main}
    name: other
    table: other
    from: paris
    to: rome
`)
	if err != nil {
		t.Fatal(err)
	}
	l := f.Links[0]
	got := []time.Duration{l.RetainTime, l.VerifyEvery, l.FenceTimeout, f.Links[1].RetainTime}
	if want := []time.Duration{48 * time.Hour, 48 * time.Hour, time.Minute, 168 * time.Hour}; !slices.Equal(got, want) {
		t.Errorf("durations are %v, want %v", got, want)
	}
	if l.HashKeyPrefixes[0] != "2d" {
		t.Errorf("the alias in a text field is %q", l.HashKeyPrefixes[0])
	}
}

func TestErrorsGiveLineAndKey(t *testing.T) {
	for line, want := range map[string]string{
		"retain_time: soon":          `links[0].retain_time: "soon" is not a duration`,
		"retain_time: 7":             `links[0].retain_time: "7" is not a duration`,
		"retain_time: [7d]":          "links[0].retain_time: want a single value, found a list",
		"retain_time: *none":         "links[0].retain_time: alias *none has no anchor",
		"min_in_sync: two":           `links[0].min_in_sync: want a whole number, found "two"`,
		"min_in_sync: 1.5":           `links[0].min_in_sync: want a whole number, found "1.5"`,
		"batch_bytes: 1MB":           `links[0].batch_bytes: "1MB" is not a size`,
		"hash_key_prefixes: eu-":     "links[0].hash_key_prefixes: want a list",
		"hash_key_prefixes: [a, {}]": "links[0].hash_key_prefixes[1]: want a single value",
		"topic: {a: b}":              "links[0].topic: want a single value, found keys and values",
		" topic: a":                  "topic: the key is indented further",
		`topic: "open`:               "topic: ",
	} {
		_, err := parse(t, blockLink+"    "+line+"\n")
		if err == nil || !strings.HasPrefix(err.Error(), "links.yaml:16:") || !strings.Contains(err.Error(), ": "+want) {
			t.Errorf("%s: got %v, want line 16 and %s", line, err, want)
		}
	}
	for text, want := range map[string]string{
		"clusters: [{id: 300}]":    `links.yaml:1:17: clusters[0].id: "300" is out of range`,
		"clusters: [{token: abc}]": "links.yaml:1:20: clusters[0].token: want keys and values",
	} {
		if _, err := parse(t, text); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}

func TestSecuredIsABoolean(t *testing.T) {
	f, err := parse(t, "clusters: [{name: a, id: 1, meta: ['a:1'], secured: true, tls: {ca_file: /ca}, token: {file: /t}}]")
	if err != nil || !f.Clusters[0].Secured {
		t.Errorf("got %+v, %v", f, err)
	}
}

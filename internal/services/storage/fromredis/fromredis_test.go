package fromredis

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
)

// The tests with real servers are in test/redis.

func TestParseAddress(t *testing.T) {
	for text, want := range map[string]Address{
		"redis://cache":                  {Host: "cache", Port: "6379"},
		"rediss://me@[::1]:7000/3":       {Host: "::1", Port: "7000", DB: 3, TLS: true, User: "me"},
		"redis://:hunter%2F2@cache:1234": {Host: "cache", Port: "1234", Password: "hunter/2"},
	} {
		got, err := ParseAddress(text)
		if err != nil || got != want || strings.Contains(got.String(), "hunter") {
			t.Errorf("%s: got %#v, %v; want %#v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "cache:6379", "http://cache", "redis://", "redis://cache/-1", "redis://cache/x",
		"redis://:hunter/2@cache", "redis://me:12/hunter@cache", "redis://me:12#hunter@cache", "redis://cache?password=hunter"} {
		if _, err := ParseAddress(text); err == nil || strings.Contains(err.Error(), "hunter") {
			t.Errorf("%q: got %v, want an error without the password", text, err)
		}
	}
}

func TestParseNode(t *testing.T) {
	node, err := parseNode("ab ::1:7000@17000,one.example,shard-id=cd myself,master - 0 0 4 connected 0-2 9\n")
	if err != nil || node.ip != "::1" || node.port != "7000" || node.hostname != "one.example" || !node.self ||
		node.epoch != "4" || !slices.Equal(node.slots, []int{0, 1, 2, 9}) {
		t.Errorf("got %+v, %v", node, err)
	}
	const start = "ab 10.0.0.1:7000@17000 myself,master - 0 0 4 connected "
	for line, want := range map[string]string{
		start + "0-5 [5->-cd]": "slot 5 is migrating",
		start + "[7-<-cd]":     "slot 7 is migrating",
		start + "0-16384":      "malformed",
		start + "-1":           "malformed",
		"ab":                   "malformed",
	} {
		if _, err := parseNode(line); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", line, err, want)
		}
	}
}

func TestRecentKeysAreBounded(t *testing.T) {
	var recent recentKeys
	for i := range 300_000 {
		if recent.repeats(fmt.Sprint(i)) {
			t.Fatalf("key %d is new, but counts as repeated", i)
		}
		if earlier := max(0, i-50_000); !recent.repeats(fmt.Sprint(earlier)) {
			t.Fatalf("key %d is forgotten after key %d", earlier, i)
		}
	}
	if kept := len(recent.newer) + len(recent.older); kept > 2*recentBytes/rowCostBytes {
		t.Errorf("%d keys are kept", kept)
	}
}

func TestExpiryIsRoundedUp(t *testing.T) {
	second := time.Unix(keys.EpochUnixSeconds+100, 0)
	for at, want := range map[time.Time]uint32{{}: 0, second: 100, second.Add(time.Microsecond): 101} {
		if got := expireTS(roundUp(at)); got != want {
			t.Errorf("%s: got %d, want %d", at, got, want)
		}
	}
}

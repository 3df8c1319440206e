package links_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/duplication/links"
)

const oneFeed = clusters + kafka + "feeds:\n  - {name: changes, table: users, from: paris, kafka: main"

func TestFeedDefaults(t *testing.T) {
	f, err := parse(t, oneFeed+", resolved: 10s, retain_time: 2d, hash_key_prefixes: [b, 007]}\n")
	if err != nil {
		t.Fatal(err)
	}
	x := &f.Feeds[0]
	if x.Snapshot != links.SnapshotInitial || x.RetainTime != 48*time.Hour || x.RetainBytes != 10<<30 || x.MinInSync != 2 {
		t.Errorf("%+v", x)
	}
	c, err := links.ParseFeedConfig(links.Encode(f.FeedConfig(x, 8)))
	const want = `kafka: main, topic: pegasus.feed.changes, partitions: 8, encoding: base64, hash_key_prefixes: ["007" "b"]`
	if err != nil || c.Carries() != want || c.ResolvedMS != 10_000 {
		t.Errorf("%+v, %v", c, err)
	}
	if _, err := links.ParseStreamConfig(links.Encode(c)); err == nil {
		t.Error("a release without feeds would publish binary records to the feed's topic")
	}
}

func TestFeedFormats(t *testing.T) {
	applied := func(settings string) (config *links.FeedConfig, stored string) {
		f, err := parse(t, oneFeed+settings+"}\n")
		if err != nil {
			t.Fatal(err)
		}
		spec, err := f.Feeds[0].Spec()
		if err != nil {
			t.Fatal(err)
		}
		config = f.FeedConfig(&f.Feeds[0], 8)
		return config, string(spec) + string(links.Encode(config)) + config.Carries()
	}
	c, stored := applied(", format: debezium, resolved: 10s")
	if c.NeedsVersion3() || c.Cleanup != links.CleanupDelete || strings.Contains(stored, "format") || strings.Contains(stored, "resolved_topic") {
		t.Errorf("the default format is not stored as by earlier releases: %s", stored)
	}
	c, stored = applied(", format: flat, resolved: 10s")
	const want = `"cleanup":"compact","encoding":"base64","resolved_ms":10000,"format":"flat","resolved_topic":"pegasus.feed.changes.resolved"}` +
		"kafka: main, topic: pegasus.feed.changes, partitions: 8, encoding: base64, format: flat"
	if !c.NeedsVersion3() || !strings.HasSuffix(stored, want) {
		t.Errorf("got %s, want it to end with %s", stored, want)
	}
	if c, _ = applied(", resolved: 10s, resolved_topic: times"); !c.NeedsVersion3() || c.ResolvedTopic != "times" {
		t.Errorf("%+v", c)
	}
}

func TestFeedErrors(t *testing.T) {
	const link = "}\nlinks:\n  - {table: users, from: paris, to: rome, kafka: main, "
	for rest, want := range map[string]string{
		", snapshot: true}":                                    `feeds[0].snapshot: "true" is not one of initial, never`,
		", encoding: utf8}":                                    `feeds[0].encoding: "utf8" is not one of base64, text`,
		", format: avro}":                                      `feeds[0].format: "avro" is not one of debezium, flat, connect`,
		", resolved_topic: t}":                                 "feeds[0].resolved_topic: would stay empty",
		", resolved: 1s, resolved_topic: a/b}":                 "feeds[0].resolved_topic: ",
		", resolved: 1s, resolved_topic: t, topic: t}":         "is already the topic of feed changes",
		", resolved: 10ms}":                                    "feeds[0].resolved: 10ms, want 1s to",
		", partitions: -1}":                                    "feeds[0].partitions: -1, want",
		", topic: a/b}":                                        "feeds[0].topic: ",
		", topic: __consumer_offsets}":                         "internal topics",
		", to: rome}":                                          `unknown field "to"`,
		", min_in_sync: 4}":                                    "feeds[0].min_in_sync: 4, want 1 to 3",
		"}\n  - {name: b}":                                     "feeds[1].table: is required",
		link + "name: changes}":                                `"changes" is already the name of links[0]`,
		link + "name: k, topic: pegasus.feed.changes}":         "is already the topic of link k",
		"}\n  - {name: b, table: t, from: oslo2, kafka: main}": `there is no cluster "oslo2"`,
		"}\n  - {name: b, table: t, from: rome, kafka: main, topic: pegasus.feed.changes}": "is already the topic of feed changes",
	} {
		if _, err := parse(t, oneFeed+rest+"\n"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", rest, err, want)
		}
	}
}

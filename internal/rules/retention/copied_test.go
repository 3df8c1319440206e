package retention

import (
	"testing"
	"time"
)

func at(second int64) time.Time { return time.Unix(second, 0) }

// readingOf describes a mirror with one table. It began at second 200, and owes all from second 100 on.
func readingOf(table int32, w Window, first time.Time) MirrorReading {
	return MirrorReading{at(200), map[int32]time.Time{table: first}, map[int32]Window{table: w}, map[int32]time.Time{table: at(100)}}
}

func TestAMirrorInheritsOnlyWhatItNeverHad(t *testing.T) {
	type reading struct {
		first, from, to int64
		table           int32
		pending, want   bool
	}
	for name, readings := range map[string][]reading{
		"at first sight":      {{first: 10, from: 20, to: 30, want: true}, {first: 10, from: 20, to: 30, want: true}},
		"in an older backup":  {{first: 30}, {first: 10, from: 20, to: 30, want: true}, {first: 10, from: 20, to: 30, want: true}},
		"owed by the origin":  {{first: 10, from: 90, to: 110}},
		"lost":                {{first: 10}, {first: 10, from: 20, to: 30}, {first: 10, from: 20, to: 30}},
		"grown":               {{first: 10, from: 20, to: 30, want: true}, {first: 10, from: 15, to: 30}},
		"filled, then lost":   {{first: 10, from: 10, to: 30, want: true}, {first: 10}, {first: 10, from: 20, to: 30}},
		"after pending log":   {{first: 30}, {first: 10, pending: true}, {first: 10, from: 20, to: 30, want: true}},
		"lost while pending":  {{first: 30}, {first: 10, pending: true, from: 40, to: 50}},
		"with its first base": {{first: 10}, {first: 30}, {first: 10, from: 10, to: 30}},
		"in another's gap":    {{first: 10, from: 20, to: 30, table: TableLists, want: true}, {first: 10, from: 20, to: 30}},
	} {
		var s Shown
		for i, r := range readings {
			var w Window
			if r.pending {
				w.Pending = []Gap{{From: at(10), To: at(30)}}
			}
			if r.to != 0 {
				w.Gaps = []Gap{{From: at(r.from), To: at(r.to), Table: r.table}}
			}
			if s.Copied = s.Inherit(readingOf(1, w, at(r.first)), nil); r.to != 0 && w.Gaps[0].Accepted != r.want {
				t.Errorf("%s, reading %d: accepted is %t", name, i, !r.want)
			}
		}
	}
}

func TestAMirrorRemembersATableThatAReadingLacks(t *testing.T) {
	for name, c := range map[string]struct{ window, ofCluster int32 }{"recalled": {1, 0}, "dropped": {2, 1}, "lists": {2, TableLists}} {
		var s Shown
		s.Copied = s.Inherit(readingOf(1, Window{}, at(10)), nil)
		s.Copied = s.Inherit(MirrorReading{}, nil)
		s.Copied = s.Inherit(readingOf(2, Window{}, at(300)), nil)
		w := Window{Gaps: []Gap{{From: at(20), To: at(30), Table: c.ofCluster}}}
		if s.Inherit(readingOf(c.window, w, at(300)), nil); w.Gaps[0].Accepted || len(s.Copied) != 2 {
			t.Errorf("%s: %+v after %+v", name, w.Gaps, s.Copied)
		}
	}
}

func TestAMirrorOwesTheSameUnderAnotherURL(t *testing.T) {
	var n Notes
	n.SetShown("hdfs://a/m", Shown{Identity: "one", Tables: map[int32]Start{1: {at(10).UnixMicro(), time.Hour}}, Copied: Copies{1: {First: at(10).UnixMicro()}}})
	n.SetShown("webhdfs://a/m", Shown{Identity: "one", Copied: Copies{1: {First: at(50).UnixMicro()}}})
	for _, c := range []struct {
		url, identity string
		owes          bool
	}{{"hdfs://a/m/", "one", true}, {"webhdfs://a/m", "one", true}, {"hdfs://b/m", "one", true}, {"hdfs://a/m", "two", false}} {
		w := Window{Gaps: []Gap{{From: at(20), To: at(30)}}}
		own, seen := n.ShownOf(c.url, c.identity)
		if own.Inherit(readingOf(1, w, at(10)), seen); w.Gaps[0].Accepted == c.owes || (len(own.Tables) == 1) != (c.url == "hdfs://a/m/") {
			t.Errorf("%+v: %+v after %+v", c, w.Gaps, own)
		}
	}
}

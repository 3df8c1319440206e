package seed

import (
	"testing"

	"github.com/pegasuskv/pegasus/core/engine/digest"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// Every line is one sentence of S4.
func TestDecide(t *testing.T) {
	bounds := func(m map[uint8]hlc.Timestamp) func(uint8) hlc.Timestamp {
		return func(o uint8) hlc.Timestamp { return m[o] }
	}
	r := rules{
		sourceCluster:  1,
		sourceSeenUpTo: bounds(map[uint8]hlc.Timestamp{1: 100, 2: 50}), // what the source has seen of 1 and 2
		overruledUpTo:  bounds(map[uint8]hlc.Timestamp{4: 80}),
		targetSeenUpTo: bounds(map[uint8]hlc.Timestamp{1: 60, 2: 90}), // what the target has seen
	}
	row := func(ts hlc.Timestamp, cluster uint8, deleted bool) *export.Row {
		v := mutation.Value{Timetag: hlc.NewTimetag(ts, cluster, deleted)}
		if !deleted {
			v.Data = []byte("x")
		}
		return &export.Row{Key: keys.Encode([]byte("h"), []byte("s")), Value: v}
	}
	for _, c := range []struct {
		why      string
		src, dst *export.Row
		want     action
	}{
		{"the source has seen it deleted", nil, row(100, 1, false), remove},
		{"the source may not have seen it yet", nil, row(101, 1, false), leave},
		{"the target's own, which the source has seen", nil, row(50, 2, false), remove},
		{"the target's own, of later", nil, row(51, 2, false), leave},
		{"nothing is known of its origin", nil, row(1, 3, false), leave},
		{"a row of a load, of which nothing is known", nil, row(0, 0, false), leave},
		{"a tombstone that the source has collected", nil, row(10, 1, true), leave},
		{"of a cluster that was given up", nil, row(80, 4, false), remove},
		{"of that cluster, later", nil, row(81, 4, false), leave},
		{"the target has not seen it", row(61, 1, false), nil, put},
		{"the target has deleted it", row(60, 1, false), nil, leave},
		{"the target has deleted its own", row(90, 2, false), nil, leave},
		{"a tombstone that the target lacks", row(61, 1, true), nil, put},
		{"the source's is newer", row(70, 1, false), row(69, 2, false), put},
		{"the source's tombstone is newer", row(70, 1, true), row(69, 2, false), put},
		{"the target's is newer", row(70, 1, false), row(71, 2, false), leave},
		{"the target's is newer, of a cluster that was given up", row(70, 1, false), row(80, 4, false), replace},
		{"the source has rolled its own write back", row(70, 1, false), row(100, 1, false), replace},
		{"and its own delete", row(70, 2, false), row(100, 1, true), replace},
		{"it wrote that after its snapshot", row(70, 1, false), row(101, 1, false), leave},
		{"a tombstone of a cluster that was given up", row(70, 1, false), row(80, 4, true), replace},
	} {
		got, err := r.decide(c.src, c.dst)
		if err != nil || got != c.want {
			t.Errorf("%s: %d %v, want %d", c.why, got, err, c.want)
		}
	}
	same := row(70, 1, false)
	number, err := digest.NewHasher(digest.Options{}).AddRow(same.Key, same.Value)
	if err != nil {
		t.Fatal(err)
	}
	for damaged, want := range map[bool]action{false: leave, true: replace} {
		dst := *same
		dst.Data = append([]byte(nil), number[:]...)
		if damaged {
			dst.Data[0] ^= 1
		}
		if got, err := r.decide(same, &dst); err != nil || got != want {
			t.Errorf("the same mutation, damaged %v: %d %v, want %d", damaged, got, err, want)
		}
	}
}

// Every combination of the facts about a row of the target that the source lacks.
func TestWhenAbsenceRemovesARow(t *testing.T) {
	row := &export.Row{Key: keys.Encode([]byte("h"), nil), Value: mutation.Value{Timetag: hlc.NewTimetag(50, 2, false)}}
	upTo := map[bool]hlc.Timestamp{false: 49, true: 50}
	for facts := range 1 << 6 {
		is := func(bit int) bool { return facts>>bit&1 != 0 }
		seen, inHole, fromStandby, rolledBack, failback, merged := is(0), is(1), is(2), is(3), is(4), is(5)
		r := rules{
			sourceCluster: 1, salvaged: stream.Origin{Cluster: 2, Closed: upTo[seen && merged]},
			sourceSeenUpTo: func(uint8) hlc.Timestamp { return upTo[seen] },
			overruledUpTo:  func(uint8) hlc.Timestamp { return upTo[failback] },
			holes:          stream.Histories{{Cluster: 2, Holes: stream.Holes{{Before: upTo[inHole || merged] + 1}}}},
		}
		if fromStandby {
			r.sourceStandby = &standby{rolledBackOrigin: map[bool]uint8{true: 2}[rolledBack]}
		}
		want := failback
		switch {
		case seen && merged:
			want = false
		case seen && !inHole && (!fromStandby || rolledBack):
			want = true
		}
		if got, _ := r.decide(nil, row); (got == remove) != want {
			t.Errorf("facts %06b: action %d, want a removal: %t", facts, got, want)
		}
	}
}

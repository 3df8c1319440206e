package stream_test

import (
	"encoding/hex"
	"encoding/json"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pegasuskv/pegasus/core/stream"
)

func TestTimelinesGolden(t *testing.T) {
	const text, binary = "9f3c01aa52e7b410@2,00000000000000ff@8124", "9f3c01aa52e7b410000000000000000200000000000000ff0000000000001fbc"
	want := stream.NewTimelines(stream.Timeline{ID: 0x9f3c01aa52e7b410, From: 2}, stream.Timeline{ID: 0xff, From: 8124})
	if want.String() != text || hex.EncodeToString(want.Bytes()) != binary {
		t.Errorf("encoded as %s and %x", want, want.Bytes())
	}
	var trail stream.Trail
	err := json.Unmarshal([]byte(`{"timelines":"`+text+`","index":9000}`), &trail)
	if err != nil || trail != (stream.Trail{Timelines: want, Index: 9000}) {
		t.Errorf("decoded %v: %v", trail, err)
	}
	for _, bad := range []string{"ff@1", "0000000000000000@1", "00000000000000FF@1", "00000000000000ff", "00000000000000ff@-1", "00000000000000ff@2,00000000000000fe@2"} {
		if err := new(stream.Timelines).UnmarshalText([]byte(bad)); err == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
}

func FuzzTimelines(f *testing.F) {
	f.Add(stream.NewTimelines(stream.Timeline{ID: 1, From: 2}, stream.Timeline{ID: 3, From: 4}).Bytes())
	f.Fuzz(func(t *testing.T, data []byte) {
		decoded, err := stream.DecodeTimelines(data)
		if err != nil {
			return
		}
		var again stream.Timelines
		if err := again.UnmarshalText([]byte(decoded.String())); err != nil || again != decoded {
			t.Errorf("%x became %s: %v", data, again, err)
		}
	})
}

// modelLog has the timeline of each entry, from index 1 on.
type modelLog []stream.TimelineID

func (l modelLog) trail() (t stream.Trail) {
	for i, id := range l {
		if t.Index = uint64(i + 1); i == 0 || l[i-1] != id {
			t.Timelines = t.Timelines.Add(stream.Timeline{ID: id, From: t.Index})
		}
	}
	return t
}

func (l modelLog) shared(o modelLog) (n int) {
	for n < min(len(l), len(o)) && l[n] == o[n] {
		n++
	}
	return n
}

// randomLogs returns states of one partition that was rolled back at random.
func randomLogs(rng *rand.Rand) []modelLog {
	logs := []modelLog{{1}}
	for id := stream.TimelineID(2); id < 10; id++ {
		next := slices.Clone(logs[rng.IntN(len(logs))])
		for range 1 + rng.IntN(4) {
			next = append(next, id)
			logs = append(logs, slices.Clone(next))
		}
	}
	return logs
}

// S7: trails tell exactly whether two logs have a history in common, and up to where.
func TestTrailsAgainstWholeLogs(t *testing.T) {
	for seed := range uint64(30) {
		rng := rand.New(rand.NewPCG(seed, 0))
		logs := randomLogs(rng)
		for _, a := range logs {
			for _, b := range logs {
				shared, x, y := a.shared(b), a.trail(), b.trail()
				forks := shared < min(len(a), len(b))
				if x.Forks(y) != forks || x.Contains(y) != (shared == len(b)) || x.Shared(y) != uint64(shared) {
					t.Fatalf("seed %d, %v and %v: forks %v, contains %v, shared %d", seed, a, b, x.Forks(y), x.Contains(y), x.Shared(y))
				}
				prev := uint64(rng.IntN(min(len(a), len(b)-1) + 1))
				record := stream.Trail{Timelines: y.Timelines.Between(prev, y.Index), Index: y.Index}
				if x.Admits(prev, record) == forks {
					t.Fatalf("seed %d: %v admits %v after %d: %v", seed, a, b, prev, forks)
				}
				if !forks && len(b) >= len(a) && x.Extend(record) != y {
					t.Fatalf("seed %d: %v extended to %v after %d is %v", seed, a, b, prev, x.Extend(record))
				}
			}
		}
	}
}

// A resync can end just before a new leader's first entry. Its trail must keep the older timelines,
// or a late repeat of an old record looks like a rollback of the source.
func TestExtendKeepsTimelinesThatEndWhereTheStretchBegins(t *testing.T) {
	held, whole := modelLog{1, 1, 2}.trail(), modelLog{1, 1, 2, 3, 3}.trail()
	if got := held.Extend(stream.Trail{Timelines: whole.Timelines.Newest(1), Index: whole.Index}); got != whole {
		t.Errorf("extended to %v, want %v", got, whole)
	}
	short := modelLog{1, 1}.trail()
	if got := short.Extend(stream.Trail{Timelines: whole.Timelines.Newest(1), Index: whole.Index}); got.Timelines.Len() != 1 {
		t.Errorf("extended across an unknown entry to %v", got)
	}
}

func TestUnknownTimelines(t *testing.T) {
	known, unknown := modelLog{1, 1, 2, 2}.trail(), stream.Trail{Index: 5}
	if known.Forks(unknown) || unknown.Contains(known) || known.Shared(unknown) != 0 {
		t.Error("a trail without timelines proves something")
	}
	if !(stream.Trail{Index: 2}).Admits(2, known) {
		t.Error("a reader from before the upgrade refuses the first timeline")
	}
	if known.Admits(4, unknown) {
		t.Error("a log with timelines continues without one")
	}
	forgetful := stream.Trail{Timelines: known.Timelines.Newest(1), Index: 4}
	if other := (modelLog{1, 3}).trail(); forgetful.Forks(other) || forgetful.Contains(other) {
		t.Error("a forgotten timeline proves something")
	}
}

func TestForkShowsBehindACommonTimeline(t *testing.T) {
	a, b := modelLog{1, 1, 2, 4, 4}.trail(), modelLog{1, 1, 3, 4}.trail()
	if !a.Forks(b) || a.Shared(b) != 2 {
		t.Errorf("forks %t, shared %d", a.Forks(b), a.Shared(b))
	}
}

package checkpoint_test

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/checkpoint"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
)

// grouped has three tables, and counts the valid cuts by their labels.
type grouped struct {
	t          *testing.T
	mu         sync.Mutex // guards what follows
	groups     []checkpoint.Group
	every      time.Duration // of each table: 5 s
	leaderless int32
	atBarrier  func()
	paused     map[int32]string
	counted    map[string]int
}

func (g *grouped) Clock(_ context.Context, partitions []keys.PartitionID) (hlc.Timestamp, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if slices.ContainsFunc(partitions, func(p keys.PartitionID) bool { return p.Table == g.leaderless }) {
		return 0, errors.New("no leader")
	}
	return hlc.Of(time.Now()), nil
}

func (g *grouped) Barrier(_ context.Context, partitions []keys.PartitionID, b checkpoint.Barrier) ([]checkpoint.Place, error) {
	defer time.Sleep(150 * time.Millisecond)
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, p := range partitions {
		if other := g.paused[p.Table]; other != "" {
			g.t.Errorf("cuts %s and %s overlap in table %d", other, b.Cut, p.Table)
		}
		g.paused[p.Table] = b.Cut
	}
	if g.atBarrier != nil {
		g.atBarrier()
	}
	return make([]checkpoint.Place, len(partitions)), nil
}

func (g *grouped) Confirm(context.Context, []keys.PartitionID, string) error { return nil }

func (g *grouped) Release(_ context.Context, partitions []keys.PartitionID, cut string, counted bool) (time.Duration, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, p := range partitions {
		delete(g.paused, p.Table)
	}
	if counted {
		g.counted[checkpoint.LabelOf(cut)]++
	}
	return 150 * time.Millisecond, nil
}

// minute returns the cuts of the first minute.
func (g *grouped) minute(t *testing.T) map[string]int {
	g.paused, g.counted = map[int32]string{}, map[string]int{}
	synctest.Test(t, func(t *testing.T) {
		g.t = t
		ctx, stop := context.WithTimeout(t.Context(), time.Minute-time.Second)
		defer stop()
		_ = checkpoint.NewRegular(checkpoint.RegularOptions{
			Leaders: g,
			Tables: func() (all []checkpoint.Table) {
				g.mu.Lock()
				defer g.mu.Unlock()
				for id := range int32(3) {
					all = append(all, checkpoint.Table{ID: id + 1, Partitions: 1, Every: cmp.Or(g.every, 5*time.Second)})
				}
				return all
			},
			Groups: func() []checkpoint.Group {
				g.mu.Lock()
				defer g.mu.Unlock()
				return g.groups
			},
		}).Run(ctx)
	})
	return g.counted
}

func group(label string, tables ...int32) checkpoint.Group {
	return checkpoint.Group{Label: label, Tables: tables, Every: 5 * time.Second}
}

func TestGroupsReplaceTheCutsOfTheirTables(t *testing.T) {
	g := &grouped{groups: []checkpoint.Group{group("a", 1, 2), group("b", 2, 3)}}
	if got := g.minute(t); got["a"] != 12 || got["b"] != 12 || got[""] != 0 {
		t.Errorf("cuts by label: %v", got)
	}
}

func TestTablesAreCutAloneWhileTheirGroupFails(t *testing.T) {
	g := &grouped{groups: []checkpoint.Group{group("a", 1, 2, 3)}, leaderless: 3}
	if got := g.minute(t); got["a"] != 0 || got[""] < 22 {
		t.Errorf("cuts by label: %v", got)
	}
}

func TestCutOfAChangedGroupIsInvalid(t *testing.T) {
	g := &grouped{groups: []checkpoint.Group{group("old", 1, 2, 3)}}
	g.atBarrier = func() { g.groups = []checkpoint.Group{group("new", 1, 2, 3)} }
	if got := g.minute(t); got["old"] != 0 || got["new"] != 12 {
		t.Errorf("cuts by label: %v", got)
	}
}

func TestShorterIntervalAppliesAtOnce(t *testing.T) {
	for label, want := range map[string]int{"a": 12, "": 3 * 12} {
		g := &grouped{every: time.Hour}
		if label != "" {
			g.groups = []checkpoint.Group{{Label: label, Tables: []int32{1, 2, 3}, Every: time.Hour}}
		}
		g.atBarrier = func() { // during the first cut, which then schedules the next one by the old interval
			if g.every = 5 * time.Second; label != "" {
				g.groups = []checkpoint.Group{group(label, 1, 2, 3)}
			}
		}
		if got := g.minute(t); got[label] < want || got[label] > want+3 || len(got) != 1 {
			t.Errorf("cuts by label: %v, want about %d of %q", got, want, label)
		}
	}
}

func TestLabelledCutServesAGroupOfLinks(t *testing.T) {
	links := checkpoint.Group{Name: "links", Tables: []int32{2, 3}, Every: 5 * time.Second}
	for want, archived := range map[int]checkpoint.Group{0: group("a", 1, 2, 3), 12: group("a", 1, 2)} {
		g := &grouped{groups: []checkpoint.Group{archived, links}}
		if got := g.minute(t); got["a"] != 12 || got[""] != want {
			t.Errorf("with an archive of %v, cuts by label: %v", archived.Tables, got)
		}
	}
}

func TestTablesRestWithTheirSlowGroup(t *testing.T) {
	const every = 200 * time.Millisecond // less than twice the time of a cut
	g := &grouped{every: every, groups: []checkpoint.Group{{Label: "a", Tables: []int32{1, 2, 3}, Every: every}}}
	if got := g.minute(t); got["a"] == 0 || got[""] != 0 {
		t.Errorf("cuts by label: %v", got)
	}
}

func TestAskedGroupIsCutOnce(t *testing.T) {
	for name, c := range map[string]struct {
		askedAt, leaderlessUntil time.Duration
		want                     []time.Duration // the seconds in which cuts begin
	}{
		"between cuts":   {2 * time.Second, 0, []time.Duration{0, 2, 7}},
		"during a cut":   {150 * time.Millisecond, 0, []time.Duration{0, 0, 5}},
		"while it fails": {2 * time.Second, 3 * time.Second, []time.Duration{3, 8}},
	} {
		synctest.Test(t, func(t *testing.T) {
			began, cuts := time.Now(), []time.Duration{}
			g := &grouped{t: t, paused: map[int32]string{}, counted: map[string]int{}}
			g.atBarrier = func() { cuts = append(cuts, time.Since(began)/time.Second) }
			ctx, stop := context.WithTimeout(t.Context(), 9*time.Second)
			defer stop()
			_ = checkpoint.NewRegular(checkpoint.RegularOptions{
				Leaders: g,
				Tables:  func() []checkpoint.Table { return []checkpoint.Table{{ID: 1, Partitions: 1, Every: time.Hour}} },
				Groups: func() []checkpoint.Group {
					g.mu.Lock()
					defer g.mu.Unlock()
					if g.leaderless = 0; time.Since(began) < c.leaderlessUntil {
						g.leaderless = 1
					}
					links := checkpoint.Group{Name: "links", Tables: []int32{1}, Every: 5 * time.Second}
					if time.Since(began) >= c.askedAt {
						links.Asked = began.Add(c.askedAt)
					}
					return []checkpoint.Group{links}
				},
			}).Run(ctx)
			if !slices.Equal(cuts, c.want) {
				t.Errorf("%s: cuts in the seconds %d, want %d", name, cuts, c.want)
			}
		})
	}
}

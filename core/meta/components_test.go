package meta

import (
	"context"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// testTenure has node 1, and a strictly fenced link "a" by which this cluster serves table 1.
func testTenure(now *time.Time) *tenure {
	st := newState()
	st.nodes[1] = &node{ID: 1}
	st.tables[1] = &metaapi.Table{ID: 1, NeedsRole: true}
	st.Remotes["rome"] = &admin.Remote{Name: "rome", ID: 2}
	k := &link{}
	k.Name, k.Remote, k.Stream, k.RoleMS, k.LongestLeaseMS, k.TableID = "a", "rome", &admin.LinkStream{}, 10_000, 10_000, 1
	st.Links["a"] = k
	opts := &Options{Now: func() time.Time { return *now }}
	opts.setDefaults()
	return &tenure{state: st, opts: opts, log: opts.Logger, since: *now, warnings: map[string]time.Time{}}
}

func TestLivenessDecaysWithSilence(t *testing.T) {
	now := time.Unix(1e9, 0)
	lv := newLiveness(testTenure(&now), map[keys.NodeID]noted{})
	if !lv.alive(1) || lv.fresh(1) {
		t.Fatal("after a take-over a node is to be alive, but not fresh")
	}
	heard := now
	lv.absorb(now, &metaapi.Heartbeat{Node: 1})
	for silence, want := range map[time.Duration][3]bool{
		time.Second:     {true, true, false},
		3 * time.Second: {false, true, false},
		5 * time.Second: {false, false, false},
		6 * time.Minute: {false, false, true},
	} {
		now = heard.Add(silence)
		if got := [3]bool{lv.fresh(1), lv.alive(1), lv.gone(1)}; got != want {
			t.Errorf("after %s fresh, alive and gone are %v, want %v", silence, got, want)
		}
	}
}

func TestWriteLeasesOfANewLeader(t *testing.T) {
	now := time.Unix(1e9, 0)
	w := (&leading{tenure: testTenure(&now)}).newTestLinks().Leases
	if got := w.RolesOf(1).PeerLeaseLeft(w.Links["a"]); got != 11*time.Second {
		t.Errorf("a failover waits for %s, want the whole lease and the drift", got)
	}
	if got := w.Remaining(now); got != nil {
		t.Errorf("writes are allowed without a lease: %v", got)
	}
	w.RolesOf(1).RecordPeerState("a", linkrole.PeerState{Lease: time.Minute}, now)
	if got := w.Remaining(now.Add(4 * time.Second))[1]; got != 6000 {
		t.Errorf("%d ms left, want what remains of the link's own limit since the request", got)
	}
}

func TestStartupFenceWaitsForEachRemote(t *testing.T) {
	now := time.Unix(1e9, 0)
	l := &leading{tenure: testTenure(&now)}
	st, f := l.state, l.newTestLinks().Startup
	if f.Lift("oslo") || f.Apply(st.tables[1]).ReadOnly == "" {
		t.Error("writable before rome has answered")
	}
	if !f.Lift("rome") || f.Lift("") || f.Apply(st.tables[1]).ReadOnly != "" {
		t.Error("not writable after rome has answered")
	}
}

func (l *leading) newTestLinks() *links.Leader {
	unused := func(context.Context, []string) (*admin.PeerWord, error) { return nil, nil }
	return (&links.Service{AskPeer: unused}).NewLeader(l.linkEnv())
}

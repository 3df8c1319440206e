package topologies

import (
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// Cluster 3 is a read-only copy, and may have writes of the lost cluster 1 that 2 lacks. Only a discard that begins
// without the link from 1, and that no other resync cancels, removes them.
func TestOnlyAFinishedDecisionEndsTheFinding(t *testing.T) {
	for _, third := range releases {
		for _, order := range orders([]string{"remove", "discard", "resync", "finish"}) {
			w := withReleases(newWorld(usual[1]), current, current, third)
			w.lost = 1
			testenv.Must(t, w.edit(cut{at: 2}, true, []string{"l12"}))
			w.pass(cut{}, 3*lease)
			target, discarding, equal := w.plane(3), false, false
			reported := func() bool {
				return w.plane(2).Named("l23").Unresolved != nil || !target.Silent && (target.Named("l23").Unresolved != nil || target.Named("l13") != nil)
			}
			for i, step := range append(order, "finish", "discard", "finish") {
				target.Syncing = func(*linkrole.Link) bool { return step != "finish" }
				switch step {
				case "remove":
					testenv.Must(t, w.edit(cut{at: 3}, true, []string{"l13"}))
				case "discard":
					w.discard(t, 3, "l23")
					if discarding = target.Named("l13") == nil; !discarding {
						w.discard(t, 3, "l13")
					}
				case "resync":
					testenv.Must(t, target.Run(func(t *linkrole.Table) error { return t.Resync("l23", new(admin.Because)) }))
					discarding = false
				default:
					equal = equal || discarding
				}
				if w.pass(cut{}, 3*lease); reported() == equal {
					t.Errorf("3 is %s, step %d of %q: the copies are equal: %t, and reported: %[4]t", third, i, order, equal)
					break
				}
			}
		}
	}
}

func TestLaterDifferenceHidesNoEarlierOne(t *testing.T) {
	w := mesh(current, current, silent)
	for _, to := range []uint8{2, 1} {
		w.lost = 3 - to
		testenv.Must(t, w.plane(to).Run(func(t *linkrole.Table) error { return t.Fence("l12", "a test", true) }))
		testenv.Must(t, w.failOver(to, "l12"))
		w.lost = 0
		w.pass(cut{}, 3*lease)
		testenv.Must(t, (&attempt{command: command{at: to, kind: handover.KindFailback, links: []string{"l12"}}, w: w}).run())
		w.pass(cut{}, 3*lease)
	}
	for _, link := range []string{"l23", "l13"} {
		if u := w.plane(1).Describe("l13").TableRole.Unresolved; u == nil || u.Link != link {
			t.Fatalf("the writer reports %+v, want a decision on %s", u, link)
		}
		w.discard(t, 3, link)
	}
	if u := w.plane(1).Named("l13").Unresolved; u != nil {
		t.Errorf("after both decisions: %+v", u)
	}
}

func TestPausedSurvivorDelaysNoFetchAndTakesNoWrites(t *testing.T) {
	w := mesh(current, current, current)
	w.lost = 1
	testenv.Must(t, w.plane(3).Run(func(t *linkrole.Table) error { t.Pause("l23", "a test"); return nil }))
	before := w.plane(2).Named("l23").SyncID
	testenv.Must(t, w.edit(cut{at: 2}, true, []string{"l12"}))
	if w.pass(cut{}, 3*lease); w.plane(2).Named("l23").SyncID == before {
		t.Error("cluster 2 does not fetch the writes that only 3 has")
	}
	if linkrole.CheckSwitchover(new(w.plane(2).Describe("l23")), new(w.plane(3).Describe("l23"))) == nil {
		t.Error("the writes may move to a cluster that has yet to resync")
	}
}

func TestRemovalStartsNoResyncFromALostWriter(t *testing.T) {
	w := mesh(current, current, current)
	w.lost = 1
	before := w.plane(3).Named("l13").SyncID
	testenv.Must(t, w.edit(cut{at: 3}, true, []string{"l23"}))
	if w.pass(cut{}, 3*lease); w.plane(3).Named("l13").SyncID != before {
		t.Error("the link has stopped, and a failover cannot apply its backlog")
	}
}

// Either end may have the record.
func TestWritesOnlyLeaveAClusterThatAwaitsADecision(t *testing.T) {
	for _, there := range []bool{false, true} {
		awaits, other := &admin.Link{TableRole: &admin.TableRole{Unresolved: &admin.Unresolved{Why: "a test", There: there}}}, new(admin.Link)
		if there {
			awaits, other = other, awaits
		}
		if to, from := linkrole.CheckSwitchover(other, awaits), linkrole.CheckSwitchover(awaits, other); to == nil || from != nil {
			t.Errorf("there %t: to it: %v; from it: %v", there, to, from)
		}
	}
}

func TestFailoverWarnsOfDifferentRows(t *testing.T) {
	for _, at := range []uint8{1, 2} {
		w := mesh(current, current, current)
		w.plane(at).Named("l12").Unresolved = &linkrole.Unresolved{Unresolved: admin.Unresolved{Why: "of a test", There: at == 1}}
		a := &attempt{command: command{at: 2, kind: handover.KindFailover, links: []string{"l12"}, spec: handover.Spec{Force: true, Now: true}}, w: w}
		if testenv.Must(t, a.run()); !strings.Contains(strings.Join(a.stored.Failover.Others, " "), "because of a test") {
			t.Errorf("with the record at %d: %q", at, a.stored.Failover.Others)
		}
	}
}

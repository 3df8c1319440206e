//suite:norace
package topologies

import (
	"fmt"
	"slices"
	"testing"

	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// failOver runs a failover, after which no time passes.
func (w *world) failOver(at uint8, link string) error {
	return (&attempt{command: command{at: at, kind: handover.KindFailover, links: []string{link}}, w: w}).run()
}

// The former writer lacks the writes since the failover, so no links file may give it the clients.
func TestFailoverOutlivesItsLink(t *testing.T) {
	for f := range witnessed + 1 {
		e := entry{"l12", 1, 2, links.Standby, f}
		for _, again := range []entry{e, {"l12", 2, 1, links.Standby, f}} {
			w := newWorld(topology{e})
			w.lost = 1
			testenv.Must(t, w.failOver(2, "l12"))
			testenv.Must(t, w.edit(cut{at: 2}, false, []string{"l12"}))
			w.lost = 0
			testenv.Must(t, w.edit(cut{at: 2}, false, nil, again))
			testenv.Must(t, w.edit(cut{at: 1}, false, nil, again))
			if w.pass(cut{}, 2*lease); w.err != nil || w.writes(w.plane(1)) || !w.writes(w.plane(2)) {
				t.Errorf("applied as %s: cluster 1 is %s, and 2 is %s: %v", again, w.plane(1).Role(), w.plane(2).Role(), w.err)
			} else if err := (recovery{}).check(w); err != nil {
				t.Error(err)
			}
		}
	}
}

// The former writer was independent meanwhile, and may have the rows that count.
func TestLinkThatWasRemovedAtBothEndsBeginsAnew(t *testing.T) {
	e := entry{"l12", 1, 2, links.Standby, strict}
	w := newWorld(topology{e})
	w.must(t, isolated(2), handover.KindFailover, "l12", handover.Spec{})
	for _, at := range []uint8{2, 1} {
		testenv.Must(t, w.edit(cut{at: at}, false, []string{"l12"}))
	}
	testenv.Must(t, w.applyAll(w.file))
	if w.pass(cut{}, lease); !w.writes(w.plane(1)) || w.plane(2).Writer() {
		t.Errorf("cluster 1 is %s, and 2 is %s", w.plane(1).Role(), w.plane(2).Role())
	}
}

// The fences of a fan-out decide which target may fail over. One target hears nothing of their change (linkrole.R2).
func TestOnlyOneTargetOfAFanOutFailsOver(t *testing.T) {
	cases := 0
	for _, file := range topologies() {
		if len(file) != 2 || file.clusters() != 3 || file[0].from != file[1].from {
			continue
		}
		for n := range 2 * 2 {
			changed := slices.Clone(file)
			e, deaf := &changed[n%2], changed[1-n%2]
			e.fence = strict + fence(n/2)
			if _, err := changed.parse(); err != nil || deaf.fence == bestEffort {
				continue
			}
			w := newWorld(file).next(note(fmt.Sprint("apply ", e)))
			if w.witness == nil {
				w.startWitness()
			}
			for _, at := range []uint8{e.from, e.to} {
				testenv.Must(t, w.edit(cut{at: at}, false, nil, *e))
			}
			for _, c := range []cut{isolated(deaf.to), {}} {
				n := w.next(c)
				n.pass(c, 2*lease)
				n.lost = e.from
				a, b := n.failOver(e.to, e.name), n.failOver(deaf.to, deaf.name)
				if cases++; a == nil && b == nil || a != nil && b != nil && c == (cut{}) {
					t.Errorf("the failovers return %v and %v in %s", a, b, n.history())
				}
			}
		}
	}
	if cases == 0 {
		t.Error("there is no fan-out")
	}
}

// Release 0.3.0 does not say with which clusters it is linked.
func TestSilentThirdClusterMayConnectTwoWriters(t *testing.T) {
	w := newWorld(usual[1])
	testenv.Must(t, w.edit(cut{at: 1}, false, []string{"l12"}))
	w.asReleased(usual[1][2], 0)
	if err := w.edit(cut{at: 2, from: 1 << 3}, false, []string{"l12"}); err == nil || w.err != nil {
		t.Errorf("the standby removes its link: %v, %v", err, w.err)
	}
}

// An operator gives the override for a cluster that is lost. The same file changes the link to one that is not.
func TestOverrideIsOnlyForRefusedChanges(t *testing.T) {
	file := usual[0]
	w := newWorld(file)
	w.lost = 3
	testenv.Must(t, w.edit(cut{at: 2}, true, nil, entry{"l12", 2, 1, links.Standby, strict}, entry{"l23", 2, 3, links.Standby, bestEffort}))
	if w.plane(2).Writer() {
		t.Error("a reversed link has made the standby a writer")
	}

	w = newWorld(file)
	w.lost = 3
	testenv.Must(t, w.edit(cut{at: 1}, true, nil, entry{"l12", 1, 2, links.Standby, bestEffort}, entry{"l13", 1, 3, links.Standby, bestEffort}))
	if w.plane(2).Table().MayFence("l12", false) == nil {
		t.Error("the standby still relies on the fence that the writer has dropped")
	}
}

// A file without the strict fence moves the writes as it says, but not before the writer has it too.
func TestStandbyOpensOnlyAfterTheWriterHasDroppedTheFence(t *testing.T) {
	for _, direction := range []links.Direction{links.OneWay, links.Standby, links.Both} {
		for _, order := range [][]uint8{{1, 2}, {2, 1}} {
			w, e := newWorld(topology{{"l12", 1, 2, links.Standby, strict}}), entry{"l12", 2, 1, direction, bestEffort}
			for i, at := range order {
				testenv.Must(t, w.edit(cut{at: at}, false, nil, e))
				if w.pass(cut{}, lease); w.err != nil || w.writes(w.plane(2)) != (i == 1) {
					t.Errorf("%s applied at %v: cluster 2 is %s: %v", e, order[:i+1], w.plane(2).Role(), w.err)
				}
			}
		}
	}
}

func TestStandbyThatDropsTheFenceAloneSaysSo(t *testing.T) {
	w := newWorld(topology{{"l12", 1, 2, links.Standby, strict}})
	testenv.Must(t, w.edit(cut{at: 2}, false, nil, entry{"l12", 2, 1, links.Standby, bestEffort}))
	w.pass(cut{}, lease)
	alone := &linkverdict.Site{Name: "2", Links: []admin.Link{w.plane(2).Describe("l12")}}
	if d := linkverdict.Judge(alone, nil, nil)[0]; d.Severity() != linkverdict.Critical {
		t.Errorf("the standby finds %+v", d.Findings)
	}
	if err := w.follow(advice{verb: "switch", link: "l12", to: "1", at: 1}); !handover.IsRefused(err) {
		t.Errorf("a switchover to the cluster without a lease: %v", err)
	}
	testenv.Must(t, w.edit(cut{at: 2}, false, nil, w.file...))
	if w.pass(cut{}, lease); !w.writes(w.plane(1)) || w.plane(2).Named("l12").Token != linkrole.AsConfigured {
		t.Errorf("the original file leaves %+v", w.plane(2).Named("l12").State)
	}
}

// An undone switchover makes the draining cluster the writer again.
func TestDrainingWriterDropsTheFenceLikeAWriter(t *testing.T) {
	w := newWorld(topology{{"l12", 1, 2, links.Standby, strict}})
	testenv.Must(t, w.plane(1).Run(func(t *linkrole.Table) error {
		return t.MoveToken("l12", &admin.TurnQuery{Turn: admin.TurnLeaving, If: []admin.Turn{""}})
	}))
	testenv.Must(t, w.edit(cut{at: 1}, false, nil, entry{"l12", 1, 2, links.Standby, bestEffort}))
	if w.plane(2).Table().MayFence("l12", false) == nil {
		t.Error("the standby still relies on the fence")
	}
}

func TestReplacedWriterKeepsItsFence(t *testing.T) {
	w := newWorld(topology{{"l12", 1, 2, links.Standby, strict}})
	w.lost = 1
	testenv.Must(t, w.failOver(2, "l12"))
	testenv.Must(t, w.edit(cut{at: 2}, false, []string{"l12"}))
	w.lost = 0
	if w.edit(cut{at: 1}, false, nil, entry{"l12", 1, 2, links.Standby, bestEffort}) == nil {
		t.Error("the former writer has dropped the fence")
	}
}

// A target of release 0.3.0 fails over whatever the others do, so they must not.
func TestOlderTargetDefersToNoOther(t *testing.T) {
	w := newWorld(topology{{"l12", 1, 2, links.OneWay, strict}, {"l13", 1, 3, links.OneWay, strict}})
	w.asReleased(w.file[1], 0)
	if w.plane(2).Ask(w.plane(1)); w.plane(2).Table().MayFence("l12", false) == nil {
		t.Error("both targets may fail over")
	}
}

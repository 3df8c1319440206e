package topologies

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestSwitchoverWaitsForResyncsWithoutTheLostLink(t *testing.T) {
	for _, removedAt := range [][]uint8{nil, {2}, {2, 3}} {
		for _, syncing := range []bool{true, false} {
			w := newWorld(usual[0])
			w.lost = 1
			testenv.Must(t, w.failOver(2, "l12"))
			w.pass(cut{}, lease)
			for _, id := range removedAt {
				testenv.Must(t, w.edit(cut{at: id}, true, []string{"l1" + string('0'+id)}))
			}
			c := command{at: 3, kind: handover.KindSwitchover, links: []string{"l23"}, spec: handover.Spec{To: "3"}}
			err := (&attempt{command: c, w: w, syncing: syncing}).run()
			if errors.Is(err, handover.ErrBehind) != syncing || w.plane(3).Writer() == syncing ||
				err != nil && strings.Contains(err.Error(), "version") {
				t.Errorf("removed at %v, syncing %t: cluster 3 is %s: %v", removedAt, syncing, w.plane(3).Role(), err)
			}
		}
	}
}

func TestFormerWriterReconcilesWithoutTheLostLink(t *testing.T) {
	w := newWorld(usual[0])
	w.lost = 1
	testenv.Must(t, w.failOver(2, "l12"))
	testenv.Must(t, w.edit(cut{at: 2}, false, []string{"l12"}))
	w.plane(3).Ask(w.plane(2))
	c := command{at: 3, kind: handover.KindSwitchover, links: []string{"l23"}, spec: handover.Spec{To: "3"}}
	if (&attempt{command: c, w: w}).run() == nil {
		t.Error("the writes move before the survivors have resynced")
	}
	w.pass(cut{}, 3*lease)
	if testenv.Must(t, (&attempt{command: c, w: w}).run()); w.plane(2).Named("l23").ReconciledFailoverID == 0 {
		t.Error("cluster 2 never fetches the writes that only 3 has received")
	}
}

func TestSurvivorsReconcileIfOneHasRemovedTheLostLink(t *testing.T) {
	w := newWorld(usual[0])
	w.lost = 1
	testenv.Must(t, w.edit(cut{at: 3}, true, []string{"l13"}))
	before := []int64{2: w.plane(2).Named("l23").SyncID, 3: w.plane(3).Named("l23").SyncID}
	testenv.Must(t, w.failOver(2, "l12"))
	w.pass(cut{}, lease)
	for _, id := range []uint8{2, 3} {
		if w.plane(id).Named("l23").SyncID == before[id] {
			t.Errorf("cluster %d never fetches the writes that only the other has received", id)
		}
	}
}

func TestSurvivorsReconcileWithoutAFailover(t *testing.T) {
	for _, at := range []uint8{2, 3} {
		w := newWorld(usual[0])
		w.lost = 1
		seeds := func() [2]int64 { return [2]int64{w.plane(2).Named("l23").SyncID, w.plane(3).Named("l23").SyncID} }
		testenv.Must(t, w.edit(cut{at: at}, true, []string{"l1" + string('0'+at)}))
		w.plane(at).Ask(w.plane(5 - at)) // it fetches a first time
		before := seeds()
		w.plane(at).Outdated = func() bool { return true }
		if w.pass(cut{}, 3*lease); seeds() != before || w.plane(at).Describe("l23").TableRole.PeerResync == "" {
			t.Errorf("cluster %d does not wait for nodes that may still apply the lost link", at)
		}
		w.plane(at).Outdated = nil
		if w.pass(cut{}, 3*lease); seeds()[0] == before[0] || seeds()[1] == before[1] {
			t.Errorf("the survivors exchange nothing while only %d has removed the lost link", at)
		}
	}
}

func TestCopyThatMayBeAheadNeedsADecision(t *testing.T) {
	w := newWorld(usual[1])
	w.lost = 1
	testenv.Must(t, w.edit(cut{at: 2}, true, []string{"l12"}))
	w.pass(cut{}, 3*lease)
	testenv.Must(t, w.edit(cut{at: 3}, true, []string{"l13"}))
	if w.pass(cut{}, 3*lease); w.plane(3).Describe("l23").TableRole.Unresolved == nil {
		t.Error("the copy cannot send its last writes of cluster 1 to the survivor, and does not say so")
	}
	sourceWarns := func() bool { // as in health, which asks no other cluster
		d := linkverdict.Judge(&linkverdict.Site{Name: "2", Links: []admin.Link{w.plane(2).Describe("l23")}}, nil, nil)[0]
		return slices.ContainsFunc(d.Findings, func(f linkverdict.Finding) bool { return f.Code == linkverdict.Unreconciled })
	}
	if !sourceWarns() {
		t.Error("only the copy warns")
	}
	if w.discard(t, 3, "l23"); w.plane(3).Named("l23").Unresolved != nil || sourceWarns() {
		t.Error("the decision does not end the finding")
	}
}

func TestRemovingAStandbyCostsTheWriterNoResync(t *testing.T) {
	w := newWorld(usual[0])
	w.lost = 3
	before := w.plane(1).Named("l12").SyncID
	testenv.Must(t, w.edit(cut{at: 1}, true, []string{"l13"}))
	testenv.Must(t, w.edit(cut{at: 2}, true, []string{"l23"}))
	if w.pass(cut{}, lease); w.plane(1).Named("l12").SyncID != before {
		t.Error("the writer resyncs")
	}
}

func TestStandbyWithoutALinkFromTheWriterWarns(t *testing.T) {
	w := newWorld(usual[0])
	warns := func() bool {
		w.pass(cut{}, 3*lease)
		alone := &linkverdict.Site{Name: "3"}
		for _, k := range w.plane(3).Links {
			alone.Links = append(alone.Links, w.plane(3).Describe(k.Name))
		}
		return slices.ContainsFunc(linkverdict.Judge(alone, nil, nil), func(d *linkverdict.Direction) bool {
			return slices.ContainsFunc(d.Findings, func(f linkverdict.Finding) bool {
				return f.Code == linkverdict.NotFedByWriter && f.Severity == linkverdict.Warning
			})
		})
	}
	if warns() {
		t.Error("a mesh gets the warning")
	}
	testenv.Must(t, w.edit(cut{at: 1}, true, []string{"l13"}))
	if testenv.Must(t, w.edit(cut{at: 3}, true, []string{"l13"})); !warns() {
		t.Error("the stale standby is healthy")
	}
}

//suite:norace
package topologies

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/linkplane"
)

// Two standbys claim their link's token at the same time, in every order of the six requests (linkrole.R1).
func TestConcurrentClaims(t *testing.T) {
	won := 0
	var interleave func(w *world, done [2]int)
	interleave = func(w *world, done [2]int) {
		if w.plane(2).Named("l23").HoldsToken() && w.plane(3).Named("l23").HoldsToken() {
			t.Fatalf("both hold the token in %s", w.history())
		}
		for i, claimant := range []uint8{2, 3} {
			if done[i] == 3 {
				continue
			}
			at, turn := []uint8{claimant, 5 - claimant, claimant}[done[i]], []admin.Turn{admin.TurnGone, admin.TurnGone, admin.TurnServing}[done[i]]
			n, after := w.next(note(fmt.Sprint(claimant, " makes ", at, " ", turn))), done
			q := &admin.TurnQuery{Claim: true, Turn: turn, Run: fmt.Sprint(claimant)}
			if after[i]++; n.plane(at).Run(func(t *linkrole.Table) error { return t.MoveToken("l23", q) }) != nil {
				after[i] = 3
			} else if after[i] == 3 {
				won++
			}
			interleave(n, after)
		}
	}
	if interleave(newWorld(usual[0]), [2]int{}); won == 0 {
		t.Error("no claim succeeds")
	}
}

// Each link is as release 0.3.0 has applied it, switched it, or failed it over. Afterwards one cluster writes at
// most, and each that has lost the writes says so.
func TestUpgradeLeavesOneWriter(t *testing.T) {
	for _, file := range usual {
		for states := range 27 {
			w := newWorld(file).next(note(fmt.Sprint("upgrade from states ", states%3, states/3%3, states/9)))
			for i, e := range file {
				w.asReleased(e, []int{states % 3, states / 3 % 3, states / 9}[i])
			}
			var wrote []*linkplane.Plane
			for _, p := range w.planes {
				stored := metaapi.Table{ReadOnly: "standby"}
				if slices.ContainsFunc(p.Links, (*linkrole.Link).HoldsToken) && !slices.ContainsFunc(p.Links, func(k *linkrole.Link) bool { return k.Token.SwitchoverState() == admin.TurnGone }) {
					stored.ReadOnly, wrote = "", append(wrote, p)
				}
				p.Elect()
				_ = p.Run(func(t *linkrole.Table) error { t.Upgrade(&stored); return nil })
			}
			w.pass(cut{}, 2*lease)
			writers := 0
			for _, p := range wrote {
				if p.Writer() {
					writers++
				} else if !slices.ContainsFunc(p.Links, func(k *linkrole.Link) bool { return k.TwoWritersUnix != 0 }) {
					t.Errorf("cluster %d does not say that it was a second writer in %s", p.ID, w.history())
				}
			}
			if writers != min(len(wrote), 1) {
				t.Errorf("%d of %d writers are left in %s", writers, len(wrote), w.history())
			}
			w.err = nil // they were two until they had heard each other
			if err := (recovery{}).check(w); err != nil {
				t.Error(err)
			}
		}
	}
}

// asReleased stores what release 0.3.0 has for a link: as applied (0), switched (1) or failed over (2).
func (w *world) asReleased(e entry, state int) {
	for _, p := range []*linkplane.Plane{w.plane(e.from), w.plane(e.to)} {
		k := *p.Named(e.name)
		if k.PeerFacts, k.FenceDoubt = nil, ""; state == 2 || state == 1 && e.direction == links.Standby {
			if k.Token = linkrole.Redirecting; p.ID == e.to {
				k.Token = linkrole.Promoted
			}
		}
		if state == 2 && p.ID == e.to {
			k.FenceReason, k.FailoverID = "lost", w.now.Unix()
		} else if state == 2 {
			k.PeerFailoverID = w.now.Unix()
		}
		p.Links = slices.Clone(p.Links)
		p.Links[slices.Index(p.Links, p.Named(e.name))] = &k
	}
}

// Cluster 3 is cut off during a whole failover and failback, and may have rows that were rolled back (linkrole.R4).
func TestStandbyThatMissedAFailoverResyncs(t *testing.T) {
	w := newWorld(usual[1])
	before := w.plane(3).Named("l13").SyncID
	w.lost = 3
	for _, kind := range []string{handover.KindFailover, handover.KindFailback} {
		w.must(t, cut{at: 2}, kind, "l12", handover.Spec{Force: true})
	}
	w.lost = 0
	w.pass(cut{}, tick)
	after := w.plane(3).Named("l13").SyncID
	if w.pass(cut{}, lease); after == before || w.plane(3).Named("l13").SyncID != after {
		t.Errorf("sync numbers %d, %d and %d: want one resync", before, after, w.plane(3).Named("l13").SyncID)
	}
}

func TestLintRefusesOnlyTheMeshWithoutAWriter(t *testing.T) {
	ring := slices.Clone(usual[0])
	ring[1].from, ring[1].to = 3, 1
	if _, err := ring.parse(); err == nil || !strings.Contains(err.Error(), "no cluster would accept the writes") {
		t.Errorf("a ring of standbys: %v", err)
	}
	for _, file := range usual {
		if _, err := file.parse(); err != nil {
			t.Error(err)
		}
	}
}

func (w *world) must(t *testing.T, c cut, kind, link string, spec handover.Spec) {
	t.Helper()
	if err := (&attempt{command: command{at: c.at, kind: kind, links: []string{link}, spec: spec}, cut: c, w: w}).run(); err != nil {
		t.Fatal(err)
	}
	w.pass(cut{}, lease)
}

// Cluster 2 does not forward the writes that 1 has accepted before their switchover.
func TestFailoverNeedsTheWritesOfEarlierWriters(t *testing.T) {
	w := newWorld(usual[0])
	pause := func(by string) { _ = w.plane(3).Run(func(t *linkrole.Table) error { t.Pause("l13", by); return nil }) }
	pause("an operator")
	w.must(t, cut{at: 2}, handover.KindSwitchover, "l12", handover.Spec{To: "2"})
	if obstacle := w.plane(3).Describe("l23").TableRole.Obstacle; !strings.Contains(obstacle, "cluster 1 was the writer") {
		t.Errorf("the status has the obstacle %q", obstacle)
	}
	w.lost = 2
	err := (&attempt{command: command{at: 3, kind: handover.KindFailover, links: []string{"l23"}}, w: w}).run()
	if !handover.IsRefused(err) || !strings.Contains(err.Error(), "link status l13") {
		t.Fatalf("the failover: %v", err)
	}
	pause("")
	w.must(t, cut{at: 3}, handover.KindFailover, "l23", handover.Spec{})
}

// After an accepted clock jump, timestamps are far ahead of the control plane's clock, and advance by microseconds.
func TestEarlierWritesAreComparedByTheirTimestamps(t *testing.T) {
	for _, heard := range []bool{true, false} {
		w := newWorld(usual[0])
		end := hlc.Of(w.now.Add(48 * time.Hour))
		run := func(c command, received hlc.Timestamp) error {
			return (&attempt{command: c, w: w, cut: cut{at: 3, from: bits(false, c.at == 2 && !heard)}, clocks: func(h *export.Header) {
				h.HLC, h.Closed = end, end
				for i := range h.Inbound {
					h.Inbound[i].Closed = received
				}
			}}).run()
		}
		testenv.Must(t, run(command{at: 2, kind: handover.KindSwitchover, links: []string{"l12"}, spec: handover.Spec{To: "2"}}, end))
		w.pass(cut{at: 3, from: bits(false, !heard)}, lease)
		w.lost = 2
		failover := command{at: 3, kind: handover.KindFailover, links: []string{"l23"}}
		if err := run(failover, end-1); err == nil || !strings.Contains(err.Error(), "cluster 1 was the writer") {
			t.Fatalf("heard %t: a failover without the last write: %v", heard, err)
		}
		testenv.Must(t, run(failover, end))
	}
}

// Only a resync brings cluster 3 the last writes of the lost cluster, which clients have read at 2.
func TestSwitchoverWaitsForTheSurvivorsResyncs(t *testing.T) {
	for _, syncing := range []bool{true, false} {
		w := newWorld(usual[0])
		w.lost = 1
		testenv.Must(t, w.failOver(2, "l12"))
		w.plane(3).Ask(w.plane(2))
		err := (&attempt{command: command{at: 3, kind: handover.KindSwitchover, links: []string{"l23"}, spec: handover.Spec{To: "3"}}, w: w, syncing: syncing}).run()
		if (err != nil) != syncing || w.plane(3).Writer() == syncing {
			t.Errorf("syncing %t: cluster 3 is %s: %v", syncing, w.plane(3).Role(), err)
		}
		if w.pass(cut{}, lease); w.plane(2).Named("l23").ReconciledFailoverID == 0 {
			t.Errorf("syncing %t: cluster 2 never fetches the writes that only 3 has received", syncing)
		}
	}
}

// No failback follows the removal of a link, so the lost cluster keeps writes that the new writer lacks.
func TestRemovedLinkIsNoFailback(t *testing.T) {
	for _, file := range usual {
		w := newWorld(file)
		w.lost = 1
		if err := (&attempt{command: command{at: 2, kind: handover.KindFailover, links: []string{"l12"}}, w: w}).run(); err != nil {
			t.Fatal(err)
		}
		if w.plane(3).Named("l13").PeerIsLost() {
			t.Fatal("cluster 3 has heard of the failover before the removal")
		}
		if err := w.edit(cut{at: 2}, false, []string{"l12"}); err != nil {
			t.Fatal(err)
		}
		w.lost = 0
		if w.pass(cut{}, lease); !w.plane(3).Named("l13").PeerIsLost() {
			t.Errorf("%s: cluster 3 applies the abandoned writes", file)
		}
		if k := w.plane(2).Named("l23"); k.Inbound != nil && k.ReconciledFailoverID == 0 {
			t.Errorf("%s: the survivors are not reconciled", file)
		}
		if err := w.edit(cut{at: 1}, false, []string{"l12"}); err == nil || w.err != nil {
			t.Errorf("%s: the former writer removes its link: %v, %v", file, err, w.err)
		}
		if err := (recovery{}).check(w); err != nil {
			t.Error(err)
		}
	}
}

//suite:norace
package topologies

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/linkrole"
	"github.com/pegasuskv/pegasus/internal/testenv/linkplane"
)

// Two standbys claim their link's token at the same time, in every order of the six requests (linkrole.R1).
func TestConcurrentClaims(t *testing.T) {
	won := 0
	var interleave func(w *world, done [2]int)
	interleave = func(w *world, done [2]int) {
		if w.plane(2).Named("l23").Holds() && w.plane(3).Named("l23").Holds() {
			t.Fatalf("both hold the token in %s", w.history())
		}
		for i, claimant := range []uint8{2, 3} {
			if done[i] == 3 {
				continue
			}
			at, turn := []uint8{claimant, 5 - claimant, claimant}[done[i]], []admin.Turn{admin.TurnGone, admin.TurnGone, admin.TurnServing}[done[i]]
			n, after := w.next(note(fmt.Sprint(claimant, " makes ", at, " ", turn))), done
			q := &admin.TurnQuery{Claim: true, Turn: turn, Run: fmt.Sprint(claimant)}
			if after[i]++; n.plane(at).Run(func(t *linkrole.Table) error { return t.Turn("l23", q) }) != nil {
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
				if slices.ContainsFunc(p.Links, (*linkrole.Link).Holds) && !slices.ContainsFunc(p.Links, func(k *linkrole.Link) bool { return k.Turn == admin.TurnGone }) {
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
		if k.Peer, k.Doubt = nil, ""; state == 2 || state == 1 && e.direction == links.Standby {
			if k.Turn = admin.TurnGone; p.ID == e.to {
				k.Turn = admin.TurnServing
			}
		}
		if state == 2 && p.ID == e.to {
			k.GivenUp, k.GivenUps = "lost", w.now.Unix()
		} else if state == 2 {
			k.Owed = w.now.Unix()
		}
		p.Links = slices.Clone(p.Links)
		p.Links[slices.Index(p.Links, p.Named(e.name))] = &k
	}
}

// Cluster 3 is cut off during a whole failover and failback, and may have rows that were rolled back (linkrole.R4).
func TestStandbyThatMissedAFailoverResyncs(t *testing.T) {
	w := newWorld(usual[1])
	before := w.plane(3).Named("l13").Seed
	for _, kind := range []string{handover.KindFailover, handover.KindFailback} {
		a := &attempt{command: command{at: 2, kind: kind, links: []string{"l12"}, spec: handover.Spec{Force: true}}, cut: isolated(3), w: w}
		if err := a.run(); err != nil {
			t.Fatal(err)
		}
	}
	w.pass(cut{}, tick)
	after := w.plane(3).Named("l13").Seed
	if w.pass(cut{}, lease); after == before || w.plane(3).Named("l13").Seed != after {
		t.Errorf("sync numbers %d, %d and %d: want one resync", before, after, w.plane(3).Named("l13").Seed)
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

package topologies

import (
	"fmt"
	"slices"
	"testing"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// A release is what a cluster knows of third ones.
type release string

const (
	current     release = "current"
	unfinalized release = "below version 4"
	silent      release = "0.3.0"
)

var releases = []release{current, unfinalized, silent}

// mesh returns three linked clusters, of which the first writes.
func mesh(of ...release) *world { return withReleases(newWorld(usual[0]), of...) }

func withReleases(w *world, of ...release) *world {
	for i, p := range w.planes {
		p.Silent, p.Unfinalized = of[i] == silent, of[i] != current
		for _, k := range p.Links {
			k.PeerFacts = nil
		}
	}
	w.pass(cut{}, lease)
	return w
}

func orders(steps []string) (all [][]string) {
	if len(steps) == 0 {
		return [][]string{nil}
	}
	for i, last := range steps {
		for _, before := range orders(slices.Delete(slices.Clone(steps), i, i+1)) {
			all = append(all, append(before, last))
		}
	}
	return all
}

// Each survivor must resync from the other after that has stopped applying the lost writer.
func TestSurvivorsOfAnyReleasesReconcile(t *testing.T) {
	testenv.Slow(t)
	for _, second := range releases {
		for _, third := range releases {
			if second == silent && third == silent {
				continue
			}
			for _, order := range orders([]string{"fail over", "remove at 2", "remove at 3", "wait", "wait", "upgrade"}) {
				if err := survive(t, mesh(current, second, third), order); err != nil {
					t.Errorf("2 is %s and 3 is %s, %q: %v", second, third, order, err)
					break
				}
			}
		}
	}
}

func survive(t *testing.T, w *world, order []string) error {
	w.lost = 1
	var stale [4]int64 // the sync number of a survivor while the other still applied the writer
	lostLink := func(id uint8) string { return fmt.Sprint("l1", id) }
	seed := func(id uint8) int64 { return w.plane(id).Named("l23").SyncID }
	for _, step := range order {
		for _, id := range []uint8{2, 3} {
			if k := w.plane(5 - id).Named(lostLink(5 - id)); k != nil && !k.PeerIsLost() {
				stale[id] = seed(id)
			}
		}
		switch {
		case step == "wait":
			w.pass(cut{}, 3*lease)
		case step == "upgrade":
			w.plane(2).Silent, w.plane(2).Unfinalized = false, false
		case step != "fail over":
			id := step[len(step)-1] - '0'
			before := w.plane(id).Named("l23").State
			if testenv.Must(t, w.edit(cut{at: id}, true, []string{lostLink(id)})); w.plane(id).Silent {
				w.plane(id).Named("l23").State = before // that release makes no resync of its own
			} else if w.plane(5-id).Silent && w.plane(id).Describe("l23").TableRole.PeerResync == "" {
				return fmt.Errorf("the status at %d does not say that the copies may differ", id)
			}
		case w.plane(2).Named("l12") != nil:
			testenv.Must(t, w.plane(2).Run(func(t *linkrole.Table) error { return t.Fence("l12", "a test", true) }))
			w.now = w.now.Add(3 * lease)
			testenv.Must(t, w.failOver(2, "l12"))
		}
	}
	w.pass(cut{}, 3*lease)
	for _, id := range []uint8{2, 3} {
		if seed(id) == stale[id] {
			return fmt.Errorf("cluster %d never fetches the other's last rows", id)
		}
		last := seed(id)
		if w.pass(cut{}, 3*lease); seed(id) != last || !w.plane(id).Silent && w.plane(id).Named("l23").PeerResync != nil {
			return fmt.Errorf("the resyncs at %d never end", id)
		}
	}
	return nil
}

func TestThirdSiteOfAnyReleaseResyncsAfterAFailback(t *testing.T) {
	for _, first := range releases {
		for _, second := range releases {
			for _, third := range releases {
				if first == silent && second == silent && third == silent {
					continue
				}
				w := mesh(first, second, third)
				w.lost = 1
				testenv.Must(t, w.plane(2).Run(func(t *linkrole.Table) error { return t.Fence("l12", "a test", true) }))
				testenv.Must(t, w.failOver(2, "l12"))
				w.lost = 0
				w.pass(cut{}, 3*lease)
				before := w.plane(3).Named("l13").SyncID
				testenv.Must(t, (&attempt{command: command{at: 2, kind: handover.KindFailback, links: []string{"l12"}}, w: w}).run())
				w.pass(cut{}, 3*lease)
				if third == silent {
					checkAwaitsDiscard(t, w)
					continue
				}
				if w.plane(3).Named("l13").SyncID == before || first != silent && w.plane(1).Named("l13").PeerResync != nil {
					t.Errorf("%s, %s and %s: cluster 3 keeps the writes that 1 has rolled back", first, second, third)
				}
			}
		}
	}
}

// A resync by release 0.3.0 keeps the overwrites that were rolled back.
func checkAwaitsDiscard(t *testing.T, w *world) {
	at, link := w.plane(2), "l23"
	if at.Silent {
		at, link = w.plane(1), "l13"
	} else if (&attempt{command: command{at: 3, kind: handover.KindSwitchover, links: []string{link}, spec: handover.Spec{To: "3"}}, w: w}).run() == nil {
		t.Error("the writes move to a cluster with rolled-back rows")
	}
	w.discard(t, 3, "l23") // neither affects the writes of cluster 1
	testenv.Must(t, w.plane(3).Run(func(t *linkrole.Table) error { return t.Resync("l13", new(admin.Because)) }))
	w.pass(cut{}, lease)
	testenv.Must(t, w.plane(3).Run(func(t *linkrole.Table) error {
		return t.Resolve("l13", &admin.Resolve{Resolution: metaapi.ResolveKeep})
	}))
	wasSilent := w.plane(1).Silent
	if wasSilent { // it is upgraded, and has no record of its rollback
		w.plane(1).Silent, w.plane(1).Named("l13").Unresolved = false, nil
	}
	w.pass(cut{}, 3*lease)
	if u := at.Describe(link).TableRole.Unresolved; u == nil || u.Link != "l13" {
		t.Errorf("cluster %d reports %+v for the rolled-back rows at 3", at.ID, u)
	}
	if w.discard(t, 3, "l13"); wasSilent { // nobody can say which decision that was
		testenv.Must(t, w.edit(cut{at: 3}, true, []string{"l13"}))
		w.pass(cut{}, 3*lease)
		w.discard(t, 3, "l23")
	}
	if at.Named(link).Unresolved != nil {
		t.Errorf("cluster %d still reports them after a discard", at.ID)
	}
}

func (w *world) discard(t *testing.T, at uint8, link string) {
	q := &admin.Resolve{Resolution: metaapi.ResolveDiscard}
	testenv.Must(t, w.plane(at).Run(func(t *linkrole.Table) error { return t.Resolve(link, q) }))
	w.pass(cut{}, lease)
}

func TestClientsFollowTheWritesToAnOlderCluster(t *testing.T) {
	w := mesh(current, current, silent)
	for i, link := range []string{"l12", "l23"} {
		c := command{at: uint8(i + 2), kind: handover.KindSwitchover, links: []string{link}, spec: handover.Spec{To: fmt.Sprint(i + 2)}}
		testenv.Must(t, (&attempt{command: c, w: w}).run())
		w.pass(cut{}, lease)
	}
	w.plane(1).Named("l13").Token = linkrole.AsConfigured // a switchover of that release claims no token
	if to := w.plane(1).Table().Successor().Remote; to != "3" {
		t.Errorf("cluster 1 redirects to %s", to)
	}
}

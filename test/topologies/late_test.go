//suite:norace
package topologies

import (
	"fmt"
	"testing"

	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/linkplane"
)

// write is a request that has changed a plane.
type write struct {
	plane  *linkplane.Plane
	repeat func() error
}

// A job's process may be paused just before a request, while another leader finishes the job. So every write
// of every history of four commands arrives again at the end of that history.
func TestLateRequestsMakeNoSecondWriter(t *testing.T) {
	const commands = 4
	for _, file := range []topology{{{"l12", 1, 2, links.Standby, strict}}, {{"l12", 1, 2, links.Standby, witnessed}}, usual[0]} {
		var extend func(history []command)
		extend = func(history []command) {
			w, writes := play(file, history)
			if w == nil || t.Failed() {
				return
			}
			for i, late := range writes {
				before := late.plane.Clone(w.clock)
				_ = late.repeat() // a refusal is fine
				n := w.next(note(fmt.Sprint(history, ", and write ", i, " again")))
				*late.plane = *before
				if n.pass(cut{}, lease); n.err != nil {
					t.Errorf("%v in %s", n.err, n.history())
				}
			}
			for _, p := range w.planes {
				for _, c := range w.commands(p) {
					if len(history) < commands && w.isUsual(c) {
						extend(append(history[:len(history):len(history)], c))
					}
				}
			}
		}
		extend(nil)
	}
}

// isUsual reports whether a command takes over from the writer, or fails back at the cluster that has.
func (w *world) isUsual(c command) bool {
	p := w.plane(c.at)
	k := p.Named(c.links[0])
	if c.kind == handover.KindFailback {
		return k.HasFencedPeer()
	}
	return len(c.links) == 1 && w.plane(p.RemoteID(k.Remote)).Writer() && (c.kind == handover.KindFailover || c.spec.To == linkplane.Name(p.ID))
}

// play runs commands, and returns no world if one fails. A writer does not hear of the last command's failover.
func play(file topology, history []command) (w *world, writes []write) {
	w = newWorld(file)
	for _, c := range history {
		w.pass(cut{}, lease)
		a := &attempt{command: c, w: w, wrote: func(x write) { writes = append(writes, x) }}
		if p := w.plane(c.at); c.kind == handover.KindFailover {
			a.cut = isolated(p.RemoteID(p.Named(c.links[0]).Remote))
		}
		if a.run() != nil {
			return nil, nil
		}
	}
	return w, writes
}

// A link that is added again must not repeat the states of its predecessor.
func TestLateRequestDoesNotMatchANewLink(t *testing.T) {
	file := topology{{"l12", 1, 2, links.Standby, strict}}
	w, writes := play(file, []command{{at: 1, kind: handover.KindSwitchover, links: []string{"l12"}, spec: handover.Spec{To: "2"}}})
	w.pass(cut{}, lease)
	for _, at := range []uint8{2, 1} {
		testenv.Must(t, w.edit(cut{at: at}, false, []string{"l12"}))
	}
	testenv.Must(t, w.applyAll(file))
	for _, late := range writes {
		if late.plane.ID == 2 && late.repeat() == nil && late.plane.Writer() {
			t.Error("the standby has taken the token")
		}
	}
}

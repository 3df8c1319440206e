package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv/history"
)

// mirrored is a state of a live table that the mirror has restored.
type mirrored struct {
	name string
	at   time.Time
}

// watchMirror holds the status of a table in the mirror to its promise: the time that it shows is
// restored from the mirror, and it catches up with the live history.
func (w *world) watchMirror(name string) *watch {
	h := w.live[name]
	since := time.Now()
	tried := time.Time{}
	look := func(p *admin.Protection) verdict {
		if err := readSince(p, since); err != nil {
			return verdict{lagging: err}
		}
		r := p.RecoverableOf(h.table, w.mirror())
		switch {
		case r == nil || r.Mirror == nil:
			return verdict{red: "cluster protection does not list the mirror"}
		case r.Mirror.Problem != "":
			return verdict{red: r.Mirror.Problem, fix: mirrorFix(p, h.table)}
		case r.Until.Equal(tried) || r.Until.Before(h.last.Earliest):
			return verdict{lagging: fmt.Errorf("it reaches only %s", stamp(r.Until))}
		}
		tried, w.mirrored = r.Until, mirrored{name, r.Until}
		if err := h.Check(w.restoreMirrored("is shown as restorable")); err != nil {
			return verdict{lagging: err}
		}
		return verdict{}
	}
	return &watch{promise: promiseMirror, name: "the mirror of " + name, look: look}
}

func mirrorFix(p *admin.Protection, table int32) string {
	for _, t := range p.Tables {
		for _, problem := range t.Problems {
			if t.TableID == table && strings.HasPrefix(problem.What, "its mirror") {
				return problem.Fix
			}
		}
	}
	return ""
}

// restoreMirrored checks w.mirrored. It returns the rows, and the claim that they are complete.
func (w *world) restoreMirrored(because string) (rows, history.Claim) {
	w.counts.Mirrors++
	name, at := w.mirrored.name, w.mirrored.at
	got, c, err := w.restore(w.mirror(), name, w.live[name].table, at)
	if err == nil {
		err = w.live[name].Check(got, c)
	}
	if err != nil {
		fail(promiseMirror, "%s %s from the mirror up to %s, but: %v", name, because, stamp(at), err)
	}
	return got, w.claim(never, c.Read)
}

// wantMirrorIntact follows a loss at the origin. The mirror compares both folders when it starts, and
// what it could restore before must stay.
func (w *world) wantMirrorIntact() {
	w.run(w.east, nil, "backup", "mirror", "start", w.folder(), w.mirror(), "--every", "1s")
	w.pause(2 * time.Second)
	w.restoreMirrored("was restorable before the origin's loss")
}

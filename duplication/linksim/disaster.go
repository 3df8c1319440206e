package linksim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/sim"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// A disaster makes the first cluster lose history. Its operator then applies the same links again.
type disaster struct {
	name string
	// prepare runs some seconds before the loss, and returns what causes it.
	prepare func(x *world, s *site) (strike func())
}

var disasters = []disaster{
	{"rebuild", func(x *world, s *site) func() { return func() { x.rebuild(s, nil) } }},
	{"restore an old backup", func(x *world, s *site) func() {
		backup := maps.Clone(s.had)
		return func() { x.rebuild(s, backup) }
	}},
	{"roll the disks back", func(x *world, s *site) func() {
		image, count := s.TakeImage(), s.table.Partitions
		return func() {
			s.RollBack(image)
			s.table.Partitions, s.down = count, true
			x.later(x.downtime(), func() {
				x.restarted = hlc.Of(s.All()[0].Wall())
				s.down = false
				s.Heal()
			})
		}
	}},
	{"drop and recreate", func(x *world, s *site) func() {
		return func() {
			s.Heal()
			x.replaceTable(s, s.createTable("recreated"), nil)
		}
	}},
	{"swap", func(x *world, s *site) func() {
		staging := s.createTable("staging")
		x.stage(s, staging)
		return func() {
			s.Heal()
			x.replaceTable(s, staging, nil)
		}
	}},
}

// downtime is longer than a node's hybrid clock can be ahead of another node's wall clock.
func (x *world) downtime() time.Duration { return x.Between(5*time.Second, 7*time.Second) }

// planDisaster schedules one of the disasters.
func (x *world) planDisaster() {
	d, s := disasters[x.Rand.IntN(len(disasters))], x.sites[0]
	x.res.Upset += fmt.Sprintf("%s (%s), ", d.name, x.direction)
	x.later(x.Between(time.Second, 3*time.Second), func() {
		x.when(x.anySplit, func() {
			strike := d.prepare(x, s)
			if x.profile != NoSplits && x.Chance(0.6) { // the disaster undoes it
				x.split(s, func() {})
			}
			x.later(x.Between(2*time.Second, 6*time.Second), func() {
				x.when(x.anyHeld, func() { x.strike(s, d.name, strike) })
			})
		})
	})
}

func (x *world) strike(s *site, name string, cause func()) {
	x.Trace.Printf("cluster %d: %s", s.id, name)
	x.struck = true
	s.faults.Stop()
	for _, w := range x.ways {
		w.upset = true
	}
	clear(s.had)
	cause()
}

func (x *world) anyHeld() string {
	if x.sites[0].splitting { // core/sim would continue it on the replaced cluster
		return x.anySplit()
	}
	if slices.ContainsFunc(x.ways, (*way).held) {
		return "a link that is paused or removed"
	}
	return ""
}

func (s *site) createTable(name string) *sim.Table {
	t := &sim.Table{Name: name, Partitions: s.table.Partitions}
	s.CreateTable(t)
	return t
}

// stage writes rows to a table until it is swapped in.
func (x *world) stage(s *site, t *sim.Table) {
	if s.table == t {
		return
	}
	x.After(100*time.Millisecond, func() { x.stage(s, t) })
	hashKey := fmt.Appendf(nil, "staged%d", x.number())
	m := mutation.Mutation{Op: mutation.OpPut, Key: keys.Encode(hashKey, nil), Value: hashKey}
	if g, proc := s.leaderFor(t, m.Key); g != nil {
		proc.Do(func() {
			g.Propose(&sim.Write{RouteKey: hashKey, Mutations: []mutation.Mutation{m}, Done: func(sim.WriteResult) {}})
		})
	}
}

// rebuild starts the cluster on empty disks. Its table gets the same id, and the rows of a backup.
func (x *world) rebuild(s *site, backup map[string]sim.Row) {
	s.End()
	s.unlinked = true
	x.later(x.downtime(), func() {
		x.boot(s, s.Options)
		x.attach(s)
		x.replaceTable(s, s.createTable(s.table.Name), backup)
	})
}

// replaceTable removes the cluster's links, restores a backup into another table, and links that.
func (x *world) replaceTable(s *site, t *sim.Table, backup map[string]sim.Row) {
	s.unlinked = true
	s.Described()
	x.when(func() string { return s.restore(t, backup) }, func() {
		s.table = t
		s.unlinked = false
		s.linkedAt = t.Partitions
		s.out.generation++
		clear(s.has)
		for _, w := range x.ways {
			if w.to == s || w.from == s && x.Chance(0.5) { // the other end may have removed the link too
				x.resync(w)
			}
		}
		x.described()
	})
}

// restore stores rows with their timetags, and takes those that are stored out of the map. It says
// what is left to do.
func (s *site) restore(t *sim.Table, rows map[string]sim.Row) string {
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		row := rows[key]
		m := mutation.Mutation{Op: mutation.OpPut, Key: []byte(key), Timetag: row.Timetag, ExpireTS: row.ExpireTS, Value: []byte(row.Data)}
		if g, proc := s.leaderFor(t, m.Key); g != nil {
			proc.Do(func() {
				g.Receive(&sim.Received{Batches: []mutation.Batch{{Mutations: []mutation.Mutation{m}}}, Done: func(r sim.ReceivedResult) {
					if r.Err == nil {
						delete(rows, key)
					}
				}})
			})
		}
	}
	if t.ID == 0 || len(rows) > 0 {
		return fmt.Sprintf("table %s and %d rows of its backup", t.Name, len(rows))
	}
	return ""
}

// diverged plays the operator of a link that has stopped.
func (x *world) diverged(w *way) {
	if !x.struck || w.to.plane.Writer() {
		x.Fail(CheckStream, "link %s asks for a decision without a reason", w)
	}
	if w.noticed == w.link().SyncID {
		return
	}
	w.noticed = w.link().SyncID
	x.later(x.Between(time.Second, 4*time.Second), func() {
		q := &admin.Resolve{Resolution: metaapi.ResolveKeep}
		if x.direction == links.OneWay || x.Chance(0.5) { // one way, kept rows would differ for good
			q.Resolution, w.to.mayLose = metaapi.ResolveDiscard, true
		}
		x.res.Upset += string(q.Resolution) + ", "
		x.Trace.Printf("link %s is resolved: %s", w, q.Resolution)
		x.change(w, func(t *linkrole.Table, link string) error { return t.Resolve(link, q) })
		w.noticed = w.link().SyncID
	})
}

// renew plays the control plane of a source that is told that it was rolled back.
func (x *world) renew(s *site, above uint32) {
	if !x.struck || s != x.sites[0] {
		x.Fail(CheckStream, "cluster %d is said to have been rolled back", s.id)
	}
	s.out.generation = max(s.out.generation, above+1)
	s.Described()
}

package linksim

import (
	"fmt"
	"maps"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/sim"
	"github.com/pegasuskv/pegasus/duplication/handover"
)

// runWitnessed is run for the profile Witnessed. Only the first cluster is ever lost.
func (x *world) runWitnessed() {
	x.open()
	if !x.await("tables", settleLimit, x.made) {
		return
	}
	x.quiet = true
	a, b := x.guardSites()
	if !x.await("tables that are linked", convergeLimit, x.linked) || !x.await("an enrolled witness", settleLimit, x.enrolled) {
		return
	}
	x.watch()
	x.watchRows()
	x.watchWriters()
	x.writeAll()
	if b.applied && !x.switchTo(a) {
		return
	}
	x.quiet = false
	if x.Run(x.Now()+x.planFaults(a, b)) != nil {
		return
	}
	x.quiet = true
	if !x.await("the end of all faults and jobs", convergeLimit, x.idle) {
		return
	}
	if b.link().HasFencedPeer() && !(x.checkLoss(a, b) && x.failBack(a, b) && x.switchTo(a)) {
		return
	}
	if x.await("a writer with a lease from the witness", settleLimit, x.enrolled) {
		x.settle()
	}
}

func (x *world) guardSites() (a, b *guard) {
	x.witness = &witness{party: x.newParty("witness")}
	x.witness.start()
	first, maxLoss := x.Rand.IntN(4)/3, x.Between(leaseLength+5*time.Second, 30*time.Second)
	for i, s := range x.sites {
		s.guard = &guard{party: x.newParty(fmt.Sprint(s.id)), site: s, applied: i == first, maxLoss: maxLoss}
		s.plane.Now = s.guard.now
	}
	a, b = x.sites[0].guard, x.sites[1].guard
	a.peer, b.peer = b, a
	x.link()
	for _, s := range x.sites {
		s.guard.elect()
		x.attach(s)
		x.After(x.Between(0, time.Second), s.guard.tick)
	}
	return a, b
}

// enrolled reports whether the witness would grant the writer's lease, and let the standby take over.
func (x *world) enrolled() (string, bool) {
	for _, s := range x.sites {
		g := s.guard
		why := g.leases.WhyUnconfirmable(g.terms(), g.now())
		if s.plane.Writer() {
			why = g.leases.WhyNoLease(g.terms(), g.now())
		} else if loss, unknown := g.leases.Loss(g.terms(), time.Time{}, g.now()); loss == 0 {
			why = unknown
		}
		if why != "" {
			return why, false
		}
	}
	return "", true
}

func (x *world) idle() (string, bool) { return x.missing, x.pending == 0 }

func (x *world) operateSite(at *guard, action string, spec handover.Spec) bool {
	spec.Site = (&handover.SiteSpec{Action: action, Links: []string{guarded}})
	if action == handover.KindFailback {
		spec.Site.Reverts = map[string]int64{guarded: at.link().FailoverID}
	}
	x.operate(at.site, handover.KindSite, spec, func() {})
	return x.await("a "+action, convergeLimit, x.idle)
}

func (x *world) switchTo(g *guard) bool {
	x.res.Switched = true
	return x.operateSite(g, handover.KindSwitchover, handover.Spec{To: g.name})
}

func (x *world) failBack(a, b *guard) bool {
	a.site.mayLose = true
	ok := x.operateSite(b, handover.KindFailback, handover.Spec{})
	x.lost = nil
	x.res.Back = true
	a.site.mayLose = false
	return ok
}

// checkLoss is the checker "loss": it holds an automatic failover to the witness's bound.
func (x *world) checkLoss(lost, survivor *guard) bool {
	if survivor.claim == nil {
		return true
	}
	recovery := survivor.claim.Links[0].RecoveryPoint
	stated := time.Duration(survivor.lossMS) * time.Millisecond
	// The bound is for clocks whose rates NTP keeps. These drift far more, in the lease and before it.
	slack := time.Duration(2 * rateError * float64(stated))
	if actual := lost.lastWrite.Time().Sub(recovery); actual > stated+slack || stated > survivor.maxLoss+time.Millisecond {
		x.Fail(CheckLoss, "the writes of %s were lost; the witness has stated %s, and max_loss is %s", actual, stated, survivor.maxLoss)
	}
	var rows map[string]sim.Row
	if !x.await("the survivor's rows", settleLimit, func() (_ string, ok bool) {
		var err error
		rows, err = survivor.site.Rows(survivor.site.table)
		return fmt.Sprint(err), err == nil
	}) {
		return false
	}
	acknowledged := x.model.rows[lost.site.id]
	maps.DeleteFunc(acknowledged, func(_ string, v mutation.Value) bool { return v.Timetag.Timestamp() > hlc.Of(recovery) })
	x.checkAcknowledged(CheckLoss, lost.site, survivor.site, rows)
	return x.Err() == nil
}

// planFaults schedules the faults of a run, and returns for how long it goes on. One in four runs
// loses a single party, and must keep a writer.
func (x *world) planFaults(a, b *guard) time.Duration {
	w, f := x.witness, &siteFaults{x}
	if x.Chance(0.25) {
		return f.loseOne(a, b)
	}
	const busy = 25 * time.Second
	long := func() time.Duration { return x.Between(leaseLength, busy) }
	turn := x.Between(2*time.Second, 12*time.Second) // the time around which things happen
	near := func(after time.Duration) time.Duration {
		return max(0, turn+after+x.Between(-2*time.Second, 2*time.Second))
	}
	switch x.Rand.IntN(5) {
	case 0: // the writer lives on the witness's leases, and an operator does not wait
		f.cut(0, busy, a.party, b.party)
		x.later(turn, func() { f.force(b) })
		f.cut(near(0), long(), a.party, w.party)
		f.restartWitness(near(0), x.Chance(0.3))
	case 1: // the writer returns to a witness that knows nothing of its failover
		f.cut(0, 2*busy, a.party, b.party)
		f.cut(0, near(2*leaseLength), a.party, w.party)
		f.cut(near(2*leaseLength), long(), b.party, w.party)
		f.restartWitness(near(2*leaseLength), x.Chance(0.6))
	case 2: // reports from before a failover arrive after it
		f.cut(0, 2*busy, a.party, b.party)
		f.delay(0, x.Between(time.Second, 2*leaseLength), b.party, w.party)
		x.later(near(0), func() { f.force(b) })
	case 3: // the witness restarts between its last grant and a failover
		if x.Chance(0.4) {
			f.cut(0, 2*busy, a.party, b.party)
			x.later(time.Second, func() { f.restartAtFence(a, b) })
		}
	case 4: // the writer returns to a witness that was restored from before its failover
		back := near(2 * leaseLength)
		f.cut(0, 2*busy, a.party, b.party)
		f.cut(0, back, a.party, w.party)
		f.cut(back, long(), b.party, w.party)
		f.restoreWitness(0, back)
	}
	for range x.Rand.IntN(6) {
		f.any(a, b, x.Between(0, busy/2), x.Between(0, busy/2))
	}
	return busy
}

// siteFaults schedules faults. Each takes the time at which it begins, and its length.
type siteFaults struct{ x *world }

func (f *siteFaults) during(name string, at, length time.Duration, begin, end func()) {
	x := f.x
	x.res.Upset += name + ", "
	x.later(at, func() {
		x.Trace.Printf("for %s: %s", length, name)
		begin()
		x.later(length, end)
	})
}

// cut partitions two parties, in one direction or in both.
func (f *siteFaults) cut(at, length time.Duration, p, q *party) {
	for i, way := range [][2]*party{{p, q}, {q, p}} {
		if i == 0 || f.x.Chance(0.6) {
			f.drop(at, length, way[0], way[1])
		}
	}
}

func (f *siteFaults) drop(at, length time.Duration, from, to *party) {
	f.during("drop "+from.name+" to "+to.name, at, length, func() { to.deaf[from]++ }, func() { to.deaf[from]-- })
}

func (f *siteFaults) delay(at, length time.Duration, from, to *party) {
	f.during("delay "+from.name+" to "+to.name, at, length, func() { to.late[from]++ }, func() { to.late[from]-- })
}

// restartWitness may lose its disk too. The operator then applies the links at each cluster.
func (f *siteFaults) restartWitness(at time.Duration, wipe bool) {
	x, w := f.x, f.x.witness
	f.during(fmt.Sprint("restart the witness, empty: ", wipe), at, x.Between(0, time.Second), func() { w.down++ }, func() {
		w.down--
		if wipe {
			w.disk = nil
		}
		w.start()
		for _, s := range x.sites {
			x.later(x.Between(0, 3*time.Second), s.guard.enrol)
		}
	})
}

// restoreWitness copies the witness's disk, and starts it on that copy after a while.
func (f *siteFaults) restoreWitness(at, age time.Duration) {
	var disk []byte
	var id string
	w := f.x.witness
	f.during("keep a copy of the witness, and restore it", at, age, func() { disk, id = w.disk, w.id }, func() {
		if w.id == id { // the clusters believe no witness that was replaced since
			w.disk = disk
			w.start()
		}
	})
}

// restartAtFence forces a failover, and keeps it from the witness until the leases that the standby knows
// of have ended. Then it restarts the witness, which the writer does not reach again.
func (f *siteFaults) restartAtFence(writer, standby *guard) {
	if x := f.x; standby.link().HasFencedPeer() {
		f.drop(0, leaseLength, standby.party, x.witness.party)
		f.drop(leaseLength, leaseLength, writer.party, x.witness.party)
		f.restartWitness(leaseLength, false)
	} else if !x.quiet {
		f.force(standby) // again if a lost answer has failed the job
		x.After(5*time.Millisecond, func() { f.restartAtFence(writer, standby) })
	}
}

// force is an operator's failover, although the writer may be up.
func (f *siteFaults) force(g *guard) {
	if !f.x.quiet && !g.failing && !g.link().HasFencedPeer() {
		g.failOver(handover.Spec{Force: true, Now: true}, false)
	}
}

func (f *siteFaults) stopControl(at, length time.Duration, g *guard) {
	f.during("stop the control plane of "+g.name, at, length, func() { g.down++ }, func() { g.down--; g.elect() })
}

func (f *siteFaults) stopNodes(at, length time.Duration, g *guard) {
	n := g.site.All()[0]
	f.during("stop the nodes of "+g.name, at, length, n.Crash, n.Start)
}

func (f *siteFaults) any(a, b *guard, at, length time.Duration) {
	x := f.x
	parties := []*party{a.party, b.party, x.witness.party}
	x.Rand.Shuffle(len(parties), func(i, j int) { parties[i], parties[j] = parties[j], parties[i] })
	p, q := parties[0], parties[1]
	switch x.Rand.IntN(10) {
	case 0:
		f.cut(at, length, p, q)
	case 1:
		f.delay(at, length, p, q)
	case 2:
		f.during("pause "+p.name, at, length, func() { p.paused++ }, func() { p.paused-- })
	case 3:
		f.restartWitness(at, x.Chance(0.5))
	case 4:
		f.stopControl(at, length/2, x.sites[x.Rand.IntN(2)].guard)
	case 5:
		f.stopNodes(at, length, a)
	case 6: // the standby falls behind, perhaps by more than max_loss
		publish := func(paused string) func() { return func() { a.site.out.paused = paused; a.site.Described() } }
		f.during("stop publishing", at/4, 3*length, publish("Kafka is away"), publish(""))
	case 7:
		f.restoreWitness(at, length)
	default:
		f.cut(at, length+leaseLength, a.party, b.party)
		f.cut(at, length+leaseLength, a.party, x.witness.party)
	}
}

// loseOne loses the writer, the standby or the witness. Only the first may interrupt writes, and only
// until the failover.
func (f *siteFaults) loseOne(a, b *guard) time.Duration {
	x := f.x
	const at, length = 2 * time.Second, 5 * leaseLength
	writer, from := a, time.Duration(0)
	switch x.Rand.IntN(4) {
	case 0:
		f.stopControl(at, length, b)
	case 1:
		f.during("stop the witness", at, length, func() { x.witness.down++ }, func() { x.witness.down--; x.witness.start() })
	case 2:
		f.stopControl(at, length, a)
		fallthrough
	default:
		f.stopNodes(at, length, a)
		writer, from = b, length-time.Second
		a.maxLoss, b.maxLoss = time.Minute, time.Minute
		b.enrol()
	}
	for t := from; t < length; t += 100 * time.Millisecond {
		x.After(at+t, func() {
			if !writer.mayWrite() {
				x.Fail(sim.CheckServing, "cluster %d does not accept writes, after the loss of only one party", writer.site.id)
			}
		})
	}
	return at + length
}

package linksim

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/sim"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/writelease"
)

// The profile Witnessed runs package writelease and the automatic failover job. Each control plane
// and the witness has a clock of its own, and their messages are dropped and delayed in each direction.

const (
	leaseLength = 5 * time.Second
	// rateError bounds the rate of each clock, so that two differ by less than the margin of a lease.
	rateError = 0.04
	// askTimeout is how long a control plane waits for an answer.
	askTimeout = 2 * time.Second
)

// party is a control plane or the witness.
type party struct {
	x      *world
	name   string
	rate   float64
	offset time.Duration
	// Counts of the faults that are in effect. A paused party gets its messages afterwards.
	down, paused int
	deaf         map[*party]int // drops what that one sends
	late         map[*party]int // gets it late
}

func (x *world) newParty(name string) *party {
	rate := 1 + rateError*[]float64{-1, 1, 2*x.Rand.Float64() - 1}[x.Rand.IntN(3)]
	return &party{x: x, name: name, rate: rate, offset: x.Between(0, time.Hour), deaf: map[*party]int{}, late: map[*party]int{}}
}

func (p *party) now() time.Time {
	return time.Unix(1e9, 0).Add(p.offset + time.Duration(float64(p.x.Now())*p.rate))
}

// worldTime returns when the party's clock shows t.
func (p *party) worldTime(t time.Time) time.Duration {
	return p.x.Now() + time.Duration(float64(t.Sub(p.now()))/p.rate)
}

// send runs arrive at another party, unless the message is lost.
func (p *party) send(to *party, arrive func()) {
	delay := p.x.Between(time.Millisecond, 40*time.Millisecond)
	if to.deaf[p] > 0 {
		return
	} else if to.late[p] > 0 {
		delay = p.x.Between(0, 3*leaseLength)
	}
	var deliver func()
	deliver = func() {
		if to.paused > 0 {
			p.x.After(p.x.Between(0, 200*time.Millisecond), deliver)
		} else if to.down == 0 {
			arrive()
		}
	}
	p.x.After(delay, deliver)
}

// witness is the process at the third site.
type witness struct {
	*party
	disk    []byte
	id      string
	arbiter *writelease.Arbiter
}

// start starts the witness on its disk.
func (w *witness) start() {
	ledger := &writelease.Ledger{ID: fmt.Sprint("witness ", w.x.number())}
	if w.disk != nil {
		if err := json.Unmarshal(w.disk, ledger); err != nil {
			panic(err)
		}
	}
	w.id = ledger.ID
	w.arbiter, _ = writelease.NewArbiter(ledger, func(l *writelease.Ledger) (err error) {
		w.disk, err = json.Marshal(l)
		return err
	}, w.now())
	w.arbiter.Decided = func(d writelease.Decision) { w.x.Trace.Printf("witness: %s: %s", d.Kind, d.What) }
}

// guard models the part of a control plane that keeps a link's write leases.
type guard struct {
	*party
	site    *site
	peer    *guard
	applied bool // it is the writer as the link was applied
	maxLoss time.Duration

	leases    *writelease.Site // of the current leader
	nodesEnd  time.Duration    // until when the nodes may accept writes; it outlives a leader
	downSince time.Duration    // 0 while its partitions serve
	failing   bool             // a failover job is running

	lastWrite hlc.Timestamp // its node's clock at the last acknowledgement
	claim     *admin.Fence  // of its automatic failover
	lossMS    int64
}

// guarded is the name of the link.
const guarded = "1-2"

func (g *guard) link() *linkrole.Link { return g.site.plane.Named(guarded) }

func (g *guard) mayWrite() bool {
	return g.site.plane.Writer() && (!g.link().NeedsLease() || g.x.Now() < g.nodesEnd)
}

// acknowledges is a node's check of its lease after a write.
func (g *guard) acknowledges(p *sim.Process) bool {
	if g.mayWrite() {
		g.lastWrite = hlc.Of(p.Node().Wall())
	}
	return g.mayWrite()
}

func (g *guard) reachedFrom(o *guard) bool {
	return g.down+g.paused+g.deaf[o.party]+o.deaf[g.party] == 0
}

func (g *guard) terms() writelease.Link { return g.site.plane.Terms(g.link()) }

// configure completes the cluster's part of the link.
func (g *guard) configure(k *admin.LinkPart) {
	k.RoleMS, k.Witness = leaseLength.Milliseconds(), &admin.LinkWitness{ID: g.x.witness.id, MaxLossMS: g.maxLoss.Milliseconds()}
	if !g.applied {
		k.ReadOnly = "it is a standby"
	}
}

func (g *guard) enrol() { g.x.apply(g.site) }

func (g *guard) elect() {
	g.site.plane.Elect()
	g.leases = &g.site.plane.Session(guarded).Leases
}

// tick is what the leader does every second.
func (g *guard) tick() {
	g.x.After(g.worldTime(g.now().Add(writelease.Every))-g.x.Now(), g.tick)
	if g.down+g.paused > 0 {
		return
	}
	if _, serves := g.site.Serving(g.site.table); serves {
		g.downSince = 0
	} else if g.downSince == 0 {
		g.downSince = g.x.Now()
	}
	g.askPeer()
	g.askWitness(g.report(), func(admin.WitnessAnswer) {})
	if k := g.link(); g.x.quiet || g.failing || !k.MayFailOverAutomatically() || k.IsDraining() || g.terms().TermsDiffer {
		return
	}
	if why := g.leases.WhyPeerIsLost(g.terms(), g.now()); why != "" {
		g.failOver(handover.Spec{Why: why}, true)
	}
}

func (g *guard) failOver(spec handover.Spec, automatic bool) {
	spec.Site = &handover.SiteSpec{Action: handover.KindFailover, Links: []string{guarded}, Automatic: automatic}
	ended := func() { g.failing = false }
	g.failing = true
	g.x.pending++
	(&runner{x: g.x, at: g.site, kind: handover.KindSite, spec: spec, done: ended, failed: ended}).start()
}

// answered returns the function that delivers an answer to the leader that asks now, if it is in time.
func (g *guard) answered() func(from *party, take func(asked time.Time)) {
	asked, leases := g.now(), g.leases
	return func(from *party, take func(time.Time)) {
		from.send(g.party, func() {
			if g.leases == leases && g.now().Sub(asked) <= askTimeout {
				take(asked)
				if held := leases.LeaseEnd(); !held.IsZero() {
					g.nodesEnd = max(g.nodesEnd, g.worldTime(held))
				}
			}
		})
	}
}

func (g *guard) askPeer() {
	answer, peer := g.answered(), g.peer
	g.send(peer.party, func() {
		word := peer.site.plane.Answer(guarded)
		answer(peer.party, func(asked time.Time) {
			g.x.store(g.site, func() { g.site.plane.Hear(guarded, word, asked) })
		})
	})
}

func (g *guard) report() admin.WitnessReport {
	down := ""
	if g.downSince != 0 && g.x.Now()-g.downSince >= leaseLength {
		down = "a partition has no leader"
	}
	return g.leases.Report(g.terms(), down, g.site.All()[0].Wall())
}

func (g *guard) askWitness(r admin.WitnessReport, then func(admin.WitnessAnswer)) {
	answer, w := g.answered(), g.x.witness
	q := &admin.WitnessQuery{Witness: g.link().Witness.ID, From: admin.WitnessCluster{Name: g.name, ID: g.site.id}, Links: []admin.WitnessReport{r}}
	g.send(w.party, func() {
		if a, err := w.arbiter.Answer(q, w.now()); err == nil {
			answer(w.party, func(asked time.Time) {
				g.leases.FromWitness(g.terms(), &r, asked, g.now(), a.Links[0])
				then(a)
			})
		}
	})
}

// Fence implements handover.Fencer.
func (c cluster) Fence(ctx context.Context, q admin.Fence) (admin.Fenced, error) {
	g := c.site.guard
	leases, refused := g.leases, func(why string) (admin.Fenced, error) {
		return admin.Fenced{}, &admin.RefusedError{Status: http.StatusConflict, Message: why}
	}
	if c.Plane.Table().MayFence(guarded, false) != nil || c.x.quiet {
		return refused("this cluster may not fail over, or the faults are over")
	}
	var answer *admin.WitnessAnswer
	if q.Automatic {
		if leases.WhyPeerIsLost(g.terms(), g.now()) == "" {
			return refused("the writer is heard again")
		}
		claim := leases.Claim(g.terms(), q.Links[0].RecoveryPoint, g.now())
		defer leases.EndClaim()
		r := g.report()
		r.Claim = claim
		g.askWitness(r, func(a admin.WitnessAnswer) { answer = &a })
		for began := c.x.Now(); answer == nil && c.x.Now()-began < askTimeout; {
			if err := c.job.Sleep(ctx, 20*time.Millisecond); err != nil {
				return admin.Fenced{}, err
			}
		}
		if answer == nil || answer.Refused != "" {
			return refused("the witness does not agree")
		}
	}
	err := c.Call(ctx, func() error {
		if g.leases != leases || c.x.quiet {
			return errNoAnswer
		}
		if err := c.Plane.Run(func(t *linkrole.Table) error { return t.Fence(guarded, "the writer is lost", false) }); err != nil {
			return err
		}
		c.x.lost, c.x.res.Lost = g.peer.site, true
		if answer != nil {
			g.claim, g.lossMS = &q, answer.LossMS
		}
		return nil
	})
	return admin.Fenced{LossMS: g.lossMS}, err
}

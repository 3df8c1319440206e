package main

import (
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv/twosites"
)

// thirdSite adds a second standby or a read-only copy to a pair with a witness, and loses the writer. At no
// time may two of the three accept writes. After the failback, green statuses must mean equal tables.
func (w *world) thirdSite() {
	const east, west, north = 0, 1, twosites.Third
	keys, standby := "direction: one-way", w.chance(0.6)
	if standby {
		keys = "direction: standby, fence: strict, fence_timeout: " + leaseLength.String()
	}
	w.say("the third site has %s", keys)
	w.withWitness(twosites.Options{ToThird: keys}, func(x *witnessed) {
		x.awaitEqual()
		if standby && x.chance(0.5) { // west must then claim its token from north
			x.switchOver(east, north)
			x.switchOver(north, east)
			must(x.sites.AwaitReady(x.ctx, west))
		}
		x.probing(east, func(p *twosites.Probes) {
			x.awaitWrite(p, east, time.Now(), "nothing")
			frozen := x.chance(0.5)
			x.say("east is lost; frozen: %t", frozen)
			if frozen {
				x.node(east).Pause()
			} else {
				x.node(east).Kill()
			}
			x.awaitWrite(p, west, time.Now(), "the writer")
			x.advised(north, "site", "failover", "--peer", twosites.Name(east), "--yes") // it must promote nobody
			if frozen {
				x.node(east).Resume()
			} else {
				must(x.node(east).Start())
			}
			x.advised(west, "site", "failback", "--peer", twosites.Name(east), "--yes")
			x.awaitWrite(p, west, time.Now(), "nothing")
		})
		x.awaitEqual()
		x.switchOver(west, east)
		x.counts.Failovers++
	})
}

// advised repeats a command of the runbook until it succeeds.
func (x *witnessed) advised(site int, args ...string) {
	x.say("at %s: pegasus %s", twosites.Name(site), strings.Join(args, " "))
	if err := x.sites.Await(x.ctx, func() error { return x.sites.Run(x.ctx, site, nil, args...) }); err != nil {
		fail(promiseCure, "with a third site: %v", err)
	}
}

func (x *witnessed) switchOver(from, to int) {
	x.probing(from, func(p *twosites.Probes) {
		x.advised(from, "site", "switch", "--peer", twosites.Name(to), "--to", twosites.Name(to))
		x.awaitWrite(p, to, time.Now(), "nothing")
	})
}

// awaitEqual waits until all links are green, and then compares the three copies. Nothing repairs them.
func (x *witnessed) awaitEqual() {
	for site := range twosites.Third + 1 {
		x.advised(site, "link", "status")
	}
	for from := range twosites.Names {
		x.advised(twosites.Third, "link", "verify", twosites.ThirdLink(0, from))
	}
}

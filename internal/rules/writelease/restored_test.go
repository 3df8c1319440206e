package writelease

import (
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// world is the whole state of a trio, as a comparable value. Either cluster may be the writer.
type world struct {
	now, start time.Time
	sites      [2]cluster
	disk, copy image
	present    [2]clusterStatus
}

// image is a witness's directory.
type image struct {
	starts int64
	record Record
}

const linkKey = "a/1/b/2/l"

func firstWorld(t *testing.T) world {
	x := newTrio(t)
	disk := image{x.ledger.Starts, *x.ledger.Links[linkKey]}
	return world{x.now, x.arbiter.start, [2]cluster{*x.writer, *x.standby}, disk, disk, *x.arbiter.statuses[linkKey]}
}

// tamper plants a fault by changing a verdict, or the cluster that has just got it.
type tamper func(c *cluster, v *admin.WitnessVerdict, now time.Time)

func (w *world) report(i int, fault tamper) {
	a := &Arbiter{
		ledger: &Ledger{Starts: w.disk.starts, Links: map[string]*Record{linkKey: &w.disk.record}}, store: func(*Ledger) error { return nil },
		start: w.start, statuses: map[string]*[2]clusterStatus{}, Decided: func(Decision) {},
	}
	if w.present != [2]clusterStatus{} {
		a.statuses[linkKey] = &w.present
	}
	c := &w.sites[i]
	r := c.Report(c.link, "", w.now)
	answer, err := a.Answer(&admin.WitnessQuery{From: c.self, Links: []admin.WitnessReport{r}}, w.now)
	if w.present = *a.statuses[linkKey]; err != nil {
		panic(err)
	}
	if fault != nil {
		fault(c, &answer.Links[0], w.now)
	}
	c.FromWitness(c.link, &r, w.now, w.now, answer.Links[0])
}

// restore starts the witness on the copy, which may be current.
func (w *world) restore() {
	w.disk, w.present, w.start = w.copy, [2]clusterStatus{}, later(w.now, w.start.Add(time.Microsecond))
	w.disk.starts++
}

func (w *world) exchangeLeases() {
	for i := range w.sites {
		if c, peer := &w.sites[i], &w.sites[1-i]; peer.Grant(peer.link, w.now) {
			c.FromPeer(c.link, w.now, lease, peer.link.ActiveSource)
		}
	}
}

// operate is the operator's next command: a failover at the standby, or else the failback.
func (w *world) operate() {
	for i := range w.sites {
		if k, peer := &w.sites[i].link, &w.sites[1-i].link; k.Fencing && k.ActiveSource {
			k.Fencing, peer.ActiveSource = false, false
			return
		} else if !k.ActiveSource && !k.Fencing {
			k.Fencing, k.Failover = true, max(k.Failover, peer.Failover)+1
			return
		}
	}
}

// writers opens a cluster as soon as its failover may, and counts those that accept writes.
func (w *world) writers() (n int) {
	for i := range w.sites {
		c := &w.sites[i]
		if left, _ := c.PeerLeaseLeft(c.link, w.now); c.link.Fencing && left == 0 && !c.link.ActiveSource {
			c.link.ActiveSource = true
			c.TookOver()
		}
		if c.link.ActiveSource && (c.link.Fencing || w.now.Before(c.LeaseEnd())) {
			n++
		}
	}
	return n
}

// explore takes all steps in all orders, and returns a shortest way to two writers, or "". A party
// that takes no step is down or cut off.
func explore(t *testing.T, first world, depth int, fault tamper) string {
	steps := map[string]func(*world){
		"a reports":   func(w *world) { w.report(0, fault) },
		"b reports":   func(w *world) { w.report(1, fault) },
		"time passes": func(w *world) { w.now = w.now.Add(lease * 6 / 10) },
		"copy":        func(w *world) { w.copy = w.disk },
		"restore":     (*world).restore, "leases": (*world).exchangeLeases, "command": (*world).operate,
	}
	ways, level := map[world]string{first: ""}, []world{first}
	for range depth {
		var next []world
		for _, from := range level {
			for name, step := range steps {
				w := from
				if step(&w); w.writers() > 1 {
					return ways[from] + name
				} else if _, seen := ways[w]; !seen {
					ways[w], next = ways[from]+name+", ", append(next, w)
				}
			}
		}
		level = next
	}
	t.Logf("%d states", len(ways))
	return ""
}

var exploredSteps = testenv.Soak(7, 9)

func TestRestoredWitnessMakesNoSecondWriter(t *testing.T) {
	// In the second world the roles have changed, and the copy still has the fence of that failover.
	swapped := firstWorld(t)
	swapped.operate()
	swapped.now = swapped.now.Add(2 * lease)
	swapped.report(1, nil)
	if swapped.copy = swapped.disk; swapped.writers() != 1 {
		t.Fatal("the failover has not ended")
	}
	swapped.operate()
	swapped.report(1, nil)
	for _, first := range []world{firstWorld(t), swapped} {
		if way := explore(t, first, exploredSteps, nil); way != "" {
			t.Errorf("two writers after: %s", way)
		}
	}
}

// confirmEarly is what a standby of release 0.3.0 does.
func confirmEarly(c *cluster, v *admin.WitnessVerdict, now time.Time) {
	if v.Fenced == c.link.Peer.ID {
		c.confirmedFailover, c.peerLeaseEnd = c.link.Failover, later(c.peerLeaseEnd, now.Add(millis(v.PeerLeaseMS)-lease/driftDivisor))
	}
}

func TestRestoredWitnessIsSafeWithAnOlderStandby(t *testing.T) {
	first := firstWorld(t)
	first.sites[0].link.OldPeer, first.sites[1].link.OldPeer = true, true
	if way := explore(t, first, exploredSteps, confirmEarly); way != "" {
		t.Errorf("two writers after: %s", way)
	}
}

func TestExplorationFindsPlantedFaults(t *testing.T) {
	for name, fault := range map[string]tamper{
		"the writer believes a ledger that is as new as any it has seen": func(c *cluster, v *admin.WitnessVerdict, _ time.Time) {
			if v.Round >= c.verdict.Round && v.Failover >= c.verdict.Failover {
				v.LeaseMS = max(v.LeaseMS, v.RenewMS)
			}
		},
		"the standby believes a verdict from before the leases ended": confirmEarly,
	} {
		way := explore(t, firstWorld(t), exploredSteps, fault)
		if t.Logf("%s: %s", name, way); !strings.Contains(way, "restore") {
			t.Fail()
		}
	}
}

func TestRestartedWitnessOnlyRenewsUntilItHearsTheStandby(t *testing.T) {
	x := newTrio(t)
	late := x.standby.Report(x.standby.link, "", x.now)
	x.restart()
	x.wantWriter(true)
	x.run(11)
	x.ledger.Starts = 0 // a copy from before the late report
	x.restart()
	_, err := x.send(x.standby, late)
	testenv.Must(t, err)
	x.wantWriter(false)
	if why := x.writer.WhyNoLease(x.writer.link, x.now); !strings.Contains(why, "not heard from cluster b") {
		t.Errorf("the reason is %q", why)
	}
	x.run(2, x.standby)
	x.wantWriter(true)
}

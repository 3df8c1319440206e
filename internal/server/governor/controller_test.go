package governor

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// node simulates foreground work whose latency depends on the speed of background work.
type node struct {
	*controller
	random    *rand.Rand
	source    Source
	perWindow int
	latency   time.Duration
	harmless  float64 // above this speed, background work delays operations
	cpu       float64
	working   bool
	pending   []float64 // speeds whose harm is still to come

	// Stalls that background work does not cause begin at random times.
	stallEvery, stallFor, stallLeft time.Duration
}

func newNode(s Source) *node {
	return &node{
		controller: newController(), random: rand.New(rand.NewPCG(1, 2)),
		source: s, perWindow: 200, latency: 2 * time.Millisecond, harmless: math.Inf(1),
	}
}

// run returns all latencies, and the mean speed.
func (n *node) run(d time.Duration) (all *histogram, meanSpeed float64) {
	all = new(histogram)
	for range d / Window {
		r := reading{elapsed: Window, cpu: n.cpu, limited: n.working}
		n.pending = append(n.pending, n.speed)
		felt := n.pending[0]
		n.pending = n.pending[1:]
		if n.stallEvery > 0 && n.random.Int64N(int64(n.stallEvery/Window)) == 0 {
			n.stallLeft = n.stallFor
		}
		for range n.perWindow {
			took := time.Duration(float64(n.latency) * (1 + n.random.ExpFloat64()/4))
			if n.working && n.random.Float64() < (felt-n.harmless)/10 {
				took *= 10
			}
			took += n.stallLeft
			n.stallLeft = max(n.stallLeft-Window/time.Duration(n.perWindow), 0)
			r.latency[n.source][bucketOf(took)]++
			all[bucketOf(took)]++
		}
		meanSpeed += n.step(&r) / float64(d/Window)
	}
	return all, meanSpeed
}

func (n *node) expect(t *testing.T, when string, speed float64) {
	t.Helper()
	if n.speed != speed {
		t.Fatalf("%s: speed %v, want %v", when, n.speed, speed)
	}
}

// busy returns a node that has a baseline, and background work at the ceiling.
func busy(t *testing.T, s Source) *node {
	t.Helper()
	n := newNode(s)
	n.run(time.Minute)
	n.expect(t, "before any background work", Floor)
	n.working = true
	n.run(35 * time.Second)
	n.expect(t, "with harmless work", Ceiling)
	return n
}

func TestIdleNodeIsUnlimited(t *testing.T) {
	c := newController()
	for i := range 600 {
		r := reading{elapsed: Window, cpu: 1}
		if i%10 == 0 { // a health check
			r.latency[Reads][bucketOf(time.Second)]++
		}
		if i%3 == 0 { // a job's progress
			r.latency[LogSyncs][bucketOf(time.Second)]++
		}
		if i%50 == 0 { // a step of a load, in each partition
			r.latency[LogSyncs][bucketOf(time.Second)] += 1024
		}
		if speed := c.step(&r); !math.IsInf(speed, 1) {
			t.Fatalf("window %d: speed %v", i, speed)
		}
	}
}

func TestClientsComeAndGo(t *testing.T) {
	n := newNode(Writes)
	n.working = true
	n.run(time.Second / 2)
	n.expect(t, "after clients arrived", Floor)
	n.perWindow = 0
	n.run(2 * time.Second)
	n.expect(t, "in a stall", Floor)
	n.run(3 * time.Second)
	n.expect(t, "after clients left", math.Inf(1))
}

func TestBacksOffQuickly(t *testing.T) {
	for s := range sources {
		n := busy(t, s)
		n.harmless = -10
		n.run(time.Second / 2)
		n.expect(t, "after latency rose", Floor)
	}
}

func TestBacksOffWithoutFreeCPU(t *testing.T) {
	n := busy(t, Reads)
	n.cpu = 0.95
	n.run(time.Second / 2)
	n.expect(t, "on a saturated node", Floor)
	n.cpu = 0
	n.run(5 * time.Second)
	n.expect(t, "after the peak", Ceiling)
}

func TestNextJobStartsAtTheFloor(t *testing.T) {
	n := busy(t, Writes)
	n.working = false
	n.run(3 * time.Second)
	n.expect(t, "after the work ended", Floor)
}

// The threshold must not creep up during a long backup (V3).
//
//suite:norace
func TestKeepsP99ForHours(t *testing.T) {
	n := newNode(Writes)
	before, _ := n.run(time.Minute)
	n.working, n.harmless = true, 1
	for hour := range 3 {
		during, speed := n.run(time.Hour)
		if got, base := during.quantile(0.99), before.quantile(0.99); got > base*3/2 || speed < 0.7 {
			t.Errorf("hour %d: p99 %s after %s, at a mean speed of %.2f", hour, got, base, speed)
		}
	}
}

func TestKeepsP99IfHarmShowsLate(t *testing.T) {
	n := newNode(Writes)
	before, _ := n.run(time.Minute)
	n.working, n.harmless, n.pending = true, 1, make([]float64, 2*time.Second/Window)
	during, speed := n.run(5 * time.Minute)
	if got, base := during.quantile(0.99), before.quantile(0.99); got > base*2 || speed < 0.5 {
		t.Errorf("p99 %s after %s, at a mean speed of %.2f", got, base, speed)
	}
}

func TestHarmlessWorkResumesAfterLearning(t *testing.T) {
	if _, speed := busy(t, Writes).run(10 * time.Minute); speed < 0.9*Ceiling {
		t.Errorf("mean speed %.2f", speed)
	}
}

func TestRecoversFromLatencyThatItDidNotCause(t *testing.T) {
	n := busy(t, Writes)
	n.latency *= 5
	n.run(time.Second)
	n.expect(t, "after latency rose", Floor)
	n.run(time.Minute)
	n.expect(t, "with a new baseline", Ceiling)
}

// Without the estimate of noise, the first three cases stay below a speed of 0.3 (V4).
//
//suite:norace
func TestStallsThatItDidNotCauseStarveNoJob(t *testing.T) {
	testenv.Slow(t)
	const ms = time.Millisecond
	for _, c := range []struct{ every, lasts time.Duration }{
		{time.Second, 100 * ms}, {3 * time.Second, 30 * ms}, {3 * time.Second, 300 * ms}, {10 * time.Second, 10 * ms},
	} {
		n := newNode(Writes)
		n.perWindow, n.working, n.stallEvery, n.stallFor = 50, true, c.every, c.lasts
		n.run(time.Second)    // ends the unlimited speed of an idle node
		for hour := range 5 { // a backup of 1 TB at speed 1
			if _, speed := n.run(time.Hour); speed < 0.7 {
				t.Errorf("stalls of %s every %s: mean speed %.2f in hour %d", c.lasts, c.every, speed, hour)
			}
		}
	}
}

func TestNoiseHidesNoHarm(t *testing.T) {
	n := newNode(Writes)
	n.stallEvery, n.stallFor = 3*time.Second, 10*time.Millisecond
	before, _ := n.run(5 * time.Minute)
	n.working, n.harmless = true, 0.5
	during, speed := n.run(20 * time.Minute)
	if got, base := during.quantile(0.99), before.quantile(0.99); got > base*2 {
		t.Errorf("p99 %s after %s, at a mean speed of %.2f", got, base, speed)
	}
}

func TestForgetsAHighBaseline(t *testing.T) {
	n := busy(t, Writes)
	n.latency /= 20 // delays of ten times this are below the old threshold
	n.harmless = 1
	n.run(20 * time.Minute)
	if _, speed := n.run(time.Minute); speed > 1.5 {
		t.Errorf("mean speed %.2f", speed)
	}
}

func TestBuckets(t *testing.T) {
	for d := 20 * time.Microsecond; d < time.Minute; d += d / 7 {
		if got := middleOf(bucketOf(d)); (got - d).Abs() > d/10 {
			t.Errorf("%s counts as %s", d, got)
		}
	}
	if bucketOf(-1) != 0 || bucketOf(math.MaxInt64) != buckets-1 {
		t.Error("extreme latencies are not in the outer buckets")
	}
}

func TestStarvedCountsOnlyWorkThatWaitsAtTheFloor(t *testing.T) {
	c := newController()
	run := func(cpu float64, limited bool) time.Duration {
		before := c.starved
		for range time.Minute / Window {
			r := &reading{elapsed: Window, cpu: cpu, limited: limited}
			r.latency[Writes][bucketOf(time.Millisecond)] = 100
			c.step(r)
		}
		return c.starved - before
	}
	if got := run(1, false); got != 0 {
		t.Errorf("%s without background work", got)
	}
	if got := run(1, true); got != time.Minute {
		t.Errorf("%s of a minute on a saturated node", got)
	}
	if got := run(0.1, true); got > time.Second {
		t.Errorf("%s of a minute on a node with room", got)
	}
}

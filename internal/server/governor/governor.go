package governor

import (
	"context"
	"math"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/internal/basics/wake"
)

// Governor drives limiters by foreground latency. It is safe for concurrent use.
type Governor struct {
	cpuSeconds func() float64
	recorders  [sources]recorder

	mu       sync.Mutex // guards what follows
	speed    float64
	starved  time.Duration
	limiters map[*rate.Limiter]Rate
}

// Rate says how a limiter follows the speed.
type Rate struct {
	Base  rate.Limit // at speed 1
	Least rate.Limit // if it must stay above Floor times Base
}

// New returns a Governor. cpuSeconds returns the CPU time that the process has used so far, divided by
// the number of processors that it may use.
func New(cpuSeconds func() float64) *Governor {
	return &Governor{cpuSeconds: cpuSeconds, speed: math.Inf(1), limiters: map[*rate.Limiter]Rate{}}
}

// Observe counts n operations with one latency. It does not block.
func (g *Governor) Observe(s Source, latency time.Duration, n int) { g.recorders[s].add(latency, n) }

// Drive sets the limit of l, from now until Release.
func (g *Governor) Drive(l *rate.Limiter, r Rate) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.limiters[l] = r
	l.SetLimit(r.at(g.speed))
}

// Release returns l to the caller. It does nothing if l is not driven.
func (g *Governor) Release(l *rate.Limiter) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.limiters, l)
}

// Speed is the present multiple of the base rates, +Inf on an idle node.
func (g *Governor) Speed() float64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.speed
}

// Starved is for how long background work has been waiting at the floor, in total.
func (g *Governor) Starved() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.starved
}

func (r Rate) at(speed float64) rate.Limit {
	if math.IsInf(speed, 1) {
		return rate.Inf
	}
	return max(r.Base*rate.Limit(speed), r.Least)
}

// Run adjusts the limiters until ctx ends.
func (g *Governor) Run(ctx context.Context) error {
	c, r := newController(), new(reading)
	last, lastCPU := time.Now(), g.cpuSeconds()
	wake.Every(ctx, Window, nil, func() {
		now, cpu := time.Now(), g.cpuSeconds()
		r.elapsed, r.limited = now.Sub(last), g.limited()
		r.cpu = (cpu - lastCPU) / r.elapsed.Seconds()
		for i := range g.recorders {
			g.recorders[i].drain(&r.latency[i])
		}
		c.step(r)
		g.follow(c)
		last, lastCPU = now, cpu
	})
	return nil
}

// limited reports whether work has drained any limiter.
func (g *Governor) limited() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for l := range g.limiters {
		if l.Limit() != rate.Inf && l.Tokens() < float64(l.Burst())/2 {
			return true
		}
	}
	return false
}

// follow puts the controller's last decision into effect.
func (g *Governor) follow(c *controller) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.starved = c.starved
	if c.speed == g.speed {
		return
	}
	g.speed = c.speed
	for l, r := range g.limiters {
		l.SetLimit(r.at(c.speed))
	}
}

package governor

import (
	"math"
	"time"
)

// Source is a kind of foreground work. Each has its own baseline, so that a changing mix of reads and
// writes does not look like a change of latency.
type Source int

// The sources. LogSyncs is the only one on a node that leads no partition.
const (
	Reads Source = iota
	Writes
	LogSyncs // counted in raft entries
	sources
)

// minRates are the operations per second below which a source is idle. Health checks stay below
// them, and so do the log entries of the background jobs themselves.
var minRates = [sources]float64{Reads: 5, Writes: 5, LogSyncs: 50}

// quantiles are the percentiles that are protected.
var quantiles = [...]float64{0.9, 0.99}

const (
	// A threshold is a percentile of the baseline times tolerance, plus slack.
	tolerance = 1.25
	slack     = 200 * time.Microsecond

	// rateMemory and baselineMemory are the time constants of exponential decay.
	rateMemory     = time.Second
	baselineMemory = time.Minute
	// A baseline is used once it covers learnedAt, and until it has faded to fadedAt.
	learnedAt, fadedAt = 2 * time.Second, time.Second
	// idleAfter keeps a source active through a stall, in which few operations complete.
	idleAfter = 3 * time.Second
	// A budget saves up, or owes, at most what it earns in these times.
	maxSavings, maxDebt = time.Second, 5 * time.Second
)

// source tracks the activity, baseline and budgets of one Source.
type source struct {
	minRate   float64
	rate      float64       // operations per second
	sustained float64       // like rate, but a single burst cannot raise it to minRate
	activeFor time.Duration // until the source counts as idle

	baseline histogram
	covered  float64 // seconds of work in baseline
	learned  bool
	budgets  [len(quantiles)]float64 // operations that may still exceed each threshold
}

// judge takes in a window. With learn, background work has not influenced it beyond the floor.
func (s *source) judge(window *histogram, elapsed time.Duration, learn bool) verdict {
	n := window.total()
	s.trackActivity(n, elapsed)
	v := s.compare(window, n)
	s.trackBaseline(window, elapsed, learn && n > 0)
	return v
}

func (s *source) trackActivity(n float64, elapsed time.Duration) {
	keep, rate := decay(elapsed, rateMemory), n/elapsed.Seconds()
	s.rate = keep*s.rate + (1-keep)*rate
	s.sustained = keep*s.sustained + (1-keep)*min(rate, 3*s.minRate)
	s.activeFor = max(s.activeFor-elapsed, 0)
	if s.sustained >= s.minRate {
		s.activeFor = idleAfter
	}
}

func (s *source) trackBaseline(window *histogram, elapsed time.Duration, learn bool) {
	keep := decay(elapsed, baselineMemory)
	s.covered *= keep
	for i := range s.baseline {
		s.baseline[i] *= keep
		if s.baseline[i] < 1e-6 { // denormal numbers are slow
			s.baseline[i] = 0
		}
		if learn {
			s.baseline[i] += window[i]
		}
	}
	if learn {
		s.covered += min(elapsed, 2*Window).Seconds()
	}
	s.learned = s.covered >= learnedAt.Seconds() || s.learned && s.covered >= fadedAt.Seconds()
}

func (s *source) compare(window *histogram, n float64) verdict {
	switch {
	case s.activeFor == 0:
		clear(s.budgets[:])
		return idle
	case !s.learned:
		return relearn
	case n == 0: // possibly a stall
		return hold
	}
	v := faster
	for i, q := range quantiles {
		threshold := time.Duration(float64(s.baseline.quantile(q))*tolerance) + slack
		change, perSecond := (1-q)*n-window.slowerThan(threshold), (1-q)*s.rate
		s.budgets[i] = min(max(s.budgets[i]+change, -perSecond*maxDebt.Seconds()), max(perSecond*maxSavings.Seconds(), 1))
		switch {
		case s.budgets[i] < 0 && change < 0:
			v = slower
		case s.budgets[i] < 0:
			v = max(v, hold)
		}
	}
	return v
}

func decay(elapsed, memory time.Duration) float64 {
	return math.Exp(-elapsed.Seconds() / memory.Seconds())
}

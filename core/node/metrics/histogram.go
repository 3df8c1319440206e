package metrics

import (
	"math/bits"
	"sync/atomic"
	"time"
)

// Buckets of a Histogram: four for each power of two of nanoseconds, from 1 us to 68 s. What lies outside is counted in the first or last.
const (
	minExponent = 10
	maxExponent = 36
	perPower    = 4
	bucketCount = (maxExponent - minExponent + 1) * perPower
)

// Histogram counts durations, with an error of at most an eighth. The zero value is empty; it is safe for concurrent use.
type Histogram struct {
	counts  [bucketCount]atomic.Uint64
	sumNano atomic.Uint64
}

// Observe counts one duration.
func (h *Histogram) Observe(d time.Duration) {
	h.counts[bucketOf(d)].Add(1)
	h.sumNano.Add(uint64(max(d, 0)))
}

func bucketOf(d time.Duration) int {
	n := uint64(max(d, 1<<minExponent))
	exponent := bits.Len64(n) - 1
	if exponent > maxExponent {
		return bucketCount - 1
	}
	part := n >> (exponent - 2) & (perPower - 1)
	return (exponent-minExponent)*perPower + int(part)
}

// upperNano is the smallest duration that is beyond a bucket, in ns.
func upperNano(bucket int) uint64 {
	exponent, part := bucket/perPower+minExponent, uint64(bucket%perPower)
	return (perPower + part + 1) << (exponent - 2)
}

// counted is the state of a histogram at one moment, or what came between two.
type counted struct {
	counts  [bucketCount]uint64
	sumNano uint64
}

func (h *Histogram) load() (c counted) {
	for i := range h.counts {
		c.counts[i] = h.counts[i].Load()
	}
	c.sumNano = h.sumNano.Load()
	return c
}

func (c *counted) add(d *counted) {
	for i := range c.counts {
		c.counts[i] += d.counts[i]
	}
	c.sumNano += d.sumNano
}

func (c *counted) sub(d *counted) {
	for i := range c.counts {
		c.counts[i] -= d.counts[i]
	}
	c.sumNano -= d.sumNano
}

func (c *counted) total() (n uint64) {
	for _, v := range c.counts {
		n += v
	}
	return n
}

// quantile is the upper end, in ns, of the bucket that holds the q-th part of what was counted; 0 when there is nothing.
func (c *counted) quantile(q float64) uint64 {
	total := c.total()
	if total == 0 {
		return 0
	}
	rank, seen := uint64(q*float64(total-1))+1, uint64(0)
	for i, n := range c.counts {
		seen += n
		if seen >= rank {
			return upperNano(i)
		}
	}
	return upperNano(bucketCount - 1)
}

// Powers of two of nanoseconds at which Prometheus sees a histogram, as upper bounds: 65 us to 17 s. They are where buckets end.
const (
	firstBoundExponent = 16
	lastBoundExponent  = 34
)

// bounds is the cumulative form that Prometheus wants: count at or below each bound, in seconds.
func (c *counted) bounds() map[float64]uint64 {
	out := make(map[float64]uint64, lastBoundExponent-firstBoundExponent+1)
	var sum uint64
	for i, n := range c.counts {
		sum += n
		exponent := (i+1)/perPower + minExponent
		if (i+1)%perPower == 0 && exponent >= firstBoundExponent && exponent <= lastBoundExponent {
			out[float64(uint64(1)<<exponent)/1e9] = sum
		}
	}
	return out
}

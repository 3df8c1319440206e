package governor

import (
	"math"
	"sync/atomic"
	"time"
)

// Buckets divide each power of two of microseconds into eight, up to about a minute.
const (
	bucketsPerPower = 8
	buckets         = 26 * bucketsPerPower
)

func bucketOf(d time.Duration) int {
	fraction, exponent := math.Frexp(float64(max(d.Microseconds(), 1))) // fraction is in [0.5, 1)
	return min((exponent-1)*bucketsPerPower+int((2*fraction-1)*bucketsPerPower), buckets-1)
}

// middleOf is the latency that represents a bucket.
func middleOf(bucket int) time.Duration {
	mantissa := 1 + (float64(bucket%bucketsPerPower)+0.5)/bucketsPerPower
	return time.Duration(math.Ldexp(mantissa, bucket/bucketsPerPower) * float64(time.Microsecond))
}

// histogram counts operations by latency. Counts are fractional because a baseline fades.
type histogram [buckets]float64

func (h *histogram) total() float64 { return h.from(0) }

// from counts the operations in a bucket and all slower ones.
func (h *histogram) from(bucket int) (n float64) {
	for _, count := range h[bucket:] {
		n += count
	}
	return n
}

func (h *histogram) slowerThan(d time.Duration) float64 { return h.from(bucketOf(d) + 1) }

func (h *histogram) quantile(q float64) time.Duration {
	left := q * h.total()
	for bucket, count := range h {
		left -= count
		if left <= 0 {
			return middleOf(bucket)
		}
	}
	return middleOf(buckets - 1)
}

// recorder collects the histogram of one window. It is safe for concurrent use.
type recorder [buckets]atomic.Int64

func (r *recorder) add(d time.Duration, n int) { r[bucketOf(d)].Add(int64(n)) }

// drain moves the counts into h.
func (r *recorder) drain(h *histogram) {
	for i := range r {
		h[i] = 0
		if r[i].Load() != 0 {
			h[i] = float64(r[i].Swap(0))
		}
	}
}

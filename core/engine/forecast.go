package engine

import (
	"math"
	"math/bits"
	"sync"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// Forecast estimates how many bytes of rows expire when, so that a sweep knows when it is worth its
// cost. Every commit adds its rows with a TTL and its tombstones; overwritten rows stay counted. It
// is kept in memory only, and is safe for concurrent use.
type Forecast struct {
	mu       sync.Mutex       // guards all
	bytes    map[uint32]int64 // by expiry, rounded up
	complete bool
}

// forecastBuckets exceeds the number of future buckets after rounding, so merging the past ones
// always gets below it.
const forecastBuckets = 2048

// rowOverheadBytes approximates the key and header of a row, which a Forecast does not see.
const rowOverheadBytes = 32

// RowBytes is the weight of a row in a Forecast.
func RowBytes(v mutation.Value) int64 { return int64(len(v.Data)) + rowOverheadBytes }

// expiring is a number of bytes that expire at one time; 0 means now.
type expiring struct {
	at    uint32
	bytes int64
}

// appendExpiring adds v to list unless it lives forever.
func appendExpiring(list []expiring, v mutation.Value) []expiring {
	if v.ExpireTS == 0 && !v.Timetag.Deleted() {
		return list
	}
	if n := len(list); n > 0 && list[n-1].at == v.ExpireTS {
		list[n-1].bytes += RowBytes(v)
		return list
	}
	return append(list, expiring{v.ExpireTS, RowBytes(v)})
}

// Forecast returns the engine's forecast.
func (e *Engine) Forecast() *Forecast { return &e.forecast }

// Restart empties the forecast. The caller then reads all rows, and passes those that stay to Add.
func (f *Forecast) Restart() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.bytes, f.complete = nil, true
}

// Add counts a stored row. Like all times here, now is in seconds since keys.EpochUnixSeconds.
func (f *Forecast) Add(v mutation.Value, now uint32) {
	var one [1]expiring
	f.add(appendExpiring(one[:0], v), now)
}

// Due returns the bytes that have expired at now. complete is false if rows are not counted because
// the engine was opened, or ingested files, after the last Restart.
func (f *Forecast) Due(now uint32) (bytes int64, complete bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mergePast(now), f.complete
}

func (f *Forecast) invalidate() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.complete = false
}

func (f *Forecast) addBatch(b *Batch) {
	if len(*b.expiring) > 0 {
		f.add(*b.expiring, keys.ExpiryNow(b.applied.HLC.Time()))
	}
}

func (f *Forecast) add(list []expiring, now uint32) {
	if len(list) == 0 {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.bytes == nil {
		f.bytes = map[uint32]int64{}
	}
	for _, x := range list {
		f.bytes[roundExpiry(max(x.at, now), now)] += x.bytes
	}
	if len(f.bytes) > forecastBuckets {
		f.mergePast(now)
	}
}

// roundExpiry rounds up by at most a sixteenth of the time that is left.
func roundExpiry(at, now uint32) uint32 {
	mask := uint64(1)<<bits.Len32((at-now)/32) - 1
	return uint32(min((uint64(at)+mask)&^mask, math.MaxUint32))
}

// mergePast joins the buckets up to now, and returns their sum. The caller holds mu.
func (f *Forecast) mergePast(now uint32) (sum int64) {
	var newest uint32
	for at, n := range f.bytes {
		if at <= now {
			sum, newest = sum+n, max(newest, at)
			delete(f.bytes, at)
		}
	}
	if sum > 0 {
		f.bytes[newest] = sum
	}
	return sum
}

package tcpproxy

import (
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// Faults is what a Path does to its bytes. The zero value forwards them unchanged.
type Faults struct {
	// Cut holds all bytes back. When the cut ends, half of the connections deliver their bytes late,
	// and the others break. As with TCP, a connection that survives has lost nothing.
	Cut            bool
	Delay, Jitter  time.Duration
	BytesPerSecond float64 // of all connections together; 0 = unlimited

	// These are probabilities for each chunk, which is what one read returns.
	Stall     float64 // the connection pauses, as after a lost packet
	Reset     float64 // the connection breaks
	Corrupt   float64 // a bit flips
	Duplicate float64 // a part of the chunk arrives twice
}

// Counts is what paths have carried, and the faults that they have injected.
type Counts struct {
	Connections int64 `json:"connections"`
	Bytes       int64 `json:"bytes"`
	Stalls      int64 `json:"stalls"`
	Resets      int64 `json:"resets"`
	Corrupted   int64 `json:"corrupted_chunks"`
	Duplicated  int64 `json:"duplicated_chunks"`
}

const (
	stallTime  = 300 * time.Millisecond
	chunkBytes = 64 << 10
	// throttledChunkBytes is small, so that all connections of a slow path make steady progress.
	throttledChunkBytes = 4 << 10
	// chunksAhead bounds what is under way in one direction of a connection. The sender then waits.
	chunksAhead = 64
)

// Path is one direction between two hosts. Connections and proxies can share a path. Its methods
// are safe for concurrent use.
type Path struct {
	// ChunksAhead, if set before the first connection, raises the bound of chunksAhead.
	ChunksAhead int

	mu      sync.Mutex // guards what follows
	faults  Faults
	limiter *rate.Limiter // nil without Faults.BytesPerSecond
	changed chan struct{} // closed and replaced by Set
	rng     *rand.Rand
	counts  Counts
}

// NewPath returns a path without faults. The seed decides which chunks later faults hit.
func NewPath(seed uint64) *Path {
	return &Path{changed: make(chan struct{}), rng: rand.New(rand.NewPCG(seed, 0))}
}

// Set replaces the faults, also for open connections.
func (p *Path) Set(f Faults) {
	p.mu.Lock()
	defer p.mu.Unlock()
	close(p.changed)
	p.faults = f
	p.limiter = nil
	p.changed = make(chan struct{})
	if f.BytesPerSecond > 0 {
		p.limiter = rate.NewLimiter(rate.Limit(f.BytesPerSecond), chunkBytes)
	}
}

// Total adds up the counts of paths.
func Total(paths ...*Path) (sum Counts) {
	for _, p := range paths {
		p.count(func(c *Counts) {
			sum.Connections += c.Connections
			sum.Bytes += c.Bytes
			sum.Stalls += c.Stalls
			sum.Resets += c.Resets
			sum.Corrupted += c.Corrupted
			sum.Duplicated += c.Duplicated
		})
	}
	return sum
}

func (p *Path) count(use func(*Counts)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	use(&p.counts)
}

// chunk is bytes under way.
type chunk struct {
	data []byte
	due  time.Time
}

// carry copies one direction of a connection, until it ends or breaks.
func (p *Path) carry(ctx context.Context, from, to net.Conn) {
	ahead := make(chan chunk, max(chunksAhead, p.ChunksAhead))
	var reading sync.WaitGroup
	defer reading.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	reading.Go(func() {
		defer close(ahead)
		p.read(ctx, from, ahead)
	})
	for c := range ahead {
		if !p.deliver(ctx, c, to) {
			break
		}
	}
	_ = from.Close() // ends the reader
}

// read throttles before it queues, so that the sender feels the limit.
func (p *Path) read(ctx context.Context, from net.Conn, ahead chan<- chunk) {
	buf := make([]byte, chunkBytes)
	for {
		size := chunkBytes
		if p.throttle() != nil {
			size = throttledChunkBytes
		}
		n, err := from.Read(buf[:size])
		if limiter := p.throttle(); err != nil || limiter != nil && limiter.WaitN(ctx, n) != nil {
			return
		}
		select {
		case ahead <- p.admit(slices.Clone(buf[:n])):
		case <-ctx.Done():
			return
		}
	}
}

func (p *Path) throttle() *rate.Limiter {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.limiter
}

// admit counts bytes, and decides when they arrive.
func (p *Path) admit(data []byte) chunk {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.counts.Bytes += int64(len(data))
	jitter := time.Duration((2*p.rng.Float64() - 1) * float64(p.faults.Jitter))
	return chunk{data, time.Now().Add(p.faults.Delay + jitter)}
}

// deliver writes a chunk with the current faults, and reports whether the connection goes on.
func (p *Path) deliver(ctx context.Context, c chunk, to net.Conn) bool {
	if retry.Sleep(ctx, time.Until(c.due)) != nil {
		return false
	}
	held, _ := p.isCut()
	if held && p.awaitOpen(ctx) != nil {
		return false
	}
	stalls, breaks := p.damage(&c, held)
	if stalls && retry.Sleep(ctx, stallTime) != nil || breaks {
		return false
	}
	_, err := to.Write(c.data)
	return err == nil
}

// damage draws the random faults of a chunk, and changes its bytes. held says that a cut delayed it.
func (p *Path) damage(c *chunk, held bool) (stalls, breaks bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	hits := func(probability float64, count *int64) bool {
		hit := p.rng.Float64() < probability
		if hit {
			*count++
		}
		return hit
	}
	if held && p.rng.IntN(2) == 0 {
		return false, true
	}
	stalls = hits(p.faults.Stall, &p.counts.Stalls)
	if hits(p.faults.Reset, &p.counts.Resets) {
		return stalls, true
	}
	if hits(p.faults.Corrupt, &p.counts.Corrupted) {
		c.data[p.rng.IntN(len(c.data))] ^= 1 << p.rng.IntN(8)
	}
	if hits(p.faults.Duplicate, &p.counts.Duplicated) {
		at := 1 + p.rng.IntN(len(c.data))
		c.data = slices.Concat(c.data[:at], c.data[at/2:])
	}
	return stalls, false
}

func (p *Path) isCut() (cut bool, changed <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.faults.Cut, p.changed
}

// awaitOpen waits until the path is not cut.
func (p *Path) awaitOpen(ctx context.Context) error {
	for cut, changed := p.isCut(); cut; cut, changed = p.isCut() {
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

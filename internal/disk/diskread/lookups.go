package diskread

import (
	"sync"
	"sync/atomic"
	"time"
)

// Source is where the lookup of a row has probably found it.
type Source int

// The sources, from the fastest.
const (
	Memory Source = iota
	FastDisk
	SlowDisk
)

const (
	// cachedLookup allows for the search around a read from the page cache.
	cachedLookup = 2 * cachedRead
	// Width is the most lookups that one call of Overlap has in flight.
	Width = 32
	// MaxHelpers bounds the goroutines of a Lookups. At the bound, callers do their lookups in turn.
	MaxHelpers = maxWaiting / 2
)

// Lookups decides which lookups of rows are slow, and overlaps them. It is safe for concurrent use.
type Lookups struct {
	// Waiting reports whether any read, even one of a compaction, has lately waited for a slow disk.
	Waiting func() bool

	helpers atomic.Int32
}

// NewLookups returns a Lookups for the files that this process reads through Of.
func NewLookups() *Lookups { return &Lookups{Waiting: waiting} }

// Source judges a lookup by its duration. That alone does not prove a slow disk, because a lookup
// can also wait for a processor.
func (l *Lookups) Source(took time.Duration) Source {
	switch {
	case took < cachedLookup:
		return Memory
	case took >= slowRead && l.Waiting():
		return SlowDisk
	}
	return FastDisk
}

// Overlap calls lookup concurrently for 0 to n-1, and waits for the calls. It returns the first error,
// after which it skips the rest.
func (l *Lookups) Overlap(n int, lookup func(i int) error) error {
	o := &overlap{of: l, n: int64(n), lookup: lookup}
	o.work(Width - 1)
	o.helping.Wait()
	return o.err
}

type overlap struct {
	of      *Lookups
	n       int64
	lookup  func(i int) error
	taken   atomic.Int64
	helping sync.WaitGroup
	failure sync.Once // sets err
	err     error
}

// work starts one helper, which starts the next. So cached rows are done before many helpers have started.
func (o *overlap) work(helpers int) {
	for i := o.taken.Add(1); i <= o.n; i = o.taken.Add(1) {
		if helpers > 0 && i < o.n && o.startHelper(helpers-1) {
			helpers = 0
		}
		if err := o.lookup(int(i - 1)); err != nil {
			o.taken.Store(o.n)
			o.failure.Do(func() { o.err = err })
		}
	}
}

func (o *overlap) startHelper(further int) bool {
	if o.of.helpers.Add(1) > MaxHelpers {
		o.of.helpers.Add(-1)
		return false
	}
	o.helping.Go(func() {
		defer o.of.helpers.Add(-1)
		o.work(further)
	})
	return true
}

package geo

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/pegasuskv/pegasus/core/keys"
)

// ranking keeps the best rows of a search. It is safe for concurrent use.
type ranking struct {
	order Order
	limit int // 0 means all rows, up to most
	most  int

	mu   sync.Mutex        // guards what follows
	rows map[string]Result // by key: a row that moves has two index rows
	// A row outside these distances is outside the circle, or worse than limit others.
	minMeters, maxMeters float64
}

func newRanking(q Query, most int) *ranking {
	r := &ranking{order: q.Order, most: most, rows: map[string]Result{}, maxMeters: q.RadiusMeters}
	if q.Limit <= most {
		r.limit = q.Limit
	}
	return r
}

// wants reports whether a row between these distances could be among the results.
func (r *ranking) wants(nearMeters, farMeters float64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return nearMeters <= r.maxMeters && farMeters >= r.minMeters
}

// add offers a row.
func (r *ranking) add(row Result) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if row.DistanceMeters < r.minMeters || row.DistanceMeters > r.maxMeters {
		return
	}
	key := string(keys.Encode(row.HashKey, row.SortKey))
	if _, seen := r.rows[key]; seen {
		return // replacing it could leave fewer than limit rows within the bounds
	}
	r.rows[key] = row
	switch {
	case r.limit == 0 && len(r.rows) > r.most, r.order == Any && len(r.rows) == r.limit:
		// The scans now end by themselves. Cancelling them would leak scan contexts on the nodes.
		r.maxMeters = math.Inf(-1)
	case len(r.rows) == 2*r.limit:
		r.prune()
	}
}

// prune keeps the best limit rows, and narrows the bounds to them.
func (r *ranking) prune() {
	rows := r.sorted()
	for _, row := range rows[r.limit:] {
		delete(r.rows, string(keys.Encode(row.HashKey, row.SortKey)))
	}
	if worst := rows[r.limit-1].DistanceMeters; r.order == Farthest {
		r.minMeters = worst
	} else {
		r.maxMeters = worst
	}
}

// sorted returns the rows, best first. Ties are ordered by key, so that results are repeatable.
func (r *ranking) sorted() []Result {
	return slices.SortedFunc(maps.Values(r.rows), func(a, b Result) int {
		byDistance := cmp.Compare(a.DistanceMeters, b.DistanceMeters)
		if r.order == Farthest {
			byDistance = -byDistance
		}
		return cmp.Or(byDistance, bytes.Compare(a.HashKey, b.HashKey), bytes.Compare(a.SortKey, b.SortKey))
	})
}

func (r *ranking) results() ([]Result, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.limit == 0 && len(r.rows) > r.most {
		return nil, fmt.Errorf("%w: more than %d rows are within the radius: reduce it, or limit the count",
			ErrTooManyResults, r.most)
	}
	rows := r.sorted()
	if r.limit > 0 {
		rows = rows[:min(len(rows), r.limit)]
	}
	return rows, nil
}

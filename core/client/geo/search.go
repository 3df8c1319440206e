package geo

import (
	"cmp"
	"context"
	"iter"
	"math"
	"slices"

	"github.com/golang/geo/s1"
	"github.com/golang/geo/s2"
	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
)

// Order selects how a search sorts its results, and which rows it keeps under [Query.Limit].
type Order int

// The orders of a search. The default is Nearest.
const (
	Nearest  Order = iota // the nearest rows, nearest first
	Farthest              // the farthest rows, farthest first
	Any                   // the rows that are found first, nearest first; the search ends at Limit
)

// Query describes a search within a circle.
type Query struct {
	Center Point
	// RadiusMeters is the circle's radius, inclusive. The circle may cover the whole globe.
	RadiusMeters float64
	Order        Order
	// Limit is the maximum number of rows to return, or 0 for all. [Options.MaxResults] also applies.
	Limit int
	// SortKey, if not nil, selects only the rows with this sort key, which may be empty.
	SortKey []byte
}

// Result is a row found by a search, with its position and its distance from [Query.Center].
type Result struct {
	client.Key
	Value          []byte
	Point          Point
	DistanceMeters float64
}

const (
	// parallelRequests bounds the scans of a search, and the rows that Repair works on.
	parallelRequests = 16
	// coverCells is the target number of cells that cover a circle. More cells fit it more closely,
	// but each costs a scan.
	coverCells = 12
	// candidateBatch is how many candidates of a scan are read from the data table at a time.
	candidateBatch = 256
	// slack, about a metre, exceeds the size of a leaf cell and the rounding errors of S2.
	slack = s1.Angle(1.5e-7)
)

// Search returns the rows within the circle of q (geo.G1, geo.G2). It scans the index rows of the
// circle and of some area around it. With a limit, it skips the cells that cannot contain a result.
// The error matches [ErrTooManyResults] or [client.ErrInvalid], or comes from a failed request.
func (x *Index) Search(ctx context.Context, q Query) ([]Result, error) {
	if err := q.check(); err != nil {
		return nil, err
	}
	s := &search{Index: x, query: q, center: q.Center.vector(), found: newRanking(q, x.opts.MaxResults)}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelRequests)
	for _, cell := range s.cover() {
		g.Go(func() error { return s.visit(ctx, cell) })
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	return s.found.results()
}

func (q Query) check() error {
	switch {
	case !(q.RadiusMeters >= 0):
		return invalid("radius %v: want 0 or more", q.RadiusMeters)
	case q.Limit < 0:
		return invalid("limit %d: want 0 or more", q.Limit)
	case q.Order < Nearest || q.Order > Any:
		return invalid("order %d: want Nearest, Farthest or Any", q.Order)
	}
	return q.Center.check()
}

// search is one call of Search.
type search struct {
	*Index
	query  Query
	center s2.Point
	found  *ranking
}

// cover returns disjoint cells that contain the circle, the most promising first. A cell larger
// than a hash key's cell is subdivided, if scanning its parts is cheaper than scanning every
// partition.
func (s *search) cover() (cells []s2.CellID) {
	radius := min(s1.Angle(s.query.RadiusMeters/s.opts.EarthRadiusMeters)+slack, math.Pi)
	coverer := s2.RegionCoverer{MaxLevel: s2.MaxLevel, MaxCells: coverCells}
	for _, cell := range coverer.Covering(s2.CapFromCenterAngle(s.center, radius)) {
		above := s.opts.Level - cell.Level()
		if above <= 0 || 1<<(2*above) > int64(s.index.Partitions()) {
			cells = append(cells, cell)
			continue
		}
		for c := cell.ChildBeginAtLevel(s.opts.Level); c != cell.ChildEndAtLevel(s.opts.Level); c = c.Next() {
			cells = append(cells, c)
		}
	}
	slices.SortFunc(cells, func(a, b s2.CellID) int {
		nearA, farA := s.span(a)
		nearB, farB := s.span(b)
		if s.query.Order == Farthest {
			return cmp.Compare(farB, farA)
		}
		return cmp.Compare(nearA, nearB)
	})
	return cells
}

// span returns bounds on the distance from the centre to any point in a cell. Cell.Distance would
// be tighter, but rounding makes it NaN for some points at a right angle to an edge.
func (s *search) span(id s2.CellID) (nearMeters, farMeters float64) {
	middle, reach := id.Point(), slack
	if !id.IsLeaf() {
		bound := s2.CellFromCellID(id).CapBound()
		middle, reach = bound.Center(), bound.Radius()+slack
	}
	d := s.center.Distance(middle)
	return s.meters(d - reach), s.meters(d + reach)
}

// visit adds the rows of one cell to the ranking.
func (s *search) visit(ctx context.Context, cell s2.CellID) error {
	near, far := s.span(cell)
	if !s.found.wants(near, far) {
		return nil
	}
	var candidates []client.Key
	for row, err := range s.scan(ctx, cell) {
		if err != nil {
			return err
		}
		if !s.found.wants(near, far) {
			return nil
		}
		e, ok := s.parseEntry(row)
		if !ok {
			return s.foreignRow(row)
		}
		selected := s.query.SortKey == nil || string(e.row.SortKey) == string(s.query.SortKey)
		if !selected || !s.found.wants(s.span(e.leaf)) {
			continue
		}
		if candidates = append(candidates, e.row); len(candidates) == candidateBatch {
			if err := s.confirm(ctx, candidates); err != nil {
				return err
			}
			candidates = nil
		}
	}
	return s.confirm(ctx, candidates)
}

// scan yields the keys of the index rows in a cell.
func (s *search) scan(ctx context.Context, cell s2.CellID) iter.Seq2[client.Row, error] {
	opts := client.ScanOptions{NoValues: true}
	if len(s.query.SortKey) > 0 { // an index row's key ends with that of its data row
		opts.SortKeys = client.Filter{Kind: client.Suffix, Pattern: s.query.SortKey}
	}
	if cell.Level() < s.opts.Level {
		first, _ := s.splitCell(cell.RangeMin())
		last, _ := s.splitCell(cell.RangeMax())
		opts.Parallel = 4
		return s.index.ScanHashKeys(ctx, first, last, opts)
	}
	hashKey, prefix := s.splitCell(cell)
	var within client.SortKeyRange
	if len(prefix) > 0 {
		within.Start, within.Stop = prefix, keys.Next(prefix)
	}
	return s.index.Scan(ctx, hashKey, within, opts)
}

// confirm ranks candidates by the positions that they have in the data table (G1).
func (s *search) confirm(ctx context.Context, candidates []client.Key) error {
	values, err := s.data.BatchGet(ctx, candidates)
	if err != nil {
		return err
	}
	for i, value := range values {
		if p, err := s.Decode(value); err == nil { // else the index row is stale
			s.found.add(Result{candidates[i], value, p, s.Distance(s.query.Center, p)})
		}
	}
	return nil
}

package geo_test

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/client/geo"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

var seedFlag = flag.Uint64("seed", 0, "seed of the random points; 0 = a new one")

// landmarks are where a search is most likely to go wrong: the poles, the antimeridian, and a corner
// and an edge of the cube that S2 projects on.
var landmarks = []geo.Point{
	{Lat: 90}, {Lat: -90, Lng: 77}, {Lng: 180}, {Lat: 60, Lng: -180}, {Lat: 35.264389682754654, Lng: 45}, {Lng: -135},
	{}, {Lat: 48.8584, Lng: 2.2945},
}

// randomPoint is a landmark, or between a centimetre and thousands of kilometres from one.
func randomPoint(r *rand.Rand) geo.Point {
	p := landmarks[r.IntN(len(landmarks))]
	if r.IntN(20) == 0 {
		return p
	}
	degrees := math.Pow(10, 9*r.Float64()-7)
	p.Lat = max(-90, min(90, p.Lat+degrees*r.NormFloat64()))
	p.Lng = math.Remainder(p.Lng+degrees*r.NormFloat64()/math.Cos(p.Lat*math.Pi/180), 360)
	return p
}

// meters shares no code or formula with the package.
func meters(a, b geo.Point) float64 {
	sinA, cosA := math.Sincos(a.Lat * math.Pi / 180)
	sinB, cosB := math.Sincos(b.Lat * math.Pi / 180)
	sinD, cosD := math.Sincos((b.Lng - a.Lng) * math.Pi / 180)
	return 6_371_010 * math.Atan2(math.Hypot(cosB*sinD, cosA*sinB-sinA*cosB*cosD), sinA*sinB+cosA*cosB*cosD)
}

// world has the position of each row.
type world map[string]geo.Point

// populate adds rows, and then moves and deletes some.
func populate(f *fixture, r *rand.Rand, rows int) world {
	w := world{}
	for i := range rows * 3 / 2 {
		name := fmt.Sprint(i % rows)
		if i >= rows && r.IntN(4) == 0 {
			_, err := f.Delete(f.t.Context(), key(name))
			must(f.t, err)
			delete(w, name)
			continue
		}
		w[name] = randomPoint(r)
		must(f.t, f.place(name, w[name], geo.SetOptions{}))
	}
	return w
}

// check compares a search with brute force. Distances within a micrometre count as equal.
func (w world) check(f *fixture, q geo.Query) (found int, _ error) {
	const tolerance = 1e-6
	results, err := f.Search(f.t.Context(), q)
	if err != nil {
		return 0, err
	}
	sign := 1.0
	if q.Order == geo.Farthest {
		sign = -1
	}
	rest, worst := maps.Clone(w), math.Inf(-1)
	for _, r := range results {
		p, ok := rest[string(r.HashKey)]
		d := meters(q.Center, p)
		if !ok || p != r.Point || d > q.RadiusMeters+tolerance || math.Abs(d-r.DistanceMeters) > tolerance ||
			sign*d < worst-tolerance {
			return 0, fmt.Errorf("%+v: row %s at %v, %v m, is wrong, repeated or out of order",
				q, r.HashKey, r.Point, r.DistanceMeters)
		}
		delete(rest, string(r.HashKey))
		worst = sign * d
	}
	if q.Limit > 0 && len(results) > q.Limit {
		return 0, fmt.Errorf("%+v: %d results", q, len(results))
	}
	full := q.Limit > 0 && len(results) == q.Limit
	for name, p := range rest {
		d := meters(q.Center, p)
		if d < q.RadiusMeters-tolerance && (!full || q.Order != geo.Any && sign*d < worst-tolerance) {
			return 0, fmt.Errorf("%+v: row %s at %v, %v m, is missing", q, name, p, d)
		}
	}
	return len(results), nil
}

// checkMany runs random searches. A third have a row just inside or outside their edge.
func (w world) checkMany(f *fixture, r *rand.Rand, searches int) (found int, _ error) {
	names := slices.Sorted(maps.Keys(w))
	for range searches {
		q := geo.Query{Center: randomPoint(r), RadiusMeters: math.Pow(10, 8.5*r.Float64()-1)}
		q.Order = geo.Order(r.IntN(3))
		if r.IntN(3) == 0 {
			q.RadiusMeters = max(0, meters(q.Center, w[names[r.IntN(len(names))]])+[]float64{-1e-4, 1e-4}[r.IntN(2)])
		}
		if r.IntN(2) == 0 {
			q.Limit = 1 + r.IntN(20)
		}
		n, err := w.check(f, q)
		if err != nil {
			return 0, err
		}
		found += n
	}
	return found, nil
}

//suite:norace
func TestSearchAgainstBruteForce(t *testing.T) {
	testenv.Slow(t)
	const rows, searches = 600, 400
	seed := cmp.Or(*seedFlag, rand.Uint64())
	t.Logf("report: %d searches of %d rows at each of three levels, seed %d", searches, rows, seed)
	for _, level := range []int{1, 12, 29} {
		f, r := start(t, geo.Options{Level: level}), rand.New(rand.NewPCG(seed, uint64(level)))
		w := populate(f, r, rows)
		if found, err := w.checkMany(f, r, searches); err != nil || found < searches {
			t.Errorf("level %d: %d rows found: %v", level, found, err)
		}
		if n := len(f.indexRows()); n != len(w) {
			t.Errorf("G3: %d index rows for %d rows", n, len(w))
		}
	}
}

// The checker itself.
func TestPlantedFaults(t *testing.T) {
	for name, plant := range map[string]func(f *fixture, w world){
		"an index row is lost": func(f *fixture, _ world) {
			row := f.indexRows()[0]
			must(t, f.index.Delete(t.Context(), row.HashKey, row.SortKey))
		},
		"a deleted row is returned": func(_ *fixture, w world) { delete(w, "99") },
		"a row is on the wrong side of the antimeridian": func(f *fixture, w world) {
			w["east"] = geo.Point{Lng: 179.999}
			must(t, f.place("east", geo.Point{Lng: -179.999}, geo.SetOptions{}))
		},
		"the Earth is a metre larger": func(f *fixture, _ world) {
			*f = *connect(t, f.cluster, geo.Options{EarthRadiusMeters: 6_371_011})
		},
	} {
		f, r := start(t, geo.Options{}), rand.New(rand.NewPCG(1, 0))
		w := populate(f, r, 100)
		plant(f, w)
		if _, err := w.checkMany(f, r, 400); err == nil {
			t.Errorf("not detected: %s", name)
		}
	}
}

// The globe has a hundred million cells of level 12.
func TestRequestsDoNotGrowWithTheRadius(t *testing.T) {
	f := start(t, geo.Options{})
	var requests atomic.Int32
	f.cluster.SetFault(func(clienttest.Request) clienttest.Action { requests.Add(1); return clienttest.Action{} })
	for radius := 1.0; radius < 1e9; radius *= 3 {
		requests.Store(0)
		f.names(geo.Query{Center: geo.Point{Lat: 40, Lng: 116}, RadiusMeters: radius})
		if n := requests.Load(); n > 12*4+1 {
			t.Errorf("radius %v m: %d requests, want at most 12 for each of 4 partitions, and a route", radius, n)
		}
	}
}

// The centre is at a right angle to an edge of the cube, where s2.Cell.Distance can be NaN.
func TestCentreAtARightAngleToACell(t *testing.T) {
	f := start(t, geo.Options{})
	r := rand.New(rand.NewPCG(1, 0))
	w := world{}
	for i := range 100 {
		w[fmt.Sprint(i)] = geo.Point{Lat: 180*r.Float64() - 90, Lng: 360*r.Float64() - 180}
		must(t, f.place(fmt.Sprint(i), w[fmt.Sprint(i)], geo.SetOptions{}))
	}
	q := geo.Query{Center: geo.Point{Lat: 4.533415898822064e-08, Lng: -135.00000012958833},
		RadiusMeters: 1.8178414376243073e+07}
	_, err := w.check(f, q)
	must(t, err)
}

// A scan that is cancelled in mid-request leaves a context at its node, which pins a snapshot for minutes.
func TestSearchThatEndsEarlyLeavesNoScans(t *testing.T) {
	f := start(t, geo.Options{})
	for i := range 1200 { // in two cells, each with more than one batch
		must(t, f.place(fmt.Sprint(i), geo.Point{Lng: []float64{-1e-4, 1e-4}[i%2]}, geo.SetOptions{}))
	}
	slow := keys.Hash(f.indexRows()[0].HashKey)
	var opened, cleared atomic.Int32
	f.cluster.SetFault(func(r clienttest.Request) clienttest.Action {
		switch {
		case r.Hash == slow && r.Name == wire.RPCGetScanner:
			opened.Add(1)
			return clienttest.Action{Delay: 50 * time.Millisecond}
		case r.Hash == slow && r.Name == wire.RPCClearScanner:
			cleared.Add(1)
		}
		return clienttest.Action{}
	})
	f.names(geo.Query{RadiusMeters: 100, Order: geo.Any, Limit: 1})
	f.indexRows() // its requests follow those of the search on every connection
	if opened.Load() > 0 && cleared.Load() == 0 {
		t.Error("the slow scan was abandoned")
	}
}

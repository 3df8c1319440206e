package geo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/golang/geo/s1"
	"github.com/golang/geo/s2"

	"github.com/pegasuskv/pegasus/core/client"
)

// Errors to test for with [errors.Is], in addition to those of package [client].
var (
	// ErrNoPosition means that a value lacks a valid latitude or longitude.
	ErrNoPosition = errors.New("the value contains no position")
	// ErrTooManyResults means that a search would return more than [Options.MaxResults] rows.
	ErrTooManyResults = errors.New("too many results")
)

// Point is a position in degrees.
type Point struct {
	Lat float64 // -90 to 90
	Lng float64 // -180 to 180
}

// Valid reports whether both coordinates are in their ranges.
func (p Point) Valid() bool { return math.Abs(p.Lat) <= 90 && math.Abs(p.Lng) <= 180 }

func (p Point) vector() s2.Point { return s2.PointFromLatLng(s2.LatLngFromDegrees(p.Lat, p.Lng)) }

func (p Point) check() error {
	if !p.Valid() {
		return invalid("latitude %v and longitude %v: want -90 to 90 and -180 to 180", p.Lat, p.Lng)
	}
	return nil
}

// Options configures an [Index]. The default layout is that of Apache Pegasus. All users of a pair
// of tables must agree on Level, LatField and LngField.
type Options struct {
	// Level is the level of the S2 cells that form the index's hash keys, from 1 to 29. The default
	// is 12, at which a cell is about 2 km wide. Apache Pegasus calls it min_level.
	Level int
	// LatField and LngField are the fields of a value that hold the position. Fields are separated
	// by "|" and numbered from 0 to 1,023. If both are 0, they default to 5 and 4.
	LatField, LngField int
	// EarthRadiusMeters is the radius used for distances. The default is 6,371,010.
	EarthRadiusMeters float64
	// MaxResults limits the rows, and so the memory, of one search. The default is 100,000.
	MaxResults int
}

// maxField bounds LatField and LngField.
const maxField = 1023

// Index reads and writes a data table together with its index table. It is safe for concurrent use,
// and several processes may share the tables. Rows must have a non-empty hash key.
type Index struct {
	data, index *client.Table
	opts        Options
}

// New returns an [Index] over two different tables. The index table must contain only index rows,
// and must not have a default TTL. New sends no request; [Index.Sample] checks the tables'
// contents. The error matches [client.ErrInvalid].
func New(data, index *client.Table, opts Options) (*Index, error) {
	opts.Level = cmp.Or(opts.Level, 12)
	opts.EarthRadiusMeters = cmp.Or(opts.EarthRadiusMeters, 6_371_010)
	opts.MaxResults = cmp.Or(opts.MaxResults, 100_000)
	if opts.LatField == 0 && opts.LngField == 0 {
		opts.LatField, opts.LngField = 5, 4
	}
	low, high := min(opts.LatField, opts.LngField), max(opts.LatField, opts.LngField)
	switch {
	case data == nil || index == nil || data == index:
		return nil, invalid("the data and the index need two different tables")
	case opts.Level < 1 || opts.Level >= s2.MaxLevel:
		return nil, invalid("option Level %d: want 1 to %d", opts.Level, s2.MaxLevel-1)
	case low == high || low < 0 || high > maxField:
		return nil, invalid("options LatField %d and LngField %d: want two different fields from 0 to %d",
			opts.LatField, opts.LngField, maxField)
	case !(opts.EarthRadiusMeters > 0) || math.IsInf(opts.EarthRadiusMeters, 0):
		return nil, invalid("option EarthRadiusMeters %v: want a positive number", opts.EarthRadiusMeters)
	case opts.MaxResults < 0:
		return nil, invalid("option MaxResults %d is negative", opts.MaxResults)
	}
	return &Index{data, index, opts}, nil
}

// Position returns the position of a row. The error is [client.ErrNotFound] if the row does not
// exist, and matches [ErrNoPosition] if its value has no position.
func (x *Index) Position(ctx context.Context, key client.Key) (Point, error) {
	value, err := x.data.Get(ctx, key.HashKey, key.SortKey)
	if err != nil {
		return Point{}, err
	}
	return x.Decode(value)
}

// Distance returns the great-circle distance between a and b, in metres.
func (x *Index) Distance(a, b Point) float64 { return x.meters(a.vector().Distance(b.vector())) }

func (x *Index) meters(angle s1.Angle) float64 { return angle.Radians() * x.opts.EarthRadiusMeters }

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", client.ErrInvalid, fmt.Sprintf(format, args...))
}

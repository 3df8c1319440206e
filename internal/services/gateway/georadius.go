package gateway

import (
	"context"
	"math"
	"slices"

	"github.com/pegasuskv/pegasus/core/client/geo"
)

func geoRadius(ctx context.Context, c *call, index *geo.Index) error {
	center, err := parsePoint(c.args[1], c.args[2])
	if err != nil {
		return err
	}
	return c.search(ctx, index, center, c.args[3:])
}

func geoRadiusByMember(ctx context.Context, c *call, index *geo.Index) error {
	return c.searchAround(ctx, index, c.args[1], c.args[2:])
}

// geoSearch is GEOSEARCH for a circle: the same searches, with their arguments in any order.
func geoSearch(ctx context.Context, c *call, index *geo.Index) error {
	var member, point, radius, options [][]byte
	for args := c.args[1:]; len(args) > 0; {
		switch option := keyword(args[0]); {
		case option == "frommember" && len(args) > 1 && point == nil:
			member, args = args[1:2], args[2:]
		case option == "fromlonlat" && len(args) > 2 && member == nil:
			point, args = args[1:3], args[3:]
		case option == "byradius" && len(args) > 2:
			radius, args = args[1:3], args[3:]
		case option == "bybox":
			return errorf("BYBOX is not supported: use BYRADIUS")
		default:
			options, args = append(options, args[0]), args[1:]
		}
	}
	if radius == nil || member == nil && point == nil {
		return errorf("GEOSEARCH needs FROMMEMBER or FROMLONLAT, and BYRADIUS")
	}
	if member != nil {
		return c.searchAround(ctx, index, member[0], slices.Concat(radius, options))
	}
	center, err := parsePoint(point[0], point[1])
	if err != nil {
		return err
	}
	return c.search(ctx, index, center, slices.Concat(radius, options))
}

// searchAround is search with a member as the centre.
func (c *call) searchAround(ctx context.Context, index *geo.Index, member []byte, args [][]byte) error {
	center, err := c.position(ctx, index, member)
	if err != nil {
		return err
	}
	if center == nil {
		return errorf("could not decode requested zset member")
	}
	return c.search(ctx, index, *center, args)
}

// search replies with the members around center. args begin with the radius.
func (c *call) search(ctx context.Context, index *geo.Index, center geo.Point, args [][]byte) error {
	q, err := parseRadius(args)
	if err != nil {
		return err
	}
	q.Center, q.SortKey = center, c.key()
	results, err := index.Search(ctx, q.Query)
	if err != nil {
		return err
	}
	if q.descending && q.Order == geo.Any {
		slices.Reverse(results)
	}
	c.array(len(results))
	for _, r := range results {
		switch {
		case q.withDistance && q.withPoint:
			c.array(3)
		case q.withDistance || q.withPoint:
			c.array(2)
		}
		c.bulk(r.HashKey)
		if q.withDistance {
			c.distance(r.DistanceMeters / q.unitMeters)
		}
		if q.withPoint {
			c.point(r.Point)
		}
	}
	return nil
}

// radiusQuery is a search, and the form of its reply.
type radiusQuery struct {
	geo.Query
	unitMeters                          float64
	descending, withDistance, withPoint bool
}

// parseRadius reads a radius, its unit and the options.
func parseRadius(args [][]byte) (q radiusQuery, err error) {
	radius, ok := parseFloat(args[0])
	if !ok {
		return q, errorf("need numeric radius")
	}
	if radius < 0 {
		return q, errorf("radius cannot be negative")
	}
	if q.unitMeters, err = parseUnit(args[1]); err != nil {
		return q, err
	}
	q.RadiusMeters = radius * q.unitMeters
	for options := args[2:]; len(options) > 0 && err == nil; {
		options, err = q.parseOption(options)
	}
	switch {
	case err == nil && q.Order == geo.Any && q.Limit == 0:
		err = errorf("the ANY argument requires COUNT argument")
	case q.descending && q.Order != geo.Any:
		q.Order = geo.Farthest
	}
	return q, err
}

// parseOption reads the first option, and returns the others.
func (q *radiusQuery) parseOption(args [][]byte) (rest [][]byte, err error) {
	switch option := keyword(args[0]); {
	case option == "withdist":
		q.withDistance = true
	case option == "withcoord":
		q.withPoint = true
	case option == "asc", option == "desc":
		q.descending = option == "desc"
	case option == "any":
		q.Order = geo.Any
	case option == "count" && len(args) > 1:
		n, ok := parseInteger(args[1])
		if !ok {
			return nil, errNotInteger
		}
		if n <= 0 {
			return nil, errorf("COUNT must be > 0")
		}
		q.Limit = int(min(n, math.MaxInt32))
		return args[2:], nil
	case option == "withhash":
		return nil, errorf("WITHHASH is not supported: positions are not stored as geohashes; use WITHCOORD")
	case option == "store", option == "storedist":
		return nil, errorf("STORE and STOREDIST are not supported: %s", noStore)
	default:
		return nil, errSyntax
	}
	return args[1:], nil
}

package gateway

import (
	"bytes"
	"context"
	"errors"
	"math"
	"strconv"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/geo"
)

// earthRadiusMeters is the one of Redis, so that distances agree with it.
const earthRadiusMeters = 6_372_797.560856

// withIndex adapts a GEO command.
func withIndex(run func(context.Context, *call, *geo.Index) error) func(context.Context, *call) error {
	return func(ctx context.Context, c *call) error {
		name := c.session.gateway.opts.GeoTable
		if name == "" {
			return errorf("%s needs a geo index: start the gateway with --geo-table", c.command.name)
		}
		if c.session.database.number != 0 {
			return errorf("%s works only in database 0, to which --geo-table belongs", c.command.name)
		}
		if len(c.key()) == 0 { // the rows of its members would be those of string keys
			return errorf("the name of the geo set is empty: it needs at least one byte")
		}
		table, err := c.session.table(ctx, name)
		if err != nil {
			return err
		}
		index, err := geo.New(c.table, table, geo.Options{EarthRadiusMeters: earthRadiusMeters})
		if err != nil {
			return err
		}
		return run(ctx, c, index)
	}
}

// member returns the row of a member of the call's set. The member is the hash key, so that one set is
// spread over all partitions.
func (c *call) member(name []byte) client.Key { return client.Key{HashKey: name, SortKey: c.key()} }

// position returns nil if the set has no such member.
func (c *call) position(ctx context.Context, index *geo.Index, member []byte) (*geo.Point, error) {
	p, err := index.Position(ctx, c.member(member))
	switch {
	case errors.Is(err, client.ErrNotFound):
		return nil, nil
	case errors.Is(err, geo.ErrNoPosition):
		return nil, redisError("WRONGTYPE " + err.Error())
	}
	return &p, err
}

func geoAdd(ctx context.Context, c *call, index *geo.Index) error {
	opts, countMoved, triples, err := parseGeoAdd(c.args[1:])
	if err != nil {
		return err
	}
	var members, values [][]byte
	for ; len(triples) > 0; triples = triples[3:] {
		p, err := parsePoint(triples[0], triples[1])
		if err != nil {
			return err
		}
		if err := checkKey("member", triples[2]); err != nil {
			return err
		}
		value, _ := index.Encode(p) // p is valid
		members, values = append(members, triples[2]), append(values, value)
	}
	return c.countEach(members, func(i int) (bool, error) {
		previous, err := index.Set(ctx, c.member(members[i]), values[i], opts)
		if errors.Is(err, client.ErrConditionFailed) {
			return false, nil
		}
		return previous == nil || countMoved && !bytes.Equal(previous, values[i]), err
	})
}

// parseGeoAdd reads the options that come before the members.
func parseGeoAdd(args [][]byte) (opts geo.SetOptions, countMoved bool, triples [][]byte, err error) {
	for ; len(args) > 0; args = args[1:] {
		switch option := keyword(args[0]); {
		case option == "nx" && opts.If != client.CheckPresent:
			opts.If = client.CheckAbsent
		case option == "xx" && opts.If != client.CheckAbsent:
			opts.If = client.CheckPresent
		case option == "ch":
			countMoved = true
		case len(args)%3 == 0:
			return opts, countMoved, args, nil
		default:
			return opts, false, nil, errSyntax
		}
	}
	return opts, false, nil, errSyntax
}

// geoRemove is ZREM, with which Redis removes members of a geo set.
func geoRemove(ctx context.Context, c *call, index *geo.Index) error {
	members := c.args[1:]
	for _, member := range members {
		if err := checkKey("member", member); err != nil {
			return err
		}
	}
	return c.countEach(members, func(i int) (bool, error) { return index.Delete(ctx, c.member(members[i])) })
}

func geoPos(ctx context.Context, c *call, index *geo.Index) error {
	members := c.args[1:]
	points, errs := make([]*geo.Point, len(members)), make([]error, len(members))
	workers := c.session.gateway.workers
	workers.inKeyOrder(len(members), parallelKeys, func(i int) []byte { return members[i] }, func(i int) {
		points[i], errs[i] = c.position(ctx, index, members[i])
	})
	c.array(len(members))
	for i, p := range points {
		switch {
		case errs[i] != nil:
			return errs[i]
		case p == nil:
			c.nullArray()
		default:
			c.point(*p)
		}
	}
	return nil
}

func geoDist(ctx context.Context, c *call, index *geo.Index) (err error) {
	unit := 1.0
	if len(c.args) > 4 {
		return errSyntax
	}
	if len(c.args) == 4 {
		if unit, err = parseUnit(c.args[3]); err != nil {
			return err
		}
	}
	var ends [2]*geo.Point
	for i := range ends {
		if ends[i], err = c.position(ctx, index, c.args[1+i]); ends[i] == nil || err != nil {
			c.null()
			return err
		}
	}
	c.distance(index.Distance(*ends[0], *ends[1]) / unit)
	return nil
}

func (r *reply) point(p geo.Point) {
	r.array(2)
	r.double(p.Lng)
	r.double(p.Lat)
}

func (r *reply) distance(d float64) { r.text(strconv.FormatFloat(d, 'f', 4, 64)) }

func parseFloat(arg []byte) (_ float64, ok bool) {
	f, err := strconv.ParseFloat(string(arg), 64)
	return f, err == nil && !math.IsNaN(f)
}

func parsePoint(lng, lat []byte) (p geo.Point, err error) {
	var lngOK, latOK bool
	p.Lng, lngOK = parseFloat(lng)
	p.Lat, latOK = parseFloat(lat)
	switch {
	case !lngOK || !latOK:
		return p, errorf("value is not a valid float")
	case !p.Valid():
		return p, errorf("invalid longitude,latitude pair %f,%f", p.Lng, p.Lat)
	}
	return p, nil
}

var unitMeters = map[string]float64{"m": 1, "km": 1000, "ft": 0.3048, "mi": 1609.34}

func parseUnit(arg []byte) (meters float64, err error) {
	meters, known := unitMeters[keyword(arg)]
	if !known {
		return 0, errorf("unsupported unit provided. please use M, KM, FT, MI")
	}
	return meters, nil
}

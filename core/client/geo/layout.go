package geo

import (
	"bytes"
	"fmt"
	"strconv"

	"github.com/golang/geo/s2"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
)

var fieldSeparator = []byte("|")

// Encode returns a row value that contains only the position p. The error matches
// [client.ErrInvalid] if p is out of range.
func (x *Index) Encode(p Point) ([]byte, error) {
	if err := p.check(); err != nil {
		return nil, err
	}
	fields := make([][]byte, max(x.opts.LatField, x.opts.LngField)+1)
	fields[x.opts.LatField] = strconv.AppendFloat(nil, p.Lat, 'f', -1, 64)
	fields[x.opts.LngField] = strconv.AppendFloat(nil, p.Lng, 'f', -1, 64)
	return bytes.Join(fields, fieldSeparator), nil
}

// Decode returns the position in a row value. The error matches [ErrNoPosition].
func (x *Index) Decode(value []byte) (Point, error) {
	last := max(x.opts.LatField, x.opts.LngField)
	if fields := bytes.SplitN(value, fieldSeparator, last+2); len(fields) > last {
		lat, latErr := strconv.ParseFloat(string(fields[x.opts.LatField]), 64)
		lng, lngErr := strconv.ParseFloat(string(fields[x.opts.LngField]), 64)
		if p := (Point{lat, lng}); latErr == nil && lngErr == nil && p.Valid() {
			return p, nil
		}
	}
	return Point{}, fmt.Errorf(`%w: want a latitude in field %d and a longitude in field %d, `+
		`counted from 0 and separated by "|"`,
		ErrNoPosition, x.opts.LatField, x.opts.LngField)
}

// entry identifies an index row: a data row's key, and the leaf cell that indexes it.
type entry struct {
	row  client.Key
	leaf s2.CellID
}

// entryFor returns the index row that a value needs. ok is false if it has no position.
func (x *Index) entryFor(row client.Key, value []byte) (_ entry, ok bool) {
	p, err := x.Decode(value)
	return entry{row, s2.CellIDFromLatLng(s2.LatLngFromDegrees(p.Lat, p.Lng))}, err == nil
}

// splitCell returns the hash key of a cell at or below Options.Level, and the prefix of its sort keys.
// A cell is written as its face, a slash, and a digit from 0 to 3 for each level.
func (x *Index) splitCell(cell s2.CellID) (hashKey, prefix []byte) {
	text, n := cell.String(), len("0/")+x.opts.Level
	return []byte(text[:n]), []byte(text[n:])
}

// indexKey returns the key of an index row.
func (x *Index) indexKey(e entry) client.Key {
	hashKey, prefix := x.splitCell(e.leaf)
	return client.Key{HashKey: hashKey, SortKey: keys.AppendKey(append(prefix, ':'), e.row.HashKey, e.row.SortKey)}
}

// parseEntry is the inverse of indexKey. ok is false for a row that is not an index row of this level.
func (x *Index) parseEntry(r client.Row) (e entry, ok bool) {
	e, level, ok := parseAnyEntry(r)
	return e, ok && level == x.opts.Level
}

// parseAnyEntry is parseEntry for an index of any level.
func parseAnyEntry(r client.Row) (e entry, level int, ok bool) {
	level = len(r.HashKey) - len("0/")
	digits := s2.MaxLevel - level
	if level < 1 || digits < 1 || len(r.SortKey) <= digits || r.SortKey[digits] != ':' {
		return entry{}, 0, false
	}
	hashKey, sortKey, err := keys.Split(r.SortKey[digits+1:])
	e.row = client.Key{HashKey: hashKey, SortKey: sortKey}
	e.leaf = s2.CellIDFromString(string(r.HashKey) + string(r.SortKey[:digits]))
	return e, level, err == nil && len(hashKey) > 0 && e.leaf.IsValid()
}

// foreignRow is the error for a row that parseEntry refuses.
func (x *Index) foreignRow(r client.Row) error {
	const remedy = "or create an empty table for the index and reindex"
	if _, level, ok := parseAnyEntry(r); ok {
		return invalid("geo index %s has level %d, not %d: use it through the SDK with that Options.Level, %s",
			x.index.Name(), level, x.opts.Level, remedy)
	}
	return invalid("table %s is not a geo index: it has a row with hash key %.40q and sort key %.40q; "+
		"name the right table, delete that row if it is a stray one, %s",
		x.index.Name(), r.HashKey, r.SortKey, remedy)
}

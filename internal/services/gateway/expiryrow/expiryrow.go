// Package expiryrow is the row that tells the expiry of a Redis hash from those of its fields.
// docs/formats/hash.md describes it.
//
// The row of a field always has the time at which the field disappears, so readers of rows need not know this package.
// Only a hash in which some field has had an expiry of its own gets the additional row.
package expiryrow

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"
)

// SortKey is valid UTF-8, for feeds that need text, and sorts after all other text.
const SortKey = "\U0010FFFFexpiries"

// ClusterVersion is the first at which the row is written. Gateways of earlier releases take it for a field.
const ClusterVersion = 5

const format = 1

// Row is the content of the row. The zero time means never.
type Row struct {
	Key time.Time // the expiry of the hash
	// Later has the own expiries that are not before Key, by field. The row of such a field expires at Key.
	Later map[string]time.Time
}

// Split returns the expiry of a field's row, and its entry for Row.Later, given the field's own expiry and the key's.
func Split(own, key time.Time) (stored, later time.Time) {
	if key.IsZero() || !own.IsZero() && own.Before(key) {
		return own, time.Time{}
	}
	return key, own
}

// Own is the inverse of Split.
func Own(stored, later, key time.Time) time.Time {
	if stored.Equal(key) {
		return later
	}
	return stored
}

type encoded struct {
	Format int          `json:"format"`
	Key    int64        `json:"key_expires,omitempty"` // seconds since 1970
	Later  []laterField `json:"later,omitempty"`
}

type laterField struct {
	Name    []byte `json:"field"`
	Expires int64  `json:"expires"`
}

// Encode returns the row's value. Equal rows have equal values.
func (r Row) Encode() []byte {
	e := encoded{Format: format}
	if !r.Key.IsZero() {
		e.Key = r.Key.Unix()
	}
	for _, name := range slices.Sorted(maps.Keys(r.Later)) {
		e.Later = append(e.Later, laterField{[]byte(name), r.Later[name].Unix()})
	}
	value, _ := json.Marshal(e) // its types always encode
	return value
}

// Parse reads the row's value.
func Parse(value []byte) (r Row, _ error) {
	var e encoded
	if err := json.Unmarshal(value, &e); err != nil {
		return r, err
	}
	if e.Format != format {
		return r, fmt.Errorf("it has format %d, and this release reads format %d", e.Format, format)
	}
	if e.Key == 0 {
		return r, nil
	}
	r.Key = time.Unix(e.Key, 0)
	r.Later = make(map[string]time.Time, len(e.Later))
	for _, f := range e.Later {
		r.Later[string(f.Name)] = time.Unix(f.Expires, 0)
	}
	return r, nil
}

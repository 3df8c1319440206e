package putback

import (
	"bytes"
	"encoding/json"
	"math"
	"regexp"
	"strconv"

	"github.com/pegasuskv/pegasus/core/client"
)

// These match only what the SDK writes, so that an application's similar rows stay ordinary.
var (
	counterKey = regexp.MustCompile(`^counter/(0|[1-9]\d{0,11})/([-+=]\d+\.\d+\.[0-9a-z]+)$`)
	lockValue  = regexp.MustCompile(`^\{"token":\d+,"holder":"\w+","until_us":\d+\}$`)
)

// IsCounterOrLock reports whether a row is unsafe to replace by an older version of itself.
func IsCounterOrLock(row client.Row) bool {
	_, counter := parseCounterRow(row)
	return counter || IsLock(row)
}

// IsLock reports whether a row is that of a lock.
func IsLock(row client.Row) bool {
	return len(row.HashKey) > 0 && string(row.SortKey) == "lock" && lockValue.Match(row.Value)
}

// IsReset reports whether a sort key is that of a counter's reset.
func IsReset(sortKey []byte) bool {
	m := counterKey.FindSubmatch(sortKey)
	return m != nil && m[2][0] == '='
}

// counterID identifies a counter.
type counterID struct {
	HashKey    string
	ExpiryUnix int64 // 0 = never
}

func (id counterID) sortKey(name string) []byte {
	return []byte("counter/" + strconv.FormatInt(id.ExpiryUnix, 10) + "/" + name)
}

// counterRow is a share or a reset; see docs/formats/counter.md.
type counterRow struct {
	ID     counterID
	Name   string           // the end of the sort key, from the kind on
	Sum    int64            // of a share
	Copies map[string]int64 // of a reset
}

func (r counterRow) isReset() bool { return r.Name[0] == '=' }

func parseCounterRow(row client.Row) (r counterRow, ok bool) {
	if len(row.HashKey) == 0 || !bytes.HasPrefix(row.SortKey, []byte("counter/")) {
		return r, false
	}
	m := counterKey.FindSubmatch(row.SortKey)
	if m == nil {
		return r, false
	}
	expiry, _ := strconv.ParseInt(string(m[1]), 10, 64) // at most 12 digits
	r = counterRow{ID: counterID{string(row.HashKey), expiry}, Name: string(m[2])}
	var err error
	if r.isReset() {
		err = json.Unmarshal(row.Value, &r.Copies)
	} else {
		r.Sum, err = strconv.ParseInt(string(row.Value), 10, 64)
	}
	return r, err == nil
}

// hasPosition reports whether a value has the default layout of docs/formats/geo.md.
func hasPosition(value []byte) bool {
	degrees := func(field []byte, limit float64) bool {
		n, err := strconv.ParseFloat(string(field), 64)
		return err == nil && math.Abs(n) <= limit
	}
	fields := bytes.SplitN(value, []byte("|"), 7)
	return len(fields) >= 6 && degrees(fields[4], 180) && degrees(fields[5], 90)
}

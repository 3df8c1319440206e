// Package bytesize parses and formats human-readable byte sizes, as used in configuration files.
//
// This package is not meant for applications, which use package core/client.
package bytesize

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// Size is a number of bytes. It is written as a plain number or with a unit: 1048576, 1MiB, 512KiB, 1GiB.
type Size int64

// The units that a Size is written in, largest first: String picks the first that divides evenly.
var sizeUnits = []struct {
	name  string
	bytes int64
}{
	{"TiB", 1 << 40},
	{"GiB", 1 << 30},
	{"MiB", 1 << 20},
	{"KiB", 1 << 10},
}

// String is the shortest exact form: 64MiB rather than 67108864, 1000 as it is.
func (s Size) String() string {
	for _, unit := range sizeUnits {
		if s != 0 && int64(s)%unit.bytes == 0 {
			return strconv.FormatInt(int64(s)/unit.bytes, 10) + unit.name
		}
	}
	return strconv.FormatInt(int64(s), 10)
}

// UnmarshalText is Parse.
func (s *Size) UnmarshalText(text []byte) (err error) {
	*s, err = Parse(string(text))
	return err
}

// MarshalText makes every encoder write the form of String.
func (s Size) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// Parse reads what String writes; a bare number counts bytes. Decimal units (MB) are refused: they are read as either
// 1,000,000 or 1,048,576, depending on who reads.
func Parse(text string) (Size, error) {
	number, factor := strings.TrimSpace(text), int64(1)
	for _, unit := range sizeUnits {
		if rest, ok := strings.CutSuffix(number, unit.name); ok {
			number, factor = strings.TrimSpace(rest), unit.bytes
			break
		}
	}
	n, err := strconv.ParseInt(number, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%q is not a size: write a whole number of bytes, or of KiB, MiB, GiB or TiB", text)
	}
	if n > math.MaxInt64/factor || n < math.MinInt64/factor {
		return 0, fmt.Errorf("%q is out of range: at most %d bytes", text, int64(math.MaxInt64))
	}
	return Size(n * factor), nil
}

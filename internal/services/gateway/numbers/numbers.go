// Package numbers has the rules for integers and lifetimes that the Redis and HTTP protocols of the
// gateway share.
package numbers

import (
	"bytes"
	"math"
	"strconv"
	"time"
)

// MaxTTL is how far away the SDK lets an expiry be.
const MaxTTL = 40 * 365 * 24 * time.Hour

// ParseInteger accepts what Redis does: decimal digits without a plus sign or leading zeros. Nodes
// apply the same rule to an increment with client.OnlyDecimal.
func ParseInteger(text []byte) (n int64, ok bool) {
	digits := bytes.TrimPrefix(text, []byte("-"))
	if len(digits) == 0 || digits[0] == '+' || digits[0] == '0' && len(text) > 1 {
		return 0, false
	}
	n, err := strconv.ParseInt(string(text), 10, 64)
	return n, err == nil
}

// Add returns the sum of a stored counter and an amount. stored is nil for a missing row, which counts
// as 0. ok is false if stored is no integer, or if the sum overflows.
func Add(stored []byte, amount int64) (sum int64, ok bool) {
	old, ok := ParseInteger(stored)
	if !ok && stored != nil || Overflows(old, amount) {
		return 0, false
	}
	return old + amount, true
}

// Overflows reports whether a+b does not fit into 64 bits.
func Overflows(a, b int64) bool {
	return b > 0 && a > math.MaxInt64-b || b < 0 && a < math.MinInt64-b
}

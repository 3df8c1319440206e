package rest

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
)

// optional is a field of a request that may be absent. It may not be null, which is what JavaScript makes of NaN.
type optional[T any] struct {
	value T
	given bool
}

// UnmarshalJSON implements json.Unmarshaler.
func (o *optional[T]) UnmarshalJSON(raw []byte) error {
	o.given = true
	if string(raw) == "null" {
		return errors.New("a field is null: omit it instead")
	}
	if raw[0] == '[' { // its objects may have unknown fields
		return decodeStrictly(raw, &o.value)
	}
	return json.Unmarshal(raw, &o.value)
}

func (o optional[T]) or(absent T) T {
	if o.given {
		return o.value
	}
	return absent
}

// integer is also written as 60.0 or 6e1, as by languages that compute with floats.
type integer int64

// maxNumberBytes of digits are exact in numberBits.
const maxNumberBytes, numberBits = 64, 256

// UnmarshalJSON implements json.Unmarshaler.
func (i *integer) UnmarshalJSON(raw []byte) error {
	if len(raw) <= maxNumberBytes {
		if f, _, err := big.ParseFloat(string(raw), 10, numberBits, big.ToNearestEven); err == nil {
			if n, accuracy := f.Int64(); accuracy == big.Exact && f.IsInt() {
				*i = integer(n)
				return nil
			}
		}
	}
	return fmt.Errorf("%.40s is no integer of 64 bits", raw)
}

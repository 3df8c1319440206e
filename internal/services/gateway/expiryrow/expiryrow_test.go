package expiryrow

import (
	"reflect"
	"testing"
	"time"
)

func TestGoldenRow(t *testing.T) {
	for value, row := range map[string]Row{
		`{"format":1}`: {},
		`{"format":1,"key_expires":1800000000,"later":[{"field":"Y29kZQ==","expires":1800000060}]}`: {
			Key: time.Unix(1800000000, 0), Later: map[string]time.Time{"code": time.Unix(1800000060, 0)},
		},
	} {
		if got, err := Parse([]byte(value)); err != nil || !reflect.DeepEqual(got, row) || string(row.Encode()) != value {
			t.Errorf("%s: parsed %v, %v; encoded %s", value, got, err, row.Encode())
		}
	}
}

func TestOwnUndoesSplit(t *testing.T) {
	times := []time.Time{{}, time.Unix(1, 0), time.Unix(2, 0)}
	for _, own := range times {
		for _, key := range times {
			if stored, later := Split(own, key); !Own(stored, later, key).Equal(own) {
				t.Errorf("own %v, key %v: stored as %v and %v", own, key, stored, later)
			}
		}
	}
}

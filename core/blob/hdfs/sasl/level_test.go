package sasl

import (
	"errors"
	"testing"
)

func TestChoose(t *testing.T) {
	for _, c := range []struct{ demanded, offered, want string }{
		{"", "authentication,integrity", "integrity"},
		{"authentication", "authentication,privacy", "authentication"},
		{"authentication", "integrity,privacy", "privacy"},
		{"authentication,privacy", "integrity", "integrity"},
		{"Privacy, integrity", "authentication,integrity", "integrity"},
		{"integrity,privacy", "authentication", ""},
		{"privacy", "authentication,integrity", ""},
		{"", "", ""},
	} {
		demanded, err1 := ParseLevels(c.demanded)
		offered, err2 := ParseLevels(c.offered)
		if err := errors.Join(err1, err2); err != nil {
			t.Fatal(err)
		}
		if got, err := demanded.choose(offered); got.String() != c.want || errors.Is(err, ErrTooWeak) != (c.want == "") {
			t.Errorf("%+v: got %v, %v", c, got, err)
		}
	}
}

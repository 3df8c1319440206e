package archive

import (
	"errors"
	"testing"
)

func TestLatest(t *testing.T) {
	f := newFixture(t)
	wantRefused := func(what string) {
		t.Helper()
		at, err := Latest(t.Context(), f.store, users)
		must(t, err)
		if err := f.locate(at); !errors.Is(err, ErrOutside) {
			t.Errorf("%s: %s is restorable: %v", what, at, err)
		}
	}
	wantRefused("without a log")

	f.segment(f.record(7, 8), f.record(8, 9))
	at, err := Latest(t.Context(), f.store, users)
	if err != nil || at != f.stamp(9) {
		t.Errorf("got %s, %v; want %s", at, err, f.stamp(9))
	}
	must(t, f.locate(at))

	f.segment(f.record(12, 13))
	wantRefused("with a gap")
}

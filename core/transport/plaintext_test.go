package transport

import (
	"errors"
	"sync/atomic"
	"testing"
)

func TestTurningTLSOn(t *testing.T) {
	var allowed atomic.Bool
	allowed.Store(true)
	a := newAuthority(t)
	nodes := loopbackNodes(t, 3, func(o *Options) {
		if o.Self != 3 { // which is not restarted yet
			o.TLS, o.AllowPlaintext = a.issue(t, t.TempDir(), int64(o.Self), inAnHour()), allowed.Load
		}
	})
	reaches := func(from, to int) bool {
		_, answered := errors.AsType[*CallError](nodes[from].Call(t.Context(), nodes[to].addr, "/none", nil, nil))
		return answered
	}
	for _, allow := range []bool{true, false} { // the second round finds the connections of the first
		allowed.Store(allow)
		for _, pair := range [][2]int{{0, 1}, {1, 0}, {0, 2}, {2, 0}} {
			if got, want := reaches(pair[0], pair[1]), allow || pair[0]+pair[1] == 1; got != want {
				t.Errorf("plaintext allowed: %t; node %d reaches node %d: %t", allow, pair[0]+1, pair[1]+1, got)
			}
		}
	}
}

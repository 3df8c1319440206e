package node

import (
	"testing"

	"github.com/pegasuskv/pegasus/core/replica"
)

// sleeper is a replica that is idle, and counts the readings of its status.
type sleeper struct {
	*fakeReplica
	revision uint64
	awake    bool
	read     int
}

func (s *sleeper) Idle() (uint64, bool)   { return s.revision, !s.awake }
func (s *sleeper) Status() replica.Status { s.read++; return s.fakeReplica.Status() }

type hostOf struct {
	Host
	group Group
}

func (h hostOf) All() []Group { return []Group{h.group} }

func TestIdleReplicaIsNotPolled(t *testing.T) {
	w := newWorld(t)
	s := &sleeper{fakeReplica: w.add(0), revision: 1}
	w.opts.Host = hostOf{w.host, s}
	settle := func() {
		for range 2 * rereadEvery {
			w.report()
		}
	}
	if settle(); s.read < 3 || s.read > 4 {
		t.Errorf("read %d times for %d heartbeats", s.read, 2*rereadEvery)
	}
	for _, stir := range []func(){func() { s.revision++ }, func() { s.awake = true }} {
		s.status.Serving = !s.status.Serving
		if stir(); w.report().Replicas[0].Serving != s.status.Serving {
			t.Error("the next heartbeat lacks a change")
		}
		settle()
	}
}

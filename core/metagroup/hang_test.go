package metagroup

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

type hungFiles struct {
	Files
	entered atomic.Bool
	thaw    chan struct{}
}

func (f *hungFiles) Replace(name string, data []byte) error {
	f.entered.Store(true)
	<-f.thaw
	return f.Files.Replace(name, data)
}

func TestMemberAnswersWhileItsDiskHangs(t *testing.T) {
	w := newWorld(t, 3)
	for _, m := range w.nodes {
		m.start()
	}
	w.run(5)
	w.now = w.now.Add(time.Minute)
	m, files := w.nodes[1].member, &hungFiles{Files: w.nodes[1], thaw: make(chan struct{})}
	m.opts.Files = files
	var calls sync.WaitGroup
	call := func(member, sequence uint64) *atomic.Bool {
		q, _, _ := w.nodes[2].member.describe()
		q.Member, q.LogSequence = member, sequence
		answered := new(atomic.Bool)
		calls.Go(func() {
			_, err := m.RollCall(t.Context(), q)
			answered.Store(err == nil)
		})
		return answered
	}
	newcomer := call(77, 1)
	testenv.Await(t, "a write of the roll", files.entered.Load)
	again := call(77, 1)
	testenv.Await(t, "an answer to a known member", call(2, 1000).Load)
	if newcomer.Load() || again.Load() {
		t.Error("a new member was answered before it was on disk")
	}
	close(files.thaw)
	calls.Wait()
	if known := m.roll.Members; known[2].LogSequence != 1000 || known[77].LogSequence != 1 {
		t.Errorf("the roll has lost a call: %+v", known)
	}
}

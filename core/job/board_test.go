package job

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"
)

// memory is a Store that answers when told to.
type memory struct {
	rows  map[string]Job
	hold  bool
	fail  error
	later []func()
}

func (m *memory) PutJob(j *Job, done func(error)) {
	m.answer(func() { m.rows[j.ID] = *j }, done)
}

func (m *memory) DeleteJob(id string, done func(error)) {
	m.answer(func() { delete(m.rows, id) }, done)
}

func (m *memory) answer(apply func(), done func(error)) {
	f := func() {
		if m.fail == nil {
			apply()
		}
		done(m.fail)
	}
	if m.hold {
		m.later = append(m.later, f)
		return
	}
	f()
}

func (m *memory) release() {
	later := m.later
	m.later = nil
	for _, f := range later {
		f()
	}
}

// counter counts to its spec, one at a step.
type counter struct{ steps int }

func (c *counter) Start(j *Job) error {
	var n int64
	if err := json.Unmarshal(j.Spec, &n); err != nil || n < 1 {
		return errors.New("want a number from 1")
	}
	j.Progress(0, n, "steps", "")
	j.Enter("counting", time.Minute, "just begun")
	return nil
}

func (c *counter) Step(j *Job) {
	c.steps++
	switch {
	case j.Phase == Cancelling:
		j.Cancelled()
	case j.Completed+1 == j.Total:
		j.Completed++
		j.Finish("counted all")
	default:
		j.Progress(j.Completed+1, j.Total, "steps", "counting on")
	}
}

// waiter never moves.
type waiter struct{}

func (waiter) Start(j *Job) error { j.Enter("waiting", 10*time.Second, "nobody came"); return nil }
func (waiter) Step(*Job)          {}

type fixture struct {
	*Board
	m   *memory
	c   *counter
	now time.Time
}

func newFixture() *fixture {
	f := &fixture{m: &memory{rows: map[string]Job{}}, c: &counter{}, now: time.Unix(1_700_000_000, 0)}
	f.restart()
	return f
}

// restart is another leader that loads what is stored.
func (f *fixture) restart() {
	f.Board = NewBoard(Options{Store: f.m, Runners: map[string]Runner{"count": f.c, "wait": waiter{}}})
	var jobs []*Job
	for _, j := range f.m.rows {
		jobs = append(jobs, &j)
	}
	f.Load(jobs)
}

func (f *fixture) step() {
	f.now = f.now.Add(time.Second)
	f.Step(f.now)
}

func (f *fixture) create(t *testing.T, id, kind, spec string) {
	t.Helper()
	f.Create(f.now, id, kind, json.RawMessage(spec), func(_ *Job, err error) {
		if err != nil {
			t.Error(err)
		}
	})
}

func TestRunsToItsEnd(t *testing.T) {
	f := newFixture()
	f.create(t, "a", "count", "3")
	for range 5 {
		f.step()
	}
	j, err := f.Get("a")
	if err != nil || j.Phase != Done || j.Completed != 3 || j.Why != "counted all" || j.EndUnix != 1_700_000_003 || f.c.steps != 3 {
		t.Errorf("%v %+v, %d steps", err, j, f.c.steps)
	}
}

// J1: no step before the last change is durable; J5: another leader goes on from there.
func TestActsOnWhatIsDurable(t *testing.T) {
	f := newFixture()
	f.create(t, "a", "count", "3")
	f.m.hold = true
	f.step()
	f.step()
	f.step()
	if j, _ := f.Get("a"); f.c.steps != 1 || j.Completed != 0 {
		t.Errorf("%d steps, %d completed before anything was durable", f.c.steps, j.Completed)
	}
	f.m.release()
	if j, _ := f.Get("a"); j.Completed != 1 {
		t.Errorf("%+v", j)
	}
	f.step() // its write is lost with the leader
	f.restart()
	f.m.hold = false
	f.m.later = nil
	if j, _ := f.Get("a"); j.Completed != 1 {
		t.Errorf("after a restart: %+v", j)
	}
	f.step()
	f.step()
	if j, _ := f.Get("a"); j.Phase != Done {
		t.Errorf("%+v", j)
	}
}

func TestFailedWriteIsTriedAgain(t *testing.T) {
	f := newFixture()
	f.create(t, "a", "count", "2")
	f.m.fail = errors.New("not now")
	f.step()
	f.m.fail = nil
	f.step()
	f.step()
	if j, _ := f.Get("a"); j.Phase != Done {
		t.Errorf("%+v", j)
	}
}

// J2: a state has a deadline, and the reason says what the job was waiting for.
func TestDeadline(t *testing.T) {
	f := newFixture()
	f.create(t, "a", "wait", "")
	for range 10 {
		f.step()
	}
	if j, _ := f.Get("a"); j.Phase != Running {
		t.Errorf("failed early: %+v", j)
	}
	f.step()
	if j, _ := f.Get("a"); j.Phase != Failed || j.Why != `state "waiting" took longer than 10s; last status: nobody came` {
		t.Errorf("%+v", j)
	}
}

// J3: a wish to cancel is durable when it is answered, and the runner cleans up.
func TestCancel(t *testing.T) {
	f := newFixture()
	f.create(t, "a", "count", "100")
	f.step()
	answered := 0
	f.Cancel("a", "enough", func(err error) {
		answered++
		if err != nil {
			t.Error(err)
		}
	})
	if answered != 0 {
		t.Error("answered before it was durable")
	}
	f.step()
	if j, _ := f.Get("a"); answered != 1 || j.Phase != Cancelled || j.Why != "cancelled: enough" {
		t.Errorf("%d answers, %+v", answered, j)
	}
	f.Cancel("a", "again", func(err error) {
		if !errors.Is(err, ErrEnded) {
			t.Error(err)
		}
	})
	f.Cancel("b", "x", func(err error) {
		if !errors.Is(err, ErrNotFound) {
			t.Error(err)
		}
	})
}

func TestDropTellsWhoWaits(t *testing.T) {
	f := newFixture()
	f.create(t, "a", "count", "100")
	var got error
	f.Cancel("a", "enough", func(err error) { got = err })
	f.Drop()()
	if !errors.Is(got, ErrDropped) || len(f.List()) != 0 {
		t.Errorf("%v, %d jobs", got, len(f.List()))
	}
}

func TestCreateRefuses(t *testing.T) {
	f := newFixture()
	f.create(t, "a", "count", "3")
	for _, c := range []struct{ id, kind, spec, want string }{
		{"b", "none", "", "no such kind"}, {"a", "count", "3", "exists"}, {"b", "count", "0", "want a number"},
	} {
		f.Create(f.now, c.id, c.kind, json.RawMessage(c.spec), func(j *Job, err error) {
			if j != nil || err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%v: %v", c, err)
			}
		})
	}
	if len(f.m.rows) != 1 {
		t.Errorf("%d rows", len(f.m.rows))
	}
}

// J4: a job that has ended never changes again, and is forgotten after its time.
func TestEndedJobsAreKeptForAWhile(t *testing.T) {
	f := newFixture()
	f.create(t, "a", "count", "1")
	f.step()
	before := f.m.rows["a"]
	f.now = f.now.Add(6 * 24 * time.Hour)
	f.step()
	if after := f.m.rows["a"]; !after.equal(&before) {
		t.Errorf("%+v", after)
	}
	f.now = f.now.Add(2 * 24 * time.Hour)
	f.step()
	if len(f.m.rows) != 0 || len(f.List()) != 0 {
		t.Error("kept for ever")
	}
}

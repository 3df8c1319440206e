package handover

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// salvaging is a target that records what a failover asks of its control plane. Its source answers if
// source is set.
type salvaging struct {
	*lagging
	source   func() export.Header
	reason   string
	applying bool
	saved    []Origin
}

func (s *salvaging) Control(admin.Remote) Control                       { return s }
func (s *salvaging) Nodes(context.Context, admin.Remote) (Nodes, error) { return s, nil }
func (s *salvaging) Answers(context.Context, admin.Remote) bool         { return s.source != nil }

func (s *salvaging) ReachableHeads(context.Context, direct.Table, bool) ([]export.Header, error) {
	return []export.Header{s.source(), {}}, errors.New("the node of the other partition is down")
}

func (s *salvaging) Fence(ctx context.Context, q admin.Fence) (admin.Fenced, error) {
	s.reason = q.Links[0].Note
	return admin.Fenced{}, s.GiveUp(ctx, "k", true, "", "")
}

func (s *salvaging) failOver(t *testing.T, spec Spec, automatic bool) *FailoverReport {
	t.Helper()
	spec.Site = &SiteSpec{Action: KindFailover, Links: []string{"k"}, Automatic: automatic}
	j := &Job{Kind: KindSite, Spec: spec, Here: s.self, Network: s, Journal: &journal{}, Clock: orReal(nil)}
	j.Salvage.KeepApplying = func(string, int64) func() { s.applying = true; return func() { s.applying = false } }
	j.Salvage.SaveBacklog = func(_ context.Context, _ *Site, _ Table, held []Origin, _ []export.Header) (string, error) {
		s.saved = held
		return "j", nil
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	if err := j.Run(ctx); err != nil || s.applying || !s.link.Writable() {
		t.Fatalf("still applying: %t: %v", s.applying, err)
	}
	return j.State.Site.Links["k"].Failover
}

func TestAutomaticFailoverWaitsForKafka(t *testing.T) {
	for silent, goesAhead := range map[time.Duration]bool{25 * time.Second: false, time.Hour: true} {
		synctest.Test(t, func(t *testing.T) {
			s, back := &salvaging{lagging: newLagging(t, 10, 0)}, every(silent, 1)
			s.applied = func() int {
				s.topic.err = []error{errors.New("no broker"), nil}[back()]
				return 3 + 7*back()
			}
			r := s.failOver(t, Spec{}, true)
			if r.Kafka.Empty() == goesAhead || strings.Contains(s.reason, "link undelete") != goesAhead || r.Writable > automaticStallLimit+time.Second {
				t.Errorf("silent for %s: %+v, fenced with %q", silent, r, s.reason)
			}
			if len(s.saved) != 1 || (s.saved[0].Position == at(3)) != goesAhead || r.Kafka.SavedBy != "j" { // more may arrive
				t.Errorf("silent for %s: saves after %+v", silent, s.saved)
			}
		})
	}
}

// The source accepts one more write after the fence, which takes a while to arrive.
func TestFailoverDrainsThePartitionsThatAreLeft(t *testing.T) {
	for name, c := range map[string]struct {
		arrives  time.Duration
		readOnly string
		now      bool
		want     string
	}{
		"drained":         {arrives: 15 * time.Second, readOnly: "fenced", want: "1 of the 1 partition"},
		"never published": {arrives: time.Hour, readOnly: "fenced", want: "0 of the 1 partition"},
		"never stops":     {arrives: time.Second, want: "0 of the 1 partition"},
		"--now":           {arrives: time.Second, readOnly: "fenced", now: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, arrived := &salvaging{lagging: newLagging(t, 10, 0)}, every(c.arrives, 1)
			last := s.topic.clock + hlc.Timestamp(1000)
			s.source = func() export.Header {
				return export.Header{Version: 1, Cluster: 1, Table: 1, Partitions: 1, ReadOnly: c.readOnly, Closed: last}
			}
			s.applied = func() int {
				if s.applying && !s.ended && arrived() == 1 {
					s.topic.clock = last
				}
				return 10
			}
			r := s.failOver(t, Spec{Force: true, Now: c.now}, false)
			said, complete := strings.Join(r.Others, ""), r.Oldest.Equal(last.Time())
			if !strings.Contains(said, c.want) || complete != (!c.now && c.arrives < stallLimit) || r.Writable > 2*stallLimit {
				t.Errorf("%s: %+v", name, r)
			}
		})
	}
}

func TestSavingResumesAtItsOffset(t *testing.T) {
	l, saved := newLagging(t, 10, 0), 0
	q := export.BacklogQuery{Held: map[int32]stream.Position{0: at(3)}, Targets: 1, CountBytes: 1, WithinMS: 60_000}
	save := func(err error) *export.Backlog {
		return MeasureAndSave(t.Context(), &q, func(rows []export.Row) error { saved += len(rows); return err }, func(stream.Position) Topic { return l.topic })
	}
	for want := 1; want <= 7; want++ {
		b := save(nil)
		if q.From = new(b.End - b.Uncounted); saved != want || b.Gap || b.Uncounted != int64(7-want) {
			t.Fatalf("request %d: %d rows are saved: %+v", want, saved, b)
		}
	}
	if q.From = nil; save(errors.New("no space")).Unknown == "" {
		t.Error("rows that could not be saved count as saved")
	}
}

func TestSavingLeavesOutWhatFollowsTheFailback(t *testing.T) {
	for resumed, want := range map[*export.Inbound]int64{{Position: at(5)}: 2, {Position: at(5), Closed: hlc.MaxTimestamp}: 7} {
		q := export.BacklogQuery{Held: map[int32]stream.Position{0: at(3)}, Targets: 1, CountBytes: 1 << 20, WithinMS: 60_000, Resumed: resumed}
		if b := newLagging(t, 10, 0).topic.measure(t.Context(), q); b.Rows != want {
			t.Errorf("resumed at %+v: %+v", resumed, b)
		}
	}
}

// succeeded is a topic in which only the records of a successor are left.
type succeeded struct{ Topic }

func (succeeded) Read(_ context.Context, _, end int64) ([]stream.Record, int64, error) {
	return nil, end, nil
}

func TestSavingReportsThatTheSourcesRecordsAreGone(t *testing.T) {
	q := export.BacklogQuery{Held: map[int32]stream.Position{0: at(3)}, Targets: 1, WithinMS: 60_000}
	open := func(stream.Position) Topic { return succeeded{newLagging(t, 10, 0).topic} }
	if b := MeasureAndSave(t.Context(), &q, func([]export.Row) error { return nil }, open); !b.Gap {
		t.Errorf("%+v", b)
	}
}

// standing is a side whose partition does not change.
type standing struct {
	Side
	head export.Header
}

func (s standing) Heads(context.Context, bool) ([]export.Header, error) {
	return []export.Header{s.head}, nil
}

func TestOnlyTheSourceOfASwitchoverMayBeFull(t *testing.T) {
	then, now := hlc.Of(time.Unix(1e9, 0)), hlc.Of(time.Unix(1e9+60, 0))
	side := func(cluster uint8, closed hlc.Timestamp, full bool) Side {
		return standing{head: export.Header{
			Cluster: cluster, Partitions: 1, HLC: now, Closed: closed, DiskFull: full,
			Inbound: []export.Inbound{{Source: stream.PartitionOf{Cluster: 3 - cluster}, Closed: then}},
		}}
	}
	for name, o := range map[string]Options{
		"":                     {Source: side(1, then, true), Target: side(2, now, false)},
		"lagging":              {Source: side(1, then, false), Target: side(2, now, false)},
		"full, with a backlog": {Source: side(1, now, true), Target: side(2, now, false)},
		"the target is full":   {Source: side(1, then, true), Target: side(2, then, true)},
	} {
		if _, _, err := Check(t.Context(), o); errors.Is(err, ErrBehind) != (name != "") {
			t.Errorf("%q: %v", name, err)
		}
	}
}

func TestSwitchoverAllowsForTheRareTicksOfAStandby(t *testing.T) {
	now := time.Unix(1e9, 0)
	side := func(cluster uint8, readOnly string, lacks time.Duration) Side {
		return standing{head: export.Header{
			Cluster: cluster, Partitions: 1, HLC: hlc.Of(now), ReadOnly: readOnly,
			Inbound: []export.Inbound{{Source: stream.PartitionOf{Cluster: 3 - cluster}, Closed: hlc.Of(now.Add(-lacks))}},
		}}
	}
	for name, o := range map[string]Options{
		"":                       {Source: side(1, "", 8*time.Second), Target: side(2, "standby", 0)},
		"behind a writer":        {Source: side(1, "", 8*time.Second), Target: side(2, "", 0)},
		"far behind the standby": {Source: side(1, "", 11*time.Second), Target: side(2, "standby", 0)},
		"the standby is behind":  {Source: side(1, "", 0), Target: side(2, "standby", 8*time.Second)},
	} {
		if _, _, err := Check(t.Context(), o); errors.Is(err, ErrBehind) != (name != "") {
			t.Errorf("%q: %v", name, err)
		}
	}
}

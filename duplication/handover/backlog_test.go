package handover

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// topic is a Kafka partition whose record at offset i has log index i+1.
type topic struct {
	records []stream.Record
	clock   hlc.Timestamp // of the source
	err     error
	delay   time.Duration // of each fetch
}

func at(index int) stream.Position {
	return stream.Position{Generation: 1, Epoch: 1, Index: uint64(index)}
}

func (k *topic) add(kind stream.Kind, mutations ...mutation.Mutation) {
	var b mutation.Builder
	if len(mutations) > 0 {
		b.Add(&mutation.Batch{TS: k.clock, Mutations: mutations})
	}
	h := stream.Header{Kind: kind, Last: true, Prev: at(len(k.records)), Position: at(len(k.records) + 1), Source: stream.Source{Partitions: 1}}
	k.records = append(k.records, stream.Record{Header: h, Body: b.Seal(mutation.KindData, 1, k.clock, 0)})
}

// write adds one entry with a row for each hash key.
func (k *topic) write(hashKeys ...string) {
	var rows []mutation.Mutation
	for _, hashKey := range hashKeys {
		rows = append(rows, mutation.Mutation{Op: mutation.OpPut, Key: key(hashKey), Timetag: hlc.NewTimetag(k.clock, 1, false)})
	}
	k.add(stream.KindEntry, rows...)
}

func key(hashKey string) []byte { return keys.Encode([]byte(hashKey), nil) }

// cut adds a barrier and its release.
func (k *topic) cut(id string, valid bool) {
	k.clock++
	for _, value := range []string{fmt.Sprintf(`{"id":%q}`, id), fmt.Sprintf(`{"id":%q,"released":true,"counted":%t}`, id, valid)} {
		k.add(stream.KindCut, mutation.Mutation{Op: mutation.OpOwnPut, Key: keys.Own(stream.CutRecord), Value: []byte(value)})
	}
}

func (k *topic) Bounds(context.Context) (int64, int64, error)            { return 0, int64(len(k.records)), k.err }
func (k *topic) Locate(_ context.Context, first, _ int64) (int64, error) { return first, nil }
func (k *topic) Read(ctx context.Context, offset, _ int64) ([]stream.Record, int64, error) {
	if k.delay > 0 && retry.Sleep(ctx, k.delay) != nil {
		return nil, 0, ctx.Err()
	}
	return k.records[offset : offset+1], offset + 1, nil
}

func (k *topic) measure(ctx context.Context, q export.BacklogQuery) *export.Backlog {
	return Measure(ctx, &q, func(stream.Position) Topic { return k })
}

func TestMeasure(t *testing.T) {
	var of [2]string // a hash key of each target partition
	for i := 0; of[0] == "" || of[1] == ""; i++ {
		of[keys.PartitionOf(keys.RouteHash(key(fmt.Sprint(i))), 2)] = fmt.Sprint(i)
	}
	k := &topic{}
	k.write(of[0], of[1])
	k.write(of[0])
	k.write(of[1], of[1])
	k.write()
	k.records = append(k.records, k.records[1]) // sent again by a new leader
	end := func(offset int64) *int64 { return &offset }
	for name, c := range map[string]struct {
		held                     [2]int
		end                      *int64
		bytes                    int64
		entries, rows, uncounted int64
		unknown                  bool
	}{
		"nothing is applied":              {bytes: 1 << 20, entries: 3, rows: 5},
		"each partition has its own rows": {held: [2]int{2, 3}},
		"one partition lags":              {held: [2]int{4, 1}, bytes: 1 << 20, entries: 1, rows: 2},
		"later records do not count":      {held: [2]int{2, 1}, end: end(2)},
		"a probe stops at the first row":  {entries: 1, rows: 2, uncounted: 4},
		"Kafka has lost its tail":         {held: [2]int{4, 4}, end: end(6), unknown: true},
	} {
		held := map[int32]stream.Position{0: at(c.held[0]), 1: at(c.held[1])}
		b := k.measure(t.Context(), export.BacklogQuery{Held: held, Targets: 2, End: c.end, CountBytes: c.bytes, WithinMS: 60_000})
		if b.Entries != c.entries || b.Rows != c.rows || b.Uncounted != c.uncounted || (b.Unknown != "") != c.unknown || b.Empty() != (c.rows == 0 && !c.unknown) {
			t.Errorf("%s: %+v", name, b)
		}
	}
}

// lagging is cluster b of a pair, with a topic that it applies as a function of time.
type lagging struct {
	*fakeCluster
	topic    *topic
	applied  func() int // log index
	scanned  func() int // likewise, may be nil
	report   admin.LinkReport
	point    func() *admin.Point
	accepted time.Time
	old      bool // its nodes cannot measure
	denied   bool
	loading  bool
	trail    stream.Trail
}

func newLagging(t *testing.T, entries int, ahead time.Duration) *lagging {
	l := &lagging{fakeCluster: sourceDown(t).b, topic: &topic{clock: hlc.Of(time.Now().Add(ahead))}, report: admin.LinkReport{State: "running"}}
	for range entries {
		l.topic.write("row")
	}
	return l
}

func (l *lagging) Link(context.Context, string) (admin.Link, error) {
	k, r := l.link, l.report
	r.Index, r.Unread, r.ReachedMicros = uint64(l.applied()), l.applied() < len(l.topic.records), uint64(l.topic.clock)
	if l.scanned != nil {
		r.ScannedIndex = uint64(l.scanned())
	}
	if k.In, k.ClockAccepted = (&admin.LinkSide{Reports: []admin.LinkReport{r}}), l.accepted; l.point != nil {
		k.Point = l.point()
	}
	return k, nil
}

func (l *lagging) Heads(ctx context.Context, t direct.Table, refresh bool) ([]export.Header, error) {
	heads, err := l.fakeCluster.Heads(ctx, t, refresh)
	heads[0].Inbound[0].Position, heads[0].Inbound[0].Closed = at(l.applied()), l.topic.clock
	if heads[0].Inbound[0].Loading, heads[0].Inbound[0].Trail = l.loading, l.trail; l.ended {
		heads[0].Inbound[0].Position = at(0).End()
	}
	return heads, err
}

func (l *lagging) Backlog(ctx context.Context, q export.BacklogQuery) (*export.Backlog, error) {
	if l.old {
		return nil, &export.RefusedError{Status: 404}
	} else if l.denied {
		return nil, &export.RefusedError{Status: 403}
	}
	return l.topic.measure(ctx, q), nil
}

func (l *lagging) AcceptClock(_ context.Context, _ string, q admin.AcceptClock) error {
	if time.Until(q.Seen) > admin.DefaultMaxAhead {
		return &admin.RefusedError{Status: 409, Message: "too far ahead"}
	}
	l.accepted, l.report.State = q.Seen, "running"
	return nil
}

// only is a network in which one cluster answers.
type only struct{ *lagging }

func (o only) Control(admin.Remote) Control                       { return o.lagging }
func (o only) Nodes(context.Context, admin.Remote) (Nodes, error) { return o.lagging, nil }
func (o only) Answers(context.Context, admin.Remote) bool         { return false }

func (l *lagging) job(now bool) *Job {
	return &Job{Kind: KindFailover, Spec: Spec{Link: "k", Now: now}, Here: l.self, Network: only{l}, Journal: &journal{}}
}

// every returns a function that counts periods from now on, up to most.
func every(period time.Duration, most int) func() int {
	began := time.Now()
	return func() int { return min(int(time.Since(began)/period), most) }
}

// expectFailover expects a failover without --now to be refused with a text, or else to succeed
// with an index applied.
func (l *lagging) expectFailover(t *testing.T, refusal string, index int) *FailoverReport {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 24*time.Hour)
	defer cancel()
	j := l.job(false)
	switch err := j.Run(ctx); {
	case refusal != "":
		if !IsRefused(err) || !strings.Contains(err.Error(), refusal) || !strings.Contains(err.Error(), "--now") || l.link.GivenUp != "" {
			t.Errorf("%v, want a refusal with %q", err, refusal)
		}
	case err != nil:
		t.Fatal(err)
	case int(j.State.Failover.Partitions[0].Index) < index || !l.link.Writable():
		t.Errorf("failed over with %+v, want entry %d", j.State.Failover.Partitions, index)
	}
	return j.State.Failover
}

func TestFailoverDrainsWhateverTheClocks(t *testing.T) {
	for _, ahead := range []time.Duration{-time.Hour, 0, time.Hour} {
		for _, old := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				l := newLagging(t, 100, ahead)
				l.applied, l.old = every(10*time.Second, 100), old
				r := l.expectFailover(t, "", 100)
				if !r.Kafka.Empty() || (r.ClockAhead > 0) != (ahead > 0) || r.Oldest.IsZero() != (ahead > 0) {
					t.Errorf("clock ahead by %s: %+v", ahead, r)
				}
			})
		}
	}
}

func TestFailoverWaitsForAQuota(t *testing.T) {
	for throttled, refusal := range map[bool]string{true: "", false: "5 row writes"} {
		synctest.Test(t, func(t *testing.T) {
			l := newLagging(t, 5, 0)
			l.applied, l.report.Throttled = every(3*stallLimit, 5), throttled
			l.expectFailover(t, refusal, 5)
		})
	}
}

// A quota that leaves no time to count is no reason to refuse, and no reason to claim that nothing is lost.
func TestFailoverWaitsForAQuotaThatDelaysItsMeasurements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLagging(t, 20, 0)
		count := every(3*stallLimit, 20)
		l.report.Throttled, l.topic.delay = true, time.Hour
		l.applied = func() int {
			if count() == 20 {
				l.topic.delay = 0
			}
			return count()
		}
		plan, err := l.job(false).PlanFailover(t.Context(), false)
		if err != nil || plan.Kafka.Unknown != "" || plan.Kafka.Uncounted != 20 {
			t.Errorf("the dry run: %+v, %v", plan.Kafka, err)
		}
		l.expectFailover(t, "", 20)
	})
}

func TestFailoverDoesNotChaseItsSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLagging(t, 50, 0)
		count := every(time.Second, 1<<20)
		l.applied = func() int {
			for len(l.topic.records) < count()+50 {
				l.topic.write("row")
			}
			return count()
		}
		l.expectFailover(t, "", 50)
	})
}

// What cannot be applied is refused, and the dry run and --now state it.
func TestFailoverStatesItsLoss(t *testing.T) {
	for _, state := range []string{"running", "gap", "target-busy", "unreadable"} {
		synctest.Test(t, func(t *testing.T) {
			l := newLagging(t, 100, 0)
			l.applied, l.report.State = func() int { return 10 }, state
			plan, err := l.job(true).PlanFailover(t.Context(), false)
			if err != nil || plan.Kafka.Rows != 90 || plan.Partitions[0].Index != 10 || plan.Kafka.Partitions[0].Last != at(100) {
				t.Fatalf("%s: %+v, %v", state, plan, err)
			}
			l.expectFailover(t, "90 row writes (log entries: 90)", 0)
			j := l.job(true)
			if err := j.Run(t.Context()); err != nil || j.State.Failover.Kafka.Rows != 90 {
				t.Errorf("%s, with --now: %+v, %v", state, j.State.Failover, err)
			}
		})
	}
}

func TestFailoverRefusesAnUnknownBacklog(t *testing.T) {
	for _, old := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			l := newLagging(t, 10, 0)
			l.applied, l.report.State, l.topic.err, l.old = func() int { return 10 }, "source-unreachable", errors.New("no broker"), old
			l.expectFailover(t, "it is unknown", 0)
			j := l.job(true)
			if err := j.Run(t.Context()); err != nil || j.State.Failover.Kafka.Unknown == "" {
				t.Errorf("with --now: %+v, %v", j.State.Failover, err)
			}
		})
	}
}

// Reports, which stand in for older nodes, can call a link drained while Kafka has more.
func TestFailoverDoesNotTakeADenialForAnOldNode(t *testing.T) {
	l := newLagging(t, 10, 0)
	l.applied, l.denied = func() int { return 10 }, true
	if plan, err := l.job(false).PlanFailover(t.Context(), true); err == nil {
		t.Errorf("got %+v", plan)
	}
}

func TestFailoverAcceptsTimestampsAhead(t *testing.T) {
	for ahead, refusal := range map[time.Duration]string{time.Hour: "", 48 * time.Hour: "too far ahead"} {
		synctest.Test(t, func(t *testing.T) {
			l := newLagging(t, 100, ahead)
			l.report.State = "clock-skew"
			l.applied = func() int {
				if l.accepted.IsZero() {
					return 10
				}
				return 100
			}
			if plan, err := l.job(false).PlanFailover(t.Context(), true); err != nil || plan.Kafka.Rows != 90 || !l.accepted.IsZero() {
				t.Fatalf("the plan: %+v, accepted %s: %v", plan, l.accepted, err)
			}
			l.expectFailover(t, refusal, 100)
		})
	}
}

// A consistent link goes to the last valid cut in Kafka, also if the control plane has not heard of it.
func TestFailoverReachesTheLastPoint(t *testing.T) {
	for refusal, delay := range map[string]time.Duration{"": 15 * time.Second, "last consistent point": time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			l := newLagging(t, 10, time.Hour)
			l.topic.cut("valid", true)
			l.topic.write("after", "the point")
			l.topic.cut("invalid", false)
			steps := every(delay, 1)
			l.applied = func() int { return 11 * steps() }
			l.point = func() *admin.Point { return &admin.Point{At: time.Unix(int64(1+steps()), 0)} }
			if r := l.expectFailover(t, refusal, 11); refusal == "" && r.Kafka.Rows != 2 {
				t.Errorf("lost %s, want the 2 rows after the point", r.Kafka)
			}
		})
	}
}

// Rows after the last point are given up for a consistent table, and not for one that is at no point.
func TestFailoverDoesNotDropTheBacklogWithoutAPoint(t *testing.T) {
	for refusal, applied := range map[string]int{"": 10, "mode: fresh": 4} {
		synctest.Test(t, func(t *testing.T) {
			l := newLagging(t, 10, 0)
			l.applied, l.point = func() int { return applied }, func() *admin.Point { return &admin.Point{} }
			l.expectFailover(t, refusal, applied)
		})
	}
}

// A measurement lists only the first cuts of each partition. The point may come after them.
func TestPointBeyondTheListedCuts(t *testing.T) {
	// has measures a partition with the valid cuts from one number to another.
	has := func(partition int32, from, to int, e measureLimits) export.Backlog {
		k := &topic{clock: hlc.Timestamp(from)}
		for n := from; n <= to; n++ {
			k.write("row")
			k.cut(fmt.Sprint(n), true)
		}
		b := k.measure(t.Context(), export.BacklogQuery{
			Held: map[int32]stream.Position{0: at(0)}, Targets: 1, Cuts: true, CountBytes: e.countBytes, WithinMS: 60_000,
		})
		b.Partition = partition
		for i := range b.Cuts {
			b.Cuts[i].Partitions = 2
		}
		return *b
	}
	for _, e := range []measureLimits{probeLimits, reportLimits} {
		parent := has(0, 1, 30, e)
		parent.Splits = []int32{4}
		for name, c := range map[string]struct {
			partitions []export.Backlog
			want       bool
		}{
			"one partition was resynced later": {[]export.Backlog{has(0, 1, 30, e), has(1, 20, 22, e)}, true},
			"both have more than they list":    {[]export.Backlog{has(0, 1, 30, e), has(1, 20, 30, e)}, true},
			"a later split's child has no cut": {[]export.Backlog{parent, has(1, 20, 22, e), has(2, 1, 0, e)}, true},
			"one partition has no cut":         {[]export.Backlog{has(0, 1, 30, e), has(1, 1, 0, e)}, false},
			"one ends before the other begins": {[]export.Backlog{has(0, 5, 30, e), has(1, 1, 2, e)}, false},
			"all cuts are listed":              {[]export.Backlog{has(0, 1, 3, e), has(1, 5, 6, e)}, false},
		} {
			if got := (&KafkaBacklog{Partitions: c.partitions}).mayHaveUnreachedPoint(time.Time{}); got != c.want {
				t.Errorf("%s, counting %d bytes: %t", name, e.countBytes, got)
			}
		}
	}
}

// The search for a cut that all partitions have applies nothing, and can take long.
func TestFailoverWaitsForTheSearchForAPoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLagging(t, 100, 0)
		l.topic.cut("valid", true)
		l.scanned = every(10*time.Second, 100)
		l.applied = func() int { return 101 * (l.scanned() / 100) }
		l.point = func() *admin.Point { return &admin.Point{At: time.Unix(int64(1+l.scanned()/100), 0)} }
		l.expectFailover(t, "", 101)
	})
}

// A paused link takes its last step only after the fence, and may not end it at the point.
func TestFailoverReportsThePointThatWasReached(t *testing.T) {
	goal := time.Unix(2, 0)
	for name, end := range map[string]*admin.Point{"reached": {At: goal}, "passed by a resync": {}, "changed to mode: fresh": nil} {
		synctest.Test(t, func(t *testing.T) {
			l := newLagging(t, 10, 0)
			l.applied, l.link.Paused = func() int { return 5 }, "by an operator"
			l.point = func() *admin.Point {
				if l.link.GivenUp != "" {
					return end
				}
				return &admin.Point{To: goal}
			}
			j := l.job(true)
			if plan, err := j.PlanFailover(t.Context(), false); err != nil || !plan.PointPending {
				t.Errorf("%s: the plan is %+v: %v", name, plan, err)
			}
			err, reached := j.Run(t.Context()), name == "reached"
			if r := j.State.Failover; err != nil || r.Torn == reached || r.Point.Equal(goal) != reached || r.PointPending || r.Writable >= pointLimit {
				t.Errorf("%s: %+v: %v", name, r, err)
			}
		})
	}
}

func TestFailoverNamesNoEntryAfterAMissingLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLagging(t, 10, 0)
		l.applied, l.loading = func() int { return 10 }, true
		l.expectFailover(t, "bulk load", 0)
		j := l.job(true)
		if err := j.Run(t.Context()); err != nil || !j.State.Failover.LacksLoad() || j.State.Failover.Partitions[0].Index != 0 {
			t.Errorf("with --now: %+v, %v", j.State.Failover, err)
		}
	})
}

func TestMeasureNoticesDroppedRecords(t *testing.T) {
	for dropped, gap := range map[int]bool{0: false, 2: false, 3: true, 5: true} {
		k := &topic{}
		for range 5 {
			k.write()
		}
		k.records = k.records[dropped:]
		b := k.measure(t.Context(), export.BacklogQuery{Held: map[int32]stream.Position{0: at(2)}, Targets: 1, WithinMS: 60_000})
		if b.Gap != gap || !b.Empty() {
			t.Errorf("without the first %d: %+v", dropped, b)
		}
	}
}

// The first failover has ended the stream, and every record compares as applied since. Its fence is
// gone if the source has overruled it.
func TestRepeatedFailoverDoesNotClaimKafkasRows(t *testing.T) {
	for _, fence := range []string{"", "lost"} {
		synctest.Test(t, func(t *testing.T) {
			l := newLagging(t, 10, 0)
			l.applied = func() int { return 10 }
			if r := l.expectFailover(t, "", 10); r.Repeated {
				t.Errorf("the first: %+v", r)
			}
			l.topic.write("later")
			l.link.GivenUp = fence
			if r := l.expectFailover(t, "", 0); !r.Repeated || r.Kafka != nil && r.Kafka.Empty() {
				t.Errorf("with the fence %q: %+v", fence, r)
			}
		})
	}
}

// The source repeats entry 6 of 10, with a row if it was rolled back. No applier has read that yet.
func TestFailoverSeesARollbackInKafka(t *testing.T) {
	first := stream.Timeline{ID: 1, From: 1}
	for _, applied := range []int{3, 10} {
		for _, rolledBack := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				l := newLagging(t, 0, 0)
				l.applied, l.trail = func() int { return applied }, stream.Trail{Timelines: stream.NewTimelines(first), Index: uint64(applied)}
				for i := range 10 {
					l.topic.write()
					l.topic.records[i].Timelines = l.trail.Timelines
				}
				again := l.topic.records[5]
				if rolledBack {
					again = newLagging(t, 6, 0).topic.records[5]
					again.Timelines = stream.NewTimelines(first, stream.Timeline{ID: 2, From: 6})
				}
				l.topic.records = append(l.topic.records, again)
				if r := l.expectFailover(t, "", applied); r.Kafka.Empty() == rolledBack {
					t.Errorf("%d applied, rolled back %t: %#v", applied, rolledBack, r.Kafka)
				}
			})
		}
	}
}

// The timelines of these rollbacks cannot be compared with the target's.
func TestFailoverSeesARollbackToOldDisks(t *testing.T) {
	known := stream.NewTimelines(stream.Timeline{ID: 1, From: 5})
	for name, c := range map[string]struct {
		target, disks stream.Timelines
		generation    uint32
		index         int
		later         hlc.Timestamp
		repeat        bool
	}{
		"disks without timelines":    {target: known, generation: 1, index: 7},
		"before the known timelines": {target: known, disks: stream.NewTimelines(stream.Timeline{ID: 2, From: 2}), generation: 1, index: 3},
		"no timelines at all":        {generation: 1, index: 7, later: 1},
		"an earlier generation":      {index: 7},
		"a repeat without timelines": {generation: 1, index: 7, repeat: true},
		"a late repeat":              {target: known, disks: known, index: 7, repeat: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := newLagging(t, 10, 0)
			l.applied, l.trail = func() int { return 10 }, stream.Trail{Timelines: c.target, Index: 10}
			for i := range l.topic.records {
				l.topic.records[i].Timelines = c.target.Between(uint64(i), uint64(i+1))
			}
			r, written := l.topic.records[c.index-1], l.topic.clock+c.later
			r.Generation, r.Timelines = c.generation, c.disks
			r.Body = new(mutation.Builder).Seal(mutation.KindData, 1, written, written)
			l.topic.records = append(l.topic.records, r)
			l.link.Paused = "by an operator"
			if plan, err := l.job(false).PlanFailover(t.Context(), false); err != nil || strings.Contains(plan.ToCome, "applies them") != c.repeat {
				t.Errorf("%s: the plan is %+v: %v", name, plan, err)
			}
			l.link.Paused = ""
			if report := l.expectFailover(t, "", 10); report.Kafka.Empty() != c.repeat {
				t.Errorf("%s: %#v", name, report.Kafka)
			}
		})
	}
}

// A drain can take long enough for the target to split.
func TestFailoverCountsAfterASplitOfTheTarget(t *testing.T) {
	l := newLagging(t, 0, 0)
	for i := range 20 {
		l.topic.write(fmt.Sprint(i))
	}
	l.applied = func() int { return 20 }
	f := &failover{Job: l.job(false)}
	if err := f.reload(t.Context()); err != nil {
		t.Fatal(err)
	}
	parent, _ := l.Heads(t.Context(), f.target.Table, false)
	l.applied = func() int { return 0 }
	child, _ := l.Heads(t.Context(), f.target.Table, false)
	if b, err := f.measure(t.Context(), append(parent, child...), reportLimits); err != nil || b.Rows == 0 || b.Rows == 20 {
		t.Errorf("the child lacks its share of 20 rows, and the backlog is %s: %v", b, err)
	}
}

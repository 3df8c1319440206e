package sites

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// turnSide is a site without a control plane: a turn is written to the partitions at once.
type turnSide struct {
	*site
	turn     metaapi.Turn
	readOnly bool // as long as nobody has turned it
	deaf     bool // it does not do what it is told
}

func (s *turnSide) Now(context.Context) (metaapi.Turn, error) { return s.turn, nil }

func (s *turnSide) Turn(ctx context.Context, turn metaapi.Turn, from ...metaapi.Turn) error {
	for _, f := range from {
		if f == s.turn {
			s.turn = turn
			return s.tell(ctx)
		}
	}
	return fmt.Errorf("it is %q", s.turn)
}

func (s *turnSide) tell(context.Context) error {
	d := s.descriptor()
	d.Turn = s.turn
	if s.turn == metaapi.TurnLeft {
		d.Turn = metaapi.TurnLeaving
	}
	if d.Turn == metaapi.TurnGone || d.Turn == metaapi.TurnLeaving || d.Turn == "" && s.readOnly {
		d.ReadOnly = "another cluster has them"
	}
	if s.deaf {
		return nil
	}
	return s.setTable(d)
}

func (s *turnSide) Heads(ctx context.Context, refresh bool) ([]export.Header, error) {
	list, err := s.client.Heads(ctx, strings.TrimPrefix(s.web.URL, "http://"), export.HeadsQuery{Table: s.table, Refresh: refresh})
	out := make([]export.Header, s.partitions)
	for _, h := range list {
		out[h.Partition] = h
	}
	return out, err
}

// count adds one to a counter as clients do, at whichever site takes it, and says where.
func count(sides []*turnSide, at int, key []byte) int {
	for ; ; at = (at + 1) % len(sides) {
		done := make(chan error, 1)
		sides[at].of(key).Propose(&replica.Write{RouteKey: key, Done: func(r replica.Result) { done <- r.Err }, Evaluate: func(r replica.Reader, _ replica.Now) ([]mutation.Mutation, error) {
			old, _, err := r.Get(key)
			n, _ := strconv.Atoi(string(old.Data))
			return []mutation.Mutation{{Op: mutation.OpPut, Key: key, Value: []byte(strconv.Itoa(n + 1))}}, err
		}})
		if err := <-done; err == nil {
			return at
		}
		time.Sleep(time.Millisecond)
	}
}

// T1: counters go on where they were, whichever side counts: not one increment is lost, and none is made on an old value.
func TestHandoverUnderLoad(t *testing.T) {
	testenv.Slow(t)
	a, b := &turnSide{site: newSite(t, 1, 4)}, &turnSide{site: newSite(t, 2, 2), readOnly: true}
	must(t, b.tell(t.Context()))
	seedAll(t, a.site, b.site, nil)
	seedAll(t, b.site, a.site, nil)
	stopThere, stopBack := link(t, a.site, b.site), link(t, b.site, a.site)
	defer stopThere()
	defer stopBack()
	const counters = 8
	var counted [counters]atomic.Int64
	var wg sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	for i := range counters {
		wg.Go(func() {
			for at := 0; ctx.Err() == nil; counted[i].Add(1) {
				at = count([]*turnSide{a, b}, at, keys.Encode([]byte(fmt.Sprint("counter", i)), nil))
			}
		})
	}
	sides := []*turnSide{a, b}
	for range 4 {
		time.Sleep(100 * time.Millisecond)
		var r handover.Report
		var err error
		testenv.Await(t, "the expected rows", func() bool { // a link that has just begun is behind
			r, err = handover.Run(t.Context(), handover.Options{Source: sides[0], Target: sides[1]})
			return !errors.Is(err, handover.ErrBehind)
		})
		must(t, err)
		if len(r.Partitions) != int(sides[0].partitions) || r.Gap <= 0 {
			t.Errorf("%+v", r)
		}
		t.Logf("no writes for %s", r.Gap)
		sides[0], sides[1] = sides[1], sides[0]
	}
	stop()
	wg.Wait()
	for i := range counters {
		if got := a.live(keys.Encode([]byte(fmt.Sprint("counter", i)), nil)); got != fmt.Sprint(counted[i].Load()) {
			t.Errorf("counter %d stands at %s, %d were acknowledged", i, got, counted[i].Load())
		}
	}
}

// T2: a target that does not get everything leaves the source as it was; one that was told to open is opened by the next run.
func TestHandoverFails(t *testing.T) {
	testenv.Slow(t)
	a, b := &turnSide{site: newSite(t, 1, 2)}, &turnSide{site: newSite(t, 2, 2), readOnly: true}
	must(t, b.tell(t.Context()))
	opts := handover.Options{Source: a, Target: b, Within: 200 * time.Millisecond, MostBehind: time.Minute}
	if _, err := handover.Run(t.Context(), opts); !errors.Is(err, handover.ErrBehind) || a.turn != "" {
		t.Fatalf("before a seed: %v, %q", err, a.turn)
	}
	a.closed()
	b.closed()
	seedAll(t, a.site, b.site, nil)
	seedAll(t, b.site, a.site, nil)
	a.put(rowKey(1), "x")
	if _, err := handover.Run(t.Context(), opts); !errors.Is(err, handover.ErrBehind) || a.turn != "" || b.turn != "" {
		t.Fatalf("without a link: %v, %q %q", err, a.turn, b.turn)
	}
	a.put(rowKey(2), "it takes writes again")
	a.turn, opts.MostBehind = metaapi.TurnLeaving, time.Nanosecond // as a run leaves it that is killed, and nothing has arrived since
	must(t, a.tell(t.Context()))
	if _, err := handover.Run(t.Context(), opts); !errors.Is(err, handover.ErrBehind) || a.turn != metaapi.TurnServing || b.turn != "" {
		t.Fatalf("left over: %v, %q %q", err, a.turn, b.turn)
	}
	a.put(rowKey(2), "and again")
	a.turn = metaapi.TurnLeft // as a run leaves it that is killed before it has told the target
	must(t, a.tell(t.Context()))
	if _, err := handover.Run(t.Context(), opts); err != nil || a.turn != metaapi.TurnGone || b.turn != metaapi.TurnServing {
		t.Fatalf("%v, %q %q", err, a.turn, b.turn)
	}
	b.put(rowKey(3), "y")
}

// T1: a bulk load keeps the closed time of the source below what clients write meanwhile, so the target cannot tell that it has everything.
func TestNoHandoverDuringALoad(t *testing.T) {
	testenv.Slow(t)
	a, b := &turnSide{site: newSite(t, 1, 1)}, &turnSide{site: newSite(t, 2, 1), readOnly: true}
	must(t, b.tell(t.Context()))
	a.closed()
	b.closed()
	seedAll(t, a.site, b.site, nil)
	seedAll(t, b.site, a.site, nil)
	stop := link(t, a.site, b.site)
	step := func(do func(func(load.State, error))) error {
		done := make(chan error, 1)
		do(func(_ load.State, err error) { done <- err })
		return <-done
	}
	var tag hlc.Timetag
	for late := new(load.LateError); late != nil; { // the clock may pass the timetag before the partition hears of it
		late, tag = nil, hlc.NewTimetag(hlc.Of(time.Now().Add(20*time.Millisecond)), 1, false)
		if err := step(func(done func(load.State, error)) {
			a.group(0).StartLoad(load.State{ID: "l1", Timetag: tag, MaxTouchedBytes: 1 << 20}, done)
		}); !errors.As(err, &late) {
			must(t, err)
		}
	}
	of := stream.PartitionOf{Cluster: 1, Table: a.table, Partition: 0}
	for closed := hlc.Timestamp(0); closed < tag.Timestamp()-1; time.Sleep(20 * time.Millisecond) {
		_, closed, _ = b.group(0).Position(of)
	}
	stop()
	a.put(rowKey(1), "acknowledged")
	opts := handover.Options{Source: a, Target: b, Within: 200 * time.Millisecond, MostBehind: time.Minute}
	if _, err := handover.Run(t.Context(), opts); !errors.Is(err, handover.ErrBehind) || a.turn != "" || b.turn != "" {
		t.Fatalf("%v, %q %q, and the target has %q", err, a.turn, b.turn, b.live(rowKey(1)))
	}
	must(t, step(func(done func(load.State, error)) { a.group(0).CancelLoad("l1", done) }))
	defer link(t, a.site, b.site)()
	a.closed()
	opts.Within = patience
	if _, err := handover.Run(t.Context(), opts); err != nil || b.live(rowKey(1)) != "acknowledged" {
		t.Fatalf("once the load has ended: %v, the target has %q", err, b.live(rowKey(1)))
	}
}

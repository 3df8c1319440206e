package diagnosis

import (
	"errors"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/duplication/seed"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// The slow stage is the one before which most entries wait, unless a state says it outright.
func TestDiagnose(t *testing.T) {
	side := func(state string, r admin.LinkReport) *admin.LinkSide {
		r.State = state
		return &admin.LinkSide{State: state, LagMS: r.LagMS, Paused: "ann", Worst: &r, Reports: []admin.LinkReport{r}}
	}
	out := func(confirmed, read, written uint64) *admin.LinkSide {
		return side(admin.LinkRunning, admin.LinkReport{Index: confirmed, ReadIndex: read, BehindEntries: written - confirmed, Node: 3})
	}
	in := func(applied, read uint64) *admin.LinkSide {
		return side(admin.LinkRunning, admin.LinkReport{Index: applied, ReadIndex: read, LagMS: 9000, Node: 5})
	}
	for name, c := range map[string]struct {
		out, in    *admin.LinkSide
		stage, fix string
	}{
		"keeps up":             {out(10, 10, 10), side(admin.LinkRunning, admin.LinkReport{LagMS: 900}), "", ""},
		"the log is read late": {out(100, 110, 900), in(95, 98), stageLog, "node 3"},
		"Kafka is slow":        {out(100, 880, 900), in(95, 98), stageProduce, "brokers"},
		"the topic grows":      {out(880, 890, 900), in(95, 98), stageFetch, "node 5"},
		"rows pile up":         {out(880, 890, 900), in(95, 878), stageApply, "disks"},
		"Kafka is away":        {side("failing", admin.LinkReport{Why: "no route"}), in(1, 1), stageBroker, "brokers"},
		"out of the archive":   {side("catching-up", admin.LinkReport{Why: "the log was held"}), in(1, 1), stageLog, "archive status"},
		"no clocks agree":      {out(10, 10, 10), in(10, 10), "", "clocks"},
		"a load is carried":    {out(10, 10, 10), side("loading", admin.LinkReport{Why: "the bulk load from hdfs://"}), stageLoad, "bulkload status"},
		"paused there":         {out(10, 10, 10), side(admin.LinkPaused, admin.LinkReport{}), stageApply, "resume"},
		"a word from later":    {out(10, 10, 10), side("bored", admin.LinkReport{}), stageApply, ""},
		"no answer":            {nil, in(1, 1), "", ""},
		"no answers":           {nil, nil, "", ""},
	} {
		if d := diagnose(c.out, c.in); d.Stage != c.stage || !strings.Contains(d.Fix, c.fix) || d.What == "" {
			t.Errorf("%s: %+v", name, d)
		}
	}
}

func TestFailingSeedDecidesTheCure(t *testing.T) {
	got := cureOf(&admin.LinkReport{State: "gap", Why: "records are missing" + admin.SeedFails + seed.ErrExisting.Error()})
	if !strings.Contains(got.Fix, "on_existing") {
		t.Error(got)
	}
}

func TestOnlyASplitIsWaitedFor(t *testing.T) {
	for cause, waits := range map[string]bool{
		"table t of cluster fra1 is being split: wait for that to finish":  true,
		"the source partition is about to split, and is synced afterwards": true,
		replica.ErrSplitting.Error():                                       true,
		replica.ErrMoved.Error():                                           true,
		"dial tcp: lookup split-1.example: no such host":                   false,
		`there is no table "splits"`:                                       false,
	} {
		got := cureOf(&admin.LinkReport{State: "gap", Why: "records are missing" + admin.SeedFails + cause})
		if strings.HasPrefix(got.Fix, "nothing") != waits {
			t.Errorf("%s: %s", cause, got.Fix)
		}
	}
}

func TestWaitingForACutIsNoBacklog(t *testing.T) {
	for lagMS, stage := range map[int64]string{59_000: "", 100_000: stageApply} {
		report := admin.LinkReport{State: admin.LinkRunning, Index: 10, ReadIndex: 70, LagMS: lagMS}
		source := End{Link: admin.Link{
			Out: &admin.LinkSide{State: admin.LinkRunning, Reports: []admin.LinkReport{{Index: 70}}},
		}}
		target := End{Link: admin.Link{
			Point: &admin.Point{},
			In:    &admin.LinkSide{State: admin.LinkRunning, LagMS: lagMS, Worst: &report},
		}}
		source.Stream, target.Inbound = &admin.LinkStream{CutEveryMS: 60_000}, &admin.LinkInbound{Points: true}
		if d := (Wording{}).Diagnose(&source, &target); d.Stage != stage {
			t.Errorf("lag of %d ms: %+v", lagMS, d)
		}
		if note := HeldBack(target.Link, target.In); !strings.Contains(note, "cut_every") {
			t.Errorf("lag of %d ms: %s", lagMS, note)
		}
	}
}

func TestDiagnoseConsistentLink(t *testing.T) {
	for name, c := range map[string]struct {
		plant func(source, target *End)
		fix   string
	}{
		"healthy":                  {func(_, _ *End) {}, ""},
		"the source takes no cuts": {func(source, _ *End) { source.Stream.CutEveryMS = 0 }, applyAll},
		"a failover waits": {func(_, target *End) {
			target.GivenUp, target.Point.Ending = "ann", true
		}, "mode: fresh in the file"},
		"the source is lost during a sync": {func(source, target *End) {
			*source = End{Err: errors.New("connection refused")}
			target.In.State, target.In.Worst.State = "seeding", "seeding"
		}, "start cluster"},
	} {
		source := End{Link: admin.Link{Out: &admin.LinkSide{State: admin.LinkRunning}}}
		target := End{Link: admin.Link{
			Point: &admin.Point{},
			In:    &admin.LinkSide{State: admin.LinkRunning, LagMS: 2000, Worst: &admin.LinkReport{}},
		}}
		source.Stream, target.Inbound = &admin.LinkStream{CutEveryMS: 1000}, &admin.LinkInbound{Points: true}
		c.plant(&source, &target)
		if d := (Wording{}).Diagnose(&source, &target); (d.Stage == "") != (c.fix == "") || !strings.Contains(d.Fix, c.fix) {
			t.Errorf("%s: %+v", name, d)
		}
	}
}

func TestBacklogIsNotBlamedOnTheSource(t *testing.T) {
	in := &admin.LinkSide{Worst: &admin.LinkReport{State: admin.LinkRunning, LagMS: 60_000, QueuedBytes: 1 << 20}}
	if note := HeldBack(admin.Link{In: in}, in); !strings.Contains(note, "backlog") {
		t.Error(note)
	}
}

func TestDiagnosisNamesADiscardedLog(t *testing.T) {
	for _, state := range []string{admin.LinkPaused, "failing"} {
		for _, discarded := range []bool{false, true} {
			r := &admin.LinkReport{State: state, Discarded: discarded}
			d := diagnose(&admin.LinkSide{State: state, Worst: r, LastError: r}, nil)
			if strings.Contains(d.What, "discarded") != discarded {
				t.Errorf("%+v: %s", r, d.What)
			}
		}
	}
}

package linkverdict

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/duplication/seed"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// oneWay judges a link from a to b at b, after plant has changed it.
func oneWay(plant func(source, target *admin.Link, a *Site)) *Direction {
	a := &Site{Name: "a", Links: []admin.Link{{
		LinkPart: admin.LinkPart{Remote: "b", Stream: &admin.LinkStream{}}, Out: &admin.LinkSide{State: admin.LinkRunning},
	}}}
	b := &Site{Name: "b", Links: []admin.Link{{
		LinkPart: admin.LinkPart{Remote: "a", Inbound: &admin.LinkInbound{}, ReadOnly: "a target"},
		In:       &admin.LinkSide{State: admin.LinkRunning, LagMS: 2000, Worst: &admin.LinkReport{}},
	}}}
	plant(&a.Links[0], &b.Links[0], a)
	return Judge(b, []*Site{a}, nil)[0]
}

// diagnose returns the first finding about two sides, or the zero one.
func diagnose(out, in *admin.LinkSide) Finding {
	return append(oneWay(func(source, target *admin.Link, _ *Site) { source.Out, target.In = out, in }).Findings, Finding{})[0]
}

func cureOf(r *admin.LinkReport) Finding {
	return diagnose(&admin.LinkSide{State: admin.LinkRunning}, &admin.LinkSide{State: r.State, Worst: r})
}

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
		"out of the archive":   {side("catching-up", admin.LinkReport{Why: "the log was held"}), in(1, 1), stageLog, "backup status"},
		"no clocks agree":      {out(10, 10, 10), in(10, 10), "", "clocks"},
		"a load is carried":    {out(10, 10, 10), side("loading", admin.LinkReport{Why: "the bulk load from hdfs://"}), stageLoad, "job ls"},
		"paused there":         {out(10, 10, 10), side(admin.LinkPaused, admin.LinkReport{}), stageApply, "resume"},
		"a word from later":    {out(10, 10, 10), side("bored", admin.LinkReport{}), stageApply, ""},
		"no table":             {nil, in(1, 1), stageLog, "cluster health"},
	} {
		if d := diagnose(c.out, c.in); d.Stage != c.stage || !strings.Contains(d.Fix, c.fix) {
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
	for lagMS, want := range map[int64]Severity{59_000: 0, 100_000: Warning} {
		d := oneWay(func(source, target *admin.Link, _ *Site) {
			source.Stream.CutEveryMS, target.Spec = 60_000, []byte(`{"cut_every":"1m0s"}`)
			target.Point, target.In.LagMS = &admin.Point{At: time.Unix(1, 0)}, lagMS
		})
		if alone := Judge(d.Near.site, nil, nil)[0]; d.Severity() != want || alone.Severity() != want {
			t.Errorf("lag of %d ms: %+v, and without the source %+v", lagMS, d.Findings, alone.Findings)
		}
	}
}

func TestDiagnoseConsistentLink(t *testing.T) {
	for fix, plant := range map[string]func(source, target *admin.Link, a *Site){
		"":                        func(_, _ *admin.Link, _ *Site) {},
		applyAll:                  func(source, _ *admin.Link, _ *Site) { source.Stream.CutEveryMS = 0 },
		"mode: fresh in the file": func(_, target *admin.Link, _ *Site) { target.GivenUp, target.Point.Ending = "ann", true },
		"start cluster":           func(_, target *admin.Link, a *Site) { a.Err, target.In.State = admin.ErrUnreachable, "seeding" },
	} {
		f := oneWay(func(source, target *admin.Link, a *Site) {
			source.Stream.CutEveryMS, target.Point = 1000, &admin.Point{}
			plant(source, target, a)
		}).HoldUp()
		if (f.Stage == "") != (fix == "") || !strings.Contains(f.Fix, fix) {
			t.Errorf("%+v, want %q", f, fix)
		}
	}
}

func TestNoLagIsInvented(t *testing.T) {
	for in, unknown := range map[*admin.LinkSide]bool{
		nil: true, {State: admin.LinkUnreported}: true, {State: admin.LinkRunning, Reached: time.Unix(1, 0)}: false,
	} {
		d := oneWay(func(source, target *admin.Link, _ *Site) { source.Out.Reached, target.In = time.Unix(1, 0), in })
		if d.LagUnknown != unknown {
			t.Errorf("%+v: unknown is %t", in, d.LagUnknown)
		}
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

func TestRareClosedTimestampsOfAStandbyAreNoBacklog(t *testing.T) {
	for lagMS, lagging := range map[int64][]string{2000: nil, 6000: {"a"}, 9000: {"a", "b"}} {
		site := func(name, remote, readOnly string) *Site {
			return &Site{Name: name, Links: []admin.Link{{
				LinkPart: admin.LinkPart{Remote: remote, Stream: new(admin.LinkStream), Inbound: new(admin.LinkInbound), ReadOnly: readOnly},
				Out:      &admin.LinkSide{State: admin.LinkRunning}, In: &admin.LinkSide{State: admin.LinkRunning, LagMS: lagMS, Worst: new(admin.LinkReport)},
			}}}
		}
		for _, d := range Judge(site("a", "b", ""), []*Site{site("b", "a", "a standby")}, nil) {
			if slices.ContainsFunc(d.Findings, func(f Finding) bool { return f.Code == Lagging }) != slices.Contains(lagging, d.Source.Cluster) {
				t.Errorf("a lag of %d ms from %s: %+v", lagMS, d.Source.Cluster, d.Findings)
			}
		}
	}
}

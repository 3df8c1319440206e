package meta

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// follower is a target of two source partitions whose nodes do what they are told.
type follower struct {
	linkCluster
	cuts  [2][]metaapi.LinkCut // in its streams
	stuck bool                 // partition 1 does not get to its goal
	ahead bool                 // partition 1 was seeded
	point string               // that partition 1 has reached

	resyncs bool   // partition 1 is in the middle of a resync
	scanned uint64 // log index up to which both have searched a longer backlog
}

const byPoints = `{"name":"a","table":"u","remote":"rome","inbound":{"source":"u","points":true},"read_only":"target"}`

// beats has nodes report, and hear, a few times.
func (f *follower) beats() {
	for range 4 {
		goal := f.leader().lead.links.Monitor.Goals()[0]
		reports := []metaapi.LinkReport{}
		for p := range f.cuts {
			r := metaapi.LinkReport{
				Side: metaapi.SideIn, Name: "a", Partition: keys.PartitionID{Table: f.table("u").ID, Index: int32(p)}, Partitions: 2, State: metaapi.LinkRunning, Cuts: f.cuts[p],
			}
			r.Cuts = r.Cuts[slices.IndexFunc(r.Cuts, func(c metaapi.LinkCut) bool { return c.ID == goal.ID })+1:]
			r.ScannedIndex, r.Unread = f.scanned, f.scanned > 0
			if goal.ID != "" && (!f.stuck || p == 0 || goal.ID == f.point) {
				r.Point, r.Ahead = goal.ID, f.ahead && p == 1
			}
			if p == 1 && f.resyncs {
				r.State, r.Point = "unseeded", ""
			}
			if p == 1 && r.Point != "" {
				f.point = r.Point
			}
			reports = append(reports, r)
		}
		f.nodes[1].links = reports
		f.step(time.Second)
	}
}

func (f *follower) status() *admin.Point {
	l := f.leader().lead
	return l.links.Monitor.Point(l.state.Links["a"])
}

func cutAt(id string, micros uint64, counts bool) metaapi.LinkCut {
	return metaapi.LinkCut{ID: id, Micros: micros, Place: id, Counts: counts}
}

// A target goes to the newest cut that counts and that all partitions have, and to the next one once all are there. Given up in between, it ends the step
// first, and takes writes afterwards.
func TestPoints(t *testing.T) {
	f := &follower{linkCluster: newLinkCluster(t)}
	f.ok("PUT", "/api/v1/links", set(rome, byPoints))
	f.beats()
	if s := f.status(); !s.At.IsZero() || !strings.Contains(s.Waits, "partition 0 has no further cut") {
		t.Errorf("before the first cut: %+v", s)
	}
	f.cuts = [2][]metaapi.LinkCut{
		{cutAt("c1", 10, false), cutAt("c2", 20, false), cutAt("c3", 30, true), cutAt("c4", 40, true)},
		{cutAt("c1", 11, true), cutAt("c2", 22, true), cutAt("c3", 31, false), cutAt("failed", 35, false)},
	}
	f.beats()
	if s := f.status(); f.point != "c3" || s.At.UnixMicro() != 31 || !s.To.IsZero() || !strings.Contains(s.Waits, "partition 1 has no cut after") {
		t.Errorf("%s is reached, %+v", f.point, s)
	}
	f.stuck = true
	f.cuts[1] = append(f.cuts[1], cutAt("c4", 39, false), cutAt("c5", 50, true))
	f.beats()
	if s := f.status(); s.At.UnixMicro() != 31 || s.To.UnixMicro() != 40 || !strings.Contains(s.Waits, "partition 1 has not reached the consistent point") {
		t.Errorf("on the way: %+v", s)
	}
	f.cuts[0] = append(f.cuts[0], cutAt("c5", 50, true))
	f.ok("POST", "/api/v1/links/a/given-up", `{"given_up":true,"why":"under water"}`)
	f.refused("POST", "/api/v1/links/a/turn", `{"turn":"serving","if":[""]}`, http.StatusConflict, "partition 1 has not reached the consistent point")
	f.store.elect(2) // what is decided outlives the leader
	f.step(time.Second)
	f.beats()
	if in := f.table("u").Inbound[0]; in.Paused != "" || !f.status().Ending {
		t.Errorf("the last step is not ended: %+v", in)
	}
	f.stuck = false
	f.beats()
	if in, s := f.table("u").Inbound[0], f.status(); in.Paused == "" || s.Ending || s.At.UnixMicro() != 40 || f.point != "c4" {
		t.Errorf("after the last step: %+v, %+v, at %s", in, s, f.point)
	}
	f.nodes[1].links = nil
	f.step(time.Second)
	if s := f.status(); s.At.UnixMicro() != 40 || !s.To.IsZero() {
		t.Errorf("once nobody reports it any more: %+v", s)
	}
	f.ok("POST", "/api/v1/links/a/turn", `{"turn":"serving","if":[""]}`)

	f.ok("POST", "/api/v1/links/a/given-up", `{"given_up":false}`)
	f.ahead = true
	f.beats()
	if s := f.status(); f.point != "c5" || !s.At.IsZero() {
		t.Errorf("with a partition that was seeded: %+v at %s", s, f.point)
	}
}

// Only the lost source could finish the resync, and the table would then be past the point.
func TestFailoverDoesNotWaitForAResync(t *testing.T) {
	f := &follower{linkCluster: newLinkCluster(t)}
	f.ok("PUT", "/api/v1/links", set(rome, byPoints))
	for _, c := range []metaapi.LinkCut{cutAt("c1", 10, true), cutAt("c2", 20, true)} {
		f.cuts, f.stuck = [2][]metaapi.LinkCut{{c}, {c}}, c.ID == "c2"
		f.beats()
	}
	f.resyncs = true
	f.beats()
	if s := f.status(); !s.At.IsZero() || s.To.UnixMicro() != 20 {
		t.Errorf("during the resync: %+v", s)
	}
	f.ok("POST", "/api/v1/links/a/given-up", `{"given_up":true,"why":"under water"}`)
	f.beats()
	if s := f.status(); s.Ending || !s.At.IsZero() {
		t.Errorf("after the fence: %+v", s)
	}
	f.ok("POST", "/api/v1/links/a/turn", `{"turn":"serving","if":[""]}`)
}

// Whichever partition is asked first, and whatever failed cuts are between.
func TestNextPoint(t *testing.T) {
	parts := [][]metaapi.LinkCut{
		{cutAt("x", 5, false), cutAt("c1", 10, false), cutAt("c2", 20, false)},
		{cutAt("c1", 12, true), cutAt("y", 13, false), cutAt("c2", 21, false), cutAt("c3", 30, true)},
	}
	for range 2 {
		if p := metaapi.NextPoint(0, parts); p == nil || p.ID != "c1" || p.Micros != 12 || !slices.Equal(p.Places, []string{"c1", "c1"}) {
			t.Errorf("%+v", p)
		}
		if p := metaapi.NextPoint(12, parts); p != nil {
			t.Errorf("behind it: %+v", p)
		}
		slices.Reverse(parts)
	}
	if metaapi.NextPoint(0, nil) != nil {
		t.Error("a point of nothing")
	}
}

// A source that was rebuilt, or whose clock was ahead, has cuts that are dated before the point.
func TestPointsFollowTheStreamAndNotTheClock(t *testing.T) {
	f := &follower{linkCluster: newLinkCluster(t)}
	f.ok("PUT", "/api/v1/links", set(rome, byPoints))
	for _, c := range []metaapi.LinkCut{cutAt("ahead", 3600e6, true), cutAt("rebuilt", 60e6, true)} {
		f.cuts = [2][]metaapi.LinkCut{{c}, {c}}
		f.beats()
		if s := f.status(); f.point != c.ID || s.At.UnixMicro() != int64(c.Micros) {
			t.Errorf("at %s, %+v, want %s", f.point, s, c.ID)
		}
	}
}

func TestNodesAreToldWhichCutsToSkip(t *testing.T) {
	f := &follower{linkCluster: newLinkCluster(t)}
	f.ok("PUT", "/api/v1/links", set(rome, byPoints))
	f.cuts = [2][]metaapi.LinkCut{{cutAt("c9", 90, true)}, {cutAt("c1", 10, true), cutAt("c2", 20, true)}}
	f.beats()
	if g := f.leader().lead.links.Monitor.Goals()[0]; g.ID != "" || g.Earliest.ID != "c9" {
		t.Errorf("without a common cut: %+v", g)
	}
	f.scanned = 7000
	f.beats()
	if s := f.status(); !strings.Contains(s.Waits, "partition 1 is searching its backlog") || !strings.Contains(s.Waits, "entry 7000") {
		t.Errorf("during the search: %+v", s)
	}
	f.cuts[1] = f.cuts[0]
	f.beats()
	if g := f.leader().lead.links.Monitor.Goals()[0]; g.ID != "c9" || g.Earliest != (metaapi.LinkCut{}) {
		t.Errorf("with one: %+v", g)
	}
}

func TestEarliestCut(t *testing.T) {
	// cuts are those from one number to another. A source of 2 partitions splits before number 50.
	cuts := func(from, to int) (list []metaapi.LinkCut) {
		for n := from; n <= to; n++ {
			list = append(list, metaapi.LinkCut{ID: strconv.Itoa(n), Micros: uint64(n), Partitions: int32(2 + 2*(n/50))})
		}
		return list
	}
	for name, c := range map[string]struct {
		partitions [][]metaapi.LinkCut
		want       string
	}{
		"no cuts":                           {[][]metaapi.LinkCut{nil, nil}, ""},
		"one partition was resynced later":  {[][]metaapi.LinkCut{cuts(1, 20), cuts(30, 32)}, "30"},
		"unconfirmed cuts":                  {[][]metaapi.LinkCut{cuts(1, 20), cuts(1, 20)}, "8"},
		"one partition may yet confirm one": {[][]metaapi.LinkCut{cuts(1, 20), cuts(1, 3)}, "3"},
		"one partition has reported none":   {[][]metaapi.LinkCut{cuts(1, 20), nil}, "1"},
		"children do not hide earlier cuts": {[][]metaapi.LinkCut{cuts(1, 20), cuts(30, 49), cuts(50, 60), cuts(50, 60)}, "30"},
		"a parent was resynced after it":    {[][]metaapi.LinkCut{cuts(1, 20), cuts(70, 80), nil, cuts(70, 80)}, "70"},
		"a child was resynced later":        {[][]metaapi.LinkCut{cuts(50, 60), cuts(50, 60), cuts(50, 60), cuts(70, 80)}, "70"},
		"children have not reported":        {[][]metaapi.LinkCut{cuts(47, 60), cuts(47, 60)}, "47"},
		"unconfirmed across the split":      {[][]metaapi.LinkCut{cuts(47, 60), cuts(47, 60), cuts(50, 60), cuts(50, 60)}, "54"},
	} {
		if got := metaapi.EarliestCut(c.partitions); got.ID != c.want {
			t.Errorf("%s: cut %q, want %q", name, got.ID, c.want)
		}
	}
}

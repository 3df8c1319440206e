package health

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// answers are VerifiedCopies by address.
type answers map[string]admin.VerifiedCopies

func (a answers) VerifyCopies(_ context.Context, addr string, _ []uint32) (admin.VerifiedCopies, error) {
	return a[addr], nil
}

func TestStopCheckRemembersDamage(t *testing.T) {
	c, check, group := newSurveyed(), StopCheck{Nodes: []uint32{3}}, []admin.GroupID{{Table: 1}}
	for i, step := range []struct {
		answer            admin.VerifiedCopies
		runs, safe, warns bool
	}{
		{admin.VerifiedCopies{Pending: group}, true, false, false},
		{admin.VerifiedCopies{Damaged: group}, false, false, true},
		{admin.VerifiedCopies{Intact: group}, true, true, true},
	} {
		c.statuses["2"].Groups[1].HasLeader = step.runs
		s, err := TakeSurvey(t.Context(), c)
		if err != nil {
			t.Fatal(err)
		}
		v, _ := check.Judge(t.Context(), s, answers{"2": step.answer})
		if v.Safe != step.safe || strings.Contains(fmt.Sprint(v.Warnings), "node 2 was found damaged") != step.warns {
			t.Errorf("step %d: %+v", i, v)
		}
	}
}

// upgraded are answers, and all other nodes run release 0.3.0.
type upgraded answers

func (u upgraded) VerifyCopies(_ context.Context, addr string, _ []uint32) (admin.VerifiedCopies, error) {
	if answer, ok := u[addr]; ok {
		return answer, nil
	}
	return admin.VerifiedCopies{}, &admin.RefusedError{Status: http.StatusNotFound}
}

func TestStopCheckWarnsOfOlderNodes(t *testing.T) {
	s, err := TakeSurvey(t.Context(), newSurveyed())
	if err != nil {
		t.Fatal(err)
	}
	check, group := StopCheck{Nodes: []uint32{3}}, []admin.GroupID{{Table: 1}}
	for i, step := range []struct {
		nodes    upgraded
		warnings int
	}{{nil, 1}, {upgraded{"2": {Pending: group}}, 1}, {upgraded{"2": {Intact: group}}, 0}} {
		if v, _ := check.Judge(t.Context(), s, step.nodes); !v.Safe || len(v.Warnings) != step.warnings {
			t.Errorf("step %d: %+v", i, v)
		}
	}
}

func TestStopCheckOfANodeWithUnknownReplicas(t *testing.T) {
	dead := func(s *Survey) { s.nodes[2].State = "dead"; delete(s.statuses, 3) }
	absent := func(s *Survey) { s.nodes[2].AbsentDirs = []string{"/disk"} }
	gone := func(s *Survey) { s.partitions[0].Aside = []admin.SetAside{{Node: 3, Code: errcode.Ahead, Gone: true}} }
	for name, test := range map[string]struct {
		change func(*Survey)
		safe   bool
		says   string
	}{
		"starting":             {func(s *Survey) { s.record(3, admin.NodeStatus{NotReady: "starting"}, nil); s.correct() }, true, "not reported"},
		"not heard yet":        {func(s *Survey) { s.nodes[2].Started = time.Now() }, true, "not reported"},
		"dead":                 {dead, true, "is down"},
		"unmounted":            {absent, true, "/disk"},
		"damaged":              {func(s *Survey) { s.info.Damage = []admin.NodeDamage{{Node: 3, What: "/disk"}} }, true, "/disk"},
		"set aside, emptied":   {gone, true, ""},
		"set aside, unmounted": {func(s *Survey) { gone(s); absent(s) }, false, "save-aside"},
	} {
		s, err := TakeSurvey(t.Context(), newSurveyed())
		if err != nil {
			t.Fatal(err)
		}
		test.change(s)
		for _, restart := range []bool{false, true} {
			check := StopCheck{Nodes: []uint32{3}, Restart: restart}
			if v, _ := check.Judge(t.Context(), s, answers{"2": {Intact: []admin.GroupID{{Table: 1}}}}); v.Safe != (test.safe || restart) || !strings.Contains(fmt.Sprint(v), test.says) {
				t.Errorf("%s, restart %t: %+v", name, restart, v)
			}
		}
		if h := s.Health(); name == "unmounted" && (!h.Healthy || !strings.Contains(fmt.Sprint(h.Warnings), test.says)) {
			t.Errorf("%s: %+v", name, h)
		}
	}
}

func TestStopCheckNamesAProblemOnce(t *testing.T) {
	aside, found := admin.SetAside{Node: 3, Code: errcode.Ahead}, notes{}
	check := StopCheck{Nodes: []uint32{3}}
	if check.checkAside(&Survey{partitions: []admin.Partition{{Aside: []admin.SetAside{aside, aside}}}}, &found); len(found.findings) != 1 {
		t.Errorf("findings are %+v", found.findings)
	}
}

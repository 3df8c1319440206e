package admin

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// answers are VerifiedCopies by address.
type answers map[string]VerifiedCopies

func (a answers) VerifyCopies(_ context.Context, addr string, _ []uint32) (VerifiedCopies, error) {
	return a[addr], nil
}

func TestStopCheckRemembersDamage(t *testing.T) {
	c, check, group := newSurveyed(), StopCheck{Nodes: []uint32{3}}, []GroupID{{Table: 1}}
	for i, step := range []struct {
		answer            VerifiedCopies
		runs, safe, warns bool
	}{
		{VerifiedCopies{Pending: group}, true, false, false},
		{VerifiedCopies{Damaged: group}, false, false, true},
		{VerifiedCopies{Intact: group}, true, true, true},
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

func (u upgraded) VerifyCopies(_ context.Context, addr string, _ []uint32) (VerifiedCopies, error) {
	if answer, ok := u[addr]; ok {
		return answer, nil
	}
	return VerifiedCopies{}, &RefusedError{Status: http.StatusNotFound}
}

func TestStopCheckWarnsOfOlderNodes(t *testing.T) {
	s, err := TakeSurvey(t.Context(), newSurveyed())
	if err != nil {
		t.Fatal(err)
	}
	check, group := StopCheck{Nodes: []uint32{3}}, []GroupID{{Table: 1}}
	for i, step := range []struct {
		nodes    upgraded
		warnings int
	}{{nil, 1}, {upgraded{"2": {Pending: group}}, 1}, {upgraded{"2": {Intact: group}}, 0}} {
		if v, _ := check.Judge(t.Context(), s, step.nodes); !v.Safe || len(v.Warnings) != step.warnings {
			t.Errorf("step %d: %+v", i, v)
		}
	}
}

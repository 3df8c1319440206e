package overview

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
	"github.com/pegasuskv/pegasus/internal/rules/takeover"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

// outline has a line for each cause that the answers show.
func outline(answers []Answer) (lines []string) {
	for _, a := range answers {
		for _, c := range admin.Causes(a.Findings) {
			line := fmt.Sprintf("%s: %s %s", a.Topic, c.Code, c.Subject)
			for _, f := range c.Consequences {
				line += fmt.Sprintf(", %s x%d", f.Code, 1+len(f.Likewise))
			}
			lines = append(lines, line)
		}
		if a.CausedBy != "" {
			lines = append(lines, a.Topic+": see "+a.CausedBy)
		}
	}
	return lines
}

func withDeadNode() *Facts {
	f := wellProtected()
	nodes := []admin.Node{{ID: 1, State: "alive"}, {ID: 2, State: "alive"}, {ID: 3, State: "dead"}}
	var partitions []admin.Partition
	for i := range 100 {
		replicas := []admin.Replica{{Node: 1, Alive: true, Role: "leader"}, {Node: 2, Alive: true}, {Node: 3}}
		partitions = append(partitions, admin.Partition{Table: fmt.Sprint("t", i), Wanted: 3, Serving: true, Replicas: replicas})
	}
	f.Health = health.Judge(admin.Info{Metas: []admin.Meta{{Node: 3, Role: "voter"}}}, nodes, partitions)
	f.NodeLosses = []admin.StopVerdict{{Nodes: []uint32{1}, Problems: []string{"p"}}}
	return f
}

func TestDeadNodeIsOneCause(t *testing.T) {
	answers := withDeadNode().Answers()
	want := []string{"now: node-down node 3, member-down x1, table-degraded x100, node-loss x1", "node loss: see node 3"}
	if got := outline(answers); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if fix := answers[0].Findings[0].Fix; !strings.HasPrefix(fix, "start node 3 again") {
		t.Errorf("the remedy is %q", fix)
	}
	if a := answers[1]; a.Verdict != Problem || len(a.Problems) != 1 {
		t.Errorf("an answer whose cause is shown elsewhere: %+v", a)
	}
}

func TestEveryConsequenceHasAMetricAndACause(t *testing.T) {
	all := withDeadNode().Findings()
	causes := slices.DeleteFunc(slices.Clone(all), func(f admin.Finding) bool { return f.CausedBy != "" })
	if len(all) != 103 || len(causes) != 1 {
		t.Errorf("%d findings, with the causes %+v", len(all), causes)
	}
}

func TestSilentClusterIsOneCause(t *testing.T) {
	f := wellProtected()
	f.Standbys, f.Protection.Cluster = nil, "paris"
	f.Health = health.With(f.Health, admin.Finding{Code: "silent", Severity: admin.SeverityBlocked, Subject: "table t"})
	for _, table := range []string{"t", "u"} {
		f.Protection.Flows = append(f.Protection.Flows, admin.Flow{Table: table, Diagnosis: admin.Diagnosis{From: "paris", To: "rome", Code: linkverdict.Unreachable}})
	}
	want := []string{"now: unreachable cluster rome, silent x1", "site loss: see cluster rome"}
	if got := outline(f.Answers()); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestKafkaAndAStoppedStandbyAreOneCauseEach(t *testing.T) {
	stopped := admin.Finding{Code: takeover.CodeStopped, Severity: admin.SeverityBlocked, Subject: "cluster rome"}
	for cause, test := range map[string]struct {
		codes   []string
		further []admin.Finding
	}{
		kafkaSubject:    {[]string{"failing", "source-unreachable", linkverdict.Lagging}, nil},
		stopped.Subject: {[]string{"target-unreachable", linkverdict.Lagging}, []admin.Finding{stopped}},
	} {
		f := wellProtected()
		for i := range 30 {
			f.Health = health.With(f.Health, admin.Finding{Code: test.codes[i%len(test.codes)], Severity: admin.SeverityBlocked, Subject: fmt.Sprint("table t", i)})
		}
		if causes := admin.Causes(f.Findings(test.further...)); len(causes) != 1 || causes[0].Subject != cause || len(causes[0].Consequences) != 30 {
			t.Errorf("%s: %+v", cause, causes)
		}
	}
}

func TestWatchChecksOnlyWhileItIsRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var checks atomic.Int32
		var follows, fails atomic.Bool
		w := NewWatch(func() bool { return !follows.Load() }, func(context.Context) ([]admin.Finding, error) {
			if checks.Add(1); fails.Load() {
				return nil, errors.New("no leader")
			}
			return nil, nil
		})
		go w.Run(t.Context())
		time.Sleep(time.Hour)
		if _, at := w.Latest(); !at.IsZero() {
			t.Error("there is a result before the first reader")
		}
		for range 100 {
			time.Sleep(time.Second)
			w.Latest()
		}
		if n := checks.Load(); n < 9 || n > 11 {
			t.Errorf("%d checks in 100 s", n)
		}
		fails.Store(true)
		time.Sleep(time.Minute)
		w.Latest()
		synctest.Wait()
		if found, _ := w.Latest(); len(found) != 1 || found[0].Code != health.CodeUnknown {
			t.Errorf("after a failed check: %+v", found)
		}
		follows.Store(true)
		if found, at := w.Latest(); found != nil || !at.IsZero() {
			t.Error("a follower reports findings")
		}
	})
}

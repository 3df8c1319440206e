package backlogjob

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// scripted is a cluster that gives one answer after the other, and the job's journal.
type scripted struct {
	handover.Journal
	answers  []export.Backlog
	asked    []string
	why      string
	topic    string
	deadline time.Time
}

func (*scripted) Table(context.Context, string) (direct.Table, error) {
	return direct.Table{ID: 7, Partitions: 2}, nil
}
func (*scripted) Close() error                         { return nil }
func (*scripted) Retrying(error)                       {}
func (s *scripted) Progress(_, _ int64, _, why string) { s.why = why }

func (s *scripted) Enter(_ context.Context, _ string, within time.Duration, _ string, _ any) error {
	s.deadline = time.Now().Add(within)
	return nil
}

func (s *scripted) SaveBacklog(_ context.Context, q export.BacklogQuery) (*export.Backlog, error) {
	s.topic = q.Topic
	from, _ := json.Marshal(q.From)
	s.asked = append(s.asked, fmt.Sprintf("%d after %d from %s", q.Source.Partition, q.Held[0].Index, from))
	return &s.answers[len(s.asked)-1], nil
}

// link has a repeat of the failover, and fails back after the last answer.
func (s *scripted) link(context.Context, string) (k admin.Link, _ error) {
	if k.Inbound = new(admin.LinkInbound); len(s.asked) < len(s.answers) {
		k.GivenUp, k.GivenUps, k.Failovers = "lost", 6, &admin.Failovers{Repeats: []int64{5}}
	}
	return k, nil
}

func TestStoredJobResumesAndWatchesUntilTheFailback(t *testing.T) {
	raw, err := os.ReadFile("testdata/version4.json")
	testenv.Must(t, err)
	var stored struct{ Spec, Data json.RawMessage }
	testenv.Must(t, json.Unmarshal(raw, &stored))
	testenv.Must(t, Worker{}.Check(stored.Spec))
	synctest.Test(t, func(t *testing.T) {
		s := &scripted{answers: []export.Backlog{
			{Unknown: "no broker"},
			{End: 90, Uncounted: 10, Rows: 1, Splits: []int32{4}},
			{End: 90, Rows: 2, Splits: []int32{4}}, // a new leader has sent the split again
			{End: 5, Rows: 4, Gap: true},
			{End: 30}, {End: 90}, {End: 5},
			{End: 30}, {End: 99, Rows: 10}, // the writer was cut off from Kafka
		}}
		r := &run{Worker: Worker{Open: func(context.Context) (Nodes, error) { return s, nil }, Link: s.link}, journal: s}
		testenv.Must(t, r.load(stored.Spec, stored.Data))
		testenv.Must(t, r.finish(t.Context()))
		child := fmt.Sprintf("3 after %d from null", stream.ChildStart(0).Index)
		watch := []string{"0 after 10 from 30", "1 after 20 from 90", strings.Replace(child, "null", "5", 1)}
		want := slices.Concat([]string{"1 after 20 from 50", "1 after 20 from 50", "1 after 20 from 80", child}, watch, watch[:2])
		if !slices.Equal(s.asked, want) {
			t.Errorf("asked for %q, want %q", s.asked, want)
		}
		for _, want := range []string{"117 row writes", "link undelete users --since 2026-12-31T09:59:00Z", "may be LOST"} {
			if !strings.Contains(s.why, want) {
				t.Errorf("%q lacks %q", s.why, want)
			}
		}
	})
}

func TestJobKeepsItsTopicAndDeadlineAndEndsWithItsLink(t *testing.T) {
	for unknown, want := range map[string]error{"no broker": errRemoved, "": nil} {
		synctest.Test(t, func(t *testing.T) {
			s := &scripted{answers: []export.Backlog{{Unknown: unknown}, {Unknown: unknown}}}
			r, target := &run{journal: s}, &handover.Site{Table: direct.Table{ID: 7}}
			target.Link.GivenUps, target.Link.Inbound = 5, &admin.LinkInbound{Config: []byte(`{"topic":"then"}`)}
			_, r.spec = For(target, handover.Table{}, []handover.Origin{{}})
			r.Open = func(context.Context) (Nodes, error) { return s, nil }
			r.Link = func(ctx context.Context, name string) (admin.Link, error) {
				if len(s.asked) == len(s.answers) {
					return admin.Link{}, &admin.RefusedError{Status: http.StatusNotFound}
				}
				return s.link(ctx, name)
			}
			if err := r.finish(t.Context()); !errors.Is(err, want) || s.topic != "then" || s.deadline.Sub(r.Began) != within+grace {
				t.Errorf("%q: topic %q, deadline %s: %v", unknown, s.topic, s.deadline, err)
			}
		})
	}
}

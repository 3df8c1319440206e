package backlogjob

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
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
	deadline time.Time
	heads    []export.Header
}

func (*scripted) Table(context.Context, string) (direct.Table, error) {
	return direct.Table{ID: 7, Partitions: 2}, nil
}
func (*scripted) Close() error                         { return nil }
func (*scripted) Retrying(error)                       {}
func (s *scripted) Progress(_, _ int64, _, why string) { s.why = why }

func (s *scripted) Heads(context.Context, direct.Table, bool) ([]export.Header, error) {
	return s.heads, nil
}

func (s *scripted) Enter(_ context.Context, _ string, within time.Duration, _ string, _ any) error {
	s.deadline = time.Now().Add(within)
	return nil
}

func (s *scripted) SaveBacklog(_ context.Context, q export.BacklogQuery) (*export.Backlog, error) {
	from, _ := json.Marshal(q.From)
	s.asked = append(s.asked, fmt.Sprintf("%d after %d from %s", q.Source.Partition, q.Held[0].Index, from))
	return &s.answers[len(s.asked)-1], nil
}

// link has a repeat of the failover, and fails back before the last three answers.
func (s *scripted) link(context.Context, string) (k admin.Link, _ error) {
	if k.Inbound = new(admin.LinkInbound); len(s.asked) < len(s.answers)-3 {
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
			{End: 30}, {End: 99, Rows: 10}, {End: 5}, // the writer was cut off from Kafka
		}}
		r := &run{Worker: Worker{Open: func(context.Context) (Nodes, error) { return s, nil }, Link: s.link}, journal: s}
		testenv.Must(t, r.load(stored.Spec, stored.Data))
		testenv.Must(t, r.finish(t.Context()))
		if r.spec.Replaces[1] != hlc.MaxTimestamp {
			t.Errorf("replaces %v", r.spec.Replaces)
		}
		child := fmt.Sprintf("3 after %d from null", stream.ChildStart(0).Index)
		watch := []string{"0 after 10 from 30", "1 after 20 from 90", strings.Replace(child, "null", "5", 1)}
		want := slices.Concat([]string{"1 after 20 from 50", "1 after 20 from 50", "1 after 20 from 80", child}, watch, watch)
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

// watched is a cluster with a topic of 8 partitions. The first has a row at each offset.
type watched struct {
	scripted
	run       *run
	k         admin.Link
	removed   bool
	end       int64
	unknown   string
	topic     string
	onRequest func(q *export.BacklogQuery)
	lookups   int
}

func newWatched(onRequest func(w *watched, q *export.BacklogQuery)) *watched {
	w := &watched{k: admin.Link{GivenUp: "lost", GivenUps: 5}}
	w.k.Inbound = &admin.LinkInbound{Config: []byte(`{"topic":"then"}`)}
	w.run, w.onRequest = &run{journal: w}, func(q *export.BacklogQuery) { onRequest(w, q) }
	var held []handover.Origin
	for p := range int32(8) {
		held = append(held, handover.Origin{Partition: p})
	}
	_, w.run.spec = For(&handover.Site{Table: direct.Table{ID: 7}, Link: w.k}, handover.Table{}, held, nil)
	w.run.Open = func(context.Context) (Nodes, error) { return w, nil }
	w.run.Link = func(context.Context, string) (admin.Link, error) {
		if w.lookups++; w.removed {
			return admin.Link{}, &admin.RefusedError{Status: http.StatusNotFound}
		}
		return w.k, nil
	}
	return w
}

func (w *watched) SaveBacklog(_ context.Context, q export.BacklogQuery) (*export.Backlog, error) {
	w.onRequest(&q)
	b := &export.Backlog{Unknown: w.unknown}
	if from := *cmp.Or(q.From, new(int64)); q.Source.Partition == 0 {
		b.End, b.Rows, b.Uncounted = w.end, max(0, w.end-from), min(0, w.end-from)
	}
	return b, nil
}

// The rows arrive in a partition that the current pass has left.
func TestWatchEndsWithAWholePass(t *testing.T) {
	for name, end := range map[string]func(*watched){
		"failback": func(w *watched) { w.k.GivenUp = "" },
		"removal":  func(w *watched) { w.removed = true },
		"deadline": func(w *watched) { w.run.Began = time.Now().Add(-within) },
	} {
		for _, watching := range []bool{false, true} {
			for _, outage := range []time.Duration{0, grace / 2} {
				synctest.Test(t, func(t *testing.T) {
					var ended time.Time
					w := newWatched(func(w *watched, q *export.BacklogQuery) {
						if ended.IsZero() && w.run.Watching == watching && q.Source.Partition == 4 {
							ended, w.end = time.Now(), 3
							end(w)
						}
						if w.unknown = ""; time.Since(ended) < outage {
							w.unknown = "no broker"
						}
					})
					if err := w.run.finish(t.Context()); err != nil || !strings.Contains(w.why, "saved 3 row writes") {
						t.Errorf("%s, watching %t, outage %s: %s: %v", name, watching, outage, w.why, err)
					}
				})
			}
		}
	}
}

func TestJobFailsIfItCannotReadTheTopicOfARemovedLink(t *testing.T) {
	for _, watching := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := newWatched(func(w *watched, q *export.BacklogQuery) {
				if w.topic = q.Topic; w.run.Watching == watching {
					w.removed, w.unknown = true, "no broker"
				}
			})
			err := w.run.finish(t.Context())
			if !errors.Is(err, errRemoved) || w.topic != "then" || w.deadline.Sub(w.run.Began) != within+grace {
				t.Errorf("watching %t: topic %q, deadline %s: %v", watching, w.topic, w.deadline, err)
			}
		})
	}
}

func TestLastPassRereadsATopicThatHasLostRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWatched(func(w *watched, q *export.BacklogQuery) {
			if q.Source.Partition == 7 {
				w.end, w.k.GivenUp = 2, ""
			}
		})
		w.end = 10
		if err := w.run.finish(t.Context()); err != nil || w.run.Rows != 12 || !w.run.Incomplete {
			t.Errorf("%s: %v", w.why, err)
		}
	})
}

func TestOnlyTheFailbacksResyncLimitsWhatIsSaved(t *testing.T) {
	for name, change := range map[string]func(*watched){
		"":                  func(*watched) {},
		"removed":           func(w *watched) { w.removed = true },
		"failed over again": func(w *watched) { w.k.GivenUp, w.k.GivenUps = "lost", 6 },
		"not begun":         func(w *watched) { w.k.Seed++ },
		"unfinished":        func(w *watched) { w.heads[0].Seeds[0].Done = false },
		"ended":             func(w *watched) { w.heads[0].Inbound = []export.Inbound{{Position: stream.Position{}.End()}} },
	} {
		w := newWatched(func(_ *watched, q *export.BacklogQuery) {
			if (q.Resumed != nil) != (name == "" && q.Source.Partition == 0) {
				t.Errorf("%q: %+v", name, q)
			}
		})
		w.k.GivenUp, w.heads = "", []export.Header{{Seeds: []stream.Seeding{{Done: true}}}}
		change(w)
		testenv.Must(t, w.run.finish(t.Context()))
	}
}

func TestEachClusterIsBoundByItsOwnTimestamps(t *testing.T) {
	head := func(p int32, own, third hlc.Timestamp) export.Header {
		return export.Header{Cluster: 2, Partition: p, Partitions: 2, HLC: own, Inbound: []export.Inbound{
			{Source: stream.PartitionOf{Cluster: 1}, Partitions: 1, Closed: 5},
			{Source: stream.PartitionOf{Cluster: 3}, Partitions: 1, Closed: third},
		}}
	}
	_, spec := For(&handover.Site{}, handover.Table{Cluster: 1}, nil, []export.Header{head(0, 20, 8), head(1, 30, 7)})
	if want := (map[uint8]hlc.Timestamp{1: 30 + hlc.Timestamp(forwardedWithin.Microseconds()), 2: 20, 3: 7}); !maps.Equal(spec.Replaces, want) {
		t.Errorf("got %v, want %v", spec.Replaces, want)
	}
}

// A site's failover starts the jobs of all its links at once.
func TestIdleWatchesAreCheapAndSpreadOut(t *testing.T) {
	const jobs = 300
	passes, lookups, perSecond := 0, 0, map[int64]int{}
	for range jobs {
		synctest.Test(t, func(t *testing.T) { // all begin at the same time
			w := newWatched(func(w *watched, q *export.BacklogQuery) {
				if age := time.Since(w.run.Began); age < 10*time.Minute {
					w.lookups = 0
				} else if w.removed = age > time.Hour; q.Source.Partition == 0 {
					passes++
					perSecond[time.Now().Unix()]++
				}
			})
			testenv.Must(t, w.run.finish(t.Context()))
			lookups += w.lookups
		})
	}
	if peak := slices.Max(slices.Collect(maps.Values(perSecond))); peak > jobs/8 || lookups > passes || passes > 55*jobs {
		t.Errorf("%d passes, up to %d in a second, have read their links %d times", passes, peak, lookups)
	}
}

// renamed is a cluster whose table has got another name since the failover.
type renamed struct{ *watched }

func (r renamed) Table(_ context.Context, name string) (direct.Table, error) {
	if name != r.k.Table {
		return direct.Table{ID: 8}, nil
	}
	return direct.Table{ID: 7, Partitions: 2}, nil
}

func TestJobEndsWhenAnotherTableHasItsNameAndLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWatched(func(*watched, *export.BacklogQuery) {})
		w.k.Table, w.k.TableID = "orders", 8
		w.run.Open = func(context.Context) (Nodes, error) { return renamed{w}, nil }
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := w.run.finish(ctx); err == nil || !strings.Contains(err.Error(), "another table has replaced") {
			t.Error(err)
		}
	})
}

func TestJobFollowsARenamedTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWatched(func(w *watched, _ *export.BacklogQuery) { w.k.GivenUp = "" })
		w.end, w.k.Table, w.k.TableID = 3, "orders", 7
		w.run.Open = func(context.Context) (Nodes, error) { return renamed{w}, nil }
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if err := w.run.finish(ctx); err != nil || !strings.Contains(w.why, "saved 3 row writes from Kafka: pegasus link undelete orders") {
			t.Errorf("%s: %v", w.why, err)
		}
	})
}

package metrics

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	"github.com/prometheus/common/expfmt"

	"github.com/pegasuskv/pegasus/core/checkpoint"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/transport"
)

// all is a registry with every collector, on made-up sources.
func all(t *testing.T) *prometheus.Registry {
	t.Helper()
	reg := prometheus.NewPedanticRegistry()
	log := NewLog(reg)
	log.Batch(logstore.BatchInfo{Synced: true, Writes: 3, Entries: 5, Bytes: 700, Latency: time.Millisecond})
	log.Batch(logstore.BatchInfo{Writes: 1})
	reg.MustRegister(
		Engines(
			func() engine.SharedMetrics { return engine.SharedMetrics{BlockCacheHits: 9} },
			func(fn func(engine.Metrics)) {
				fn(engine.Metrics{TableFiles: 2, ReadAmplification: 3})
				fn(engine.Metrics{TableFiles: 5, ReadAmplification: 1})
			}),
		Groups(func(fn func(replica.Status)) {
			fn(replica.Status{Leader: 1, Commit: 10, Applied: 7, Term: 4, Lagging: []uint64{2}})
			fn(replica.Status{Commit: 3, Applied: 3, Term: 9})
		}),
		Peers(func() []transport.PeerStats {
			return []transport.PeerStats{{Node: 2, Connected: true, DroppedMessages: 6}}
		}),
		CrossSite(func() []transport.PeerStats {
			return []transport.PeerStats{{Node: 2, SentBytes: 3, SentSnapshotBytes: 4}}
		}, "east", func(keys.NodeID) string { return "west" }),
		Links(func() []metaapi.LinkReport {
			return []metaapi.LinkReport{
				{Side: metaapi.SideOut, Name: "kafka/k/u", Partition: keys.PartitionID{Table: 2, Index: 1}, State: "failing", LagMS: 1500, HeldBytes: 9, BehindEntries: 4, Records: 7},
				{Side: metaapi.SideIn, Name: "u", Partition: keys.PartitionID{Table: 3, Index: 0}, State: "running", Conflicts: 5},
			}
		}),
		Cuts(func() []checkpoint.RegularStatus {
			return []checkpoint.RegularStatus{{Table: 2, Counted: 9, Failed: 1, Last: time.Now(), Paused: 1500 * time.Millisecond}}
		}),
		Verifications(func() []Verified { return []Verified{{Link: "u", Every: time.Hour, At: time.Now(), Different: 2}} }),
		Background(func() float64 { return math.Inf(1) }),
		BackgroundFloor(func() time.Duration { return time.Minute }),
		Listeners(func() map[string]rpc.Stats { return map[string]rpc.Stats{"data": {Conns: 8}} }),
	)
	return reg
}

// text is what a scrape of reg returns.
func text(t *testing.T, reg *prometheus.Registry) string {
	t.Helper()
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	for _, family := range families {
		if _, err := expfmt.MetricFamilyToText(&out, family); err != nil {
			t.Fatal(err)
		}
	}
	return out.String()
}

func TestValues(t *testing.T) {
	got := text(t, all(t))
	for _, want := range []string{
		"pegasus_engine_files 7",
		"pegasus_background_speed +Inf",
		"pegasus_background_floor_seconds_total 60",
		"pegasus_engine_read_amplification_max 3",
		"pegasus_block_cache_hits_total 9",
		"pegasus_log_writes_total 4",
		`pegasus_log_batch_seconds_count{synced="yes"} 1`,
		`pegasus_peer_dropped_messages_total{node="2"} 6`,
		`pegasus_cross_site_sent_bytes_total{kind="raft",node="2",to_site="west"} 3`,
		`pegasus_cross_site_sent_bytes_total{kind="snapshot",node="2",to_site="west"} 4`,
		`pegasus_peer_connected{node="2"} 1`,
		`pegasus_link_verify_different_keys{link="u"} 2`,
		"pegasus_raft_groups 2",
		"pegasus_raft_groups_without_leader 1",
		"pegasus_raft_unapplied_entries 3",
		"pegasus_raft_lagging_members 1",
		"pegasus_raft_term_max 9",
		`pegasus_connections{listener="data"} 8`,
		`pegasus_link_state{name="kafka/k/u",partition="1",side="out",state="failing",table="2"} 1`,
		`pegasus_link_lag_seconds{name="kafka/k/u",partition="1",side="out",table="2"} 1.5`,
		`pegasus_link_held_bytes{name="kafka/k/u",partition="1",side="out",table="2"} 9`,
		`pegasus_cuts_total{counted="true",table="2"} 9`,
		`pegasus_cut_pause_seconds_total{table="2"} 1.5`,
		`pegasus_link_conflicts_total{name="u",partition="0",side="in",table="3"} 5`,
	} {
		if !strings.Contains(got, want+"\n") {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
	if strings.Contains(got, `pegasus_link_lag_seconds{name="u"`) {
		t.Error("a target that does not know its lag reports one")
	}
}

// Names and helps follow the conventions that Prometheus' own linter knows.
func TestLint(t *testing.T) {
	problems, err := promlint.New(strings.NewReader(text(t, all(t)))).Lint()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range problems {
		t.Errorf("%s: %s", p.Metric, p.Text)
	}
}

//suite:norace
package main

import (
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
	"github.com/pegasuskv/pegasus/internal/testenv/twosites"
	"github.com/pegasuskv/pegasus/internal/testenv/wan"
)

func TestMain(m *testing.M) {
	if wan.Isolated() {
		main()
	}
	rig.Main(m)
}

// The time to recover is measured by make site-drill, on a machine that does nothing else. The test leaves
// out the killed site, because a dark one is killed too before it returns. Beside other tests, the writer's lease can lapse.
//
//suite:alone
func TestOneRoundOfEachFault(t *testing.T) {
	testenv.Slow(t)
	testenv.Must(t, withKafka(t.Context(), rig.Binary(t), t.TempDir(), func(opts twosites.Options) error {
		opts.LinkKeys, opts.Settings = "max_loss: 10m", opts.Settings+"\nraft: {election_ticks: 30}"
		opts.Tables = 3 // the drill adds its own
		o, err := runDrill(t.Context(), opts, faults[1:], 1, t.Output())
		if err == nil && o.rounds["cut off"][0].lost == 0 {
			t.Error("a site that was cut off has lost nothing, so it must have reached Kafka")
		}
		return err
	}))
}

func TestOraclesFindPlantedFaults(t *testing.T) {
	at := func(second int) time.Time { return time.Unix(1e9+int64(second), 0) }
	for second, excused := range map[int]bool{5: false, 15: true, 25: false} {
		w := &writer{writes: []write{{key: "kept"}, {key: "lost", began: at(second), ended: at(second + 1)}}}
		if l, err := w.judge(map[string]bool{"kept": true}, at(100), at(10), 10*time.Second); (err == nil && l.lost == 1 && l.span == time.Second) != excused {
			t.Errorf("the loss of a write at second %d: %+v, %v", second, l, err)
		}
	}
	for second, overlaps := range map[int]bool{1: false, 3: true} {
		acks := []twosites.Ack{{Site: 1, Began: at(1), Ended: at(2)}, {Site: 0, Began: at(second), Ended: at(4)}}
		if err := twosites.SecondWriter(map[string][]twosites.Ack{"t": acks}, 0); (err != nil) != overlaps {
			t.Errorf("a write at the former writer at second %d: %v", second, err)
		}
	}
	w := &writer{writes: []write{{key: "lost", began: at(1), ended: at(2)}}}
	if _, err := w.judge(nil, at(100), time.Time{}, 0); err == nil {
		t.Error("a loss without a failover is excused")
	}
	if acks := map[string][]twosites.Ack{"t": {{Site: 1}}}; onlyWriter(acks, 0) == nil || onlyWriter(acks, 1) != nil {
		t.Error("a write at the standby is not told from one at the writer")
	}
}

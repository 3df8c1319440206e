package server

import (
	"bytes"
	"context"
	"io"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/server/governor"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// discardingTransport reads one file of a snapshot.
type discardingTransport struct{ replica.Transport }

func (discardingTransport) SendSnapshot(_ context.Context, _ keys.NodeID, h transport.SnapshotHeader, dir string) error {
	file, err := h.Open(dir)
	if err == nil {
		_, err = file.Read(make([]byte, 2*limiterBurstBytes))
	}
	return err
}

func TestSnapshotRates(t *testing.T) {
	const auto, mib, near, far = config.Auto, 1 << 20, 1, 2
	inf := math.Inf(1)
	type rates struct{ near, far, incoming float64 } // MiB/s
	for name, row := range map[string]struct {
		percent  int
		from, to config.Size // snapshot.bytes_per_second, before and after a reload
		clients  bool
		after    time.Duration // of receiving snapshots
		want     rates
	}{
		"idle":                  {auto, auto, auto, false, 0, rates{inf, 64, inf}},
		"clients":               {auto, auto, auto, true, 0, rates{64, 64, 128}},
		"unaffected clients":    {auto, auto, auto, true, 40 * time.Second, rates{640, 64, 640}},
		"a low rate when idle":  {auto, auto, 8 * mib, false, 0, rates{8, 8, inf}},
		"a high rate when busy": {auto, auto, 900 * mib, true, 0, rates{900, 900, inf}},
		"reload to auto":        {auto, mib, auto, false, 0, rates{inf, 64, inf}},
		"fixed percent":         {10, auto, auto, false, 0, rates{64, 64, inf}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, live := t.Context(), &liveConfig{cfg: config.DefaultServer()}
				live.cfg.Limits.BackgroundPercent, live.cfg.Snapshot.BytesPerSecond = row.percent, row.from
				p := newPacing(live)
				p.governor = governor.New(func() float64 { return 0 })
				out, receive := p.outgoingSnapshots(discardingTransport{}, func(n keys.NodeID) bool { return n == far }), p.incomingSnapshots()
				live.cfg.Snapshot.BytesPerSecond = row.to
				for _, apply := range live.watchers {
					apply(live.cfg)
				}
				go func() { _ = p.governor.Run(ctx) }()
				if row.clients {
					go wake.Every(ctx, 10*time.Millisecond, nil, func() { p.observeRequest(false, time.Millisecond) })
				}
				time.Sleep(time.Second) // time is simulated
				for began := time.Now(); time.Since(began) < row.after; {
					receive(mib / 4)
				}

				content := make([]byte, 2*limiterBurstBytes)
				h := transport.SnapshotHeader{Open: func(string) (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content)), nil }}
				measure := func(move func()) float64 {
					move() // uses up the burst
					began := time.Now()
					move()
					return math.Round(float64(len(content)) / mib / time.Since(began).Seconds())
				}
				got := rates{
					near:     measure(func() { testenv.Must(t, out.SendSnapshot(ctx, near, h, "")) }),
					far:      measure(func() { testenv.Must(t, out.SendSnapshot(ctx, far, h, "")) }),
					incoming: measure(func() { receive(len(content)) }),
				}
				if got != row.want {
					t.Errorf("got %+v, want %+v", got, row.want)
				}
			})
		})
	}
}

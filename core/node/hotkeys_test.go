package node

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/node/metrics"
	"github.com/pegasuskv/pegasus/core/wire"
)

func TestKeySummary(t *testing.T) {
	var s keySummary
	r, long := rand.New(rand.NewPCG(1, 2)), strings.Repeat("k", 60_000)
	for i := range 50_000 {
		s.add(fmt.Append(nil, "cold", i))
	}
	if list := s.hottest(0, "read", 1000); len(list) != 0 {
		t.Fatalf("hot keys among uniform ones: %+v", list)
	}
	s.fade(0.001)
	for i := range 20_000 {
		switch n := r.IntN(100); {
		case n < 30:
			s.add([]byte("hot"))
		case n < 40:
			s.add([]byte(long))
		case n < 50:
			s.add(nil)
		case n < 55:
			s.add(fmt.Append([]byte(long[:keptKeyBytes]), i)) // the same start is not the same key
		default:
			s.add(fmt.Append(nil, "cold", i))
		}
	}
	list := s.hottest(0, "read", 1000)
	if len(list) != 2 || string(list[0].HashKey) != "hot" || math.Abs(float64(list[0].PerSecond)-300) > 15 ||
		len(list[1].HashKey) != keptKeyBytes || list[1].KeyBytes != len(long) || len(s.slots) != keySlots {
		t.Fatalf("%d slots, hot keys %+v", len(s.slots), list)
	}
	if s.fade(1e-6); s.slots != nil {
		t.Fatal("an idle summary keeps its memory")
	}
}

func TestMeterReportsCoarsely(t *testing.T) {
	var m meter
	stats, now, r := new(metrics.Replica), time.Unix(1000, 0), rand.New(rand.NewPCG(1, 2))
	run := func(seconds, reads int) (last *metaapi.Load, changes int) {
		for range seconds {
			for range reads * (90 + r.IntN(21)) / 100 {
				stats.Done(metrics.Get, time.Millisecond, 100)
			}
			now = now.Add(time.Second)
			_, load := m.update(now, true, stats)
			if last != nil && *load != *last {
				changes++
			}
			last = load
		}
		return last, changes
	}
	if load, _ := run(9, 500); load != nil {
		t.Fatalf("a new leader reports %+v", load)
	}
	if load, changes := run(300, 500); changes > 2 || load.Reads < 470 || load.Reads > 530 || load.ReadBytes/100 < 470 || load.Writes != 0 {
		t.Fatalf("steady traffic: %+v after %d changes", load, changes)
	}
	if load, _ := run(240, 0); *load != (metaapi.Load{}) {
		t.Fatalf("idle: %+v", load)
	}
	if _, load := m.update(now, false, stats); load != nil {
		t.Fatalf("a follower reports %+v", load)
	}
}

func TestHotspotsAndDetectHotkey(t *testing.T) {
	w := newWorld(t)
	r := w.add(testPartition.Index)
	f := &fixture{Handler: w.handler, t: t, replica: r, clock: w.clock, conn: &fakeConn{}}
	owned := func(suffix string) string {
		for i := 0; ; i++ {
			if key := fmt.Sprint("key", i); keys.PartitionOf(keys.Hash([]byte(key+suffix)), 4) == testPartition.Index {
				return key
			}
		}
	}
	read, written := owned(""), owned("\n")
	query := func(kind wire.HotkeyType) *wire.DetectHotkeyResponse {
		return w.detectHotkey(&wire.DetectHotkeyRequest{Type: kind, Action: wire.DetectQuery, PID: testPartition}).(*wire.DetectHotkeyResponse)
	}
	if got := query(wire.HotkeyRead); got.Err != wire.ErrBusy {
		t.Fatalf("without traffic: %+v", got)
	}
	for range 12 {
		w.beat()
		for range 100 {
			f.get(read, "s")
			f.get(read, "t")
			f.put(written+"\n", "s", "v")
		}
		w.clock.Advance(time.Second)
	}
	w.beat()
	if load := w.meta.last.Replicas[0].Load; load == nil || load.Reads != 200 || load.Writes != 100 {
		t.Fatalf("reported load %+v", load)
	}
	got := w.Hotspots(testPartition.Table)
	if len(got.Partitions) != 1 || len(got.Keys) != 2 || string(got.Keys[0].HashKey) != read || got.Keys[1].Kind != "write" {
		t.Fatalf("%+v", got)
	}
	if got := w.Hotspots(testPartition.Table + 1); len(got.Partitions) != 0 {
		t.Fatalf("another table: %+v", got)
	}
	if got := query(wire.HotkeyWrite); got.Err != wire.ErrOK || got.HotkeyResult != written+`\n` {
		t.Fatalf("%+v", got)
	}

	split := splitTo{count: 8} // until the key that was read has moved
	for keys.PartitionOf(keys.Hash([]byte(read)), split.count) == testPartition.Index {
		split.count *= 2
	}
	w.handler.partitions.get(testPartition).split = split
	for _, k := range w.Hotspots(testPartition.Table).Keys {
		if k.Kind == "read" {
			t.Errorf("a key that a split has taken away is listed: %+v", k)
		}
	}
}

type splitTo struct {
	splittable
	count int32
}

func (s splitTo) SplitCount() int32 { return s.count }

// BenchmarkSampling is what hot keys cost a request when no key repeats, which is the worst case.
func BenchmarkSampling(b *testing.B) {
	var s keySummary
	key := make([]byte, 32)
	for i := 0; b.Loop(); i++ {
		if key[0], key[1] = byte(i), byte(i>>8); sampled() {
			s.add(key)
		}
	}
}

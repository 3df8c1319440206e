package logstore

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// BenchmarkAppend is the hot path with real syncs: so many groups keep one write of so many entries in flight each, commit what
// they wrote, read it back, and truncate it 2,000 entries later. TMPDIR decides which disk it is.
//
//	go test -run - -bench Append -benchtime 5s ./core/logstore
func BenchmarkAppend(b *testing.B) {
	for _, groups := range []int{1, 16, 1000} {
		for _, bytes := range []int{256, 1024} {
			b.Run(fmt.Sprintf("groups=%d/bytes=%d", groups, bytes), func(b *testing.B) { benchmarkAppend(b, groups, bytes) })
		}
	}
}

type benchGroup struct {
	s       *Store
	l       *Log
	last    uint64
	left    int
	data    []byte
	done    func(error)
	stopped func()
}

func benchmarkAppend(b *testing.B, groups, bytes int) {
	start := time.Now()
	s, err := Open(b.TempDir(), Options{MayUpgrade: always, Monotonic: func() time.Duration { return time.Since(start) }})
	must(b, err)
	ctx, cancel := context.WithCancel(b.Context())
	ran := make(chan error, 1)
	go func() { ran <- s.Run(ctx) }()
	var wg sync.WaitGroup
	wg.Add(groups)
	all := make([]*benchGroup, groups)
	for i := range all {
		all[i] = &benchGroup{s: s, l: s.Log(replica(i)), data: make([]byte, bytes), stopped: wg.Done, left: b.N / groups}
		if i < b.N%groups {
			all[i].left++
		}
		all[i].done = all[i].next
	}
	b.ReportAllocs()
	b.ResetTimer()
	for _, g := range all {
		g.next(nil)
	}
	wg.Wait()
	b.StopTimer()
	report(b, s)
	cancel()
	must(b, <-ran)
	must(b, s.Close())
}

// next reads what was written, commits it, and writes the next entry. It runs on the goroutine of the store.
func (g *benchGroup) next(err error) {
	if err != nil {
		panic(err)
	}
	if g.last > 0 {
		if _, err := g.l.Entries(g.last, g.last+1, 1<<20); err != nil {
			panic(err)
		}
		g.s.Append(Write{Log: g.l, HardState: hard(1, 1, g.last)})
		if g.last%2000 == 0 {
			g.s.Truncate(g.l, g.last-1000)
		}
	}
	if g.left == 0 {
		g.stopped()
		return
	}
	g.left--
	g.last++
	w := Write{Log: g.l, Entries: []*raftpb.Entry{{Index: new(g.last), Term: new(uint64(1)), Data: g.data}}, Sync: true, Done: g.done}
	if g.last == 1 {
		w.HardState = hard(1, 1, 0)
	}
	g.s.Append(w)
}

func report(b *testing.B, s *Store) {
	st := s.Stats()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "writes/s")
	b.ReportMetric(float64(st.Entries)/float64(st.Syncs), "entries/sync")
	b.ReportMetric(float64(st.WALBytes)/float64(b.N), "WAL-B/op")
	b.ReportMetric(float64(st.FlushBytes+st.CompactionBytes)/float64(b.N), "SST-B/op")
}

// BenchmarkStep is what one step costs: encode, commit, publish, Done, for one entry of each group, in the order in
// which a busy node comes by them: any.
func BenchmarkStep(b *testing.B) {
	for _, groups := range []int{16, 1000} {
		b.Run(fmt.Sprintf("groups=%d", groups), func(b *testing.B) { benchmarkStep(b, groups) })
	}
}

func benchmarkStep(b *testing.B, groups int) {
	s, err := Open(b.TempDir(), Options{MayUpgrade: always})
	must(b, err)
	rng := rand.New(rand.NewPCG(1, 10))
	data := make([]byte, 256)
	logs := make([]*Log, groups)
	for i := range logs {
		logs[i] = s.Log(replica(i))
	}
	done := func(err error) {
		if err != nil {
			panic(err)
		}
	}
	b.ReportAllocs()
	b.ResetTimer()
	for i := range b.N {
		rng.Shuffle(groups, func(i, j int) { logs[i], logs[j] = logs[j], logs[i] })
		for _, l := range logs {
			s.Append(Write{Log: l, Entries: []*raftpb.Entry{{Index: new(uint64(i + 1)), Term: new(uint64(1)), Data: data}}, Done: done})
			if i%500 == 499 {
				s.Truncate(l, uint64(i-100))
			}
		}
		s.Step()
	}
	b.StopTimer()
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*groups), "ns/write")
	must(b, s.Close())
}

// BenchmarkRead reads 64 entries of 256 bytes, from memory and from disk.
func BenchmarkRead(b *testing.B) {
	for _, name := range []string{"memory", "segment", "table"} {
		b.Run(name, func(b *testing.B) {
			opts := Options{MayUpgrade: always}
			if name != "memory" {
				opts.EntryCacheBytes = -1
			}
			s, err := Open(b.TempDir(), opts)
			must(b, err)
			l := s.Log(replica(1))
			for i := range uint64(100) {
				must(b, write(s, Write{Log: l, Entries: run(i*100+1, 100, 1, 256)}))
			}
			if name == "table" {
				must(b, s.Reclaim())
			}
			b.ReportAllocs()
			b.ResetTimer()
			for i := range b.N {
				lo := uint64(i*64%9900) + 1
				if ents, err := l.Entries(lo, lo+64, 1<<20); err != nil || len(ents) != 64 {
					b.Fatal(len(ents), err)
				}
			}
			b.StopTimer()
			must(b, s.Close())
		})
	}
}

// BenchmarkOpen opens a store of 1,000 logs that hold 1 GiB, most of it in segments.
func BenchmarkOpen(b *testing.B) {
	dir := b.TempDir()
	s, err := Open(dir, Options{MayUpgrade: always})
	must(b, err)
	const entries, groups, dataBytes = 1 << 20, 1000, 1000
	for i := uint64(0); i < entries/groups; i += 8 {
		for g := range groups {
			s.Append(Write{Log: s.Log(replica(g)), Entries: run(i+1, 8, 1, dataBytes), Done: func(err error) { must(b, err) }})
		}
		for s.Step() {
		}
	}
	must(b, s.Close())
	b.SetBytes(entries * dataBytes)
	for b.Loop() {
		s, err := Open(dir, Options{})
		must(b, err)
		if n := len(s.Replicas()); n != groups {
			b.Fatal(n)
		}
		must(b, s.Close())
	}
}

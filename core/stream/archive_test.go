package stream_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// fakeArchive has the records of a log.
type fakeArchive struct {
	records []stream.Record
	away    time.Time // up to when nobody reaches it
}

func newFakeArchive(t *testing.T, log []logEntry) *fakeArchive {
	t.Helper()
	c := stream.NewCutter(source, stream.Options{Removals: true, Cuts: true}, begin)
	a := &fakeArchive{}
	for i, e := range log {
		r, err := c.Cut(uint64(i+1), e.term, e.data)
		if err != nil {
			t.Fatal(err)
		}
		a.records = append(a.records, r...)
	}
	return a
}

// progress is how far the archive's stream has come once it has the log up to an index.
func (a *fakeArchive) progress(upTo uint64) stream.Progress {
	p := stream.Progress{Sent: begin.Sent, Scanned: upTo}
	for i := range a.records {
		if a.records[i].Index <= upTo {
			p.Sent = a.records[i].Position
		}
	}
	return p
}

func (a *fakeArchive) archive() stream.Archive {
	return stream.Archive{Stream: "archive/a", Read: func(_ context.Context, after, upTo stream.Position, since hlc.Timestamp, fn func([]stream.Record) error) error {
		if time.Now().Before(a.away) {
			return errors.New("no route to host")
		}
		from := slices.IndexFunc(a.records, func(r stream.Record) bool { return r.Index >= after.Index }) // one entry too many
		for from >= 0 && from < len(a.records) && a.records[from].Compare(upTo) <= 0 {
			to := min(from+3, len(a.records))
			if err := fn(slices.Clone(a.records[from:to])); err != nil {
				return err
			}
			from = max(from+1, to-1) // runs may overlap
		}
		return nil
	}}
}

// special are entries that are not of rows alone: a bulk load, one that came from another cluster, and a cut.
func special(ts hlc.Timestamp) (log []logEntry) {
	own := func(kind mutation.Kind, key, value string) logEntry {
		return logEntry{1, entry(kind, 1, 0, mutation.Batch{TS: ts, Mutations: []mutation.Mutation{{Op: mutation.OpOwnPut, Key: keys.Own(key), Value: []byte(value)}}})}
	}
	load := fmt.Sprintf(`{"id":"x","phase":"ingested","timetag":%d,"from":"hdfs://n/set","made":true,"files":[{"xxh64":"ab","bytes":7}]`, hlc.NewTimetag(ts, 1, false))
	return []logEntry{
		own(mutation.KindIngest, "load/x", load+"}"), own(mutation.KindIngest, "load/x", load+`,"by_reference":true}`),
		own(mutation.KindData, stream.CutRecord, `{"id":"c1"}`),
	}
}

// released is a partition whose log was let go up to an index, while an archive has come so far.
func released(log []logEntry, a *fakeArchive, truncated, archived uint64) *fakeMember {
	part := newPartition(log)
	part.committed = uint64(len(log))
	part.states[0].state.Archived = &stream.Archived{Reason: "it is full", UpTo: truncated, Since: start}
	return &fakeMember{
		part: part, applied: part.committed, term: 1, truncated: truncated,
		others: []stream.State{{Name: "archive/a", Generation: 7, Progress: a.progress(archived)}},
	}
}

// What is published out of an archive is what would have been out of the log, byte by byte, wherever the one ends and the other begins, and where leaders
// change.
//
//suite:norace
func TestPublishedOutOfAnArchive(t *testing.T) {
	for seed := range uint64(150) {
		synctest.Test(t, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 3))
			log, _ := randomLog(rng, 1+rng.IntN(60))
			at := rng.IntN(len(log) + 1)
			log = slices.Insert(log, at, special(start)...)
			opts := options
			opts.Cuts = rng.IntN(2) == 0
			c := stream.NewCutter(source, opts, begin)
			var want []stream.Record
			for i, e := range log {
				r, err := c.Cut(uint64(i+1), e.term, e.data)
				if err != nil {
					t.Fatal(err)
				}
				want = append(want, r...)
			}
			a, topic := newFakeArchive(t, log), &fakeTopic{}
			archived := uint64(rng.IntN(len(log) + 1))
			m := released(log, a, uint64(rng.IntN(int(archived)+1)), archived)
			for {
				p := publisher(m, &ackingSink{fakeSink{topic: topic}}, func(o *stream.PublisherOptions) {
					o.Options, o.ChunkBytes = opts, 1+rng.IntN(3000)
					o.Archives = func() []stream.Archive { return []stream.Archive{a.archive()} }
				})
				ctx, cancel := context.WithTimeout(t.Context(), time.Duration(rng.IntN(30))*time.Millisecond)
				_ = p.Run(ctx)
				cancel()
				m.tick()
				m.term++
				m.part.term++
				if p.Status().Confirmed.Scanned == uint64(len(log)) {
					break
				}
			}
			if m.givenUp != "" {
				t.Fatalf("seed %d: %s", seed, m.givenUp)
			}
			reader, got := stream.NewReader(begin.Sent), []stream.Record(nil)
			for i := range topic.records {
				ok, err := reader.Accept(&topic.records[i].Header)
				if err != nil {
					t.Fatalf("seed %d: %v", seed, err)
				}
				if ok {
					got = append(got, topic.records[i])
				}
			}
			if !slices.EqualFunc(got, want, func(a, b stream.Record) bool { return bytes.Equal(stream.Append(nil, &a), stream.Append(nil, &b)) }) {
				t.Fatalf("seed %d: %d records arrived, which are not the %d of the log", seed, len(got), len(want))
			}
		})
	}
}

// An archive that lacks a record is no way on: what is before it is published, and the stream given up.
func TestHoleInAnArchive(t *testing.T) {
	log := writes(20, 100)
	for hole := range 15 {
		synctest.Test(t, func(t *testing.T) {
			a, topic := newFakeArchive(t, log), &fakeTopic{}
			m := released(log, a, 15, 15)
			a.records = slices.Delete(a.records, hole, hole+1)
			p := publisher(m, &ackingSink{fakeSink{topic: topic}}, func(o *stream.PublisherOptions) {
				o.ChunkBytes, o.Archives = 1, func() []stream.Archive { return []stream.Archive{a.archive()} }
			})
			ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
			defer cancel()
			_ = p.Run(ctx)
			if want := fmt.Sprint(hole+1, " "); !strings.HasPrefix(m.givenUp, want) || !strings.Contains(m.givenUp, stream.ErrMissing.Error()) {
				t.Errorf("given up: %q, want %q", m.givenUp, want)
			}
			if len(topic.records) != hole {
				t.Errorf("%d records arrived, want %d", len(topic.records), hole)
			}
		})
	}
}

// Remote files that are away are waited for, and not for ever.
func TestArchiveThatIsAway(t *testing.T) {
	for _, back := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			log := writes(20, 100)
			a, topic := newFakeArchive(t, log), &fakeTopic{}
			a.away = time.Now().Add(time.Hour)
			if back {
				a.away = time.Now().Add(9*time.Minute + 30*time.Second)
			}
			m := released(log, a, 15, 17)
			m.part.states[0].state.Archived.Since = hlc.Of(time.Now())
			p := publisher(m, &ackingSink{fakeSink{topic: topic}}, func(o *stream.PublisherOptions) {
				o.Archives = func() []stream.Archive { return []stream.Archive{a.archive()} }
			})
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error, 1)
			go func() { done <- p.Run(ctx) }()
			time.Sleep(9 * time.Minute)
			synctest.Wait()
			if s := p.Status(); s.State != stream.StateCatchingUp || !strings.Contains(s.Why, "no route to host") || s.Lag < 8*time.Minute {
				t.Errorf("%s, lag %s: %s", s.State, s.Lag, s.Why)
			}
			time.Sleep(2 * time.Minute)
			cancel()
			<-done
			if back && (len(topic.records) != 20 || m.givenUp != "") || !back && !strings.Contains(m.givenUp, "no route to host") {
				t.Errorf("back: %v, %d records arrived, given up: %q", back, len(topic.records), m.givenUp)
			}
		})
	}
}

// One archive of two is enough, and so is the log for what lies behind the part of it that was let go.
func TestWhatAnArchiveNeedNotHave(t *testing.T) {
	for _, c := range []string{"another is away", "a hole behind"} {
		synctest.Test(t, func(t *testing.T) {
			log := writes(20, 100)
			a, away, topic := newFakeArchive(t, log), newFakeArchive(t, log), &fakeTopic{}
			away.away = time.Now().Add(time.Hour)
			m := released(log, a, 15, 20)
			if c == "a hole behind" {
				a.records = slices.Delete(a.records, 17, 18)
				away.away = time.Time{}
				away.records = a.records
			}
			p := publisher(m, &ackingSink{fakeSink{topic: topic}}, func(o *stream.PublisherOptions) {
				o.Archives = func() []stream.Archive { return []stream.Archive{away.archive(), a.archive()} }
			})
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
			defer cancel()
			_ = p.Run(ctx)
			reader, got := stream.NewReader(begin.Sent), 0
			for i := range topic.records {
				ok, err := reader.Accept(&topic.records[i].Header)
				if err != nil {
					t.Fatalf("%s: %v", c, err)
				}
				if ok {
					got++
				}
			}
			if got != 20 || m.givenUp != "" {
				t.Errorf("%s: %d records arrived, given up: %q", c, got, m.givenUp)
			}
		})
	}
}

// The time of a pause is not that of waiting for an archive.
func TestPauseWhileAnArchiveIsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := writes(20, 100)
		a, topic := newFakeArchive(t, log), &fakeTopic{}
		a.away = time.Now().Add(time.Hour + time.Minute)
		m := released(log, a, 15, 17)
		p := publisher(m, &ackingSink{fakeSink{topic: topic}}, func(o *stream.PublisherOptions) {
			o.Archives = func() []stream.Archive { return []stream.Archive{a.archive()} }
		})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- p.Run(ctx) }()
		time.Sleep(time.Minute)
		p.Pause("the remote files are moved")
		time.Sleep(time.Hour - 5*time.Second)
		p.Pause("")
		time.Sleep(2 * time.Minute)
		cancel()
		<-done
		if len(topic.records) != 20 || m.givenUp != "" {
			t.Errorf("%d records arrived, given up: %q", len(topic.records), m.givenUp)
		}
	})
}

package stream_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// twiceSplit is a log whose entries 4 and 8 double the partition count.
type twiceSplit struct{ *fakeMember }

func (twiceSplit) CountAt(index uint64) int32 {
	switch {
	case index <= 4:
		return 8
	case index <= 8:
		return 16
	}
	return 32
}

// Records carry the count of their own entry, whatever the table has when they are published, and
// wherever the archive ends and the log begins.
func TestRecordsCarryTheCountOfTheirEntry(t *testing.T) {
	log := writes(10, 10)
	log[3].data = entry(mutation.KindData, log[3].term, 0)
	log[7].data = log[3].data
	archive, cutter := &fakeArchive{}, stream.NewCutter(source, stream.Options{Removals: true, Cuts: true}, begin)
	cutter.SetCounts(twiceSplit{}.CountAt)
	for i, e := range log {
		records, err := cutter.Cut(uint64(i+1), e.term, e.data)
		if err != nil {
			t.Fatal(err)
		}
		archive.records = append(archive.records, records...)
	}
	for truncated := range uint64(len(log) + 1) {
		synctest.Test(t, func(t *testing.T) {
			topic := &fakeTopic{}
			member := twiceSplit{released(log, archive, truncated, truncated)}
			p := publisher(member, &ackingSink{fakeSink{topic: topic}}, func(o *stream.PublisherOptions) {
				o.Source.Partitions = 32
				o.Archives = func() []stream.Archive { return []stream.Archive{archive.archive()} }
			})
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_ = p.Run(ctx)

			reader := stream.NewReader(begin.Sent)
			var counts []int32
			var splits []stream.Split
			for i := range topic.records {
				r, err := stream.Decode(stream.Append(nil, &topic.records[i]))
				if err != nil {
					t.Fatal(err)
				}
				if ok, err := reader.Accept(&r.Header); !ok {
					t.Fatalf("log from %d: record %s is not accepted: %v", truncated+1, r.Position, err)
				}
				counts = append(counts, r.Partitions)
				if s, err := r.Split(); err == nil {
					splits = append(splits, s)
				}
			}
			if want := []int32{8, 8, 8, 8, 16, 16, 16, 16, 32, 32}; !slices.Equal(counts, want) {
				t.Errorf("log from %d: counts %v, want %v", truncated+1, counts, want)
			}
			if want := []stream.Split{{Partitions: 16, At: start}, {Partitions: 32, At: start}}; !slices.Equal(splits, want) {
				t.Errorf("log from %d: splits %v, want %v", truncated+1, splits, want)
			}
		})
	}
}

func TestASplitMustDouble(t *testing.T) {
	for _, body := range []string{`{"partitions":8}`, `{"partitions":32}`, `{}`, `x`} {
		r := stream.Record{Header: stream.Header{Kind: stream.KindSplit, Source: source}, Body: []byte(body)}
		if _, err := r.Split(); !errors.Is(err, stream.ErrCorrupt) {
			t.Errorf("body %s: %v, want a corrupt record", body, err)
		}
	}
}

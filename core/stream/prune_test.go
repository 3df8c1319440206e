package stream_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

func (f *fedPartition) Absent(wanted [][]byte) (stream.Rows, error) {
	out := stream.Rows{Index: uint64(len(f.log)) + f.misplaced, HLC: hlc.Timestamp(len(f.log))}
	for _, key := range wanted {
		if _, found := f.rows[string(key)]; !found {
			out.Mutations = append(out.Mutations, mutation.Mutation{Op: mutation.OpDelete, Key: key})
		}
	}
	return out, nil
}

// earlierKeys are those that consumers got before a resync. The table has lost some of them since.
func earlierKeys() (list [][]byte) {
	for row := range 36 {
		list = append(list, keys.Encode(fmt.Append(nil, row), nil))
	}
	return list
}

// pagesOf returns a FeedOptions.PublishedKeys that fails at every fourth call.
func pagesOf(published [][]byte) func(context.Context, []byte, int) (stream.KeyPage, error) {
	calls := 0
	return func(_ context.Context, from []byte, _ int) (page stream.KeyPage, _ error) {
		if calls++; calls%4 == 0 {
			return page, errors.New("the broker is down")
		}
		start := int(append(from, 0)[0])
		end := min(start+6, len(published))
		if page.Keys = published[start:end]; end < len(published) {
			page.Next = []byte{byte(end)}
		}
		return page, nil
	}
}

// (F9) Through failures, loads and leader changes, consumers end without the rows that are gone, and
// with those that were written meanwhile.
//
//suite:norace
func TestResyncDeletesTheRowsThatAreGone(t *testing.T) {
	for seed := range uint64(30) {
		if err := runFeed(seed, 0, earlierKeys()); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
	if err := runFeed(0, 0, earlierKeys()[:35]); err == nil {
		t.Error("a delete that is left out goes unnoticed")
	}
}

func TestLogFlowsWhileTheTopicCannotBeRead(t *testing.T) {
	f := &fedPartition{term: 1, rows: map[string]mutation.Mutation{}}
	f.append(mutation.KindData, false, f.write(0, mutation.OpPut))
	f.state = stream.State{Name: "kafka/t", Generation: 1, Progress: begin, ChangeFeed: stream.ResyncedChangeFeed()}
	sink, answers, now := &fakeSink{topic: &fakeTopic{}}, make(chan error), time.Unix(0, 0)
	p := publisher(f, sink, func(o *stream.PublisherOptions) {
		o.Options, o.Feed = stream.Options{}, &stream.FeedOptions{
			AwaitParent: func() string { return "" },
			PublishedKeys: func(ctx context.Context, _ []byte, _ int) (stream.KeyPage, error) {
				select {
				case err := <-answers:
					return stream.KeyPage{}, err
				case <-ctx.Done():
					return stream.KeyPage{}, ctx.Err()
				}
			},
		}
	})
	expect := func(state, why string) {
		t.Helper()
		f.append(mutation.KindData, false, f.write(1, mutation.OpPut))
		now = now.Add(time.Minute)
		p.Step(now)
		wait := p.Step(now) // it has read the log
		if s := p.Status(); s.State != state || !strings.Contains(s.Why, why) || s.Read != uint64(len(f.log)) || wait <= 0 {
			t.Fatalf("%+v, sleeping for %s; want %s (%s) at entry %d", s, wait, state, why, len(f.log))
		}
	}
	expect(stream.StateBackfilling, "publishing deletes")
	answers <- errors.New("no route")
	p.Wait()
	expect(stream.StateFailing, "compare the topic's keys with the table: no route")
	expect(stream.StateFailing, "no route") // while it tries again
	f.term++
	p.Pause("a test")
	p.Step(now)
	p.Wait() // the end of the session has ended the read
}

func TestLoadsQueueAfterAResync(t *testing.T) {
	s := stream.State{ChangeFeed: stream.ResyncedChangeFeed().WithLoad(256, stream.Cursor{}).WithLoad(512, stream.Cursor{})}
	want := slices.Concat(stream.ResyncedChangeFeed().Backfills, []stream.Backfill{{Number: 3, Loads: []hlc.Timetag{256, 512}}})
	if again := s.Resynced(2); !reflect.DeepEqual(s.ChangeFeed.Backfills, want) || !reflect.DeepEqual(again.ChangeFeed.Backfills, want) {
		t.Errorf("%+v, and after another resync %+v; want %+v", s.ChangeFeed, again.ChangeFeed, want)
	}
}

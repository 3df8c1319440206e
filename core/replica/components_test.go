package replica

import (
	"errors"
	"slices"
	"testing"

	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

func TestBarrierPausesOnlyForItsOwnCutAndTerm(t *testing.T) {
	var b barrier
	if err := b.begin("a", 3, 100); err != nil {
		t.Fatal(err)
	}
	if err := b.begin("b", 3, 100); !errors.Is(err, ErrCutting) {
		t.Fatalf("second barrier: %v", err)
	}
	b.reach("b", Place{Term: 3}, 10, nil)
	b.reach("a", Place{Term: 4}, 10, nil)
	if _, err := b.at("a"); b.paused() || !errors.Is(err, ErrNotStanding) {
		t.Fatalf("paused at a foreign barrier: %v", err)
	}
	b.reach("a", Place{Term: 3, Index: 7}, 10, nil)
	if at, err := b.at("a"); err != nil || at.Index != 7 || b.expired(99) || !b.expired(100) {
		t.Fatalf("paused at %+v: %v", at, err)
	}
	if _, ok := b.end("b", 20); ok || !b.paused() {
		t.Fatal("another cut ended the pause")
	}
	if pause, ok := b.end("", 25); !ok || pause != 15 || b.paused() {
		t.Fatalf("pause of %d, %v", pause, ok)
	}
	if b.reach("a", Place{Term: 3}, 30, nil); b.paused() {
		t.Fatal("paused at a barrier that has ended")
	}
}

func TestLoadSteps(t *testing.T) {
	started := load.State{ID: "a", Phase: load.Started, Timetag: 10, Index: 5}
	withFiles, followed, ingested := started, started, started
	withFiles.Made, followed.ByReference, ingested.Phase = true, true, load.Ingested
	for name, c := range map[string]struct {
		stored, want load.State
		effect       loadEffect
		phase        load.Phase
	}{
		"second active load":      {started, load.State{ID: "b", Phase: load.Started}, ignore, ""},
		"start after an ingest":   {ingested, load.State{ID: "b", Phase: load.Started}, store, load.Started},
		"repeated start":          {started, started, ignore, ""},
		"larger timetag":          {withFiles, load.State{ID: "a", Phase: load.Started, Timetag: 11}, store, load.Started},
		"files of an older start": {started, load.State{ID: "a", Phase: made, Timetag: 9, Index: 5}, ignore, ""},
		"seal without files":      {started, load.State{ID: "a", Phase: load.Sealed, Timetag: 10}, ignore, ""},
		"seal":                    {withFiles, load.State{ID: "a", Phase: load.Sealed, Timetag: 10}, store, load.Sealed},
		"cancel":                  {started, load.State{ID: "a", Phase: cancelled}, forget, ""},
		"cancel by reference":     {followed, load.State{ID: "a", Phase: cancelled}, store, load.Forgone},
		"cancel too late":         {ingested, load.State{ID: "a", Phase: cancelled}, ignore, ""},
		"end":                     {ingested, load.State{ID: "a", Phase: load.Ended}, store, load.Ended},
	} {
		loads := newLoadSet()
		loads.put(c.stored)
		got, effect, err := loads.step(c.want, 9)
		if err != nil || effect != c.effect || effect == store && got.Phase != c.phase {
			t.Errorf("%s: effect %d, phase %s, %v", name, effect, got.Phase, err)
		}
	}
}

func TestIngestStateIsStuckUntilFilesAndRoomAreThere(t *testing.T) {
	var i ingestState
	if !i.awaitFiles(&load.State{}) || i.awaitFiles(&load.State{}) || !i.awaitRoom(1) || i.awaitRoom(1) {
		t.Fatal("only the first wait of each kind is to be reported")
	}
	if i.awaitFiles(nil); !i.stuck() || !i.backingOff(roomPauseNanos) || i.backingOff(roomPauseNanos+1) {
		t.Fatal("it must wait for disk space, and retry after the pause")
	}
	if i.foundRoom(); i.stuck() {
		t.Fatal("still stuck")
	}
}

// megabyteLog has entries 1 to its value, of 1 MiB each.
type megabyteLog uint64

func (megabyteLog) FirstIndex() (uint64, error)      { return 1, nil }
func (l megabyteLog) BytesAfter(index uint64) uint64 { return (uint64(l) - index) << 20 }

func TestStreamTrackerDeclaresAGapBeyondRetention(t *testing.T) {
	meta := &metadata{
		table:   metaapi.Table{PartitionCount: 1, Streams: []metaapi.Stream{{Name: "s", RetainBytes: 5 << 20}}},
		streams: streamSet{startStream("s", 1, 1, 2)},
	}
	for confirmed, gap := range map[uint64]bool{4: true, 5: false} {
		tr := newStreamTracker(megabyteLog(10), func(uint64, int) ([]stream.LogEntry, error) { return nil, nil })
		tr.confirm("s", confirmation{generation: 1, progress: startStream("s", 1, 1, confirmed).Progress})
		tr.confirm("s", confirmation{generation: 1, progress: startStream("s", 1, 1, 3).Progress}) // late
		muts, ok := tr.beginTick(meta, tickTime{term: 1, mono: 1})
		if !ok || len(muts) != 1 {
			t.Fatalf("%d records, %v", len(muts), ok)
		}
		if s, err := decodeStream("s", muts[0].Value); err != nil || s.Progress.Scanned != confirmed || (s.Gap != nil) != gap {
			t.Errorf("confirmed %d: %+v, %v", confirmed, s, err)
		}
		if _, ok := tr.beginTick(meta, tickTime{term: 1, mono: 1 + tickApartNanos}); ok {
			t.Error("two tick entries in flight")
		}
	}
}

func TestLinkPolicyJudgesPositions(t *testing.T) {
	src := stream.PartitionOf{Cluster: 2, Table: 1}
	at := func(index uint64) stream.Position { return stream.Position{Generation: 1, Epoch: 1, Index: index} }
	links, loads := newLinkPolicy(), newLoadSet()
	judge := func(from, to uint64) stream.Outcome {
		result, _, err := links.judge(&Received{Source: src, From: at(from), To: at(to)}, advance{to: at(5)}, &loads)
		if err != nil {
			t.Fatal(err)
		}
		return result.Outcome
	}
	if judge(5, 6) != stream.Apply || judge(4, 5) != stream.Drop || judge(6, 7) != stream.Refuse {
		t.Error("only the record that continues the stored position is to be applied")
	}
	if !links.putSeed(stream.Seeding{Source: src, Version: 2, Number: 1}) || links.putSeed(stream.Seeding{Source: src, Version: 1}) {
		t.Error("an older state of a seed replaced a newer one")
	}
	if judge(5, 6) != stream.Refuse {
		t.Error("the stream continued during a seed")
	}
	if _, _, err := links.judge(&Received{Source: src}, advance{refused: 1}, &loads); !errors.Is(err, ErrGivenUp) {
		t.Errorf("rows of a fenced-off seed: %v", err)
	}
}

func TestLeaseLastsAsLongAsAMajorityHasPromised(t *testing.T) {
	members := []Member{{Number: 1}, {Number: 2}, {Number: 3}, {Number: 4, Learner: true}}
	var l lease
	l.reset(1)
	if l.ack(4, 1, 89); l.renew(members, 1, 100) {
		t.Fatal("a learner granted a lease")
	}
	if l.ack(2, 1, 49); !l.renew(members, 1, 100) || l.until.Load() != 50 {
		t.Fatalf("lease until %d", l.until.Load())
	}
	if l.surrender(); l.renew(members, 1, 100) || l.until.Load() != 0 {
		t.Fatal("a surrendered lease was renewed")
	}
}

func TestAppendQueueDropsWritesThatASnapshotSupersedes(t *testing.T) {
	var resets []uint64
	q := appendQueue{try: func(w logstore.Write) bool {
		resets = append(resets, w.Reset.Index)
		return true
	}}
	write := func(index uint64) logstore.Write { return logstore.Write{Reset: &logstore.Position{Index: index}} }
	first := q.pushInstall(write(1))
	q.push(write(2))
	second := q.pushInstall(write(3))
	q.push(write(4))
	q.beginInstall(second)
	if q.endInstall(first, false); len(resets) != 0 {
		t.Fatalf("written before the snapshot was installed: %v", resets)
	}
	if q.endInstall(second, false); !slices.Equal(resets, []uint64{3, 4}) || !q.empty() {
		t.Fatalf("written: %v", resets)
	}
}

func TestRowsOfASeedThatIsOverAreRefused(t *testing.T) {
	src := stream.PartitionOf{Cluster: 2, Table: 1}
	for name, c := range map[string]struct {
		seed stream.Seeding
		rows mutation.Batch
		want error
	}{
		"it runs":             {stream.Seeding{Begun: 5}, mutation.Batch{TS: 5}, nil},
		"it has ended":        {stream.Seeding{Begun: 5, Done: true}, mutation.Batch{TS: 5}, ErrOvertaken},
		"the next one runs":   {stream.Seeding{Begun: 6}, mutation.Batch{TS: 5}, ErrOvertaken},
		"of an older release": {stream.Seeding{Begun: 6}, mutation.Batch{}, nil},
	} {
		links, loads := newLinkPolicy(), newLoadSet()
		links.seeds[src] = c.seed
		if _, _, err := links.judge(&Received{Source: src, Batches: []mutation.Batch{c.rows}}, advance{}, &loads); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

package archive

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
)

// noting is a folder that refuses some notes, and calls a function before it stores log.
type noting struct {
	blob.Store
	refusals, listings atomic.Int32
	beforeLog          func()
}

func (n *noting) Create(ctx context.Context, name string, content blob.Content) (blob.Info, error) {
	if strings.HasPrefix(name, Folder) {
		n.beforeLog()
	} else if n.refusals.Add(-1) >= 0 {
		return blob.Info{}, errPlanted
	}
	return n.Store.Create(ctx, name, content)
}

func (n *noting) List(ctx context.Context, folder string) iter.Seq2[blob.Info, error] {
	if strings.HasPrefix(folder, "writers") {
		n.listings.Add(1)
	}
	return n.Store.List(ctx, folder)
}

func TestNotesOnOtherWritersPrecedeTheLog(t *testing.T) {
	for _, tables := range []int{1, 100} { // one writes segments, and many share files
		t.Run(fmt.Sprint(tables), func(t *testing.T) {
			m := newManyTables(t, tables, nil)
			files := &noting{Store: m.files}
			n := m.node(1, files, true, oneFolder)
			linked := time.Unix(5, 0)
			publish := func(silent string, wantListings int32) {
				t.Helper()
				n.opts.Writers = func(_ context.Context, q writers.Query) map[int32]writers.Live {
					live := map[int32]writers.Live{}
					for _, id := range q.Tables {
						live[id] = writers.Live{Silent: silent, KnownSince: linked}
					}
					return live
				}
				files.beforeLog = func() { wantSilent(t, m.store, tables, silent != "") }
				files.listings.Store(0)
				n.publish(func(*stream.Record) {})
				if got := files.listings.Load(); got != wantListings {
					t.Errorf("silent %q: %d listings, want %d", silent, got, wantListings)
				}
			}
			publish("", 1)
			publish("", 0)
			publish("rome", 1)
			publish("rome", 0)

			// Another node has led the partitions, and has heard an answer.
			for id, s := range n.sinks {
				s.Reset()
				_, err := m.store.NoteWriters(t.Context(), map[int32]writers.Live{id: {KnownSince: linked}}, time.Now())
				must(t, err)
			}
			publish("rome", 1)
		})
	}
}

func TestLogWaitsForANoteThatFails(t *testing.T) {
	m := newManyTables(t, 1, nil)
	files := &noting{Store: m.files, beforeLog: func() { wantSilent(t, m.store, 1, true) }}
	files.refusals.Store(1)
	n := m.node(1, files, false, oneFolder)
	n.opts.Writers = func(context.Context, writers.Query) map[int32]writers.Live {
		return map[int32]writers.Live{1: {Silent: "rome"}}
	}
	n.publish(func(*stream.Record) {})
	if _, err := n.LastError(1, StreamPrefix+"a"); err == nil {
		t.Error("the archive has not reported the failure")
	}
}

// An archive that catches up needs no new answer of a peer, unless that answer may end a silence.
func TestQueryHasTheAgeOfTheLog(t *testing.T) {
	m := newManyTables(t, 1, nil)
	m.cut = hlc.Of(time.Now().Add(-time.Hour))
	n := m.node(1, m.files, false, oneFolder)
	for i, step := range []struct {
		silent  string
		wantAge bool
	}{{"", false}, {"", true}, {"rome", true}, {"", false}} {
		n.opts.Writers = func(_ context.Context, q writers.Query) map[int32]writers.Live {
			if q.Age < 0 || q.Age > 0 != step.wantAge {
				t.Errorf("segment %d has the age %v", i, q.Age)
			}
			return map[int32]writers.Live{1: {Silent: step.silent}}
		}
		n.publish(func(*stream.Record) {})
	}
}

func TestNodeThatStopsNotesNoSilence(t *testing.T) {
	m := newManyTables(t, 1, nil)
	ctx, stop := context.WithCancel(t.Context())
	a := New(Options{Writers: func(context.Context, writers.Query) map[int32]writers.Live {
		stop()
		return map[int32]writers.Live{1: {Silent: writers.Unnamed}}
	}})
	if err := a.noteWriters(ctx, m.store, &segment{waiting: []waiting{{sink: &sink{t: &table{id: 1}}}}}); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	wantSilent(t, m.store, 1, false)
}

func TestNotesOfALinkedTableAreReadAgain(t *testing.T) {
	now, linked := time.Now(), writers.Live{KnownSince: time.Unix(5, 0)}
	n, later := &noted{folder: "a", at: now}, now.Add(rereadNotes)
	if !n.suffices("a", linked, now) || !n.suffices("a", writers.Live{}, later) {
		t.Error("notes are read again without a reason")
	}
	if n.suffices("a", linked, later) || n.suffices("b", linked, now) {
		t.Error("old notes suffice, or those of another folder")
	}
}

func wantSilent(t *testing.T, s *store.Store, tables int, want bool) {
	noted, err := s.Writers(t.Context(), 0)
	for id := range int32(tables) {
		if err != nil || noted[id+1].Silence.Continues() != want {
			t.Errorf("table %d has the notes %+v, %v", id+1, noted[id+1], err)
			return
		}
	}
}

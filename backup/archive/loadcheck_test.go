package archive

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/stream"
)

// loadRecord is record for a bulk load.
func (f *fixture) loadRecord(index uint64, files ...stream.LoadedFile) stream.Record {
	r := f.record(index-1, index)
	body, err := json.Marshal(stream.Load{ID: "l", Timetag: 1, At: f.stamp(index), Files: files})
	must(f.t, err)
	r.Kind, r.Body = stream.KindLoad, body
	return r
}

// keptLoad returns the record of a load of the first object of addObjects, and the path of its list.
func (f *fixture) keptLoad(index uint64) (stream.Record, string) {
	file := manifest.File{Name: "000001.sst", Bytes: 1, SHA256: fmt.Sprintf("%064x", 0), XXH64: "0123456789abcdef"}
	file.Object = filepath.Join("00", file.SHA256)
	name := fmt.Sprintf("archive/1/%s-p0-e1-i%d.json", f.stamp(index).Time().Format(timeLayout), index)
	must(f.t, f.store.Pin(f.t.Context(), "load", "a test"))
	must(f.t, f.store.Keep(f.t.Context(), "load", name, &manifest.Kept{Files: []manifest.File{file}}))
	return f.loadRecord(index, stream.LoadedFile{XXH64: file.XXH64, Bytes: 1}), filepath.Join(f.dir, store.KeptFolder, name)
}

func TestNextReadingShowsATruncatedListOfALoad(t *testing.T) {
	f, status := newFixture(t), &Planner{Incremental: true}
	f.addObjects(1)
	load, list := f.keptLoad(8)
	f.segment(load, f.record(8, 9))
	must(t, f.reading(status).Refusal)
	must(t, os.Truncate(list, 20))
	if plan := f.reading(status); !errors.Is(plan.Refusal, ErrDamaged) {
		t.Errorf("got %v", plan.Refusal)
	}
}

// The base is at entry 7. Entries 6, 9 and 11 are loads with files, and entry 10 is one without.
func TestMissingListEndsTheLogAtItsLoad(t *testing.T) {
	for _, merged := range []bool{false, true} {
		for _, missing := range []uint64{6, 9, 11} {
			t.Run(fmt.Sprint("merged ", merged, " without ", missing), func(t *testing.T) {
				f := newFixture(t)
				f.addObjects(1)
				load := func(index uint64) stream.Record {
					r, list := f.keptLoad(index)
					if index == missing {
						must(t, os.Remove(list))
					}
					return r
				}
				log := []stream.Record{load(6), f.record(6, 8), load(9), f.loadRecord(10), load(11), f.record(11, 12)}
				if merged {
					f.segment(log...)
				} else {
					for _, r := range log {
						f.segment(r)
					}
				}
				for _, p := range []*Planner{{}, {Incremental: true}} {
					must(t, p.Refresh(t.Context(), f.store))
					for at := uint64(8); at <= 12; at++ {
						plan, err := p.Plan(t.Context(), Query{Table: 1, At: f.stamp(at), Exact: true})
						must(t, err)
						if missing < 7 || at < missing {
							must(t, plan.Refusal)
						} else if !errors.Is(plan.Refusal, ErrDamaged) || plan.Until != f.stamp(missing)-1 {
							t.Errorf("incremental %t, entry %d: reaches %s: %v", p.Incremental, at, plan.Until, plan.Refusal)
						}
					}
				}
			})
		}
	}
}

// One run has a load before a fork, and one that the live history has abandoned.
func TestOnlyLoadsOfTheHistoryAreNeeded(t *testing.T) {
	f := newFixture(t)
	f.addObjects(1)
	shared, needed := f.keptLoad(8)
	undone, unneeded := f.keptLoad(9)
	next := f.record(8, 20)
	shared.Timelines = stream.NewTimelines(stream.Timeline{ID: 0xa, From: 1})
	undone.Timelines, next.Timelines = shared.Timelines, shared.Timelines.Add(stream.Timeline{ID: 0xb, From: 9})
	f.segment(shared, undone)
	f.segment(next)
	q := Query{At: Newest, Live: Live{0: next.Timelines}}
	must(t, os.Remove(unneeded))
	must(t, f.plan(q).Refusal)
	must(t, os.Remove(needed))
	if plan := f.plan(q); !errors.Is(plan.Refusal, ErrDamaged) {
		t.Errorf("got %v", plan.Refusal)
	}
}

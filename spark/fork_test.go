package spark_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// forks describes a folder whose cluster went back to a disk image, and changed its key then.
type forks struct {
	Root     string `json:"root"`
	Legacy   string `json:"legacy"`  // the same, written without timelines
	Renamed  string `json:"renamed"` // the same as Root, in segments of other names
	KeyFiles string `json:"key_files"`
	LostID   string `json:"lost_id"`
	KeptID   string `json:"kept_id"`
	// Each of these has its time as its ID.
	Image backupOf `json:"image"`
	Lost  backupOf `json:"lost"`
	Kept  backupOf `json:"kept"`
	// Returned is the newest state in ReturnedRoot: see makeReturn.
	ReturnedRoot string   `json:"returned_root"`
	Returned     backupOf `json:"returned"`
}

const forkPartitions = 2

// branch is one history of all partitions. It logs an entry per second in each.
type branch struct {
	since     hlc.Timestamp
	second    int
	index     uint64
	timelines [forkPartitions]stream.Timelines
	rows      table
	records   [forkPartitions][]stream.Record // that are not archived yet
}

func (b *branch) elect(id stream.TimelineID) {
	for p := range b.timelines {
		b.timelines[p] = b.timelines[p].Add(stream.Timeline{ID: id + stream.TimelineID(p), From: b.index + 1})
	}
}

func (b *branch) log(kind stream.Kind, body func(partition int32, at hlc.Timestamp) []byte) {
	b.second++
	b.index++
	for p := range int32(forkPartitions) {
		b.records[p] = append(b.records[p], stream.Record{
			Header: stream.Header{
				Version: stream.Version, Kind: kind, Last: true, Source: stream.Source{Cluster: 1, Table: 1, Partition: p, Partitions: forkPartitions},
				Position: stream.Position{Generation: 1, Epoch: 1, Index: b.index}, Prev: stream.Position{Generation: 1, Epoch: 1, Index: b.index - 1},
			},
			Body: body(p, stamp(b.since, b.second)), Timelines: b.timelines[p].Between(b.index-1, b.index),
		})
	}
}

// write logs rows, and then a cut.
func (b *branch) write(name string, entries int) {
	for range entries {
		b.log(stream.KindEntry, func(p int32, at hlc.Timestamp) []byte {
			var key []byte
			for n := 0; key == nil || keys.PartitionOf(keys.RouteHash(key), forkPartitions) != p; n++ {
				key = keys.Encode(fmt.Appendf(nil, "%s-%d-%d", name, b.index, n), nil)
			}
			m := mutation.Mutation{Op: mutation.OpPut, Key: key, Timetag: hlc.NewTimetag(at, 1, false), Value: []byte(name)}
			b.rows[string(key)] = mutation.Value{Timetag: m.Timetag, Data: m.Value}
			var entry mutation.Builder
			entry.Add(&mutation.Batch{TS: at, Mutations: []mutation.Mutation{m}})
			return entry.Seal(mutation.KindData, 1, at, 0)
		})
	}
	id := fmt.Sprint(name, b.index)
	b.log(stream.KindCut, func(_ int32, at hlc.Timestamp) []byte { return cutEntry(at, stream.Cut{ID: id, Time: at}) })
	b.log(stream.KindCut, func(_ int32, at hlc.Timestamp) []byte {
		return cutEntry(at, stream.Cut{ID: id, Released: true, Counted: true})
	})
}

func (b *branch) now() backupOf {
	return backupOf{ID: stamp(b.since, b.second).Time().Format(time.RFC3339Nano), Rows: describe(b.rows, forkPartitions)}
}

// backUp stores the table as a backup of its current position.
func (b *branch) backUp(t *testing.T, s *store.Store, dir string) {
	m := backuptest.Make(t, s, backuptest.Table{Name: "users", Partitions: forkPartitions, Rows: b.rows})
	must(t, os.Remove(filepath.Join(dir, "backups", string(m.ID)+".json")))
	at := stamp(b.since, b.second)
	m.ID, m.CutMicros = manifest.NewID(int64(at)), int64(at)
	for i := range m.Tables[0].Partitions {
		p := &m.Tables[0].Partitions[i]
		p.RaftIndex, p.HLCMicros = b.index, uint64(at)
		if id := b.timelines[i].At(b.index).ID; id != 0 {
			p.Timeline = id.String()
		}
	}
	m.Format = m.OldestFormat()
	must(t, s.Pin(t.Context(), "test", "a test"))
	must(t, s.Commit(t.Context(), "test", m))
	must(t, s.Unpin(t.Context(), "test"))
}

// archive writes what was logged since the last call, as one run of each partition.
func (b *branch) archive(t *testing.T, dir string, key *store.Key) {
	a := archive.New(archive.Options{
		Node: 1, Every: time.Millisecond, Key: key, Open: func(context.Context, string) (blob.Store, error) { return local.Open(dir) },
	})
	config, err := json.Marshal(archive.Config{To: dir, Owner: backuptest.Owner})
	must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- a.Run(ctx) }()
	defer func() { stop(); <-ended }()
	for p, records := range b.records {
		feed, err := a.Open(stream.Wanted{Config: config}, records[0].Source)
		must(t, err)
		done := make(chan error, 1)
		feed.Sink.Publish(records, func(err error) { done <- err })
		must(t, <-done)
		b.records[p] = nil
	}
}

// makeForks writes the folders. The disk image is taken while the cluster runs, so the fork lies
// inside a run.
func makeForks(t *testing.T, dir, oldKey string) forks {
	newKey := filepath.Join(dir, "next.key")
	must(t, os.WriteFile(newKey, []byte(store.NewKeyText()), 0o600))
	f := forks{
		Root: filepath.Join(dir, "forks"), Legacy: filepath.Join(dir, "legacy-forks"), KeyFiles: newKey + "," + oldKey,
		Renamed: filepath.Join(dir, "renamed-forks"),
		LostID:  stream.TimelineID(0xb0).String(), KeptID: stream.TimelineID(0xc1).String(),
	}
	before, err := store.ReadKey(oldKey)
	must(t, err)
	after, err := store.ReadKey(newKey)
	must(t, err)
	since := hlc.Of(time.Now().Add(-time.Hour))
	for _, root := range []string{f.Legacy, f.Renamed, f.Root} {
		s, err := store.Create(t.Context(), open(t, "file://"+root), backuptest.Owner)
		must(t, err)
		elect := func(b *branch, id stream.TimelineID) {
			if root != f.Legacy {
				b.elect(id)
			}
		}
		lost := &branch{since: since, index: 6, rows: backuptest.Rows(1, 10, 10)}
		elect(lost, 0xa0)
		lost.index++
		lost.backUp(t, s.WithKey(before), root)
		lost.write("common", 5)
		kept := *lost
		kept.rows, kept.records, f.Image = maps.Clone(lost.rows), [forkPartitions][]stream.Record{}, lost.now()

		lost.write("lost", 3)
		elect(lost, 0xb0)
		lost.write("lost", 3)
		lost.archive(t, root, before)
		if root == f.Root {
			lost.backUp(t, s.WithKey(before), root)
		}
		lost.write("lost", 3)
		lost.archive(t, root, before)
		f.Lost = lost.now()

		kept.second = lost.second + 10
		elect(&kept, 0xc0)
		for range 3 {
			kept.write("kept", 8)
			kept.archive(t, root, after)
		}
		f.Kept = kept.now()
	}
	f.ReturnedRoot = filepath.Join(dir, "returned")
	f.Returned = makeReturn(t, f.ReturnedRoot, since)
	return f
}

// makeReturn writes a folder in which an old image runs for a while and is backed up. Then the real
// disk, whose log is longer, returns.
func makeReturn(t *testing.T, root string, since hlc.Timestamp) backupOf {
	s, err := store.Create(t.Context(), open(t, "file://"+root), backuptest.Owner)
	must(t, err)
	disk := &branch{since: since, index: 6, rows: backuptest.Rows(1, 10, 10)}
	disk.elect(0xa0)
	disk.index++
	disk.backUp(t, s, root)
	image := *disk
	image.rows = maps.Clone(disk.rows)
	disk.write("kept", 20)
	disk.archive(t, root, nil)

	image.second = disk.second + 100
	image.elect(0xb0)
	image.write("undone", 1)
	image.backUp(t, s, root)
	image.write("undone", 1)
	image.archive(t, root, nil)

	disk.second = image.second + 100
	disk.elect(0xc0)
	disk.write("kept", 2)
	disk.archive(t, root, nil)
	return disk.now()
}

// Package backuptest creates small backups for tests, without a cluster. It writes rows to an
// engine checkpoint, and stores that as a node would.
//
// This package is not meant for applications, which use package core/client.
package backuptest

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/rows"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// Owner is the cluster of every backup made here.
var Owner = manifest.Cluster{UUID: "00000000-0000-4000-8000-000000000001", ID: 1, Name: "east"}

// Table is a table that is backed up. Rows are encoded keys and their values.
type Table struct {
	Name       string
	Partitions int32
	Rows       map[string]mutation.Value
	// Touched is what was written to rows since a load has started that is under way.
	Touched map[string]mutation.Value
	// JustSplit gives each partition the rows of its sibling as well, hidden, as before the purge.
	JustSplit bool
	// CreatedUnix is manifest.Table.CreatedUnix.
	CreatedUnix int64
	// Timeline is manifest.Partition.Timeline of every partition.
	Timeline string
	// Incremental stores the table like an incremental backup at cluster version 5: the small files of the whole
	// backup are packed, and only the table's partition 0 has a digest.
	Incremental bool
}

// Rows returns n rows of incompressible data that seed decides.
func Rows(seed uint64, n, dataBytes int) map[string]mutation.Value {
	all := make(map[string]mutation.Value, n)
	for i := range n {
		var key [32]byte
		binary.BigEndian.PutUint64(key[:], seed)
		binary.BigEndian.PutUint64(key[8:], uint64(i))
		data := make([]byte, dataBytes)
		_, _ = rand.NewChaCha8(key).Read(data)
		k := keys.Encode(fmt.Appendf(nil, "user%05d", i/3), fmt.Appendf(nil, "s%d", i%3))
		all[string(k)] = mutation.Value{Timetag: hlc.NewTimetag(hlc.Timestamp(1_700_000_000_000_000+i), Owner.ID, false), Data: data}
	}
	return all
}

// Checkpoint writes rows, and own records, into a new engine and makes dir its checkpoint.
func Checkpoint(t testing.TB, dir string, stored map[string]mutation.Value) {
	t.Helper()
	checkpoint(t, dir, stored, nil, 0)
}

func checkpoint(t testing.TB, dir string, stored map[string]mutation.Value, owner *keys.Owner, partitions int32) {
	t.Helper()
	e, err := engine.Open(filepath.Join(t.TempDir(), "engine"), engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	b := e.NewBatch()
	defer b.Close()
	for key, v := range stored {
		if keys.IsOwn([]byte(key)) {
			b.PutOwn(key[len(keys.OwnPrefix):], mutation.AppendValue(nil, v))
			continue
		}
		b.Put([]byte(key), v)
	}
	if partitions > 0 {
		b.PutOwn("table", fmt.Appendf(nil, `{"partition_count":%d}`, partitions))
	}
	if owner != nil {
		b.SetOwner(*owner)
	}
	b.SetApplied(engine.Applied{Index: 7, Term: 1, HLC: 1_700_000_000_000_000})
	if err := e.Commit(b); err != nil {
		t.Fatal(err)
	}
	if err := e.Checkpoint(dir); err != nil {
		t.Fatal(err)
	}
}

// Make makes one backup of tables, which must be sorted by name, and returns its manifest.
func Make(t testing.TB, s *store.Store, tables ...Table) *manifest.Manifest {
	t.Helper()
	now := time.Now()
	m := &manifest.Manifest{
		ID: manifest.NewID(now.UnixMicro()), Cluster: Owner,
		CutMicros: now.UnixMicro(), CompletedUnixMs: now.UnixMilli(), Schedule: "nightly",
	}
	pin := "create-" + string(m.ID)
	must(t, s.Pin(t.Context(), pin, "a test"))
	w, err := s.Writer(t.Context(), pin)
	must(t, err)
	for i, table := range tables {
		m.Tables = append(m.Tables, makeTable(t, w, int32(i+1), table, keys.ExpiryNow(now)))
		m.Tables[i].CreatedUnix = table.CreatedUnix
		for p := range m.Tables[i].Partitions {
			part := &m.Tables[i].Partitions[p]
			part.Timeline = table.Timeline
			if table.Incremental && p > 0 {
				part.Digest = manifest.Digest{AtSeconds: part.Digest.AtSeconds, Unknown: true}
			}
		}
	}
	if slices.ContainsFunc(tables, func(t Table) bool { return t.Incremental }) {
		_, err := w.Pack(t.Context(), m, nil)
		must(t, err)
	}
	m.Format = m.OldestFormat()
	must(t, s.Commit(t.Context(), pin, m))
	must(t, s.Unpin(t.Context(), pin))
	return m
}

func makeTable(t testing.TB, w *store.Writer, id int32, table Table, atSeconds uint32) manifest.Table {
	t.Helper()
	parts := make([]map[string]mutation.Value, table.Partitions)
	for i := range parts {
		parts[i] = map[string]mutation.Value{}
	}
	for key, v := range table.Rows {
		parts[keys.PartitionOf(keys.RouteHash([]byte(key)), table.Partitions)][key] = v
	}
	for key, v := range table.Touched {
		parts[keys.PartitionOf(keys.RouteHash([]byte(key)), table.Partitions)][string(keys.Own(load.Touched+key))] = v
	}
	result := manifest.Table{ID: id, Name: table.Name, PartitionCount: table.Partitions, ReplicaCount: 3, Envs: map[string]string{}}
	for i, part := range parts {
		dir := filepath.Join(t.TempDir(), fmt.Sprint("checkpoint", i))
		var owner *keys.Owner
		if half := table.Partitions / 2; table.JustSplit {
			owner = &keys.Owner{Index: int32(i), Count: table.Partitions, Original: half, Foreign: true}
			part = maps.Clone(part)
			maps.Copy(part, parts[(int32(i)+half)%table.Partitions])
		}
		checkpoint(t, dir, part, owner, table.Partitions)
		p := Describe(t, dir, atSeconds)
		p.Index, p.Node = int32(i), 1
		var err error
		p.Files, _, err = w.Upload(t.Context(), dir, store.UploadOptions{})
		must(t, err)
		must(t, os.RemoveAll(dir))
		result.Partitions = append(result.Partitions, p)
	}
	return result
}

// Describe reads a checkpoint and returns what the manifest says of it, without its files.
func Describe(t testing.TB, dir string, atSeconds uint32) manifest.Partition {
	t.Helper()
	p, err := rows.Open(dir)
	must(t, err)
	defer p.Close()
	d, err := p.Digest(context.Background(), atSeconds)
	must(t, err)
	a := p.Applied()
	return manifest.Partition{RaftIndex: a.Index, RaftTerm: a.Term, Epoch: 1, HLCMicros: uint64(a.HLC), Digest: d, ForeignRows: p.HasForeignRows()}
}

// Open opens the backups in a folder.
func Open(t testing.TB, dir string) *store.Store {
	t.Helper()
	files, err := local.Open(dir)
	must(t, err)
	s, err := store.Open(t.Context(), files)
	must(t, err)
	return s
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

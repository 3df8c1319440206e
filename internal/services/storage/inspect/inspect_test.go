package inspect

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

var replica = keys.ReplicaID{Partition: keys.PartitionID{Table: 2}, Member: 1}

// dataDir makes a directory as a node leaves it: two entries in the log of replica 2.0/1, and one row applied.
func dataDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	testenv.Must(t, os.WriteFile(filepath.Join(dir, lockName), nil, 0o600))
	writeLog(t, filepath.Join(dir, logName))
	writeEngine(t, filepath.Join(dir, replicasName, "2.0.1"))
	return dir
}

func entryData(value string) []byte {
	var b mutation.Builder
	b.Add(&mutation.Batch{TS: 5, Mutations: []mutation.Mutation{
		{Op: mutation.OpPut, Key: keys.Encode([]byte("alice"), []byte("name")), Value: []byte(value), Timetag: hlc.NewTimetag(5, 1, false)},
		{Op: mutation.OpOwnPut, Key: keys.Own("table"), Value: []byte("{}")},
	}})
	return b.Seal(mutation.KindData, 1, 5, 0)
}

func writeLog(t *testing.T, dir string) {
	t.Helper()
	store, err := logstore.Open(dir, logstore.Options{})
	testenv.Must(t, err)
	entry := func(index uint64, data []byte) *raftpb.Entry {
		return &raftpb.Entry{Index: proto.Uint64(index), Term: proto.Uint64(1), Data: data}
	}
	done := errors.New("not done")
	store.Append(logstore.Write{
		Log:       store.Log(replica),
		Entries:   []*raftpb.Entry{entry(1, nil), entry(2, entryData("Alice")), entry(3, []byte("garbage"))},
		HardState: &raftpb.HardState{Term: proto.Uint64(1), Vote: proto.Uint64(1), Commit: proto.Uint64(2)},
		Sync:      true, Done: func(err error) { done = err },
	})
	store.Step()
	testenv.Must(t, done)
	testenv.Must(t, store.Close())
}

func writeEngine(t *testing.T, dir string) {
	t.Helper()
	testenv.Must(t, os.MkdirAll(dir, 0o755))
	e, err := engine.Open(filepath.Join(dir, "db-1"), engine.Options{})
	testenv.Must(t, err)
	b := e.NewBatch()
	b.Put(keys.Encode([]byte("alice"), []byte("name")), mutation.Value{Data: []byte("Alice"), Timetag: hlc.NewTimetag(5, 1, false)})
	b.Put(keys.Encode([]byte("bob"), []byte("name")), mutation.Value{Timetag: hlc.NewTimetag(6, 1, true)})
	b.PutOwn("table", []byte("{}"))
	b.SetApplied(engine.Applied{Index: 2, Term: 1, HLC: 6, MaxTimetag: hlc.NewTimetag(6, 1, true)})
	testenv.Must(t, e.Commit(b))
	testenv.Must(t, e.Flush())
	testenv.Must(t, e.Close())
	testenv.Must(t, os.WriteFile(filepath.Join(dir, currentName), []byte("db-1\n"), 0o600))
}

func open(t *testing.T, path string) *DataDir {
	t.Helper()
	dir, err := Open(path)
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, dir.Close()) })
	return dir
}

func TestLogs(t *testing.T) {
	var entries []Entry
	logs, err := open(t, dataDir(t)).Logs(func(r *LogReader) error {
		return r.Entries(replica, 0, 0, func(e Entry) error { entries = append(entries, e); return nil })
	})
	testenv.Must(t, err)
	want := Log{Replica: "2.0/1", First: 1, Last: 3, Term: 1, Vote: 1, Commit: 2}
	if len(logs) != 1 {
		t.Fatalf("logs %+v", logs)
	}
	got := logs[0]
	got.Bytes = 0
	if got != want {
		t.Errorf("log %+v, want %+v", got, want)
	}
	if len(entries) != 3 || len(entries[0].Batches) != 0 || entries[2].Damage == "" {
		t.Fatalf("entries %+v", entries)
	}
	mutations := entries[1].Batches[0].Mutations
	if string(mutations[0].Key.Hash) != "alice" || string(mutations[0].Value) != "Alice" || mutations[0].Op != "put" || mutations[1].Key.Own != "table" {
		t.Errorf("mutations %+v", mutations)
	}
}

func TestPartOfALog(t *testing.T) {
	for _, row := range []struct {
		first, last uint64
		want        []uint64
	}{{0, 0, []uint64{1, 2, 3}}, {2, 0, []uint64{2, 3}}, {0, 1, []uint64{1}}, {2, 99, []uint64{2, 3}}, {9, 0, nil}} {
		var got []uint64
		_, err := open(t, dataDir(t)).Logs(func(r *LogReader) error {
			return r.Entries(replica, row.first, row.last, func(e Entry) error { got = append(got, e.Index); return nil })
		})
		if err != nil || !slices.Equal(got, row.want) {
			t.Errorf("[%d, %d]: %d, %v, want %d", row.first, row.last, got, err, row.want)
		}
	}
}

func TestNoSuchLog(t *testing.T) {
	other := keys.ReplicaID{Partition: keys.PartitionID{Table: 9}, Member: 1}
	_, err := open(t, dataDir(t)).Logs(func(r *LogReader) error { return r.Entries(other, 0, 0, nil) })
	if err == nil {
		t.Error("entries of a log that is not there")
	}
}

func TestReplicas(t *testing.T) {
	path := dataDir(t)
	testenv.Must(t, os.MkdirAll(filepath.Join(path, replicasName, "3.1.2"), 0o755)) // a damaged one hides no other (N3)
	dir := open(t, path)
	replicas, err := dir.Replicas()
	testenv.Must(t, err)
	if len(replicas) != 2 || replicas[0].Applied != 2 || string(replicas[0].Own["table"]) != "{}" || replicas[1].Damage == "" {
		t.Errorf("replicas %+v", replicas)
	}
	var rows []Row
	testenv.Must(t, dir.Rows(replica, nil, func(r Row) error { rows = append(rows, r); return nil }))
	if len(rows) != 2 || !rows[0].Deleted || string(rows[1].Value) != "Alice" { // shorter hash keys come first

		t.Errorf("rows %+v", rows)
	}
	rows = nil
	testenv.Must(t, dir.Rows(replica, keys.Encode([]byte("alice"), nil), func(r Row) error { rows = append(rows, r); return nil }))
	if len(rows) != 1 || string(rows[0].Key.Hash) != "alice" {
		t.Errorf("rows from alice on: %+v", rows)
	}
}

// Replicas on other disks are found as well, and a disk that is not there hides none.
func TestReplicasOnOtherDisks(t *testing.T) {
	path, other := dataDir(t), t.TempDir()
	writeEngine(t, filepath.Join(other, "2.1.7"))
	list := fmt.Sprintf(`{"version":1,"dirs":{%q:"X",%q:"Y"}}`, other, filepath.Join(other, "gone"))
	testenv.Must(t, os.WriteFile(filepath.Join(path, dataDirsName), []byte(list), 0o600))
	dir := open(t, path)
	replicas, err := dir.Replicas()
	testenv.Must(t, err)
	if len(replicas) != 2 || replicas[1].Replica != "2.1/7" || replicas[1].Applied != 2 || replicas[1].Damage != "" {
		t.Errorf("replicas %+v", replicas)
	}
}

// The runbook for node replacement reads a disk that was given up like this.
func TestDiskWithoutItsNode(t *testing.T) {
	path, disk := t.TempDir(), t.TempDir()
	writeEngine(t, filepath.Join(disk, "2.0.1"))
	testenv.Must(t, os.WriteFile(filepath.Join(disk, "DATA_DIR"), nil, 0o600))
	testenv.Must(t, os.WriteFile(filepath.Join(path, "LOCK"), nil, 0o600))
	testenv.Must(t, os.Symlink(disk, filepath.Join(path, "replicas")))
	dir, rows := open(t, path), 0
	testenv.Must(t, dir.Rows(replica, nil, func(Row) error { rows++; return nil }))
	if replicas, err := dir.Replicas(); err != nil || len(replicas) != 1 || rows == 0 {
		t.Errorf("%d rows in %+v: %v", rows, replicas, err)
	}
}

func TestInUse(t *testing.T) {
	path := dataDir(t)
	lock, err := os.Open(filepath.Join(path, lockName))
	testenv.Must(t, err)
	defer lock.Close()
	testenv.Must(t, unix.Flock(int(lock.Fd()), unix.LOCK_EX))
	if _, err := Open(path); !errors.Is(err, ErrInUse) {
		t.Errorf("opened the directory of a running node: %v", err)
	}
	if _, err := Open(t.TempDir()); err == nil {
		t.Error("opened what is no data directory")
	}
}

func TestParseReplica(t *testing.T) {
	if id, err := ParseReplica("2.0/1"); err != nil || id != replica {
		t.Errorf("%v, %v", id, err)
	}
	for _, text := range []string{"", "2.0", "2/1", "2.0/x", "2.0.1"} {
		if id, err := ParseReplica(text); err == nil {
			t.Errorf("%q is %v", text, id)
		}
	}
}

// Looking into a directory changes none of its files: neither those that are there, nor which.
func TestLooksOnly(t *testing.T) {
	path := dataDir(t)
	before := contents(t, path)
	dir := open(t, path)
	if _, err := dir.Logs(func(r *LogReader) error {
		return r.Entries(replica, 0, 0, func(Entry) error { return nil })
	}); err != nil {
		t.Fatal(err)
	}
	if _, err := dir.Replicas(); err != nil {
		t.Fatal(err)
	}
	if after := contents(t, path); !maps.Equal(after, before) {
		t.Errorf("files before: %v\nfiles after: %v", slices.Sorted(maps.Keys(before)), slices.Sorted(maps.Keys(after)))
	}
	if _, err := dir.Replicas(); err != nil {
		t.Fatal(err)
	}
	if err := dir.Rows(keys.ReplicaID{Partition: replica.Partition, Member: 9}, nil, nil); err == nil || !strings.Contains(err.Error(), "there is no replica 2.0/9") {
		t.Errorf("a replica that is not there: %v", err)
	}
}

// contents returns what every file below a directory holds.
func contents(t *testing.T, root string) map[string]string {
	t.Helper()
	files := map[string]string{}
	testenv.Must(t, filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		raw, err := os.ReadFile(path)
		files[path] = string(raw)
		return err
	}))
	return files
}

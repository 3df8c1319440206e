package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/config"
	"github.com/pegasuskv/pegasus/cmd/internal/kv"
	"github.com/pegasuskv/pegasus/cmd/internal/linkplan"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// newBackups makes a folder with two backups of users: between them one row was removed and one was changed.
func newBackups(t *testing.T) (dir string, first, second *manifest.Manifest) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "east")
	files, err := local.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	s, err := store.Create(t.Context(), files, backuptest.Owner)
	if err != nil {
		t.Fatal(err)
	}
	rows := backuptest.Rows(1, 400, 400)
	table := backuptest.Table{Name: "users", Partitions: 2, Rows: rows}
	first = backuptest.Make(t, s, table)
	key := func(hash string) string { return string(keys.Encode([]byte(hash), []byte("s0"))) }
	delete(rows, key("user00001"))
	v := rows[key("user00002")]
	v.Data = []byte("changed")
	rows[key("user00002")] = v
	second = backuptest.Make(t, s, table, backuptest.Table{Name: "visits", Partitions: 1})
	return dir, first, second
}

func TestBackupVerbs(t *testing.T) {
	dir, first, second := newBackups(t)
	url, out := "file://"+dir, t.TempDir()
	a, b := string(first.ID), string(second.ID)
	for _, row := range []struct {
		line string
		code int
		out  string // in stdout, or in stderr when the code is neither 0 nor 10
	}{
		{"ls URL", 0, a},
		{"ls URL -o json", 0, `"tables": [`},
		{"ls file:///nowhere/at/all", 3, "no such file"},
		{"ls file://" + out, 3, "no backups are kept here"},
		{"ls /nowhere", 1, "use hdfs://HOST:PORT/PATH"},
		{"show URL latest", 0, "visits           1"},
		{"show URL 2", 2, "is the beginning of 2 backups"},
		{"show URL x", 3, "there is no backup x"},
		{"verify URL", 0, a + ": good"},
		{"verify URL latest --rows", 0, b + ": good"},
		{"cat URL latest users user00002", 0, "user00002  s0  changed"},
		{"cat URL " + a + " users user00001 --sort-prefix s0 -o json", 0, `"hash_key":"user00001","sort_key":"s0"`},
		{"cat URL latest users user00002 --sort-prefix s1 --limit 1", 0, "user00002  s1"},
		{"cat URL latest nothing", 3, "it has users, visits"},
		{"diff URL " + a + " latest", 0, "users: 0 added, 1 removed, 1 changed, 398 the same"},
		{"diff URL " + a + " latest users", 0, "removed  user00001  s0"},
		{"diff URL " + a + " latest visits", 0, "visits: only in " + b},
		{"copy URL " + a + " file://" + out + "/copy --dry-run", 0, "dry run, would: copy"},
		{"copy URL " + a + " file://" + out + "/copy", 0, "done: copy"},
		{"verify file://" + out + "/copy", 0, a + ": good"},
		{"export URL latest users --as rocksdb --to " + out + "/rocksdb", 0, "done: export users"},
		{"export URL latest --as parquet --to " + out + "/parquet", 0, "done: export users, visits"},
		{"export URL latest --as parquet --to " + out + "/parquet", 1, "export to an empty folder"},
		{"export URL latest --as csv --to x", 2, "say --as rocksdb or --as parquet"},
		{"rm URL " + a, 3, "add --yes"},
		{"rm URL " + a + " --dry-run", 0, "dry run, would: remove " + a},
		{"rm URL " + a + " --yes", 0, "done: remove " + a},
		{"gc URL --dry-run", 0, "dry run, would remove 2 objects"},
		{"gc URL", 0, "removed 2 objects"},
		{"verify URL", 0, b + ": good"},
	} {
		line := "backup " + strings.Replace(row.line, "URL", url, 1)
		got := runWith(t, nil, "", line)
		text := got.stdout
		if row.code != exitOK {
			text = got.stderr
		}
		if got.code != row.code || !strings.Contains(text, row.out) {
			t.Errorf("%s: code %d, want %d with %q\n%s%s", row.line, got.code, row.code, row.out, got.stdout, got.stderr)
		}
	}
	for _, file := range []string{"rocksdb/users/1/CURRENT", "parquet/visits/part-00000.parquet"} {
		if _, err := os.Stat(filepath.Join(out, file)); err != nil {
			t.Error(err)
		}
	}
}

// The files of a small table are in the manifest. They count as what they are: new, and verified.
func TestBackupOfASmallTable(t *testing.T) {
	dir := t.TempDir()
	files, err := local.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	s, err := store.Create(t.Context(), files, backuptest.Owner)
	if err != nil {
		t.Fatal(err)
	}
	if m := backuptest.Make(t, s, backuptest.Table{Name: "users", Partitions: 1, Rows: backuptest.Rows(1, 3, 10)}); len(slices.Collect(m.Objects)) > 0 {
		t.Fatal("it is not small")
	}
	for _, verb := range []string{"ls", "verify"} {
		if got := runWith(t, nil, "", "backup "+verb+" file://"+dir); got.code != exitOK || strings.Contains(got.stdout, " 0 B") {
			t.Errorf("%s: code %d\n%s%s", verb, got.code, got.stdout, got.stderr)
		}
	}
}

// What is damaged is named, with the older backup that is good.
func TestBackupVerifyDamage(t *testing.T) {
	dir, first, second := newBackups(t)
	old := map[string]bool{}
	for object := range first.Objects {
		old[object] = true
	}
	for object := range second.Objects {
		if !old[object] {
			if err := os.Truncate(filepath.Join(dir, "objects", object), 100); err != nil {
				t.Fatal(err)
			}
		}
	}
	got := runWith(t, nil, "", "backup verify file://"+dir)
	for _, want := range []string{string(first.ID) + ": good", "table users partition 1 file", "it has 100 bytes", "files are all there is " + string(first.ID)} {
		if got.code != exitUnhealthy || !strings.Contains(got.stdout, want) {
			t.Errorf("code %d, no %q in\n%s%s", got.code, want, got.stdout, got.stderr)
		}
	}
	if notes, err := filepath.Glob(filepath.Join(dir, "damaged", "*", "*")); len(notes) == 0 || err != nil {
		t.Errorf("nothing tells the next backup of the damage: %v", err)
	}
}

// onOutput is called for whatever is printed.
type onOutput func()

func (f onOutput) Write(p []byte) (int, error) { f(); return len(p), nil }

// A backup that goes while it is read is gone, not damaged.
func TestBackupRemovedWhileItIsRead(t *testing.T) {
	dir, first, second := newBackups(t)
	s := backuptest.Open(t, dir)
	remove := sync.OnceFunc(func() {
		removed := s.Remove(t.Context(), first.ID)
		if _, err := s.Sweep(t.Context(), false); removed != nil || err != nil {
			t.Error(removed, err)
		}
	})
	var stderr bytes.Buffer
	a := newApp(strings.NewReader(""), onOutput(remove), &stderr)
	code := a.run(t.Context(), []string{"backup", "cat", "file://" + dir, string(first.ID), "users"})
	if code != exitPrecondition || strings.Contains(stderr.String(), "damaged") {
		t.Errorf("cat: code %d: %s", code, &stderr)
	}
	if _, err := a.backupDiff(t.Context(), s, "users", first, second, 0); !errors.Is(err, store.ErrNoBackup) {
		t.Errorf("diff: %v", err)
	}
	var v backupVerdict
	if err := a.verifyOne(t.Context(), s, first, false, false, &v); !errors.Is(err, store.ErrNoBackup) || len(v.Problems) > 0 {
		t.Errorf("verify: %d problems, %v", len(v.Problems), err)
	}
	if notes, err := filepath.Glob(filepath.Join(dir, "damaged", "*", "*")); len(notes) > 0 || err != nil {
		t.Errorf("noted as damaged: %v, %v", notes, err)
	}
}

// A damaged manifest is one more thing that is found: the backups around it are verified all the same.
func TestBackupVerifyADamagedManifest(t *testing.T) {
	dir, first, second := newBackups(t)
	if err := os.WriteFile(filepath.Join(dir, "backups", string(second.ID)+".json"), []byte("{}"), 0o644); err != nil {
		t.Fatal(err)
	}
	third := backuptest.Make(t, backuptest.Open(t, dir), backuptest.Table{Name: "users", Partitions: 1})
	got := runWith(t, nil, "", "backup verify file://"+dir)
	for _, want := range []string{string(first.ID) + ": good", string(second.ID) + ": manifest: ", "files are all there is " + string(first.ID), string(third.ID) + ": good"} {
		if got.code != exitUnhealthy || !strings.Contains(got.stdout, want) {
			t.Errorf("code %d, no %q in\n%s%s", got.code, want, got.stdout, got.stderr)
		}
	}
}

// A time may be copied out of a table that was printed.
func TestMomentIsTakenAsPrinted(t *testing.T) {
	cut := time.Date(2026, 12, 1, 10, 14, 59, 0, time.UTC)
	for _, text := range []string{stamp(cut), "2026-12-01T10:14:59Z", "2026-12-01T12:14:59+02:00"} {
		var spec restore.Spec
		if err := (&moment{at: text}).set(&spec, ""); err != nil || spec.AtMicros != uint64(cut.UnixMicro()) {
			t.Errorf("%s: %d, %v", text, spec.AtMicros, err)
		}
	}
	if err := (&moment{at: "2026-12-01T10:14:59"}).set(new(restore.Spec), ""); err == nil {
		t.Error("a time that says neither its zone nor that it is one of here is taken")
	}
}

func TestRestoreVerbs(t *testing.T) {
	dir, first, _ := newBackups(t)
	url := "file://" + dir
	for _, row := range []struct {
		line string
		code int
		out  string // in stdout, or in stderr when the code is not 0
		call string
	}{
		{"start --table back --source users --from URL", 0, "restore", `"table":"back"`},
		{"start --table back --source users --from URL --backup 2026x", 3, "there is no backup 2026x", ""},
		{"start --table back --source users --from URL --backup " + string(first.ID)[:25], 0, "restore", `"backup":"` + string(first.ID)},
		{"start --table back --source users --from URL --dry-run --partitions 4", 0, "back, 4 partitions with 3 replicas", ""},
		{"start --table back --from URL --dry-run", 3, "no backup has the table back, they have users, visits: say which one with --source", ""},
		{"start --table back --from nowhere", 2, "--from: ", ""},
		{"start --table users --from URL", 3, "table users exists: restore it under another name", ""},
		{"start --table back --from URL --partitions 7", 2, "--partitions 7 is not a power of two", ""},
		{"start --table back", 2, "--from: ", ""},
		{"cluster --from URL --dry-run", 3, "the cluster has a table users: --missing", ""},
		{"cluster --from URL --missing --dry-run", 0, "would: restore visits of", ""},
		{"cluster --from URL --missing", 0, "restore", `"source":"visits","table":"visits"`},
		{"cluster --from URL --missing --replicas 1", 0, "restore", `"table":"visits","replicas":1`},
		{"cluster --from URL --missing --replicas 4", 3, "visits is to have 4 replicas, and 3 nodes are alive", ""},
		{"cluster --from URL --missing --replicas -1", 2, "--replicas -1 is not 0 to 5", ""},
		{"start --table back --source users --from URL --dry-run --replicas 4", 3, "say --replicas N", ""},
		{"rows --prefix user0000 --into users --from URL --dry-run", 0, "would write 29 rows", ""},
		{"rows --prefix user0000 --into users --from URL", 0, "wrote 29 rows", ""},
		{"rows --prefix nobody --into users --from URL", 0, "take an older one: --backup ID", ""},
		{"rows --into users --from URL", 2, "--prefix P", ""},
		{"rows --prefix user0000 --into nothing --from URL", 3, "", ""},
	} {
		f := newFake()
		got := runWith(t, f, "", "restore "+strings.Replace(row.line, "URL", url, 1))
		text := got.stdout
		if row.code != exitOK {
			text = got.stderr
		}
		if calls := strings.Join(f.calls, "\n"); got.code != row.code || !strings.Contains(text, row.out) || !strings.Contains(calls, row.call) || row.call == "" && calls != "" {
			t.Errorf("%s: code %d, want %d with %q and the call %s\n%s%s%s", row.line, got.code, row.code, row.out, row.call, got.stdout, got.stderr, calls)
		}
	}
}

// watching is a cluster that calls put before it writes a row.
type watching struct {
	*fake
	put func()
}

type watchedStore struct {
	kv.Store
	put func()
}

func (w watching) Open(ctx context.Context, table string) (kv.Store, error) {
	s, err := w.fake.Open(ctx, table)
	return watchedStore{s, w.put}, err
}

func (w watchedStore) CheckAndSet(ctx context.Context, set kv.CheckAndSet) (kv.Checked, error) {
	w.put()
	return w.Store.CheckAndSet(ctx, set)
}

// Nobody removes a backup whose rows are being written back.
func TestRestoreRowsPinsItsBackup(t *testing.T) {
	dir, _, second := newBackups(t)
	var stdout, stderr bytes.Buffer
	a := newApp(strings.NewReader(""), &stdout, &stderr)
	put := sync.OnceFunc(func() {
		if got := runWith(t, nil, "", "backup rm --yes file://"+dir+" "+string(second.ID)); got.code != exitPrecondition || !strings.Contains(got.stderr, "write rows back") {
			t.Errorf("removed meanwhile: code %d\n%s%s", got.code, got.stdout, got.stderr)
		}
	})
	a.connect = func(config.ClientKeys) (cluster, error) { return watching{newFake(), put}, nil }
	code := a.run(t.Context(), strings.Fields("restore rows --prefix user0000 --into users --from file://"+dir))
	if code != exitOK || !strings.Contains(stdout.String(), "wrote 29 rows") {
		t.Errorf("code %d\n%s%s", code, stdout.String(), stderr.String())
	}
	if left, err := filepath.Glob(filepath.Join(dir, "pins", "*")); err != nil || len(left) > 0 {
		t.Errorf("pins are left: %v %v", left, err)
	}
}

// Where tables are backed up one by one, the only table of the newest backup is not taken for the one that is wanted.
func TestRestoreTakesNoOtherTable(t *testing.T) {
	dir, _, second := newBackups(t)
	backuptest.Make(t, backuptest.Open(t, dir), backuptest.Table{Name: "visits", Partitions: 1, Rows: backuptest.Rows(2, 5, 10)})
	for _, line := range []string{"rows --prefix user --into users", "start --table back --source users --dry-run"} {
		if got := runWith(t, newFake(), "", "restore "+line+" --from file://"+dir); got.code != exitOK || !strings.Contains(got.stdout, string(second.ID)) {
			t.Errorf("%s: code %d, want backup %s\n%s%s", line, got.code, second.ID, got.stdout, got.stderr)
		}
	}
}

// The newest backup may be one of some tables only: it is not taken for the whole cluster.
func TestRestoreClusterOfSomeTables(t *testing.T) {
	dir, _, second := newBackups(t)
	line := "restore cluster --missing --dry-run --from file://" + dir
	backuptest.Make(t, backuptest.Open(t, dir), backuptest.Table{Name: "visits", Partitions: 1})
	if got := runWith(t, newFake(), "", line); got.code != exitPrecondition || !strings.Contains(got.stderr, "users (last in "+string(second.ID)) {
		t.Errorf("code %d\n%s%s", got.code, got.stdout, got.stderr)
	}
	if got := runWith(t, newFake(), "", line+" --backup latest"); got.code != exitOK || !strings.Contains(got.stdout, "would: restore visits of") {
		t.Errorf("code %d\n%s%s", got.code, got.stdout, got.stderr)
	}
}

// What a backup of a whole cluster has beside tables comes back as a file of links that can be applied again, and as schedules that are paused.
func TestRestoreLinksAndSchedules(t *testing.T) {
	dir, _, second := newBackups(t)
	text := strings.Replace(linksText, "kafka: k}", "kafka: k, direction: both, retain_time: 48h}", 1)
	text = strings.Replace(text, `["127.0.0.1:1"]`, `["127.0.0.1:1"], sasl: {mechanism: PLAIN, user: p, password: {env: KAFKA_PASSWORD}}, tls: {ca_file: /ca.pem}`, 1)
	l := newLinked(t, text)
	l.paris.info.Metas = []admin.Meta{{Client: "10.1.0.1:34601"}}
	l.want("paris", "apply -f FILE --no-kafka-check", 0)
	raw, err := linkplan.FileOf(l.paris.info, l.paris.links, l.paris.remotes)
	if err != nil {
		t.Fatal(err)
	}
	second.Links = raw
	for _, name := range []string{"hourly", "nightly"} { // the cluster has the second one
		second.Schedules = append(second.Schedules, manifest.Schedule{Name: name, Kind: "backup", Cron: "0 * * * *", Spec: []byte(`{"to":"file:///old","all":true}`)})
	}
	sealed, err := manifest.Encode(second)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "backups", string(second.ID)+".json"), sealed, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	f, file := newFake(), filepath.Join(t.TempDir(), "links.yaml")
	line := "restore cluster --missing --from file://" + dir
	if got := runWith(t, f, "", line+" --dry-run"); got.code != exitOK || !strings.Contains(got.stdout, "--links FILE") || !strings.Contains(got.stdout, "2 schedules too") {
		t.Errorf("code %d\n%s%s", got.code, got.stdout, got.stderr)
	}
	if got := runWith(t, f, "", line+" --schedules --links "+file); got.code != exitOK {
		t.Fatalf("code %d\n%s%s", got.code, got.stdout, got.stderr)
	}
	calls := strings.Join(f.calls, "\n")
	if !strings.Contains(calls, `schedule hourly backup "0 * * * *" {"to":"file:///old","all":true}`) || !strings.Contains(calls, `pause schedule hourly "restored from`) ||
		strings.Contains(calls, "schedule nightly") {
		t.Error(calls)
	}
	written, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	back, err := links.Parse(file, written)
	if err != nil {
		t.Fatalf("%v\n%s", err, written)
	}
	want, err := links.Parse("before", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	if fmt.Sprintf("%+v", back) != fmt.Sprintf("%+v", want) {
		t.Errorf("%+v\nwant %+v\n%s", back, want, written)
	}
	if got := runWith(t, f, "", line+" --links "+file); got.code != exitPrecondition {
		t.Errorf("a file is written over: code %d", got.code)
	}
}

// An encrypted copy is read with its key only.
func TestBackupKey(t *testing.T) {
	dir, first, _ := newBackups(t)
	key, to := filepath.Join(t.TempDir(), "key"), "file://"+filepath.Join(t.TempDir(), "copy")
	for _, row := range []struct {
		line string
		code int
		out  string
	}{
		{"key " + key, 0, "done: make the key"},
		{"key " + key, 3, "a key is never written over"},
		{"copy file://" + dir + " " + string(first.ID) + " " + to + " --key-file " + key, 0, "done: copy"},
		{"show " + to + " latest", 0, "encrypted with key"},
		{"verify " + to, 3, "encrypted with another key"},
		{"cat " + to + " latest users", 3, "encrypted with another key"},
		{"verify " + to + " --rows --key-file " + key, 0, "good"},
		{"ls " + to + " --key-file /nowhere", 3, "key of backups"},
	} {
		got := runWith(t, nil, "", "backup "+row.line)
		if got.code != row.code || !strings.Contains(got.stdout+got.stderr, row.out) {
			t.Errorf("%s: code %d, want %d with %q\n%s%s", row.line, got.code, row.code, row.out, got.stdout, got.stderr)
		}
	}
}

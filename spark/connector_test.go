// Package spark_test runs the tests of the Spark connector, which is written in Java, on data that the Go side has made, and takes what the
// connector has written back into an engine.
//
//suite:norace
package spark_test

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/hdfs"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

var (
	version = flag.String("spark.version", "", "the release of Spark that the tests run on (empty: that of spark/pom.xml)")
	scala   = flag.String("spark.scala", "", "the Scala version of that release, 2.12 or 2.13 (empty: 2.13)")
	speed   = flag.Int("spark.rows", 0, "measure how fast so many rows of 100 bytes are read and written, and nothing else")
	folder  = flag.String("spark.remote", "", "the address of a folder for remote files (empty: on an HDFS that is started)")
	only    = flag.String("spark.test", "", "the classes or methods to run, as Maven's -Dtest takes them (empty: all)")
)

// table holds the rows of the table that is read and written, by encoded key.
type table = map[string]mutation.Value

const (
	never  = 0
	past   = 86_400      // 2016-01-02, as expiry is counted: seconds since 2016
	future = 400_000_000 // in 2028
)

// firstRows are those of the first backup: hash keys of many lengths, none, live and expired rows, tombstones, long and empty values.
func firstRows() table {
	all := backuptest.Rows(1, 3000, 250)
	put := func(hashKey, sortKey string, expiry uint32, deleted bool, data []byte) {
		tag := hlc.NewTimetag(hlc.Timestamp(1_700_000_001_000_000+len(all)), 2, deleted)
		all[string(keys.Encode([]byte(hashKey), []byte(sortKey)))] = mutation.Value{ExpireTS: expiry, Timetag: tag, Data: data}
	}
	for _, hashKey := range []string{"a", "b", "aa", "ab", "\x00", "\xff", "\xff\xff", "a\x00", "été", "\U0001F600", strings.Repeat("long", 200)} {
		for _, sortKey := range []string{"", "\x00", "s", "s1", "\xff"} {
			put(hashKey, sortKey, never, false, []byte(hashKey+sortKey))
		}
	}
	for i := range 40 {
		put("", fmt.Sprint("only-", i), never, false, []byte("no hash key"))
		put("gone", fmt.Sprint(i), past, false, []byte("expired"))
		put("deleted", fmt.Sprint(i), never, true, nil)
		put("later", fmt.Sprint(i), future, false, []byte("expires"))
	}
	put("values", "empty", never, false, nil)
	put("values", "large", never, false, []byte(strings.Repeat("large", 50_000)))
	return all
}

// secondRows is what became of them.
func secondRows(first table) table {
	all := maps.Clone(first)
	for i := range 30 {
		key := string(keys.Encode(fmt.Appendf(nil, "user%05d", 31*i), []byte("s1")))
		v := all[key]
		v.Timetag = hlc.NewTimetag(hlc.Timestamp(1_800_000_000_000_000+i), 1, i%3 == 0)
		if i%3 == 0 {
			v.Data = nil
		}
		if i%3 == 1 {
			v.Data = fmt.Appendf(nil, "changed %d", i)
		}
		all[key] = v // i%3 == 2: written again as it was
		all[string(keys.Encode([]byte("new"), fmt.Append(nil, i)))] = mutation.Value{Timetag: v.Timetag &^ 1, Data: []byte("new")}
		delete(all, string(keys.Encode([]byte("later"), fmt.Append(nil, i)))) // deleted, and the tombstone collected
	}
	return all
}

// thirdRows differ from the second in one value, one row that is missing, and all timetags.
func thirdRows(second table) table {
	all := maps.Clone(second)
	for key, v := range all {
		v.Timetag += 1 << 8
		all[key] = v
	}
	changed := string(keys.Encode([]byte("new"), []byte("7")))
	all[changed] = mutation.Value{Timetag: all[changed].Timetag, Data: []byte("not new")}
	delete(all, string(keys.Encode([]byte("values"), []byte("empty"))))
	return all
}

// expected is what the tests in Java compare with.
type expected struct {
	Hashes  map[string]string `json:"hashes"` // of bytes in hex
	Backups []backupOf        `json:"backups"`
	Moments []backupOf        `json:"moments"` // their IDs are times
	Splits  []backupOf        `json:"splits"`  // a backup with foreign rows, and moments across two more splits
	Forks   forks             `json:"forks"`
	Remote  string            `json:"remote"` // a folder on HDFS
}

type backupOf struct {
	Root    string `json:"root"`
	ID      string `json:"id"`
	Exact   bool   `json:"exact"` // of moments: each partition is as of this time
	Full    string `json:"full"`  // digest at the cut
	Content string `json:"content"`
	Rows    []row  `json:"rows"`
}

type row struct {
	HashKey   string `json:"hash_key"`
	SortKey   string `json:"sort_key"`
	Value     string `json:"value"`
	Expiry    uint32 `json:"expiry"`
	Timetag   uint64 `json:"timetag"`
	Partition int32  `json:"partition"`
}

// open opens a folder until the end of the test.
func open(t *testing.T, url string) blob.Store {
	t.Helper()
	var files blob.Store
	var err error
	if strings.HasPrefix(url, "hdfs:") {
		files, err = hdfs.Open(t.Context(), hdfs.Options{URL: url})
	} else {
		files, err = local.Open(url)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := files.Close(); err != nil {
			t.Error(err)
		}
	})
	return files
}

// makeBackup makes a backup of the tables small, with few but large rows, and users. It is encrypted, layered and incremental if a file with a key is named.
func makeBackup(t *testing.T, root, keyFile string, partitions int32, stored table) backupOf {
	t.Helper()
	s, err := store.Create(t.Context(), open(t, root), backuptest.Owner)
	if err != nil {
		t.Fatal(err)
	}
	key, err := store.ReadKey(keyFile)
	if err != nil {
		t.Fatal(err)
	}
	tables := []backuptest.Table{
		{Name: "small", Partitions: 1, Rows: backuptest.Rows(9, 3, 1<<20)},
		{Name: "users", Partitions: partitions, Rows: stored, Incremental: key != nil},
	}
	var m *manifest.Manifest
	if key == nil {
		m = backuptest.Make(t, s, tables...)
	} else {
		m = makeLayered(t, s.WithKey(key), tables...)
	}
	full, content := m.Table("users").Digest()
	return backupOf{Root: root, ID: string(m.ID), Full: full.String(), Content: content.String(), Rows: describe(stored, partitions)}
}

func describe(stored table, partitions int32) []row {
	all := make([]row, 0, len(stored))
	for key, v := range stored {
		hashKey, sortKey, _ := keys.Split([]byte(key))
		all = append(all, row{
			HashKey: hex.EncodeToString(hashKey), SortKey: hex.EncodeToString(sortKey), Value: hex.EncodeToString(v.Data),
			Expiry: v.ExpireTS, Timetag: uint64(v.Timetag), Partition: keys.PartitionOf(keys.RouteHash([]byte(key)), partitions),
		})
	}
	return all
}

// makeData makes two backups of one cluster on this machine, and one of another cluster on an HDFS, encrypted.
func makeData(t *testing.T, dir, remote string) expected {
	t.Helper()
	first := firstRows()
	second := secondRows(first)
	keyFile := filepath.Join(dir, "backup.key")
	testenv.WriteFile(t, keyFile, store.NewKeyText())
	want := expected{Hashes: map[string]string{}, Remote: remote, Backups: []backupOf{
		makeBackup(t, "file://"+dir+"/east", "", 8, first),
		makeBackup(t, "file://"+dir+"/east", "", 8, second),
		makeBackup(t, remote+"/west", keyFile, 12, thirdRows(second)),
	}}
	key, err := store.ReadKey(keyFile)
	must(t, err)
	want.Moments = makeHistory(t, filepath.Join(dir, "history"), key)
	want.Splits = makeSplits(t, filepath.Join(dir, "splits"))
	want.Forks = makeForks(t, dir, keyFile)
	random := rand.New(rand.NewPCG(1, 2))
	for n := range 64 {
		data := make([]byte, n)
		for i := range data {
			data[i] = byte(random.Uint32())
		}
		want.Hashes[hex.EncodeToString(data)] = fmt.Sprintf("%016x", keys.Hash(data))
	}
	text, err := json.Marshal(want)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "expected.json"), text, 0o600); err != nil {
		t.Fatal(err)
	}
	return want
}

func TestConnector(t *testing.T) {
	testenv.Slow(t)
	dir := t.TempDir()
	remote := *folder
	if remote == "" {
		remote = "hdfs://" + services.RunHDFS(t, services.HDFSOptions{}).Address + "/test"
	}
	makeData(t, dir, remote)
	if *speed > 0 {
		measureSpeed(t, dir, *speed)
		return
	}
	t.Run("local", func(t *testing.T) {
		runMaven(t, dir, "-DexcludedGroups="+excluded())
		if *only == "" {
			checkSet(t, remote+"/sets/copy", firstRows())
			verifySets(t, filepath.Join(dir, "sets"))
		}
	})

}

// verifySets reads every set that the tests have written, whatever had befallen the tasks that did.
func verifySets(t *testing.T, dir string) {
	found, err := filepath.Glob(filepath.Join(dir, "*", set.ManifestName))
	must(t, err)
	if len(found) == 0 {
		t.Fatal("there are none")
	}
	for _, path := range found {
		files := open(t, "file://"+filepath.Dir(path))
		m, err := set.Read(t.Context(), files)
		must(t, err)
		if err := set.Verify(t.Context(), files, m, set.VerifyOptions{Scratch: t.TempDir()}); err != nil {
			t.Errorf("%s: %v", path, err)
		}
	}
}

// excluded are the tests that do not run: Python reaches Spark through a server that is not published for each release.
func excluded() string {
	if *version == "" {
		return "speed,roundtrip,drill"
	}
	if strings.HasPrefix(*version, "3.") {
		return "speed,roundtrip,drill,connect,spark4"
	}
	return "speed,roundtrip,drill,connect"
}

// javaFor returns a Java that a release of Spark runs on.
func javaFor(t *testing.T, release string) string {
	t.Helper()
	java, err := exec.LookPath("java")
	if slices.ContainsFunc([]string{"3.", "4.0.", "4.1."}, func(old string) bool { return strings.HasPrefix(release, old) }) {
		java, err = harness.Java17()
	}
	must(t, err)
	return java
}

// runMaven compiles the connector and runs its tests on a real Spark.
func runMaven(t *testing.T, data string, more ...string) {
	t.Helper()
	args := append([]string{"-B", "-ntp", "test", "-Dpegasus.data=" + data}, more...)
	if *version == "" {
		args = append(args, "-Dpegasus.python="+pythonWithSpark(t))
	} else {
		args = append(args, "-Dspark.version="+*version, "-Dspark.scala.version="+cmp.Or(*scala, "2.13"),
			"-Djvm="+javaFor(t, *version))
	}
	if *only != "" {
		args = append(args, "-Dtest="+*only, "-Dsurefire.failIfNoSpecifiedTests=false")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute) // the first time Maven fetches 300 MB
	defer cancel()
	start := time.Now()
	out, err := exec.CommandContext(ctx, "mvn", args...).CombinedOutput()
	if err != nil {
		t.Fatalf("mvn %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	for _, line := range regexp.MustCompile(`(?m)^report: .*$`).FindAllString(string(out), -1) {
		t.Log(line)
	}
	ran := regexp.MustCompile(`(?m)Tests run: (\d+), Failures: 0, Errors: 0, Skipped: 0$`).FindStringSubmatch(string(out))
	if ran == nil {
		t.Fatalf("Maven ran no test, or skipped some:\n%s", out)
	}
	t.Logf("report: %s tests of the Spark connector in %.0f s", ran[1], time.Since(start).Seconds())
}

// pythonWithSpark is a Python that has the client of Spark: installed once, beside what other tests fetch.
func pythonWithSpark(t *testing.T) string {
	t.Helper()
	const client = "pyspark-client==4.2.0"
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(cache, "pegasus-examples", client)
	python, complete := filepath.Join(dir, "bin", "python3"), filepath.Join(dir, "complete")
	if _, err := os.Stat(complete); err == nil {
		return python
	}
	for _, command := range [][]string{
		{"python3", "-m", "venv", "--clear", dir},
		{python, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", client},
	} {
		if out, err := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s (needed are Python 3 with venv, sudo apt-get install python3-venv, and its package registry)", strings.Join(command, " "), err, out)
		}
	}
	if err := os.WriteFile(complete, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	return python
}

// checkSet takes a set of the live rows of a backup as a cluster would.
func checkSet(t *testing.T, url string, stored table) {
	files := open(t, url)
	m, err := set.Read(t.Context(), files)
	if err != nil {
		t.Fatal(err)
	}
	e, err := engine.Open(filepath.Join(t.TempDir(), "engine"), engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	got := table{}
	for _, p := range m.Partitions {
		for i, f := range p.Files {
			path := filepath.Join(t.TempDir(), fmt.Sprintf("%d-%d.sst", p.Index, i))
			if err := set.Fetch(t.Context(), files, f, nil, path); err != nil {
				t.Fatal(err)
			}
			if err := e.Ingest([]string{path}); err != nil {
				t.Fatal(err)
			}
			err := m.ReadRows(engine.OSFS, path, p.Index, f, func(key []byte, v mutation.Value) error {
				v.Data = append([]byte(nil), v.Data...)
				got[string(key)] = v
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	compare(t, got, stored)
}

func compare(t *testing.T, got, stored table) {
	t.Helper()
	live := 0
	now := keys.ExpiryNow(time.Now())
	for key, want := range stored {
		if !want.Live(now) {
			continue
		}
		live++
		if v, ok := got[key]; !ok || v.ExpireTS != want.ExpireTS || string(v.Data) != string(want.Data) || v.Timetag != 0 {
			t.Errorf("key %x: in the set %v, %.100v, want %.100v", key, ok, v, want)
		}
	}
	if len(got) != live {
		t.Errorf("the set has %d rows, want %d", len(got), live)
	}
}

package cli_test

import (
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/services/storage/saved"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

var roundTripSeed = flag.Uint64("roundtrip.seed", 1, "first seed of TestWrittenRowsLoadBackEqual")

// table holds rows by their encoded keys.
type table = map[string]mutation.Value

// awkward is data that a format could lose, or take for its own syntax.
var awkward = []string{
	"", " ", "\x00", "\xff", "k\xff", "\xed\xa0\x80", "\xc3", "Zürich", "\ufeff", "\ufffd", `\ufffd`, "\u2028", "<&>", "\x7f",
	"\n", "\r\n", "\t", `"`, `\`, `\N`, `\xff`, ",", "null", "true", "010", "1e3", "0xff", "hash_key", "- ",
	"user", "/w==", "dg==", `{"base64":"/w=="}`, `{"0":1}`, "[]",
}

// randomTable has one row in a quarter of the seeds, and only text that is valid base64 in another.
func randomTable(seed uint64) table {
	r := rand.New(rand.NewPCG(seed, 0))
	data := func() (text []byte) {
		if seed%4 == 3 {
			return []byte([]string{"user", "name", "/w==", "dg==", ""}[r.IntN(5)])
		}
		for range 1 + r.IntN(2)*r.IntN(3) {
			if text = append(text, awkward[r.IntN(len(awkward))]...); r.IntN(8) == 0 {
				text = append(text, byte(r.Uint32()))
			}
		}
		return text
	}
	rows, soon := table{}, keys.ExpiryNow(time.Now())+3600
	for range []int{1, 300, 300, 20}[seed%4] {
		v := mutation.Value{Timetag: written(false), Data: data(), ExpireTS: uint32(r.IntN(2)) * (soon + r.Uint32N(1e9))}
		rows[string(keys.Encode(data(), data()))] = v
	}
	return rows
}

func written(deleted bool) hlc.Timetag {
	return hlc.NewTimetag(1_700_000_000_000_001, backuptest.Owner.ID, deleted)
}

// output runs a command that must succeed.
func output(t *testing.T, line string) string {
	t.Helper()
	var stdout, stderr strings.Builder
	if code := cli.New(strings.NewReader(""), &stdout, &stderr).Run(t.Context(), strings.Fields(line)); code != app.ExitOK {
		t.Fatalf("%s: exit status %d\n%s", line, code, &stderr)
	}
	return stdout.String()
}

// backUp returns the arguments that name a backup of the rows. It also has what no reader may return.
func backUp(t *testing.T, rows table) string {
	dir := t.TempDir()
	files, err := local.Open(dir)
	testenv.Must(t, err)
	s, err := store.Create(t.Context(), files, backuptest.Owner)
	testenv.Must(t, err)
	rows = maps.Clone(rows)
	rows[string(keys.Encode([]byte("deleted"), nil))] = mutation.Value{Timetag: written(true)}
	rows[string(keys.Encode([]byte("expired"), nil))] = mutation.Value{Timetag: written(false), ExpireTS: 1}
	backuptest.Make(t, s, backuptest.Table{Name: "t", Partitions: 2, Rows: rows})
	return "file://" + dir + " latest t"
}

// serveRows returns the flag that names a cluster with the rows.
func serveRows(t *testing.T, rows table) string {
	cluster, err := clienttest.Start(clienttest.Options{})
	testenv.Must(t, err)
	t.Cleanup(cluster.Close)
	testenv.Must(t, cluster.CreateTable("t", 2))
	c, err := client.Open(t.Context(), client.Options{Metas: cluster.Metas()})
	testenv.Must(t, err)
	defer c.Close()
	into, err := c.Table(t.Context(), "t")
	testenv.Must(t, err)
	for key, v := range rows {
		hashKey, sortKey, err := keys.Split([]byte(key))
		testenv.Must(t, err)
		var expires time.Time
		if v.ExpireTS != 0 {
			expires = time.Unix(keys.EpochUnixSeconds+int64(v.ExpireTS), 0)
		}
		testenv.Must(t, into.Set(t.Context(), hashKey, sortKey, v.Data, client.WithExpiry(expires)))
	}
	return "--meta " + strings.Join(cluster.Metas(), ",")
}

func save(t *testing.T, rows table, removed time.Time) string {
	var list []export.Row
	for key, v := range rows {
		list = append(list, export.Row{Key: []byte(key), Value: v})
	}
	path := filepath.Join(t.TempDir(), "renamed.jsonl")
	testenv.Must(t, saved.Append(path, list, removed))
	return path
}

func exportAs(t *testing.T, backup, format string) string {
	dir := t.TempDir()
	output(t, "backup export "+backup+" --as "+format+" --to "+dir)
	return dir
}

// checkLoad builds a dataset of a path, or of stdin for "-", and compares it with the rows.
func checkLoad(t *testing.T, format, input, stdin string, want table) {
	t.Helper()
	dir := t.TempDir()
	line := fmt.Sprintf("bulkload build -i %s --table t -p 2 --to file://%s/set --bad-rows %[2]s/bad --memory 64MiB", input, dir)
	if got := clitest.Run(t, nil, stdin, line); got.Code != app.ExitOK {
		t.Errorf("%s is refused: %.300s", format, got.Stderr)
		return
	}
	files, err := local.Open(filepath.Join(dir, "set"))
	testenv.Must(t, err)
	m, err := set.Read(t.Context(), files)
	testenv.Must(t, err)
	missing, wrong := maps.Clone(want), ""
	for _, p := range m.Partitions {
		for _, f := range p.Files {
			testenv.Must(t, m.ReadRows(nil, filepath.Join(dir, "set", f.Name), p.Index, f, func(key []byte, v mutation.Value) error {
				if w, ok := missing[string(key)]; !ok || string(w.Data) != string(v.Data) || w.ExpireTS != v.ExpireTS {
					wrong = fmt.Sprintf("%q is %.40q until %d, want %.40q until %d (exists: %t)", key, v.Data, v.ExpireTS, w.Data, w.ExpireTS, ok)
				}
				delete(missing, string(key))
				return nil
			}))
		}
	}
	if wrong != "" || len(missing) > 0 {
		t.Errorf("%s: %d of %d rows are missing; %s", format, len(missing), len(want), wrong)
	}
}

func checkOfflineFormats(t *testing.T, rows table) {
	t.Helper()
	backup := backUp(t, rows)
	checkLoad(t, "backup cat", "-", output(t, "backup cat -o json "+backup), rows)
	checkLoad(t, "Parquet export", exportAs(t, backup, "parquet"), "", rows)
	checkLoad(t, "RocksDB export", exportAs(t, backup, "rocksdb"), "", rows)
	checkLoad(t, "removed rows", save(t, rows, time.Now()), "", rows)
	checkLoad(t, "rolled-back rows", save(t, rows, time.Time{}), "", rows)
}

// A new command or format that writes rows belongs here, or in TestOutputForPeopleIsRefused.
func TestWrittenRowsLoadBackEqual(t *testing.T) {
	for i := range uint64(testenv.Soak(4, 200)) {
		seed := *roundTripSeed + i
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			rows := randomTable(seed)
			checkOfflineFormats(t, rows)
			checkLoad(t, "kv scan", "-", output(t, "kv scan t -o json "+serveRows(t, rows)), rows)
		})
	}
}

// JSON takes six bytes for a zero. A client's TTL can overflow into the years after 2084.
//
//suite:norace
func TestExtremeRowsLoadBackEqual(t *testing.T) {
	testenv.Slow(t)
	checkOfflineFormats(t, table{
		string(keys.Encode([]byte("large"), nil)):                    {Timetag: written(false), Data: make([]byte, set.MaxRowBytes-7)},
		string(keys.Encode(make([]byte, keys.MaxHashKeyBytes), nil)): {Timetag: written(false), ExpireTS: math.MaxUint32},
		string(keys.Encode(nil, nil)):                                {Timetag: written(false)},
	})
}

func TestOutputForPeopleIsRefused(t *testing.T) {
	rows := table{string(keys.Encode([]byte("a,b"), []byte("s"))): {Timetag: written(false), Data: []byte("hash_key,value\nx,\xff")}}
	backup, cluster, dir := backUp(t, rows), serveRows(t, rows), t.TempDir()
	for line, remedy := range map[string]string{
		"backup cat " + backup:                     "-o json",
		"backup cat -o yaml " + backup:             "-o json",
		"kv scan t " + cluster:                     "-o json",
		"kv scan t -o yaml " + cluster:             "-o json",
		"kv mget t a,b s " + cluster:               "-o json",
		"kv mget t a,b s -o json " + cluster:       "",
		"kv scan t --keys-only -o json " + cluster: "",
	} {
		text := output(t, line)
		for _, format := range []string{"", "--format csv", "--format jsonl"} {
			got := clitest.Run(t, nil, text, "bulkload build -i - --table t -p 2 --dry-run --bad-rows "+dir+"/bad "+format)
			if got.Code == app.ExitOK || !strings.Contains(got.Stderr, remedy) {
				t.Errorf("%s, read with %q: exit status %d\n%s%s", line, format, got.Code, got.Stdout, got.Stderr)
			}
		}
	}
}

func TestDamagedRocksDBExportIsRefused(t *testing.T) {
	backup := backUp(t, randomTable(1))
	for _, c := range []struct{ remove, add, flags, want string }{
		{remove: "*.sst", want: "t/1"},
		{remove: "CURRENT", want: "has no file CURRENT"},
		{add: "rows.csv", want: "build them separately"},
		{flags: "--column value=hash_key", want: "has no columns"},
	} {
		dir := exportAs(t, backup, "rocksdb")
		names, err := filepath.Glob(filepath.Join(dir, "t", "1", c.remove))
		testenv.Must(t, err)
		if c.remove != "" {
			testenv.Must(t, os.Remove(names[0]))
		}
		if c.add != "" {
			testenv.Must(t, os.WriteFile(filepath.Join(dir, c.add), []byte(someRows), 0o644))
		}
		got := clitest.Run(t, nil, "", "bulkload build --table t -p 2 --dry-run -i "+dir+" "+c.flags)
		if got.Code == app.ExitOK || !strings.Contains(got.Stderr, c.want) {
			t.Errorf("%+v: exit status %d\n%s%s", c, got.Code, got.Stdout, got.Stderr)
		}
	}
}

func TestInterruptedExportGetsAWarning(t *testing.T) {
	backup := backUp(t, randomTable(1))
	for format, last := range map[string]string{"rocksdb": "1", "parquet": "part-00001.parquet"} {
		dir := exportAs(t, backup, format)
		for _, whole := range []bool{true, false} {
			got := clitest.Run(t, nil, "", "bulkload build --table t -p 2 --dry-run --max-bad-rows -1 -i "+dir)
			if got.Code != app.ExitOK || strings.Contains(got.Stderr, "only 1 of the 2 partitions") == whole {
				t.Errorf("%s, whole is %t: exit status %d\n%s", format, whole, got.Code, got.Stderr)
			}
			testenv.Must(t, os.RemoveAll(filepath.Join(dir, "t", last)))
		}
	}
}

package cli_test

import (
	"bytes"
	"context"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// inFolder makes a folder with files the working directory.
func inFolder(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	t.Chdir(dir)
	for name, content := range files {
		testenv.WriteFile(t, name, content)
	}
	return dir
}

func TestInputs(t *testing.T) {
	const row = "hash_key,value\na,x\n"
	parquet := testenv.ReadFile(t, "../../../bulkload/rowfile/testdata/pandas/ttl-s.parquet")
	dir := inFolder(t, map[string]string{
		"my data/sort_key=New York/part-0.csv": row, "my data/sort_key=Zürich/_x=1/part-0.json": `{"hash_key":"a","value":"y"}`,
		"my data/_SUCCESS": "", "my data/_x=1": "", "my data/.part-0.csv.crc": "crc", "my data/_temporary/part-1.csv": row,
		"a[1].csv": row, "empty/_SUCCESS": "", "links/_SUCCESS": "", "loop/a.csv": row,
	})
	for link, target := range map[string]string{"links/a.csv": "../a[1].csv", "links/more": "../my data", "loop/up": "."} {
		if err := os.Symlink(target, link); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		flags, stdin string
		code         int
		out          string // in stdout or stderr
	}{
		{"-i my␣data", "", 0, `"rows": 2`},
		{"-i my␣data", "", 0, "\"unused_columns\": [\n    \"_x\"\n"},
		{"-i my␣data", "", 0, "warning: my data has _temporary"},
		{"-i file://DIR/my␣data/", "", 0, `"rows": 2`},
		{"-i file://DIR/my%20data/sort_key=New␣York", "", 0, `"rows": 1`},
		{"-i file://DIR/my%20data", "", 0, `"rows": 2`},
		{"-i my*/*/*.csv", "", 0, `"rows": 1`},
		{"-i DIR/my␣data/**/part-?.*", "", 0, `"rows": 2`},
		{"-i my␣data/sort_key=[N]*", "", 0, `"rows": 1`},
		{"-i a[1].csv", "", 0, `"rows": 1`},
		{"-i links", "", 0, `"rows": 3`},
		{"-i loop", "", 1, "link to a folder that contains it"},
		{"-i *.tsv", "", 3, "no file matches"},
		{"-i empty", "", 3, "neither a file nor a folder with files"},
		{"-i typo", "", 3, "neither a file nor a folder with files"},
		{"-i a[.csv", "", 2, "not a valid pattern"},
		{"-i a.csv b.csv", "", 2, "quote its pattern"},
		{"-i -", row, 0, `"rows": 1`},
		{"-i - -i -", row, 2, "only once"},
		{"-i -", parquet, 1, "--format parquet"},
		{"-i - --format parquet", parquet, 0, `"rows": 3`},
		{"-i -", row + `b,"x\\y"`, 1, "--escape backslash"},
		{`-i - --escape \`, row + `b,"x\\y"`, 0, `"rows": 2`},
		{"-i - --escape x", row, 2, "none or backslash"},
		{"-i - --quote none", row + "b,\"x\nc,y\"", 0, `"rows": 3`},
		{"-i - --quote xy", row, 2, "one character"},
		{"-i - --null none", row + `b,\N`, 0, `"rows": 2`},
		{`-i - --null \N`, row + `b,\N`, 1, "value is null"},
		{"-i - --skip-lines 1 --repeated-header keep", "a,b\n" + row + row, 0, `"rows": 2`},
		{"-i - --time-zone UTC", "hash_key,value,expires_at\na,x,2030-01-01T00:00\n", 0, `"rows": 1`},
		{"-i - --time-zone Mars", row, 2, "unknown time zone"},
	} {
		line := strings.ReplaceAll("bulkload build --table t -p 1 --to file://DIR/_out --replace -o json "+c.flags, "DIR", dir)
		got := clitest.Run(t, nil, c.stdin, line)
		if got.Code != c.code || !strings.Contains(got.Stdout+got.Stderr, c.out) {
			t.Errorf("%s: code %d, want %d with %q\n%s%s", c.flags, got.Code, c.code, c.out, got.Stdout, got.Stderr)
		}
	}
}

func TestPreview(t *testing.T) {
	inFolder(t, map[string]string{
		"in/sort_key=1/a.csv": ",ID,value,expire_ts,note\n0,ff,\"a\nb\",2030-01-01 00:00:00+00,\n1,zz,x,,\n2,61," +
			strings.Repeat("é", 50) + ",,\n",
	})
	got := clitest.Run(t, nil, "", `bulkload build --preview -i in --column hash_key=id --encoding hash_key=hex --ignore-column ""`)
	want := `file        in/sort_key=1/a.csv
format      csv, separator ",", quotes are doubled
hash_key    column "ID", hex
sort_key    folder sort_key=1
value       column "value"
ttl         -
expires_at  column "expire_ts"
not loaded  "note"

LINE  HASH KEY  SORT KEY  VALUE                                        EXPIRES
2     "\xff"    "1"       "a\nb"                                       2030-01-01T00:00:00Z
5     "a"       "1"       "ééééééééééééééééééééééééééééééééééééééé...  never
bad row in/sort_key=1/a.csv:4: hash_key: "zz" is not hex
`
	if got.Code != 0 || got.Stdout != want {
		t.Errorf("code %d\n%s%s", got.Code, got.Stdout, got.Stderr)
	}
	if files, err := os.ReadDir("."); err != nil || len(files) != 1 {
		t.Errorf("a preview left %v, %v", files, err)
	}

	got = clitest.Run(t, nil, "hash_key,value\n"+strings.Repeat(`a,"x\\y"`+"\n", 20), "bulkload build --preview -i - -o json")
	if got.Code != 0 || strings.Count(got.Stdout, `"where"`) != 10 || !strings.Contains(got.Stderr, "--escape backslash") {
		t.Errorf("a long, ambiguous file: %+v", got)
	}
}

// stalled is a producer that interrupts the command and then writes nothing.
type stalled struct {
	interrupt func()
	released  <-chan struct{}
}

func (s stalled) Read([]byte) (int, error) {
	s.interrupt()
	<-s.released
	return 0, io.EOF
}

func TestInterruptWhileStdinStalls(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var stderr bytes.Buffer
	a := cli.New(stalled{cancel, t.Context().Done()}, io.Discard, &stderr)
	if code := a.Run(ctx, strings.Fields("bulkload build --preview -i -")); code == 0 || !strings.Contains(stderr.String(), "interrupted") {
		t.Errorf("code %d: %s", code, &stderr)
	}
}

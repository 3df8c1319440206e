package cli_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
)

const someRows = "hash_key,sort_key,value,ttl\nu1,a,1,\nu1,a,2,60\nu2,b,3,\n"

func TestBulkloadVerbs(t *testing.T) {
	backups, _, _ := clitest.NewBackups(t)
	dir := t.TempDir()
	for name, content := range map[string]string{"good.csv": someRows, "bad.csv": someRows + "u3\n", "odd.csv": "id;text\nff;a\n",
		"folder/day=1/part-0.csv": "hash_key,value\nu7,x\n", "folder/_SUCCESS": ""} {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, row := range []struct {
		line string
		code int
		out  string // in stdout, or in stderr when the code is not 0
	}{
		{"build -i DIR/good.csv --table users --to file://DIR/asked", 0, "partitions           4"}, // of the cluster's table
		{"build -i DIR/good.csv --table users --to file://DIR/asked", 3, "already exists"},
		{"build -i DIR/good.csv --table users --to file://DIR/asked --replace --only-this-cluster -o json", 0, `"duplicates": 1`},
		{"build -i DIR/good.csv --table users --to file://DIR/like --like file://" + backups, 0, "partitions           2"},
		{"build -i file://DIR/good.csv -i file://DIR/folder/ --table users --to file://DIR/remote", 0, "rows                 3"},
		{"build -i file://DIR/nowhere --table users --to file://DIR/none", 3, "neither a file nor a folder with files"},
		{"build -i DIR/good.csv --table other --to file://DIR/other", 3, "create it first, or specify --partitions"},
		{"build -i DIR/good.csv --table users --to file://DIR/fail --on-duplicate fail", 1, "good.csv:2 and DIR/good.csv:3"},
		{"build -i DIR/bad.csv --table users --to file://DIR/bad --bad-rows DIR/reasons.csv", 1, "bad.csv:5"},
		{"build -i DIR/bad.csv --table users --to file://DIR/bad --bad-rows DIR/reasons.csv --max-bad-rows 1", 0, "bad rows left out    1"},
		{"build -i DIR/bad.csv --table users --dry-run --bad-rows DIR/reasons.csv --max-bad-rows -1", 0, "use 3 rows, and skip 1 bad row, listed in DIR/reasons.csv"},
		{"build -i DIR/odd.csv --table users --to file://DIR/odd --column hash_key=id --column value=text --encoding hash_key=hex", 0, "rows                 1"},
		{"build -i DIR/odd.csv --table users --to file://DIR/odd2", 1, `no column "hash_key"`},
		{"build -i DIR/odd.csv --table users --to file://DIR/odd2 --column id", 2, "FIELD=COLUMN"},
		{"build --from-pegasus file://DIR/asked --table users --to file://DIR/old", 3, "current_checkpoint"},
		{"build --table users --to file://DIR/odd2", 2, "--input is required"},
		{"build -i DIR/odd.txt --table users --to file://DIR/odd2", 2, "csv"},
		{"verify file://DIR/asked", 0, "rows            2"},
		{"verify file://DIR", 3, "set.json"},
	} {
		got := clitest.Run(t, clitest.NewFake(), "", "bulkload "+strings.ReplaceAll(row.line, "DIR", dir))
		text := got.Stdout
		if row.code != app.ExitOK {
			text = got.Stderr
		}
		if want := strings.ReplaceAll(row.out, "DIR", dir); got.Code != row.code || !strings.Contains(text, want) {
			t.Errorf("%s: code %d, want %d with %q\n%s%s", row.line, got.Code, row.code, want, got.Stdout, got.Stderr)
		}
	}
	reasons, err := os.ReadFile(filepath.Join(dir, "reasons.csv"))
	if err != nil || !strings.Contains(string(reasons), "bad.csv,5,") {
		t.Errorf("%v: %s", err, reasons)
	}
}

func TestCheckOfASetForAnotherTable(t *testing.T) {
	input := filepath.Join(t.TempDir(), "rows.csv")
	if err := os.WriteFile(input, []byte(someRows), 0o644); err != nil {
		t.Fatal(err)
	}
	for table, warned := range map[string]bool{"users": false, "orders": true} {
		url := "file://" + t.TempDir()
		clitest.Run(t, nil, "", "bulkload build -p 4 -i "+input+" --table "+table+" --to "+url)
		got := clitest.Run(t, clitest.NewFake(), "", "bulkload check --table users "+url)
		if got.Code != app.ExitOK || strings.Contains(got.Stdout, "was built for table") != warned {
			t.Errorf("a set for %s: %+v", table, got)
		}
	}
}

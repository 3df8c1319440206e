package rowfile

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// outcome is everything that reading gives. A row is "hash key|sort key|value", and "|expiry" if it has one.
type outcome struct {
	rows     []string
	warnings []string
	err      error // also of the first bad row
}

func load(opts Options, names ...string) (got outcome) {
	opts.Now, opts.Warn = at, func(message string) { got.warnings = append(got.warnings, message) }
	f, err := Open(names, opts)
	if err != nil {
		return outcome{err: err}
	}
	defer f.Close()
	for {
		row, err := f.Next()
		if err != nil {
			if err != io.EOF {
				got.err = err
			}
			return got
		}
		text := fmt.Sprintf("%s|%s|%s", row.HashKey, row.SortKey, row.Value)
		if row.ExpireTS != 0 {
			text += fmt.Sprint("|", row.ExpireTS)
		}
		got.rows = append(got.rows, text)
	}
}

// want is rows and at most one warning, or else an error. Both are given by a part of their text.
type want struct {
	rows         []string
	warning, err string
}

func rows(all ...string) want         { return want{rows: all} }
func fails(text string) want          { return want{err: text} }
func (w want) warns(text string) want { w.warning = text; return w }

func (w want) check(t *testing.T, got outcome) {
	t.Helper()
	if w.err != "" {
		if got.err == nil || !strings.Contains(got.err.Error(), w.err) {
			t.Errorf("got %.200q and the error %v, want an error with %q", got.rows, got.err, w.err)
		}
		return
	}
	if got.err != nil || !slices.Equal(got.rows, w.rows) {
		t.Errorf("got %.200q, %v, want %.200q", got.rows[:min(len(got.rows), 20)], got.err, w.rows[:min(len(w.rows), 20)])
	}
	if len(got.warnings) != min(len(w.warning), 1) || !strings.Contains(strings.Join(got.warnings, ""), w.warning) {
		t.Errorf("got the warnings %q, want %q", got.warnings, w.warning)
	}
}

// TestFilesOfOtherTools reads what testdata/generate.py has written.
func TestFilesOfOtherTools(t *testing.T) {
	var awkward []string
	for i, value := range []string{`C:\\dir, x`, `{"n":1}`, `"Heroes`, `vinyl 12"`, "tab\there", "two\nlines", `end\`, "Zürich"} {
		awkward = append(awkward, fmt.Sprintf("k%d||%s", i, value))
	}
	ttls := rows("a||x|1900", "b||x|94600", "c||x")
	expiries := rows(fmt.Sprint("a||x|", time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC).Unix()-keys.EpochUnixSeconds), "b||x")
	parts := rows("a|1|x", "a||z", "a|a b/c|y")
	var ttlAsExpiry, ttlAsValue Options
	ttlAsExpiry.Columns[Expires].Name = "ttl"
	ttlAsExpiry.Columns[TTL].Name = "value"
	ttlAsValue.Columns[SortKey].Name = "ttl"
	for _, c := range []struct {
		glob  string
		files int // that it matches; each is read by itself, except in partition folders
		opts  Options
		want  want
	}{
		{"*/awkward.*", 9, Options{}, rows(awkward...)},
		{"duckdb/unquoted.tsv", 1, Options{}, rows(awkward[:4]...).warns("--escape none")},
		{"duckdb/unquoted.tsv", 1, Options{Escape: NoEscape}, rows(awkward[:4]...)},
		{"spark/backslash.csv", 1, Options{}, fails("--escape backslash")},
		{"spark/backslash.csv", 1, Options{Escape: Backslash}, rows(awkward[0])},
		{"pandas/columns.json", 1, Options{}, fails(`orient="records"`)},
		{"*/ttl.*", 6, Options{}, ttls},
		{"pandas/ttl-*.parquet", 4, Options{}, ttls},
		{"pandas/ttl-parts/*/*", 3, Options{}, ttls},
		{"pandas/unnamed-parts/*/*", 1, Options{}, rows("a||x").warns(`partitioning_flavor="hive"`)},
		{"pandas/period.parquet", 1, Options{}, rows("a|672|x").warns("holds periods")},
		{"pandas/index.parquet", 1, Options{}, rows("a|10|x", "a|20|x")},
		{"*/ttl-months.parquet", 2, Options{}, fails("months and years vary")},
		{"pandas/ttl-s.parquet", 1, ttlAsExpiry, fails("durations, not times")},
		{"pandas/ttl-s.parquet", 1, ttlAsValue, rows("a|900|x|1900", "b|93600|x|94600", "c||x").warns("numbers of s")},
		{"*/expires.*", 6, Options{}, expiries},
		{"pandas/expires-naive.parquet", 1, Options{}, fails("--time-zone")},
		{"pandas/expires-naive.parquet", 1, Options{Zone: time.FixedZone("", 3600)}, expiries},
		{"duckdb/nulls.csv", 1, Options{}, fails(`--null '\N'`)},
		{"duckdb/nulls.csv", 1, Options{Nulls: []string{`\N`}}, rows("a|1|x", "a|a b/c|y", "a||z")},
		{"spark/empty-page-*", 3, Options{}, rows("a||x")},
		{"pandas/parts/*/*", 3, Options{}, parts},
		{"duckdb/parts/*/*", 3, Options{}, parts},
		{"spark/parts/*/*", 3, Options{}, parts},
	} {
		names, err := filepath.Glob(filepath.Join("testdata", c.glob))
		if err != nil || len(names) != c.files {
			t.Fatalf("%s: %q, %v, want %d files", c.glob, names, err, c.files)
		}
		together := 1
		if strings.Contains(c.glob, "parts") {
			together = len(names)
		}
		for group := range slices.Chunk(names, together) {
			t.Run(group[0], func(t *testing.T) { c.want.check(t, load(c.opts, group...)) })
		}
	}
}

func TestCompression(t *testing.T) {
	for _, name := range []string{"pandas/awkward.csv.bz2", "duckdb/awkward.csv.zst"} {
		content, err := os.ReadFile(filepath.Join("testdata", name))
		if err != nil {
			t.Fatal(err)
		}
		if got := load(Options{}, testenv.TempFile(t, "a.csv", string(content))); got.err != nil || len(got.rows) != 8 {
			t.Errorf("%s without its extension: %+v", name, got)
		}
		for length := range content {
			if got := load(Options{}, testenv.TempFile(t, filepath.Base(name), string(content[:length]))); got.err == nil {
				t.Errorf("%s, truncated to %d bytes: %+v", name, length, got)
			}
		}
	}
}

func TestDamagedArrowSchema(t *testing.T) {
	for _, schema := range []string{"", "!", "/////xAAAAD///9/"} {
		if unit, err := arrowUnit(schema, "ttl"); err == nil {
			t.Errorf("%q: got the unit %q", schema, unit)
		}
	}
}

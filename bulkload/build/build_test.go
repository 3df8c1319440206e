package build

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/engine/digest"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// list is a source of rows in memory.
type list struct {
	rows  []Row
	next  int
	fails error // in place of the end
}

func (l *list) Next() (Row, error) {
	if l.next == len(l.rows) {
		return Row{}, cmp.Or(l.fails, io.EOF)
	}
	row := l.rows[l.next]
	row.Origin = uint64(l.next)
	l.next++
	return row, nil
}

func (l *list) Where(origin uint64) string { return fmt.Sprintf("row %d", origin) }

const partitions = 4

func options(t *testing.T) Options {
	return Options{Set: set.Options{Table: set.Table{Name: "users", PartitionCount: partitions}, Scratch: t.TempDir(), TableBytes: 64 << 10}}
}

// randomRows has keys of many lengths, some of them several times.
func randomRows(n int) (rows []Row) {
	r := rand.New(rand.NewPCG(1, 2))
	for i := range n {
		hashKey := fmt.Appendf(nil, "%0*d", 1+r.IntN(30), r.IntN(n))
		if r.IntN(50) == 0 {
			hashKey = nil
		}
		rows = append(rows, Row{HashKey: hashKey, SortKey: fmt.Appendf(nil, "%d", r.IntN(3)), Value: fmt.Appendf(nil, "value %d", i), ExpireTS: uint32(r.IntN(5))})
	}
	return rows
}

// Whatever the memory, the set holds exactly what a map of the rows would.
func TestBuild(t *testing.T) {
	rows := randomRows(20000)
	for _, c := range []struct {
		name   string
		rule   Duplicates
		memory int
		fanIn  int
	}{
		{"in memory", KeepLast, 16 << 20, 0},
		{"runs", KeepLast, 200 << 10, 0},
		{"runs of runs", KeepLast, 200 << 10, 3},
		{"first", KeepFirst, 200 << 10, 3},
	} {
		t.Run(c.name, func(t *testing.T) {
			store, err := local.Open(t.TempDir())
			if err != nil {
				t.Fatal(err)
			}
			opts := options(t)
			opts.Duplicates, opts.MemoryBytes, opts.fanIn = c.rule, c.memory, c.fanIn
			report, err := Build(t.Context(), &list{rows: rows}, store, opts)
			if err != nil {
				t.Fatal(err)
			}
			m := report.Manifest
			want := expected(t, rows, c.rule)
			if got, err := m.Digest(); err != nil || got != want || report.Read != 20000 || report.Duplicates != 20000-int64(want.Rows) {
				t.Errorf("%v, read %d, duplicates %d, want %v (%v)", got, report.Read, report.Duplicates, want, err)
			}
			if err := set.Verify(t.Context(), store, m, set.VerifyOptions{Scratch: t.TempDir()}); err != nil {
				t.Error(err)
			}
			if left, _ := os.ReadDir(opts.Set.Scratch); len(left) > 0 {
				t.Errorf("left in the scratch folder: %v", left)
			}
		})
	}
}

// expected is the digest by the plainest way.
func expected(t *testing.T, rows []Row, rule Duplicates) digest.Digest {
	t.Helper()
	all := map[string]Row{}
	for _, row := range rows {
		key := string(keys.Encode(row.HashKey, row.SortKey))
		if _, ok := all[key]; !ok || rule == KeepLast {
			all[key] = row
		}
	}
	h := digest.NewHasher(digest.Options{Stored: true, Content: true})
	for key, row := range all {
		if err := h.Add([]byte(key), mutation.Value{ExpireTS: row.ExpireTS, Data: row.Value}); err != nil {
			t.Fatal(err)
		}
	}
	return h.Digest()
}

func TestFailures(t *testing.T) {
	broke := errors.New("broke")
	double := []Row{{HashKey: []byte("a")}, {HashKey: []byte("b")}, {HashKey: []byte("a")}}
	for name, c := range map[string]struct {
		source *list
		want   error
		text   string
	}{
		"duplicate":     {&list{rows: double}, ErrDuplicate, "row 0 and row 2"},
		"source":        {&list{rows: randomRows(5000), fails: broke}, broke, ""},
		"long hash key": {&list{rows: []Row{{HashKey: make([]byte, 70000)}}}, keys.ErrMalformed, "row 0"},
	} {
		dir := t.TempDir()
		store, err := local.Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		opts := options(t)
		opts.Duplicates, opts.MemoryBytes = Fail, 100<<10
		if _, err = Build(t.Context(), c.source, store, opts); !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.text) {
			t.Errorf("%s: got %v", name, err)
		}
		for _, folder := range []string{filepath.Join(dir, "data"), opts.Set.Scratch} {
			if left, _ := os.ReadDir(folder); len(left) > 0 {
				t.Errorf("%s: left %v", name, left)
			}
		}
	}
}

// A full disk, or whatever else happens in the background, ends the build.
func TestScratchFails(t *testing.T) {
	store, err := local.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	opts := options(t)
	opts.MemoryBytes = 50 << 10
	source := &list{rows: randomRows(20000)}
	if _, err := Build(t.Context(), &removing{source, opts.Set.Scratch}, store, opts); err == nil || !strings.Contains(err.Error(), "sort") {
		t.Errorf("got %v", err)
	}
}

// removing takes the scratch folder away after 1000 rows. It renames the folder: deleting it can
// fail while the build creates files there.
type removing struct {
	*list
	scratch string
}

func (r *removing) Next() (Row, error) {
	if r.next == 1000 {
		if err := os.Rename(r.scratch, r.scratch+".gone"); err != nil {
			return Row{}, err
		}
	}
	return r.list.Next()
}

package sites

import (
	"errors"
	"iter"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/duplication/seed"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// backupOf yields rows, and then an error unless that is nil.
func backupOf(rows []export.Row, then error) iter.Seq2[export.Row, error] {
	return func(yield func(export.Row, error) bool) {
		if !slices.ContainsFunc(rows, func(r export.Row) bool { return !yield(r, nil) }) && then != nil {
			yield(export.Row{}, then)
		}
	}
}

// (S5) Whatever a backup has, the target gets what the source has now; and the source sends no row that the backup has just so.
//
//suite:norace
func TestSeedTakesOfABackupWhatTheSourceHas(t *testing.T) {
	testenv.Slow(t)
	const gapFrom, gapTo, end = 200, 200 + export.MaxKeys + 500, 18_000
	a := newSite(t, 1, 1)
	for i := 10; i < gapFrom; i++ {
		a.put(rowKey(i), value(i)+strings.Repeat("y", 30_000)) // more than one stretch
	}
	a.load(gapTo, end, value)
	var rows []export.Row
	for i := range end {
		if v, found := a.stored(rowKey(i)); found {
			rows = append(rows, export.Row{Key: rowKey(i), Value: v})
		}
	}
	small := func(int) string { return "new" }
	a.load(0, 10, small)
	a.load(gapFrom, gapTo, small) // more keys than one request may name
	a.load(end, end+10, small)
	a.put(rowKey(20), "changed")
	a.put(rowKey(21), "")
	a.force(rowKey(22), nil) // deleted before the table was linked: no tombstone
	rows[50].Data = []byte("damaged in the backup")
	a.closed()

	for name, c := range map[string]struct {
		backup      iter.Seq2[export.Row, error]
		least, most int
	}{
		"older":      {backupOf(rows, nil), len(rows) - 4, len(rows) - 4},
		"breaks off": {backupOf(rows[:180], errors.New("no such block")), 100, 180},
	} {
		b := newSite(t, 2, 2)
		o := seedOf(a, b, 0)
		o.Backup, o.Existing = c.backup, seed.Merge // which would remove nothing that came by mistake
		got, err := seed.Run(t.Context(), o)
		must(t, err)
		if x, y := a.digest(), b.digest(); x != y || got.Rows != end+10-1 || int(got.Spared) < c.least || int(got.Spared) > c.most {
			t.Errorf("%s: %s, want %d to %d of the backup; %v at the source, %v at the target", name, got, c.least, c.most, x, y)
		}
	}

	// A target that has the rows in the middle gets two spans.
	b := newSite(t, 2, 1)
	for i := range end + 10 {
		if v, found := a.stored(rowKey(i)); found && i >= 8000 && i < gapTo {
			b.force(rowKey(i), &v)
		}
	}
	o := seedOf(a, b, 0)
	o.Backup, o.Existing = backupOf(rows, nil), seed.Merge
	got, err := seed.Run(t.Context(), o)
	must(t, err)
	if x, y := a.digest(), b.digest(); x != y || got.Same == 0 || int(got.Spared) != len(rows)-4 {
		t.Errorf("%s; %v at the source, %v at the target", got, x, y)
	}
}

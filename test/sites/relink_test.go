package sites

import (
	"errors"
	"testing"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/seed"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// relinked describes the sync of a one-way link that was added again.
func relinked(existing seed.Existing) func(*seed.Options) {
	return func(o *seed.Options) { o.OneWay, o.Existing, o.Number, o.FirstNumber = true, existing, 2, 2 }
}

// unlinkedCopy returns a source, and its copy whose link is removed.
func unlinkedCopy(t *testing.T, sources, targets int32) (a, b *site) {
	a, b = newSite(t, 1, sources), newSite(t, 2, targets)
	a.load(0, 100, value)
	a.closed()
	seedAll(t, a, b, func(o *seed.Options) { o.OneWay, o.Number, o.FirstNumber = true, 1, 1 })
	return a, b
}

// addChangeDelete writes as the copy's clients may while it has no link.
func (s *site) addChangeDelete() {
	s.load(100, 110, func(int) string { return "added" })
	s.put(rowKey(7), "changed")
	s.put(rowKey(8), "")
}

func TestReplaceRemovesTheWritesBetweenTwoLinks(t *testing.T) {
	t.Parallel()
	for _, counts := range [][2]int32{{1, 1}, {4, 2}, {2, 4}} {
		a, b := unlinkedCopy(t, counts[0], counts[1])
		b.addChangeDelete()
		if got := seedAll(t, a, b, relinked(seed.Replace)); got.Removed != 10 || got.Replaced != 2 || a.digest() != b.digest() {
			t.Errorf("%v partitions: %s; the source has %v, and the target %v", counts, got, a.digest(), b.digest())
		}
	}
}

func TestReplaceRemovesTheWritesAfterAnUnfinishedSync(t *testing.T) {
	t.Parallel()
	a, b := unlinkedCopy(t, 1, 1)
	b.rewriteSeed(func(s *stream.Seeding) { s.Done, s.First = false, true })
	b.addChangeDelete()
	if seedAll(t, a, b, relinked(seed.Replace)); a.digest() != b.digest() {
		t.Errorf("the source has %v, and the target %v", a.digest(), b.digest())
	}
}

func TestOnlyARelinkWithReplaceRemovesTheTargetsWrites(t *testing.T) {
	t.Parallel()
	for name, sync := range map[string]func(*seed.Options){
		"merge":    relinked(seed.Merge),
		"a resync": func(o *seed.Options) { relinked(seed.Replace)(o); o.FirstNumber = 1 },
	} {
		a, b := unlinkedCopy(t, 1, 1)
		b.addChangeDelete()
		before := b.digest()
		if seedAll(t, a, b, sync); b.digest() != before {
			t.Errorf("%s: the target had %v, and has %v", name, before, b.digest())
		}
	}
}

// A line that was left in the file stops the link only if it would remove something.
func TestUnconfirmedReplaceAfterARelink(t *testing.T) {
	t.Parallel()
	left := decidedFor(&admin.SourceHistory{Incarnation: admin.Unconfirmed}, relinked(seed.Replace))
	a, b := unlinkedCopy(t, 1, 1)
	a.load(100, 105, value)
	if seedAll(t, a, b, left); a.digest() != b.digest() {
		t.Errorf("the source has %v, and the target %v", a.digest(), b.digest())
	}
	a, b = unlinkedCopy(t, 1, 1)
	b.addChangeDelete()
	wantDiverged(t, a, b, left)
}

func TestRefuseAfterARelink(t *testing.T) {
	t.Parallel()
	a, b := unlinkedCopy(t, 1, 1)
	b.addChangeDelete()
	o := seedOf(a, b, 0)
	relinked(seed.Refuse)(&o)
	if _, err := seed.Run(t.Context(), o); !errors.Is(err, seed.ErrExisting) {
		t.Errorf("with rows at the target: %v", err)
	}
	b.load(0, 110, func(int) string { return "" }) // the operator empties the copy
	if seedAll(t, a, b, relinked(seed.Refuse)); a.digest() != b.digest() {
		t.Errorf("the source has %v, and the target %v", a.digest(), b.digest())
	}
}

func TestReplaceWaitsForTheLastClientWrite(t *testing.T) {
	t.Parallel()
	a, b := newSite(t, 1, 1), newSite(t, 2, 1)
	a.load(0, 100, value)
	a.closed()
	o := seedOf(a, b, 0)
	o.OneWay, o.Existing, o.ReadOnly = true, seed.Replace, true
	if _, err := seed.Run(t.Context(), o); err == nil {
		t.Error("the sync has ended while the target accepts writes")
	}
	b.addChangeDelete()
	b.readOnly()
	if _, err := seed.Run(t.Context(), o); err != nil || a.digest() != b.digest() {
		t.Errorf("%v; the source has %v, and the target %v", err, a.digest(), b.digest())
	}
}

// An initial sync would overrule the rows that a resync keeps because the source has lost them.
func TestRefuseResyncsACopyThatNoClientHasWritten(t *testing.T) {
	t.Parallel()
	a, b := unlinkedCopy(t, 1, 1)
	third := newSite(t, 3, 1)
	third.load(200, 210, value)
	third.closed()
	seedAll(t, third, b, func(o *seed.Options) { o.OneWay, o.Existing = true, seed.Merge })
	before := b.digest()
	if seedAll(t, a, b, relinked(seed.Refuse)); b.digest() != before {
		t.Errorf("the target had %v, and has %v", before, b.digest())
	}
}

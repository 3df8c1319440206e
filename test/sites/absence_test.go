package sites

import (
	"context"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/seed"
	"github.com/pegasuskv/pegasus/duplication/verify"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// A finished sync from one standby does not keep the writer's rows from another standby, or from a copy.
func TestResyncRefillsAThirdSite(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	writer, standby, damage := damageable(t)
	standby.readOnly()
	damage(standby)
	for _, isCopy := range []bool{false, true} {
		third := newSite(t, 3, 1)
		third.readOnly()
		options := func(o *seed.Options) { o.Existing, o.OneWay = seed.Merge, isCopy }
		seedAll(t, standby, third, options)
		seedAll(t, writer, third, options)
		if !isCopy && third.digest() != writer.digest() {
			t.Error("the damage has spread to a new standby")
		}
		damage(third)
		if got := seedAll(t, writer, third, options); third.digest() != writer.digest() {
			t.Errorf("copy %t: not refilled by %s", isCopy, got)
		}
	}
}

// salvaged is a source whose replicas were merged with lost ranges.
type salvaged struct {
	seed.Reader
	at hlc.Timestamp
}

func (s salvaged) Rows(ctx context.Context, q export.RowsQuery) (*export.Rows, error) {
	rows, err := s.Reader.Rows(ctx, q)
	if err == nil {
		rows.Header().Salvaged = s.at
	}
	return rows, err
}

// A failback rolls back what the new writer never got, but not what it has lost to damage.
func TestFailbackKeepsRowsThatAMergeHasLost(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	old, writer, damage := damageable(t)
	want := old.digest()
	old.put(rowKey(9), "never shipped")
	old.readOnly()
	damage(writer)
	source := salvaged{writer.client, hlc.Of(time.Now())}
	if got := seedAll(t, writer, old, func(o *seed.Options) { o.Source, o.Yield = source, 1 }); old.digest() != want {
		t.Error(got)
	}
}

// The writer lost history a month ago. That excuses no absence at the standby, in any attempt of a resync.
func TestOldLossExcusesNoDamage(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	writer, standby, damage := damageable(t)
	want := writer.digest()
	standby.readOnly()
	standby.rewriteSeed(func(s *stream.Seeding) { s.LostAt = hlc.Of(time.Now().AddDate(0, -1, 0)) })
	damage(standby)
	for _, c := range []struct {
		when    string
		prepare func()
	}{
		{"at once", func() {}},
		{"after an interruption", func() { writer.rewriteSeed(func(s *stream.Seeding) { s.Done = false }) }},
		{"beside the initial sync of a third site", func() {
			must(t, writer.client.Seed(t.Context(), export.Partition{Table: writer.table}, &stream.Seeding{
				Source: stream.PartitionOf{Cluster: 3, Table: 30}, Partitions: 1, Begun: 1, First: true, Vector: stream.VectorOf(standby.head().Vector()),
			}))
		}},
	} {
		c.prepare()
		if got := seedAll(t, standby, writer, nil); writer.digest() != want {
			t.Fatalf("%s: %s", c.when, got)
		}
	}
	if r := compare(t, writer, standby, func(o *verify.Options) { o.Settle, o.Patience = 1, 1 }); r.Equal() {
		t.Error("the rows that the writer has kept are not reported")
	}
}

// The standby failed back to a third site a month ago, and has just resynced from that site again.
func TestOldFailbackExcusesNoDamage(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	writer, standby, damage := damageable(t)
	want := writer.digest()
	standby.readOnly()
	third := newSite(t, 3, 1)
	third.closed()
	seedAll(t, standby, third, nil)
	failover := time.Now().AddDate(0, -1, 0).Unix()
	for range 2 {
		seedAll(t, third, standby, func(o *seed.Options) { o.Existing, o.Yield = seed.Merge, failover })
	}
	damage(standby)
	if got := seedAll(t, standby, writer, nil); writer.digest() != want {
		t.Error(got)
	}
}

// A copy has removed a rolled-back row, and resyncs from an active site that is about to remove it too.
func TestRefillLeavesOutRolledBackRows(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	returned, active, _ := damageable(t)
	follower := newSite(t, 3, 1)
	follower.readOnly()
	options := func(o *seed.Options) { o.Existing, o.OneWay = seed.Merge, true }
	seedAll(t, active, follower, options)
	returned.readOnly()
	returned.force(rowKey(0), nil)
	seedAll(t, returned, follower, options)
	seedAll(t, returned, follower, options) // an initial sync that merges removes nothing
	active.rewriteSeed(func(s *stream.Seeding) { s.Done = false })
	if got := seedAll(t, active, follower, options); follower.digest() != returned.digest() {
		t.Errorf("the row is back after %s", got)
	}
	active.rewriteSeed(func(s *stream.Seeding) { s.Begun = hlc.Of(time.Now().AddDate(0, -1, 0)) })
	if got := seedAll(t, active, follower, options); follower.digest() != active.digest() {
		t.Errorf("beside an abandoned resync: not refilled by %s", got)
	}
}

// The direction from the standby stands still, and for a while the other one too.
func TestVerifyOfAStalledLink(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	writer, standby, _ := damageable(t)
	standby.readOnly()
	writer.put(rowKey(9), "later")
	writer.closed()
	seedAll(t, writer, standby, nil)
	standby.force(rowKey(9), nil)
	writer.put(rowKey(10), "never shipped")
	r := compare(t, writer, standby, func(o *verify.Options) { o.Repair, o.Settle, o.Patience = standby.client, 1, 1 })
	if r.Repaired != 1 || !r.Stalled {
		t.Errorf("%+v", r)
	}
	defer link(t, writer, standby)()
	if r := compare(t, writer, standby, func(o *verify.Options) { o.Settle = patience }); r.Stalled || !r.Equal() {
		t.Errorf("while it runs: %+v", r)
	}
}

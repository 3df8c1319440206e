package collect

import (
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
)

func of(cluster uint8, partition int32) stream.PartitionOf {
	return stream.PartitionOf{Cluster: cluster, Table: 7, Partition: partition}
}

// Partition 1 of 2 here; cluster 2 has four partitions, of which 1 and 3 have rows for it. Both directions are linked.
func TestBound(t *testing.T) {
	here := func(closed1, closed3 hlc.Timestamp) *Partition {
		return &Partition{
			Index: 1, Partitions: 2, Sources: []Source{{Cluster: 2, Table: 7, Partitions: 4}},
			Stored: []stream.Stored{{Source: of(2, 1), Closed: closed1}, {Source: of(2, 3), Closed: closed3}},
		}
	}
	there := func(ours1, ours3, own hlc.Timestamp) Target {
		target := make(Target, 4)
		for i := range target {
			target[i] = export.Header{Cluster: 2, Table: 7, Partition: int32(i), Partitions: 4, Closed: own}
		}
		for i, closed := range map[int]hlc.Timestamp{1: ours1, 3: ours3} {
			target[i].Inbound = []export.Inbound{{Source: of(1, 1), Partitions: 2, Closed: closed}}
		}
		return target
	}
	seeding := here(50, 60)
	seeding.Seeds = []stream.Seeding{{Source: of(2, 1)}}
	replaced, removed := here(50, 60), here(50, 60)
	replaced.Seeds = []stream.Seeding{{Source: stream.PartitionOf{Cluster: 2, Table: 6, Partition: 1}}}
	removed.Seeds = []stream.Seeding{{Source: of(3, 1)}}
	away := func(d time.Duration) *Partition {
		p := here(50, 60)
		p.Stored, p.Now = append(p.Stored, stream.Stored{Source: of(3, 1), Closed: 20}), hlc.Timestamp(20).Time().Add(d)
		return p
	}
	alone := &Partition{Index: 0, Partitions: 1}
	for name, c := range map[string]struct {
		p       *Partition
		targets []Target
		origin  uint8
		want    hlc.Timestamp
	}{
		"what comes in decides":                 {here(50, 60), []Target{there(80, 90, 100)}, 1, 50},
		"what the target has decides":           {here(50, 60), []Target{there(40, 90, 100)}, 1, 40},
		"a row of the target's own":             {here(50, 60), []Target{there(40, 90, 100)}, 2, 50},
		"the slowest of several":                {here(50, 60), []Target{there(80, 80, 80), there(30, 80, 80)}, 1, 30},
		"a partition that never came":           {here(0, 60), []Target{there(80, 90, 100)}, 1, 0},
		"a target of which nothing is known":    {here(50, 60), []Target{nil}, 1, 0},
		"an origin that the target never heard": {here(50, 60), []Target{there(80, 90, 100)}, 3, 0},
		"a seed under way":                      {seeding, []Target{there(80, 90, 100)}, 1, 0},
		"a seed of a table that was made anew":  {replaced, []Target{there(80, 90, 100)}, 1, 50},
		"a seed whose link was removed":         {removed, []Target{there(80, 90, 100)}, 1, 0},
		"a source that may come back":           {away(absence - time.Second), []Target{there(80, 90, 100)}, 1, 20},
		"a source that has stayed away":         {away(absence), []Target{there(80, 90, 100)}, 1, 50},
		"a link that was removed":               {alone, nil, 1, hlc.MaxTimestamp},
	} {
		if got := Bound(c.p, c.targets, c.origin); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}

// Cluster 1 has lost a history that was ahead of its new one. Cluster 3 has not noticed, so its vector
// names a time of the lost history. In a hole, only the tombstone keeps a resync from restoring a row.
func TestVectorOfALostHistoryReleasesNoTombstones(t *testing.T) {
	hole := stream.Seeding{Source: of(3, 0), Done: true}
	hole.Abandoned = stream.Histories{{Cluster: 1, Partitions: 1, Holes: stream.Holes{{Before: 150}}}}
	noticed := stream.Seeding{Source: of(1, 0), Done: true, Lineage: stream.Lineage{LostAt: 90}}
	for name, c := range map[string]struct {
		seed         stream.Seeding
		origin       uint8
		later        time.Duration
		closed, want hlc.Timestamp
	}{
		"at the origin":         {seed: hole, origin: 1, closed: 100},
		"for any time":          {seed: hole, origin: 1, closed: 100, later: 2 * absence},
		"beyond the hole":       {seed: hole, origin: 1, closed: 150, want: 150},
		"of another origin":     {seed: hole, origin: 2, closed: 100, want: 100},
		"at a third cluster":    {seed: noticed, origin: 1, closed: 100},
		"there, a week later":   {seed: noticed, origin: 1, closed: 100, want: 100, later: absence},
		"there, another origin": {seed: noticed, origin: 2, closed: 100, want: 100},
	} {
		p := &Partition{Partitions: 1, Seeds: []stream.Seeding{c.seed}, Now: noticed.LostAt.Time().Add(c.later)}
		target := Target{{Cluster: 3, Partitions: 1, Inbound: []export.Inbound{{Source: of(c.origin, 0), Partitions: 1, Closed: c.closed}}}}
		if got := target.Has(p, c.origin); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}

// Cluster 3 is a copy of a writer, 1, and of its standby, 2.
func TestCopyKeepsTombstonesThatASourceLacks(t *testing.T) {
	now := time.Unix(2e9, 0)
	recent, old := hlc.Of(now.Add(-time.Minute)), hlc.Of(now.Add(-8*24*time.Hour))
	p := &Partition{Partitions: 1, Now: now, Sources: []Source{{Cluster: 1}, {Cluster: 2}}}
	standby := func(closed hlc.Timestamp) Target {
		from := stream.PartitionOf{Cluster: 1, Table: 1}
		return Target{{
			Cluster: 2, Partitions: 1, Inbound: []export.Inbound{{Source: from, Closed: closed, Partitions: 1}},
			Seeds: []stream.Seeding{{Source: from, Partitions: 1, Done: true}},
		}}
	}
	for name, c := range map[string]struct {
		source Target
		want   hlc.Timestamp
	}{
		"a standby that lags":          {standby(recent), recent},
		"one that has not answered":    {nil, 0},
		"one whose link is long gone":  {standby(old), hlc.MaxTimestamp},
		"the other source of a fan-in": {Target{{Cluster: 2, Partitions: 1}}, hlc.MaxTimestamp},
	} {
		if got := Relayed(p, []Target{{{Cluster: 1, Partitions: 1}}, c.source}, 1); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}

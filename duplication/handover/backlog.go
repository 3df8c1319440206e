package handover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// Measurer is implemented by Nodes that can compare a link's topic with its target; a
// *direct.Cluster is one. Without it a failover has only the reports of the appliers.
type Measurer interface {
	Backlog(ctx context.Context, q export.BacklogQuery) (*export.Backlog, error)
}

// KafkaBacklog is what Kafka has of a source that the target has not applied, up to the end offsets
// that were read when the failover began.
type KafkaBacklog struct {
	// Unknown says why it could not be measured. The counts are then lower bounds.
	Unknown string `json:"unknown,omitempty"`
	// Entries of the source's logs, the row writes and deletes in them, and bulk loads.
	Entries int64 `json:"entries"`
	Rows    int64 `json:"rows"`
	Loads   int64 `json:"loads,omitempty"`
	// Uncounted is the number of further Kafka records, whose rows were not counted.
	Uncounted  int64            `json:"uncounted_offsets,omitempty"`
	Partitions []export.Backlog `json:"partitions,omitempty"`
	// SavedBy is the job that saves these writes, and later ones, for link undelete; "" = there is none.
	SavedBy string `json:"saved_by,omitempty"`
}

// Empty reports whether the target is known to have every row that Kafka has.
func (k *KafkaBacklog) Empty() bool {
	return k.Unknown == "" && !slices.ContainsFunc(k.Partitions, func(b export.Backlog) bool { return !b.Empty() })
}

// add adds the backlog of one partition to the totals.
func (k *KafkaBacklog) add(b *export.Backlog) {
	k.Unknown = cmp.Or(k.Unknown, b.Unknown)
	k.Entries += b.Entries
	k.Rows += b.Rows
	k.Loads += b.Loads
	k.Uncounted += b.Uncounted
	k.Partitions = append(k.Partitions, *b)
}

// Forked reports whether the source has published another history than the one that was counted.
func (k *KafkaBacklog) Forked() bool {
	return slices.ContainsFunc(k.Partitions, func(b export.Backlog) bool { return b.Forked })
}

// newest is the highest timestamp of the source that was seen in Kafka.
func (k *KafkaBacklog) newest() (ts hlc.Timestamp) {
	for i := range k.Partitions {
		ts = max(ts, k.Partitions[i].Newest)
	}
	return ts
}

// mayHaveUnreachedPoint reports whether Kafka may have a consistent point, a valid cut of all source partitions, that
// the target has not reached. advancingTo is the time of the point that the target is applying, or zero. That point
// needs its own test, because partitions that have reached it no longer list its cut.
func (k *KafkaBacklog) mayHaveUnreachedPoint(advancingTo time.Time) bool {
	// If a partition's list of cuts is incomplete, its last listed cut or a later one may still be a point.
	mayHidePoint := func(b export.Backlog) bool { return !listsAllCuts(&b) && !k.endsBefore(lastCut(&b)) }
	return k.hasCutUpTo(advancingTo) || metaapi.NextPoint(0, k.cuts()) != nil || slices.ContainsFunc(k.Partitions, mayHidePoint)
}

// hasCutUpTo reports whether any partition's backlog has a cut at or before a time of the source.
func (k *KafkaBacklog) hasCutUpTo(to time.Time) bool {
	return slices.ContainsFunc(k.Partitions, func(b export.Backlog) bool { return len(b.Cuts) > 0 && !b.Cuts[0].At.Time().After(to) })
}

// listsCut reports whether any partition's backlog has the cut with an id.
func (k *KafkaBacklog) listsCut(id string) bool {
	return slices.ContainsFunc(slices.Concat(k.cuts()...), func(c metaapi.LinkCut) bool { return c.ID == id })
}

// cuts returns the listed cuts by partition.
func (k *KafkaBacklog) cuts() (cuts [][]metaapi.LinkCut) {
	for _, b := range k.Partitions {
		for len(cuts) <= int(b.Partition) {
			cuts = append(cuts, nil)
		}
		for _, c := range b.Cuts {
			cuts[b.Partition] = append(cuts[b.Partition], linkCut(c))
		}
	}
	return cuts
}

// endsBefore reports whether neither cut c nor a later one can be reached: a partition that those cuts need has listed
// all its cuts, and all are earlier than c.
func (k *KafkaBacklog) endsBefore(c metaapi.LinkCut) bool {
	// The cuts need the partitions below this index. A cut that precedes a split needs no child of that split.
	needed := int32(math.MaxInt32)
	for _, b := range k.Partitions {
		if len(b.Splits) > 0 {
			countBeforeSplit := b.Splits[0] / 2
			needed = min(needed, max(countBeforeSplit, c.Partitions))
		}
	}
	return slices.ContainsFunc(k.Partitions, func(b export.Backlog) bool {
		return b.Partition < needed && listsAllCuts(&b) && (len(b.Cuts) == 0 || lastCut(&b).Precedes(c))
	})
}

// listsAllCuts reports whether no cut is missing from a partition's list: the measurement has read the whole backlog,
// and has not reached its limit of enoughCuts.
func listsAllCuts(b *export.Backlog) bool { return b.Uncounted == 0 && len(b.Cuts) < enoughCuts }

// lastCut returns the last cut that b lists, or zero.
func lastCut(b *export.Backlog) metaapi.LinkCut {
	if len(b.Cuts) == 0 {
		return metaapi.LinkCut{}
	}
	return linkCut(b.Cuts[len(b.Cuts)-1])
}

func linkCut(c export.BacklogCut) metaapi.LinkCut {
	return metaapi.LinkCut{ID: c.ID, Micros: uint64(c.At), Counts: c.Valid, Partitions: c.Partitions}
}

// measureLimits bounds a measurement of all partitions.
type measureLimits struct {
	countBytes int64         // of records whose rows are counted, in all partitions together
	countFor   time.Duration // after this time, the remaining partitions are only probed for a backlog
	timeout    time.Duration // of one partition, which a Kafka quota may hold up
}

var (
	// probeLimits finds out which partitions have a backlog, and reads as little as that takes.
	probeLimits = measureLimits{timeout: time.Minute}
	// reportLimits is for a report. A larger backlog is stated as a lower bound and a number of offsets.
	reportLimits = measureLimits{countBytes: 1 << 30, countFor: 10 * time.Second, timeout: 30 * time.Second}
	// hurriedLimits is reportLimits for an operator who does not want to wait.
	hurriedLimits = measureLimits{countBytes: 256 << 20, countFor: 2 * time.Second, timeout: 4 * time.Second}
)

// measuresAtOnce bounds the partitions that are measured at the same time.
const measuresAtOnce = 16

// appliedPositions are the positions of a target: by source partition, and then by target partition.
type appliedPositions map[int32]map[int32]stream.Position

// appliedPositions returns how far each partition of the target has applied the streams of source table t.
func (t *Table) appliedPositions(target []export.Header) appliedPositions {
	all := appliedPositions{}
	for holder := range target {
		for _, source := range t.partitionsFeeding(&target[holder], int32(holder), int32(len(target))) {
			if all[source] == nil {
				all[source] = map[int32]stream.Position{}
			}
			all[source][int32(holder)] = target[holder].Received(t.partition(source)).Position
		}
	}
	return all
}

// anyEndedByFailover reports whether a failover has ended a stream, and no resync has followed.
func (all appliedPositions) anyEndedByFailover() bool {
	for _, positions := range all {
		if slices.ContainsFunc(slices.Collect(maps.Values(positions)), stream.Position.Ended) {
			return true
		}
	}
	return false
}

// measure compares Kafka with the target's positions. It keeps the first end offset that it reads
// of each partition, so that a source which still publishes cannot prolong a failover. It returns
// errors.ErrUnsupported if the target's nodes cannot measure.
func (f *failover) measure(ctx context.Context, heads []export.Header, limits measureLimits) (*KafkaBacklog, error) {
	nodes, ok := f.target.nodes.(Measurer)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	if f.endOffsets == nil {
		f.endOffsets = map[int32]int64{}
	}
	all := &KafkaBacklog{}
	applied := f.lostTable.appliedPositions(heads)
	began := f.now()
	limits.countBytes /= int64(len(applied))
	for todo := slices.Sorted(maps.Keys(applied)); len(todo) > 0 && all.Unknown == ""; {
		n := min(len(todo), measuresAtOnce)
		if f.since(began) >= limits.countFor {
			limits.countBytes = 0
		}
		found, err := f.measureSome(ctx, nodes, todo[:n], heads, applied, limits)
		if err != nil {
			return nil, err
		}
		todo = todo[n:]
		for _, b := range found {
			all.add(b)
			if b.Unknown == "" {
				f.endOffsets[b.Partition] = b.End
			}
			// The backlog of a split's child counts too. The target has no position for the child yet, so it counts
			// from its start.
			for _, countAfterSplit := range b.Splits {
				if child := b.Partition + countAfterSplit/2; applied[child] == nil {
					applied[child] = map[int32]stream.Position{child % int32(len(heads)): stream.ChildStart(b.Last.Generation)}
					todo = append(todo, child)
				}
			}
		}
	}
	slices.SortFunc(all.Partitions, func(a, b export.Backlog) int { return cmp.Compare(a.Partition, b.Partition) })
	return all, nil
}

// measureSome asks the target's nodes for the backlogs of some source partitions: concurrently, unless the clock is
// simulated.
func (f *failover) measureSome(
	ctx context.Context, nodes Measurer, partitions []int32, heads []export.Header, applied appliedPositions, limits measureLimits,
) ([]*export.Backlog, error) {
	found, table := make([]*export.Backlog, len(partitions)), f.target.Table
	var g errgroup.Group
	var err error
	for i, p := range partitions {
		query := export.BacklogQuery{
			Partition: export.Partition{Table: table.ID, Partition: p % table.Partitions}, Link: f.Link, Source: f.lostTable.partition(p),
			Held: applied[p], Targets: int32(len(heads)), CountBytes: limits.countBytes, Cuts: f.target.isConsistent(), WithinMS: limits.timeout.Milliseconds(),
		}
		addHistory(&query, heads)
		if end, ok := f.endOffsets[p]; ok {
			query.End = &end
		}
		ask := func() (err error) {
			found[i], err = nodes.Backlog(ctx, query)
			return err
		}
		if !f.isSimulated() {
			g.Go(ask)
		} else if err == nil {
			err = ask()
		}
	}
	err = cmp.Or(err, g.Wait())
	if refused, ok := errors.AsType[*export.RefusedError](err); ok && refused.Status == http.StatusNotFound { // an older release
		return nil, errors.ErrUnsupported
	}
	return found, err
}

// addHistory adds to a query the source's timelines and closed timestamp that the target's partitions have applied, by
// which the measurement detects a rollback of the source. The timestamp is left out while a bulk load or a sync holds
// it back.
func addHistory(query *export.BacklogQuery, heads []export.Header) {
	heldBack := false
	for _, holder := range slices.Sorted(maps.Keys(query.Held)) {
		received, syncRecord := heads[holder].Received(query.Source), heads[holder].SeedOf(query.Source)
		// A trail has the timelines of the applied entries.
		if received.Position.Index != 0 && !slices.Contains(query.Trails, received.Trail) {
			query.Trails = append(query.Trails, received.Trail)
		}
		query.Closed = max(query.Closed, received.Closed)
		heldBack = heldBack || received.Loading || syncRecord != nil && !syncRecord.Done
	}
	if heldBack {
		query.Closed = 0
	}
}

// String states the amount for people.
func (k *KafkaBacklog) String() string {
	if k.Unknown != "" {
		return "an unknown number of row writes"
	}
	text := fmt.Sprintf("%s (log entries: %d)", units.Plural(k.Rows, "row write"), k.Entries)
	if k.Loads > 0 {
		text += ", and the rows of " + units.Plural(k.Loads, "bulk load record")
	}
	if k.Uncounted > 0 {
		text = fmt.Sprintf("at least %s, and %s", text, units.Plural(k.Uncounted, "uncounted record"))
	}
	return text
}

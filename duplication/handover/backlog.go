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

// hasPoint reports whether Kafka may have a consistent point that the target has not reached. step is the time of the
// point that the target is advancing to, if any: some partitions may be there already.
func (k *KafkaBacklog) hasPoint(step time.Time) bool {
	// A point that the lists do not show is the last listed cut of an incomplete one, or follows it.
	return k.hasStep(step) || metaapi.NextPoint(0, k.cuts()) != nil || slices.ContainsFunc(k.Partitions, func(b export.Backlog) bool {
		return !listsAllCuts(&b) && !k.endsBefore(lastCut(&b))
	})
}

// hasStep reports whether any partition's backlog has a cut at or before a time of the source.
func (k *KafkaBacklog) hasStep(to time.Time) bool {
	return slices.ContainsFunc(k.Partitions, func(b export.Backlog) bool { return len(b.Cuts) > 0 && !b.Cuts[0].At.Time().After(to) })
}

// lists reports whether any partition's backlog has the cut with an id.
func (k *KafkaBacklog) lists(id string) bool {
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

// endsBefore reports whether neither cut c nor a later one can be reached, because the complete list of a partition
// that they need ends before c.
func (k *KafkaBacklog) endsBefore(c metaapi.LinkCut) bool {
	needed := int32(math.MaxInt32) // a cut before a split needs no child of that split
	for _, b := range k.Partitions {
		if len(b.Splits) > 0 {
			needed = min(needed, max(b.Splits[0]/2, c.Partitions))
		}
	}
	return slices.ContainsFunc(k.Partitions, func(b export.Backlog) bool {
		return b.Partition < needed && listsAllCuts(&b) && (len(b.Cuts) == 0 || lastCut(&b).Precedes(c))
	})
}

// listsAllCuts reports whether the measurement of a partition has read its whole backlog, so that no cut is missing
// from its list.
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
	bytes  int64         // to count rows in
	count  time.Duration // after which no further partition is counted
	within time.Duration // of one partition, which a Kafka quota may hold up
}

var (
	// probing finds out which partitions have a backlog, and reads as little as that takes.
	probing = measureLimits{within: time.Minute}
	// counting is for a report. A larger backlog is stated as a lower bound and a number of offsets.
	counting = measureLimits{bytes: 1 << 30, count: 10 * time.Second, within: 30 * time.Second}
	// hurried is counting for an operator who does not want to wait.
	hurried = measureLimits{bytes: 256 << 20, count: 2 * time.Second, within: 4 * time.Second}
)

// measuresAtOnce bounds the partitions that are measured at the same time.
const measuresAtOnce = 16

// appliedPositions are the positions of a target: by source partition, and then by target partition.
type appliedPositions map[int32]map[int32]stream.Position

func (t *Table) appliedPositions(target []export.Header) appliedPositions {
	all := appliedPositions{}
	for q := range target {
		for _, p := range t.covering(&target[q], int32(q), int32(len(target))) {
			if all[p] == nil {
				all[p] = map[int32]stream.Position{}
			}
			all[p][int32(q)] = target[q].Received(t.partition(p)).Position
		}
	}
	return all
}

// ended reports whether a failover has ended a stream, and no resync has followed.
func (h appliedPositions) ended() bool {
	for _, positions := range h {
		if slices.ContainsFunc(slices.Collect(maps.Values(positions)), stream.Position.Ended) {
			return true
		}
	}
	return false
}

// measure compares Kafka with the target's positions. It keeps the first end offset that it reads
// of each partition, so that a source which still publishes cannot prolong a failover. It returns
// errors.ErrUnsupported if the target's nodes cannot measure.
func (f *failover) measure(ctx context.Context, heads []export.Header, e measureLimits) (*KafkaBacklog, error) {
	nodes, ok := f.target.nodes.(Measurer)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	if f.endOffsets == nil {
		f.endOffsets = map[int32]int64{}
	}
	all := &KafkaBacklog{}
	held := f.lostTable.appliedPositions(heads)
	began := f.now()
	e.bytes /= int64(len(held))
	for todo := slices.Sorted(maps.Keys(held)); len(todo) > 0 && all.Unknown == ""; {
		n := min(len(todo), measuresAtOnce)
		if f.since(began) >= e.count {
			e.bytes = 0
		}
		found, err := f.measureSome(ctx, nodes, todo[:n], heads, held, e)
		if err != nil {
			return nil, err
		}
		todo = todo[n:]
		for _, b := range found {
			all.add(b)
			if b.Unknown == "" {
				f.endOffsets[b.Partition] = b.End
			}
			for _, count := range b.Splits {
				if child := b.Partition + count/2; held[child] == nil {
					held[child] = map[int32]stream.Position{child % int32(len(heads)): stream.ChildStart(b.Last.Generation)}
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
	ctx context.Context, nodes Measurer, partitions []int32, heads []export.Header, held appliedPositions, e measureLimits,
) ([]*export.Backlog, error) {
	found, table := make([]*export.Backlog, len(partitions)), f.target.Table
	var g errgroup.Group
	var err error
	for i, p := range partitions {
		q := export.BacklogQuery{
			Partition: export.Partition{Table: table.ID, Partition: p % table.Partitions}, Link: f.Link, Source: f.lostTable.partition(p),
			Held: held[p], Targets: int32(len(heads)), CountBytes: e.bytes, Cuts: f.target.Link.Point != nil, WithinMS: e.within.Milliseconds(),
		}
		addHistory(&q, heads)
		if end, ok := f.endOffsets[p]; ok {
			q.End = &end
		}
		ask := func() (err error) {
			found[i], err = nodes.Backlog(ctx, q)
			return err
		}
		if f.Clock == nil {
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
func addHistory(q *export.BacklogQuery, heads []export.Header) {
	heldBack := false
	for _, holder := range slices.Sorted(maps.Keys(q.Held)) {
		in, seed := heads[holder].Received(q.Source), heads[holder].SeedOf(q.Source)
		if in.Position.Index != 0 && !slices.Contains(q.Trails, in.Trail) {
			q.Trails = append(q.Trails, in.Trail)
		}
		q.Closed, heldBack = max(q.Closed, in.Closed), heldBack || in.Loading || seed != nil && !seed.Done
	}
	if heldBack {
		q.Closed = 0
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

package replica

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// ErrClockSkew: a received mutation is further ahead of this node's clock than HostOptions.MaxSkew. Nothing was done; it can be received once
// the clocks agree.
var ErrClockSkew = errors.New("a received mutation is ahead of this node's clock")

// ErrNotLinked: the table does not keep tombstones (yet), so what it receives could not be compared with what was deleted. Nothing was done.
var ErrNotLinked = errors.New("the table is not linked")

// ErrUnseeded: rows of the source are missing here that its stream does not bring any more, see stream.Stored.Lacks. Nothing was done.
var ErrUnseeded = errors.New("rows are missing that only a resync can supply")

// ErrGivenUp: a seed was asked for before its source was given up, see Received.Seed. Nothing was done.
var ErrGivenUp = errors.New("the source was fenced off after this resync was requested")

// ErrOvertaken: a newer state of the seed is stored. Nothing was done.
var ErrOvertaken = errors.New("a newer state of the resync is stored")

// Received is the part of a record of another cluster that belongs to this partition.
type Received struct {
	Source stream.PartitionOf
	// From and To are the advance of the position that is stored for Source (S2). A zero To moves no position and judges nothing: rows
	// alone, such as a seed brings.
	From, To stream.Position
	// Set stores To whatever is stored, as a seed does at its end.
	Set bool
	// End stores the end of the stream, and ignores From and To: nothing more of its generation is applied, whoever brings it. Only a seed leads on.
	End bool
	// Seed is for an End the number of the newest seed of Source that was asked for, see stream.Seeding. Seeds up to it bring nothing any more: they may be under
	// way, and nodes that have not heard yet that the source was given up begin them. 0 = all seeds lead on.
	Seed int64
	// Split is the source's new partition count if To is a split record, else 0.
	Split int32
	// Partitions is the count of this table that the sender routes by, 0 = the original one. A
	// position moves only if it is the partition's: see ErrMoved and ErrSplitting.
	Partitions int32
	// Closed is the closed timestamp that came along, 0 = none.
	Closed hlc.Timestamp
	// Trail identifies the source's history from From to To, or for Set that of the seed's rows. It is
	// zero if the source has no timelines.
	Trail stream.Trail
	// Batches hold OpPut and OpDelete of rows of this partition, with the timetags of their origin. They are encoded before Receive
	// returns. Of several mutations of one key the one with the largest timetag counts.
	Batches []mutation.Batch
	// Done is called exactly once, on any goroutine, possibly before Receive returns. It must not block and not call the group.
	Done func(ReceivedResult)
}

// ReceivedResult is what became of a Received. Where Err is set the outcome is not known, or nothing was done: Received is to be repeated, with
// the position that Position shows then.
type ReceivedResult struct {
	Outcome stream.Outcome
	// Stored is for Source, after it. Zero: a seed of Source was begun, and leads on alone once it has ended. What other streams have brought meanwhile was left
	// to it (S4).
	Stored  stream.Position
	Lost    int // mutations that were older than what is stored; they are not proposed
	Samples []stream.Conflict
	Err     error
}

// maxSamples bounds ReceivedResult.Samples.
const maxSamples = 8

// maxReceivedBytes bounds the keys and values of a Received: those of the largest write that a node can be configured to take, and of what a seed puts
// beside it.
const maxReceivedBytes = 16 << 20

// Receive applies what came from another cluster, if its position follows the one that is stored (S2): rows and position in one batch. Of each
// row the larger timetag stays. It never blocks for long: queues are bounded and answer ErrBusy. All results but one with an Err are
// linearizable.
func (g *Group) Receive(r *Received) {
	muts, err := g.admitReceived(r)
	if err != nil {
		r.Done(ReceivedResult{Err: err})
		return
	}
	stripes := stripesOf(r.Source, muts)
	if r.Split != 0 { // it also writes the records of the source's child
		stripes = allStripes()
	}
	g.underLatches(stripes, func() (finish func()) { return g.prop.receive(r, muts) })
}

// underLatches evaluates and appends under several latches, given in ascending order. What start returns is run without them; nil means that
// something was appended, or waits for what was.
func (g *Group) underLatches(stripes []int, start func() (finish func())) {
	latches := &g.prop.latches
	for _, i := range stripes {
		latches[i].Lock()
	}
	finish := start()
	for _, i := range stripes {
		latches[i].Unlock()
	}
	if finish != nil {
		finish()
		return
	}
	g.host.wakeRaft(g)
}

// admitReceived checks what can be checked without looking at rows, and returns at most one mutation per key.
func (g *Group) admitReceived(r *Received) ([]mutation.Mutation, error) {
	switch {
	case g.closed.Load():
		return nil, ErrClosed
	case g.host.diskFull.Load():
		return nil, ErrDiskFull
	}
	table := g.meta.Load().table
	table.PartitionCount = g.Owner().Count // the descriptor's changes before the partition splits
	return checkReceived(r, &table, g.id.Partition, g.host.opts.Wall(), g.host.maxSkew())
}

// stripesOf are the latches to take, in the one order in which several are ever taken: those of the rows, as clients' writes take them, and one for
// the source.
func stripesOf(src stream.PartitionOf, muts []mutation.Mutation) []int {
	stripes := []int{stripeOf(ownNameFrom(src))}
	for i := range muts {
		hashKey, _, _ := keys.Split(muts[i].Key) // checked before
		stripes = append(stripes, stripeOf(hashKey))
	}
	slices.Sort(stripes)
	return slices.Compact(stripes)
}

// allStripes are all latches: nothing is being evaluated while they are held.
func allStripes() []int {
	all := make([]int, latchStripes)
	for i := range all {
		all[i] = i
	}
	return all
}

func ownNameFrom(src stream.PartitionOf) []byte { return []byte(ownFrom + src.String()) }

// receive judges and compares over what is stored and proposed, and appends what wins. The caller holds the latches. A nil result means that
// Done will be called later; else the caller runs it, without locks.
func (p *proposer) receive(r *Received, muts []mutation.Mutation) (finish func()) {
	p.mu.Lock()
	epoch, err := p.epoch, p.evaluable()
	p.mu.Unlock()
	fail := func(err error) func() { return func() { r.Done(ReceivedResult{Err: err}) } }
	if err == nil && (r.To != (stream.Position{}) || r.End) {
		err = p.checkCount(r.Partitions)
	}
	if err != nil {
		return fail(err)
	}
	stored, hit, err := p.position(r.Source)
	if err != nil {
		return fail(err)
	}
	meta := p.g.meta.Load()
	result, next, err := meta.links.judge(r, stored, &meta.loads)
	if err != nil {
		return fail(err)
	}
	if !p.g.usesTimelines() { // a node of an earlier release could not read the position
		next.trail = stream.Trail{}
	}
	done := func(res Result) {
		result.Err = res.Err
		r.Done(result)
	}
	if result.Outcome != stream.Apply {
		return p.answerRead(done, nil, epoch, hit)
	}
	largest, err := p.largestTag()
	if err != nil {
		return fail(err)
	}
	winners := muts[:0]
	newest := hlc.Timestamp(0)
	for i := range muts {
		m := &muts[i]
		if meta.links.outdated(r, m, p.g.host.ClusterID()) {
			result.Lost++
			continue
		}
		newest = max(newest, m.Timetag.Timestamp())
		if m.Timetag > largest { // as a rule, where this cluster's clients write nothing
			winners = append(winners, *m)
			continue
		}
		old, found, proposed, err := p.timetag(m.Key)
		if err != nil {
			return fail(err)
		}
		switch {
		case !found || m.Timetag > old:
			winners = append(winners, *m)
			continue
		case m.Timetag < old:
			result.Lost++
			if len(result.Samples) < maxSamples {
				result.Samples = append(result.Samples, stream.Conflict{Key: bytes.Clone(m.Key), Stored: old, Lost: m.Timetag})
			}
		}
		hit = hit || proposed
	}
	if next.to != (stream.Position{}) {
		result.Stored = next.to
		winners = append(winners, positionMutation(r.Source, next))
	}
	if r.Split != 0 {
		records, err := p.followSplit(r, next)
		if err != nil {
			return fail(err)
		}
		winners = append(winners, records...)
	}
	if len(winners) == 0 {
		return p.answerRead(done, nil, epoch, hit)
	}
	// (P1) What this leader stamps from now on is above everything that the partition holds: its clients' writes are not compared.
	p.g.host.clock.Push(newest)
	return p.append(winners, done, &epoch, received)
}

// position is what is stored for a source, or proposed to be. proposed says that it was the latter.
func (p *proposer) position(src stream.PartitionOf) (a advance, proposed bool, err error) {
	p.mu.Lock()
	v, ok := p.overlay[string(keys.Own(string(ownNameFrom(src))))]
	p.mu.Unlock()
	if ok {
		a, err = parseAdvance(v.value.Data)
		return a, true, err
	}
	// As of rows: an entry leaves the overlay only after what it stored can be seen.
	return p.g.meta.Load().links.positions[src], false, nil
}

// largestTag is at or above the timetag of everything that is stored or proposed, under whichever key. The caller holds latches, and has found that
// it may evaluate: everything that others have proposed is applied.
func (p *proposer) largestTag() (hlc.Timetag, error) {
	p.mu.Lock()
	tagged := p.tagged
	p.mu.Unlock()
	return withEngine(p.g, func(e *engine.Engine) (hlc.Timetag, error) { return max(tagged, e.Applied().MaxTimetag), nil })
}

// timetag is that of the row, tombstone or expired row under a key, stored or proposed.
func (p *proposer) timetag(key []byte) (t hlc.Timetag, found, proposed bool, err error) {
	p.mu.Lock()
	v, ok := p.overlay[string(key)]
	p.mu.Unlock()
	if ok {
		return v.value.Timetag, !v.removed(), true, nil
	}
	p.g.engMu.RLock()
	defer p.g.engMu.RUnlock()
	if p.g.eng == nil {
		return 0, false, false, ErrClosed
	}
	t, found, err = p.g.eng.Timetag(key)
	return t, found, false, err
}

// Position is what is stored for a source partition: up to where it was received, and its closed timestamp; false if nothing was.
// It is read from what this replica has applied.
func (g *Group) Position(src stream.PartitionOf) (at stream.Position, closed hlc.Timestamp, ok bool) {
	a, ok := g.meta.Load().links.positions[src]
	return a.to, a.closed, ok
}

// Positions are all that is stored for source partitions, ordered by cluster, table and partition.
func (g *Group) Positions() []stream.Stored {
	m := g.meta.Load()
	return m.links.stored(&m.loads)
}

func comparePartitions(s, t stream.PartitionOf) int {
	return cmp.Or(cmp.Compare(s.Cluster, t.Cluster), cmp.Compare(s.Table, t.Table), cmp.Compare(s.Partition, t.Partition))
}

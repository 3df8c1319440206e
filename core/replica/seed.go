package replica

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/engine/digest"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// Metadata keys for seeds, which comments call resyncs and which include initial syncs. They are
// part of the on-disk format.
const (
	ownSeed   = "seed/"  // + stream.PartitionOf: JSON of a stream.Seeding
	ownClosed = "closed" // u64 BE: the log's newest closed timestamp; one more byte if a load held it back
)

// SeedMutation returns the mutation that stores the state of a resync, for Write.Mutations.
func SeedMutation(s *stream.Seeding) mutation.Mutation {
	return mutation.Mutation{Op: mutation.OpOwnPut, Key: keys.Own(ownSeed + s.Source.String()), Value: mustJSON(s)}
}

// StoreSeed proposes the state of a resync. Received rows are checked against the applied state,
// under latches that StoreSeed also takes. So once the same state has been stored twice, all rows
// that were checked against an earlier state are applied.
//
// done gets ErrGivenUp if the source was fenced off, and ErrOvertaken if a newer state is stored.
// It is called exactly once, and must neither block nor call the group.
func (g *Group) StoreSeed(s *stream.Seeding, done func(error)) {
	w := &Write{Mutations: []mutation.Mutation{SeedMutation(s)}, Done: func(r Result) { done(r.Err) }}
	if s.Done && s.Lost {
		w.Mutations = append(w.Mutations, mutation.Mutation{
			Op: mutation.OpOwnPut, Key: keys.Own(stream.OwnResync), Value: []byte(s.Source.String()),
		})
	}
	if err := g.admit(w); err != nil {
		done(err)
		return
	}
	g.underLatches(allStripes(), func() (finish func()) { return g.prop.storeSeed(s, w) })
}

// storeSeed appends the state of a resync, unless a newer one exists or the source was fenced off
// since the resync was requested. The caller holds the latches.
func (p *proposer) storeSeed(s *stream.Seeding, w *Write) (finish func()) {
	p.mu.Lock()
	epoch, err := p.epoch, p.evaluable()
	p.mu.Unlock()
	if err == nil {
		var stored advance
		if stored, _, err = p.position(s.Source); err == nil && stored.refuses(s.Number) {
			err = ErrGivenUp
		}
	}
	if err == nil {
		var newest stream.Seeding
		if newest, err = p.seed(s.Source); err == nil && newest.Version > s.Version {
			err = ErrOvertaken
		}
	}
	if err != nil {
		return func() { w.Done(Result{Err: err}) }
	}
	return p.append(w.Mutations, w.Done, &epoch, own)
}

func parseSeed(name string, raw []byte) (stream.Seeding, error) {
	var s stream.Seeding
	if err := json.Unmarshal(raw, &s); err != nil {
		return s, fmt.Errorf("resync record %q: %w", name, err)
	}
	if s.Source.String() != name {
		return s, fmt.Errorf("resync record %q belongs to source %s", name, s.Source)
	}
	return s, nil
}

func (a *applier) setSeed(name string, raw []byte) error {
	s, err := parseSeed(name, raw)
	if err != nil {
		return err
	}
	if a.edit().links.putSeed(s) {
		a.batch.PutOwn(ownSeed+name, raw)
	}
	return nil
}

// setClosed stores an entry's closed timestamp, which resyncs of other clusters rely on.
func (a *applier) setClosed(e *mutation.Entry) {
	if e.Closed == 0 {
		return
	}
	raw := binary.BigEndian.AppendUint64(nil, uint64(e.Closed))
	if len(e.Batches) > 0 && e.Closed < e.Batches[0].TS { // see closes
		raw = append(raw, 1)
	}
	a.batch.PutOwn(ownClosed, raw)
}

// Contents is the state of a partition's incoming and outgoing streams in an engine snapshot.
type Contents struct {
	Applied engine.Applied
	Table   metaapi.Table // its descriptor
	Owner   keys.Owner    // Count and Original are set also if the partition has never split
	Closed  hlc.Timestamp // newest closed timestamp of the partition's log, 0 = none
	Loading bool          // a load has kept Closed below the newest client writes
	Follows bool          // a load by reference has begun, and not ended
	Streams []stream.State
	Inbound []stream.Stored
	Seeds   []stream.Seeding
	Holes   stream.Holes // of the partition's log
	SweptTo uint32       // see SweptTo
	Trail   stream.Trail // of the partition's log

	Salvaged hlc.Timestamp // see export.Header
	Fillable bool          // likewise
}

// ContentsOf reads the metadata keys of a snapshot.
func ContentsOf(snap *engine.Snapshot) (c Contents, err error) {
	if c.Applied, err = snap.Applied(); err != nil {
		return c, err
	}
	raw, found, err := snap.Own(ownClosed)
	if err != nil {
		return c, err
	}
	if found && len(raw) >= 8 {
		c.Closed, c.Loading = hlc.Timestamp(binary.BigEndian.Uint64(raw)), len(raw) > 8
	}
	if raw, found, err = snap.Own(ownSweptTo); err != nil {
		return c, err
	}
	if found && len(raw) == 4 {
		c.SweptTo = binary.BigEndian.Uint32(raw)
	}
	p, err := readMetadata(snap)
	if err != nil {
		return c, err
	}
	c.Table = p.table
	c.Streams = p.streams
	c.Inbound = p.links.stored(&p.loads)
	c.Holes = p.links.history.Holes
	c.Trail, c.Salvaged = p.links.history.trail(c.Applied.Index), p.links.history.Salvaged
	var split bool
	if c.Owner, split = snap.Owner(); !split {
		c.Owner = keys.Owner{Count: p.table.OriginalCount(), Original: p.table.OriginalCount()}
	}
	if l, active := p.loads.active(); active {
		c.Follows = l.ByReference
	}
	c.Seeds = slices.SortedFunc(maps.Values(p.links.seeds), func(s, t stream.Seeding) int { return comparePartitions(s.Source, t.Source) })
	if p.toFill().Open() {
		c.Fillable, err = neverWritten(c.Applied, snap.NewIter)
	}
	return c, err
}

// Seeds returns the applied state of the partition's finished and running resyncs, in no order.
func (g *Group) Seeds() []stream.Seeding {
	return slices.Collect(maps.Values(g.meta.Load().links.seeds))
}

// Repair is a compare-and-swap of one row.
type Repair struct {
	Key []byte
	// Was is the expected digest of the stored row (docs/formats/digest.md); nil expects no row. If
	// IfTag is set, only the timetag is compared.
	Was   *digest.Sum
	IfTag *hlc.Timetag
	// Put is the value to store, even if its timetag is older than the stored one. A delete's timetag
	// stores a tombstone. nil removes the row without a tombstone, and links do not replicate that.
	Put *mutation.Value
	// Seed, if set, fails all repairs of the call once that resync may no longer change rows.
	Seed stream.SeedID
}

// RepairResult is the outcome of Group.Repair. Changed counts the rows that were skipped because
// they did not match the expectation.
type RepairResult struct {
	Done, Changed int
	Err           error
}

// Repair makes rows equal to those of another cluster, including their timetags. done is called
// exactly once, possibly before Repair returns; it must neither block nor call the group.
func (g *Group) Repair(rows []Repair, done func(RepairResult)) {
	muts, err := g.admitReceived(repairAsReceived(rows))
	if err != nil {
		done(RepairResult{Err: err})
		return
	}
	g.underLatches(stripesOf(stream.PartitionOf{}, muts), func() (finish func()) { return g.prop.repair(rows, done) })
}

// repairAsReceived wraps repairs so that admitReceived can validate them.
func repairAsReceived(rows []Repair) *Received {
	b := mutation.Batch{}
	for i := range rows {
		m := mutation.Mutation{Op: mutation.OpPut, Key: rows[i].Key}
		if rows[i].Put != nil {
			m = repairPut(&rows[i])
		}
		b.Mutations = append(b.Mutations, m)
	}
	return &Received{Batches: []mutation.Batch{b}}
}

func repairPut(r *Repair) mutation.Mutation {
	if r.Put.Timetag.Deleted() {
		return mutation.Mutation{Op: mutation.OpDelete, Key: r.Key, Timetag: r.Put.Timetag}
	}
	return mutation.Mutation{Op: mutation.OpPut, Key: r.Key, ExpireTS: r.Put.ExpireTS, Timetag: r.Put.Timetag, Value: r.Put.Data}
}

// repair compares the rows and appends the changes. The caller holds the latches. If finish is nil,
// done will be called later.
func (p *proposer) repair(rows []Repair, done func(RepairResult)) (finish func()) {
	p.mu.Lock()
	epoch, err := p.epoch, p.evaluable()
	if err == nil && slices.ContainsFunc(rows, func(r Repair) bool { return p.stopped[r.Seed.Source.Cluster] }) {
		err = errLinkStopped
	}
	p.mu.Unlock()
	if err != nil {
		return func() { done(RepairResult{Err: err}) }
	}
	var puts, removals []mutation.Mutation
	result, newest := RepairResult{}, hlc.Timestamp(0)
	for i := range rows {
		r := &rows[i]
		if err := p.g.meta.Load().links.admitRepair(r.Seed); err != nil {
			return func() { done(RepairResult{Err: err}) }
		}
		v, found, err := p.stored(r.Key)
		same := false
		if err == nil {
			same, err = r.Meets(v, found)
		}
		switch {
		case err != nil:
			return func() { done(RepairResult{Err: err}) }
		case !same:
			result.Changed++
			continue
		case r.Put != nil:
			puts = append(puts, repairPut(r))
			newest = max(newest, r.Put.Timetag.Timestamp())
		case found:
			removals = append(removals, mutation.Mutation{Op: mutation.OpSweep, Key: r.Key, Timetag: v.Timetag})
		}
		result.Done++
	}
	return p.appendRepair(puts, removals, newest, epoch, result, done)
}

// Meets reports whether a stored row matches the repair's expectation.
func (r *Repair) Meets(v mutation.Value, found bool) (bool, error) {
	switch {
	case r.IfTag != nil:
		return found && v.Timetag == *r.IfTag, nil
	case r.Was == nil || !found:
		return r.Was == nil && !found, nil
	}
	number, err := digest.NewHasher(digest.Options{}).AddRow(r.Key, v)
	return number == *r.Was, err
}

// stored returns the proposed or stored row of a key, including tombstones and expired rows.
func (p *proposer) stored(key []byte) (mutation.Value, bool, error) {
	p.mu.Lock()
	v, ok := p.overlay[string(key)]
	p.mu.Unlock()
	if ok {
		return v.value, !v.removed(), nil
	}
	return p.g.eng.get(key)
}

// appendRepair appends removals before puts, in entries of their own.
func (p *proposer) appendRepair(puts, removals []mutation.Mutation, newest hlc.Timestamp, epoch uint64, result RepairResult, done func(RepairResult)) (finish func()) {
	finished := func(err error) {
		if err != nil {
			result = RepairResult{Err: err}
		}
		done(result)
	}
	if len(removals) > 0 {
		last := func(error) {} // done waits for the puts that follow instead
		if len(puts) == 0 {
			last = finished
		}
		if err := p.appendRemovals(removals, last, epoch); err != nil {
			return func() { finished(err) }
		}
		if len(puts) == 0 {
			return nil
		}
	}
	if len(puts) == 0 {
		return func() { finished(nil) }
	}
	p.g.host.clock.Push(newest) // (replica.P1)
	return p.append(puts, func(r Result) { finished(r.Err) }, &epoch, received)
}

// appendRemovals appends an entry that removes rows, which links do not replicate. Unlike in an
// ordinary sweep, the rows may be live, so the removals enter the overlay to hide them from
// evaluations. The caller holds the latches of all rows.
func (p *proposer) appendRemovals(rows []mutation.Mutation, done func(error), epoch uint64) error {
	return p.appendAlone(mutation.KindSweep, &epoch, func(r Result) { done(r.Err) }, func(e *pendingEntry) error {
		e.covers = true
		// Removing a key that a split has given away has no effect, but a change feed would publish it.
		rows = slices.DeleteFunc(rows, func(m mutation.Mutation) bool { return p.g.split.moved(m.Key) })
		e.builder.AddStored(&mutation.Batch{TS: p.timestamp(), Mutations: rows}, func(m *mutation.Mutation, key, value []byte) { p.cover(e.seq, m, key, value) })
		return nil
	})
}

// removed reports whether the key has no value, not even a tombstone.
func (v *overlayValue) removed() bool { return v.deleted && v.value.Timetag == 0 }

package replica

import (
	"bytes"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// latchStripes is the number of latches per group. Hash keys that share one wait for each other
// needlessly, which costs little.
const latchStripes = 64

func stripeOf(hashKey []byte) int { return int(keys.Hash(hashKey) % latchStripes) }

// latch counts its releases. If its holder finds the count of an earlier moment, nobody else has held
// the latch since then.
type latch struct {
	sync.Mutex
	releases atomic.Uint64
}

func (l *latch) Unlock() {
	l.releases.Add(1)
	l.Mutex.Unlock()
}

// pendingEntry collects the writes of one raft entry, and tracks them until it is applied or lost.
type pendingEntry struct {
	seq     uint64 // number of the entry within the proposer, ascending
	kind    mutation.Kind
	closed  hlc.Timestamp // closed timestamp that it carries, 0 = none
	builder mutation.Builder
	writes  []pendingWrite
	data    []byte // the finalized encoding
	bytes   int
	// index and term are set once raft has appended the entry.
	index, term uint64
	committed   bool
	turn        *turn // in its table's window, nil if it needed none
	covers      bool  // a KindSweep entry whose removals are in the overlay
	load        bool  // a step of a bulk load
	deadline    int64 // monotonic ns; orphans only
	// Times on the monotonic clock in ns, for the slow-request log.
	openedAt, proposedAt, committedAt int64
}

type pendingWrite struct {
	done       func(Result)
	err        error // the error that a read-only evaluation returned
	readOnly   bool
	enqueuedAt int64
}

// overlayValue is a proposed, unapplied state of a key. data aliases the entry's bytes.
type overlayValue struct {
	seq     uint64
	value   mutation.Value
	deleted bool
}

// proposer is the leader's write path: latches, the overlay, the open entry and the entries in
// flight. mu guards all but the latches. Lock order: Group.mu, then proposer.mu.
type proposer struct {
	g       *Group
	latches [latchStripes]latch

	measureAt int64 // monotonic ns, see measure; Group.mu guards it

	mu sync.Mutex
	// term is the term in which evaluations are valid, 0 while this member may not evaluate.
	term uint64
	// epoch changes whenever evaluated writes are discarded, or a link stops. An evaluation that began in an
	// earlier epoch must not be appended.
	epoch    uint64
	seq      uint64
	open     *pendingEntry   // collects writes
	queue    []*pendingEntry // full or special entries before open, in order
	inflight []*pendingEntry // proposed in the current term, in log order
	orphans  []*pendingEntry // proposed in an earlier term, fate unknown
	overlay  map[string]overlayValue
	bytes    int // of open and queue
	writes   int // in open and queue
	// readOnly is set if the newest table descriptor in the log forbids client writes.
	readOnly bool
	hasFeed  bool // that descriptor has a change feed
	// stopped is true for the clusters whose link follows a failover, or was removed.
	stopped  map[uint8]bool
	scratch  mutation.Entry
	stamped  hlc.Timestamp // the group's newest timestamp, from this leader or an earlier one
	tagged   hlc.Timetag   // the largest timetag of all rows proposed here
	barred   bool          // an ingest is pending: nothing may be evaluated
	parked   []*Write      // writes that wait for that ingest
	starts   loadStarts
	brake    brake
	turn     *turn         // of the next entry
	wake     func()        // has the group's worker call next
	timeline *pendingEntry // begins this term's timeline; nil = not queued yet

	roundTrip time.Duration // to the nearest majority; 0 = nearby or unknown
}

func newProposer(g *Group) *proposer {
	return &proposer{g: g, overlay: map[string]overlayValue{}, wake: func() { g.host.wakeRaft(g) }}
}

// Propose implements Doer.
func (g *Group) Propose(w *Write) {
	if err := g.admit(w); err != nil {
		w.Done(Result{Err: err})
		return
	}
	p := g.prop
	latch := &p.latches[stripeOf(w.RouteKey)]
	latch.Lock()
	var finish func()
	if parked, err := p.park(w); parked || err != nil {
		latch.Unlock()
		if err != nil {
			w.Done(Result{Err: err})
		}
		return
	}
	if w.Evaluate == nil {
		finish = p.append(w.Mutations, w.Done, nil, own)
	} else {
		finish = p.evaluate(w)
	}
	latch.Unlock()
	if finish != nil {
		finish()
	} else if !p.awaitsCommit() {
		g.host.wakeRaft(g)
	}
}

// awaitsCommit reports whether the next entry must wait for the entries in flight. The round that
// learns of their commit proposes it, unless a later write does.
func (p *proposer) awaitsCommit() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.open != nil && len(p.queue) == 0 && !p.mayOverlap(p.open)
}

// admit runs the checks of a write that need no lock.
func (g *Group) admit(w *Write) error {
	if g.closed.Load() {
		return ErrClosed
	}
	if g.host.diskFull.Load() && !g.host.opts.Reserved(g.id.Partition) {
		return ErrDiskFull
	}
	if bytesOf(w.Mutations) > g.host.opts.MaxWriteBytes {
		return ErrTooLarge
	}
	return nil
}

func bytesOf(muts []mutation.Mutation) (size int) {
	for i := range muts {
		size += len(muts[i].Key) + len(muts[i].Value)
	}
	return size
}

// maxEvaluatedBytes bounds the encoded result of an evaluation, so that its entry fits into a raft message of 32 MiB.
// The limit of the request does not do that, because each mutation repeats the hash key.
const (
	maxEvaluatedBytes = 31 << 20
	mutationHeadBytes = 20
)

// evaluate runs a write's evaluation under its latch and appends the result. If finish is nil, Done
// will be called later; otherwise the caller must run finish without locks.
func (p *proposer) evaluate(w *Write) (finish func()) {
	p.mu.Lock()
	epoch, err := p.epoch, p.refusal()
	p.mu.Unlock()
	if err != nil {
		return func() { w.Done(Result{Err: err}) }
	}
	wall := p.g.host.opts.Wall()
	r := &overlayReader{p: p}
	muts, err := w.Evaluate(r, Now{Wall: hlc.Of(wall), Seconds: keys.ExpiryNow(wall)})
	if r.moved {
		return func() { w.Done(Result{Err: ErrMoved}) }
	}
	if err == nil && bytesOf(muts)+len(muts)*mutationHeadBytes > maxEvaluatedBytes {
		err = ErrTooLarge
	}
	if err != nil || len(muts) == 0 {
		return p.answerRead(w.Done, err, epoch, r.hit)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if w.YieldToLoads && p.loading() {
		return func() { w.Done(Result{Err: ErrLoading}) }
	}
	return p.appendLocked(muts, w.Done, &epoch, own)
}

// answerRead finishes an evaluation that proposes nothing. Such a read is answered under the lease,
// once the rows that it read are applied.
func (p *proposer) answerRead(done func(Result), outcome error, epoch uint64, hit bool) (finish func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.epoch != epoch {
		return func() { done(Result{Err: ErrAborted}) }
	}
	if last := p.newest(); hit && last != nil {
		last.writes = append(last.writes, pendingWrite{done: done, err: outcome, readOnly: true, enqueuedAt: p.g.host.opts.Mono()})
		return nil
	}
	return func() { p.g.answerUnderLease(done, outcome) }
}

// newest returns the last appended entry that is not applied yet, or nil.
func (p *proposer) newest() *pendingEntry {
	switch {
	case p.open != nil:
		return p.open
	case len(p.queue) > 0:
		return p.queue[len(p.queue)-1]
	case len(p.inflight) > 0:
		return p.inflight[len(p.inflight)-1]
	}
	return nil
}

// origin tells local mutations, which get their timetags here, from those of other clusters.
type origin bool

const (
	own      origin = false
	received origin = true
)

// append stamps mutations and adds them to the open entry. It is the group's only serialization point
// (replica.P1). epoch, if not nil, is the evaluation's. finish is nil if the write was appended.
func (p *proposer) append(muts []mutation.Mutation, done func(Result), epoch *uint64, from origin) (finish func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.appendLocked(muts, done, epoch, from)
}

// maxExpectedBytes bounds the room that an entry reserves for writes that have yet to arrive.
const maxExpectedBytes = 64 << 10

func (p *proposer) appendLocked(muts []mutation.Mutation, done func(Result), epoch *uint64, from origin) (finish func()) {
	err := p.refusal()
	switch {
	case err != nil:
	case epoch != nil && *epoch != p.epoch:
		err = ErrAborted
	case slices.ContainsFunc(muts, func(m mutation.Mutation) bool { return p.g.split.moved(m.Key) }):
		err = ErrMoved
	case p.readOnly && from == own && slices.ContainsFunc(muts, isRow):
		err = ErrReadOnly
	case p.bytes >= p.g.host.opts.MaxQueuedBytes || p.writes >= p.g.host.opts.MaxQueuedWrites:
		err = ErrBusy
	}
	if err != nil {
		return func() { done(Result{Err: err}) }
	}
	now := p.g.host.opts.Mono()
	e := p.openEntry(mutation.KindData, now)
	if last := len(p.inflight) - 1; len(e.writes) == 1 && last >= 0 {
		// Writes that wait for an entry tend to be as many as it has. Growing step by step would copy them several times.
		e.builder.Grow(min(p.inflight[last].bytes, maxExpectedBytes))
		e.writes = slices.Grow(e.writes, len(p.inflight[last].writes))
	}
	ts := p.timestamp()
	if from == own {
		p.stamp(muts, ts)
	}
	before := e.builder.Bytes()
	e.builder.AddStored(&mutation.Batch{TS: ts, Mutations: muts}, func(m *mutation.Mutation, key, value []byte) { p.cover(e.seq, m, key, value) })
	e.writes = append(e.writes, pendingWrite{done: done, enqueuedAt: now})
	p.bytes += e.builder.Bytes() - before
	p.writes++
	if e.builder.Bytes() >= p.g.host.opts.MaxEntryBytes {
		p.closeOpen()
	}
	return nil
}

// timestamp returns the timestamp for the next mutations (replica.P1). The caller holds mu.
func (p *proposer) timestamp() hlc.Timestamp {
	p.stamped = max(p.g.host.clock.Now(), p.stamped+1) // may be ahead of the node's clock: see StartLoad
	return p.stamped
}

// evaluable returns the reason why received rows cannot be compared with stored ones now, or nil.
// The caller holds mu and the rows' latches.
func (p *proposer) evaluable() error {
	if p.barred {
		return ErrBusy
	}
	return p.refusal()
}

func isRow(m mutation.Mutation) bool { return m.Op == mutation.OpPut || m.Op == mutation.OpDelete }

// appendTable appends a separate entry with the table's descriptor. No local client write follows
// one that makes the table read-only. In a published table the entry advances the closed timestamp
// (S0), so stream readers learn at once that they have all earlier writes.
func (p *proposer) appendTable(raw []byte, published bool, done func(Result)) error {
	return p.appendAlone(mutation.KindData, nil, done, func(e *pendingEntry) error {
		ts := p.timestamp()
		if published {
			e.closed = p.closes(ts)
		}
		muts := []mutation.Mutation{{Op: mutation.OpOwnPut, Key: tableKey, Value: raw}}
		e.builder.AddStored(&mutation.Batch{TS: ts, Mutations: muts}, func(m *mutation.Mutation, key, value []byte) { p.cover(e.seq, m, key, value) })
		return nil
	})
}

// refusal returns the reason why writes cannot be evaluated now, or nil.
func (p *proposer) refusal() error {
	if p.term != 0 {
		return nil
	}
	return p.g.refusal()
}

func (p *proposer) openEntry(kind mutation.Kind, now int64) *pendingEntry {
	if p.open == nil {
		p.beginTimeline(now)
		p.seq++
		p.open = &pendingEntry{seq: p.seq, kind: kind, openedAt: now}
	}
	return p.open
}

func (p *proposer) closeOpen() {
	if p.open != nil {
		p.queue = append(p.queue, p.open)
		p.open = nil
	}
}

// stamp assigns timetags to local mutations.
func (p *proposer) stamp(muts []mutation.Mutation, ts hlc.Timestamp) {
	cluster := p.g.host.ClusterID()
	for i := range muts {
		switch muts[i].Op {
		case mutation.OpPut, mutation.OpDelete:
			muts[i].Timetag = hlc.NewTimetag(ts, cluster, muts[i].Op == mutation.OpDelete)
		case mutation.OpOwnPut, mutation.OpOwnDelete, mutation.OpSweep:
		}
	}
}

var (
	fromPrefix = keys.Own(ownFrom)
	tableKey   = keys.Own(ownTable)
)

// cover makes a mutation visible to evaluations before it is applied.
func (p *proposer) cover(seq uint64, m *mutation.Mutation, key, value []byte) {
	p.tagged = max(p.tagged, m.Timetag)
	switch m.Op {
	case mutation.OpPut:
		p.overlay[string(key)] = overlayValue{seq: seq, value: mutation.Value{ExpireTS: m.ExpireTS, Timetag: m.Timetag, Data: value}}
	case mutation.OpDelete:
		p.overlay[string(key)] = overlayValue{seq: seq, value: mutation.Value{Timetag: m.Timetag}, deleted: true}
	case mutation.OpOwnPut:
		if bytes.HasPrefix(key, fromPrefix) || bytes.HasPrefix(key, seedPrefix) {
			p.overlay[string(key)] = overlayValue{seq: seq, value: mutation.Value{Data: value}}
		}
		if bytes.Equal(key, tableKey) {
			t, _ := parseTable(value) // SetTable has already parsed it
			p.describe(&t)
		}
	case mutation.OpSweep: // the row may be live, see appendRemovals
		p.overlay[string(key)] = overlayValue{seq: seq, deleted: true}
	case mutation.OpOwnDelete:
	}
}

// overlayReader reads proposed writes first, then the applied state.
type overlayReader struct {
	p     *proposer
	hit   bool // an unapplied write was read
	moved bool // a key was read that a split has given away
}

func (r *overlayReader) Get(key []byte) (mutation.Value, bool, error) {
	defer func() { r.moved = r.moved || r.p.g.split.moved(key) }() // after the read (replica.P6)
	r.p.mu.Lock()
	v, ok := r.p.overlay[string(key)]
	r.p.mu.Unlock()
	if ok {
		r.hit = true
		return v.value, !v.deleted, nil
	}
	// An entry leaves the overlay only after the engine shows it, so the two lookups miss nothing.
	return r.p.g.eng.get(key)
}

// Settled calls read with the applied rows, unless a write to [lower, upper) is proposed and not applied. The
// range must be within the evaluation's hash key, whose latch keeps new writes out. read must not call Get.
func (r *overlayReader) Settled(lower, upper []byte, read func(*engine.Engine) error) (bool, error) {
	defer func() { r.moved = r.moved || r.p.g.split.moved(lower) }()
	if r.p.covers(lower, upper) {
		r.hit = true
		return false, nil
	}
	return r.p.g.eng.with(func(e *engine.Engine) (bool, error) { return true, read(e) })
}

// covers reports whether the overlay has a key in [lower, upper).
func (p *proposer) covers(lower, upper []byte) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for key := range p.overlay {
		if key >= string(lower) && key < string(upper) {
			return true
		}
	}
	return false
}

// ProposeSweep proposes, in a separate entry, to remove expired rows and tombstones, each only if
// its timetag is unchanged. A concurrent write changes the timetag, so the removals need not enter
// the overlay, unless the table has a change feed. Removals that S3 forbids are dropped.
//
// The group takes ownership of rows. done is called exactly once and must not block. ProposeSweep
// may read the engine, so it must not be called inside a read.
func (g *Group) ProposeSweep(rows []mutation.Mutation, done func(error)) {
	if g.closed.Load() {
		done(ErrClosed)
		return
	}
	collectable := g.collectable() // again: the table may have been linked since the rows were scanned
	rows = slices.DeleteFunc(rows, func(m mutation.Mutation) bool { return m.Op == mutation.OpSweep && !collectable(m.Timetag) })
	switch err := g.prop.appendSweep(rows, done); {
	case errors.Is(err, errSweepUnchecked):
		g.proposeCheckedSweep(rows, done)
	case err != nil:
		done(err)
	default:
		g.host.wakeRaft(g)
	}
}

func (p *proposer) appendSweep(rows []mutation.Mutation, done func(error)) error {
	return p.appendAlone(mutation.KindSweep, nil, func(r Result) { done(r.Err) }, func(e *pendingEntry) error {
		if p.hasFeed {
			return errSweepUnchecked
		}
		e.builder.Add(&mutation.Batch{TS: p.timestamp(), Mutations: rows})
		return nil
	})
}

// appendAlone appends an entry that no other write joins. fill runs under mu, and adds the entry's
// one batch or returns an error. epoch, if not nil, is the evaluation's. After an error nothing was
// appended, and done is not called.
func (p *proposer) appendAlone(kind mutation.Kind, epoch *uint64, done func(Result), fill func(e *pendingEntry) error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.refusal(); err != nil {
		return err
	}
	if epoch != nil && *epoch != p.epoch {
		return ErrAborted
	}
	if p.bytes >= p.g.host.opts.MaxQueuedBytes {
		return ErrBusy
	}
	p.closeOpen()
	now := p.g.host.opts.Mono()
	e := p.openEntry(kind, now)
	if err := fill(e); err != nil {
		p.open = nil
		return err
	}
	e.writes = append(e.writes, pendingWrite{done: done, enqueuedAt: now})
	p.bytes += e.builder.Bytes()
	p.writes++
	p.closeOpen()
	return nil
}

// next finalizes and returns the entry to propose now, or nil if there is none or too many are in
// flight.
func (p *proposer) next(now int64) *pendingEntry {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.term == 0 {
		return nil
	}
	e := p.open
	if len(p.queue) > 0 {
		e = p.queue[0]
	}
	if e == nil || !p.mayOverlap(e) || !p.admits(e, now) {
		return nil
	}
	e.turn, p.turn = p.turn, nil
	if e == p.open {
		p.open = nil
	} else {
		p.queue = p.queue[1:]
	}
	p.bytes -= e.builder.Bytes()
	p.writes -= e.builder.Batches()
	e.bytes = e.builder.Bytes()
	e.data = e.builder.Seal(e.kind, p.term, p.timestamp(), e.closed)
	e.term, e.proposedAt = p.term, now
	p.inflight = append(p.inflight, e)
	return e
}

// admits asks the table's window and the engine's brake. The control plane has no window.
func (p *proposer) admits(e *pendingEntry, now int64) bool {
	host := p.g.host
	id := p.g.id.Partition
	bytes := e.builder.Bytes()
	if !host.opts.Reserved(id) && !host.windows.admits(&p.turn, id.Table, bytes, p.roundTrip, now, p.wake) {
		return false
	}
	return p.brake.admits(now, bytes, p.g.eng.opened.Load().Pressure())
}

// refuse fails an entry that raft did not append, and all writes evaluated after it.
func (p *proposer) refuse(e *pendingEntry, err error) []completion {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.epoch++
	var out []completion
	for i, f := range p.inflight {
		if f == e {
			p.inflight = p.inflight[:i]
			break
		}
	}
	out = e.complete(out, Result{Err: err})
	out = p.failQueued(out, err)
	p.rebuildOverlay()
	p.forgetRefusedSplit()
	p.forgetRefusedTimeline()
	if !p.ingestUnderWay() {
		out = p.unbar(out)
	}
	return out
}

func (p *proposer) failQueued(out []completion, err error) []completion {
	p.closeOpen()
	for _, q := range p.queue {
		out = q.complete(out, Result{Err: err})
	}
	p.g.host.windows.leave(p.turn, p.g.host.opts.Mono())
	p.queue = nil
	p.bytes = 0
	p.writes = 0
	p.turn = nil
	return out
}

// rebuildOverlay rebuilds the overlay from the entries in flight, after later ones were discarded.
func (p *proposer) rebuildOverlay() {
	p.resetOverlay()
	for _, e := range p.inflight {
		// Decode cannot fail on bytes that this proposer encoded.
		if e.kind != mutation.KindData && !e.covers || mutation.Decode(e.data, &p.scratch) != nil {
			continue
		}
		for _, b := range p.scratch.Batches {
			for i := range b.Mutations {
				p.cover(e.seq, &b.Mutations[i], b.Mutations[i].Key, b.Mutations[i].Value)
			}
		}
	}
}

// lead opens the proposer for a term. All entries of earlier terms are applied, and newest is their
// largest timestamp. The proposer of a closed group stays closed, because no later stop would follow.
func (p *proposer) lead(term uint64, newest hlc.Timestamp) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.g.closed.Load() {
		return
	}
	p.term = term
	p.stamped = newest
	p.timeline = nil
	p.g.split.proposed.Store(nil) // an earlier split is applied or lost by now
	p.epoch++
	p.resetOverlay()
}

// resetOverlay resets the overlay and the table's flags to the applied state.
func (p *proposer) resetOverlay() {
	clear(p.overlay)
	p.describe(&p.g.meta.Load().table)
}

// stop closes the proposer at step-down. Queued writes fail definitely. Entries that raft has
// appended become orphans until their outcome is known or the deadline passes.
func (p *proposer) stop(err error, deadline int64) []completion {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.term = 0
	p.epoch++
	clear(p.overlay)
	out := p.failQueued(nil, err)
	for _, e := range p.inflight {
		if e.index == 0 {
			out = e.complete(out, Result{Err: ErrUnknownOutcome})
			continue
		}
		e.deadline = deadline
		p.orphans = append(p.orphans, e)
	}
	p.inflight = nil
	return p.unbar(out)
}

// needsRounds reports whether an entry waits to be proposed, or an orphan to expire.
func (p *proposer) needsRounds() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.open != nil || len(p.queue) > 0 || len(p.orphans) > 0
}

// expire fails the orphans whose deadline has passed with ErrUnknownOutcome.
func (p *proposer) expire(now int64) []completion {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out []completion
	kept := p.orphans[:0]
	for _, e := range p.orphans {
		if now >= e.deadline {
			out = e.complete(out, Result{Err: ErrUnknownOutcome})
		} else {
			kept = append(kept, e)
		}
	}
	clear(p.orphans[len(kept):])
	p.orphans = kept
	return out
}

// appended records the index that raft gave to the oldest entry without one. Raft copies proposals,
// so the entry is recognized by its header, whose term and timestamp are unique (replica.P1).
func (p *proposer) appended(data []byte, index, term uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range p.inflight {
		if e.index == 0 {
			if len(data) == len(e.data) && bytes.Equal(data[:mutation.HeaderBytes], e.data[:mutation.HeaderBytes]) {
				e.index = index
				e.term = term
				e.data = data
			}
			return
		}
	}
}

// commit marks the entries up to index as committed, which lets the next one be proposed.
func (p *proposer) commit(index uint64, now int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range p.inflight {
		if e.index == 0 || e.index > index {
			return
		}
		if !e.committed {
			e.committed, e.committedAt = true, now
			p.g.host.windows.leave(e.turn, now)
		}
	}
}

// appliedEntry is the outcome of applying one entry. A dropped entry had no effect (replica.P2).
type appliedEntry struct {
	index, term uint64
	dropped     bool
}

// applied completes the entries that the engine now shows, and removes them from the overlay.
func (p *proposer) applied(entries []appliedEntry, now int64, out []completion) []completion {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range entries {
		for len(p.inflight) > 0 && p.inflight[0].index != 0 && p.inflight[0].index <= a.index {
			e := p.inflight[0]
			p.inflight[0] = nil
			p.inflight = p.inflight[1:]
			p.uncover(e)
			out = e.resolve(out, a, now)
			if e.kind == mutation.KindIngest {
				out = p.unbar(out)
			}
		}
		if len(p.orphans) > 0 {
			out = p.resolveOrphans(a, now, out)
		}
	}
	return out
}

func (p *proposer) resolveOrphans(a appliedEntry, now int64, out []completion) []completion {
	kept := p.orphans[:0]
	for _, e := range p.orphans {
		if e.index > a.index {
			kept = append(kept, e)
			continue
		}
		out = e.resolve(out, a, now)
	}
	clear(p.orphans[len(kept):])
	p.orphans = kept
	return out
}

func (p *proposer) uncover(e *pendingEntry) {
	if len(p.inflight) == 0 && len(p.queue) == 0 && p.open == nil {
		clear(p.overlay)
		return
	}
	if e.kind != mutation.KindData && !e.covers || mutation.Decode(e.data, &p.scratch) != nil {
		return
	}
	for _, b := range p.scratch.Batches {
		for i := range b.Mutations {
			if v, ok := p.overlay[string(b.Mutations[i].Key)]; ok && v.seq == e.seq {
				delete(p.overlay, string(b.Mutations[i].Key))
			}
		}
	}
}

// completion is a pending call of Done, to be made once no lock is held.
type completion struct {
	done     func(Result)
	result   Result
	readOnly bool // needs a valid lease when it is called
}

func (e *pendingEntry) resolve(out []completion, a appliedEntry, now int64) []completion {
	switch {
	case e.index != a.index: // skipped by a snapshot, which may include it
		return e.complete(out, Result{Err: ErrUnknownOutcome})
	case e.term != a.term || a.dropped:
		return e.complete(out, Result{Err: ErrAborted})
	}
	committedAt := e.committedAt
	if committedAt == 0 { // committed after the step-down: count the whole wait as commit time
		committedAt = now
	}
	return e.complete(out, Result{Index: a.index, Times: Times{Queue: e.proposedAt, Commit: committedAt, Apply: now}})
}

func (e *pendingEntry) complete(out []completion, r Result) []completion {
	out = slices.Grow(out, len(e.writes))
	for _, w := range e.writes {
		res := r
		if r.Err == nil {
			res.Times.Start = w.enqueuedAt
			res.Err = w.err
		}
		out = append(out, completion{done: w.done, result: res, readOnly: w.readOnly && r.Err == nil})
	}
	e.writes = nil
	return out
}

package meta

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/placement"
)

// maxRows bounds the rows of one write of reconcile; what is left over is due at the next step.
const maxRows = 128

// reconcileEvery is how often reconcile looks when nothing was heard: at what time alone changes.
const reconcileEvery = time.Second

// full says whether the write has as many rows as it may.
func (tx *tx) full() bool { return len(tx.muts) >= maxRows }

// staged says whether the tx changes the row already.
func (tx *tx) staged(name string) bool { _, ok := tx.index[name]; return ok }

// reconcile compares rows with observations and writes what follows. It does nothing while a write is under way: the outcome of that one
// is what it would look at.
func (l *leading) reconcile(now time.Time) {
	if l.flight != nil || len(l.queue) > 0 || !l.dirty && now.Sub(l.reconciled) < reconcileEvery {
		return
	}
	l.dirty, l.reconciled = false, now
	tx := &tx{l: l, now: now, index: map[string]int{}}
	tx.done = func(err error) {
		if err != nil {
			l.s.log.Debug("reconcile was not written", "err", err)
		}
	}
	l.reconcilePartitions(tx)
	l.reconcileTables(tx)
	l.reconcilePoints(tx)
	l.storeSequences(tx)
	l.plan(tx)
	l.s.write(tx)
	l.tellWaiters()
}

// reconcilePartitions brings the rows of partitions up to what nodes report, and operators one decision further.
func (l *leading) reconcilePartitions(tx *tx) {
	clear(l.steps)
	clear(l.waiting)
	planner := sync.OnceValue(l.planner) // often nobody asks
	for _, p := range l.state.sortedPartitions() {
		if tx.full() {
			return
		}
		c := p.clone()
		changed := l.adopt(c)
		changed = l.confirm(c) || changed
		changed = l.recovered(c) || changed
		changed = l.noticeLost(tx.now, c) || changed
		if !changed { // else the operator is judged once that is durable
			changed = l.advance(tx.now, planner, c)
		}
		if changed {
			tx.putPartition(c)
		}
	}
}

// adopt takes over a newer configuration.
func (l *leading) adopt(p *partition) bool {
	seen := l.parts[p.ID]
	if seen == nil || seen.epoch < p.Epoch || seen.epoch == p.Epoch && seen.confIndex <= p.ConfIndex {
		return false
	}
	members := make([]member, 0, len(seen.members))
	for _, m := range seen.members {
		members = append(members, l.adoptMember(p, m))
	}
	if p.Joining != nil && slices.ContainsFunc(members, func(m member) bool { return m.Number == p.Joining.Number }) {
		p.Joining = nil
	}
	p.noteVacated(members, int(l.state.tables[p.ID.Table].ReplicaCount))
	p.Members, p.ConfIndex, p.Epoch = members, seen.confIndex, seen.epoch
	p.dropInitial()
	return true
}

// noteVacated remembers whose place is free in the next configuration.
func (p *partition) noteVacated(next []member, want int) {
	for _, m := range p.Members {
		if !slices.ContainsFunc(next, func(n member) bool { return n.Number == m.Number }) {
			p.Vacated = m.Node
		}
	}
	if len(next) >= want {
		p.Vacated = 0
	}
}

// adoptMember keeps what is remembered of a member. One that nothing is remembered of is never made here (M3): its operator was given
// up, and its replica may have been removed since.
func (l *leading) adoptMember(p *partition, m metaapi.Member) member {
	if known := p.member(m.Number); known != nil {
		k := *known
		k.Member = m
		return k
	}
	p.NextMember = max(p.NextMember, m.Number+1)
	return member{Member: m, Generation: l.state.generation(m.Node), Confirmed: true}
}

// confirm notes which replicas their nodes have.
func (l *leading) confirm(p *partition) (changed bool) {
	for _, m := range p.all() {
		if !m.Confirmed && !l.state.lost(m) && l.report(p.ID, m) != nil {
			m.Confirmed, changed = true, true
		}
	}
	if changed {
		p.dropInitial()
	}
	return changed
}

// dropInitial forgets the initial configuration once nobody is to be made from it any more.
func (p *partition) dropInitial() {
	for _, m := range p.Members {
		if !m.Confirmed && slices.ContainsFunc(p.Initial, func(i metaapi.Member) bool { return i.Number == m.Number }) {
			return
		}
	}
	p.Initial = nil
}

// report is what the member's node says about its replica, nil for nothing.
func (l *leading) report(id keys.PartitionID, m *member) *metaapi.ReplicaReport {
	if seen := l.seen[m.Node]; seen != nil {
		return seen.reports[keys.ReplicaID{Partition: id, Member: m.Number}]
	}
	return nil
}

// noticeLost notes confirmed replicas that their nodes, which are heard, have not had for a while.
func (l *leading) noticeLost(now time.Time, p *partition) (changed bool) {
	for _, m := range p.all() {
		seen := l.seen[m.Node]
		if !m.Confirmed || l.state.lost(m) || seen == nil || !seen.heard {
			continue
		}
		rid := keys.ReplicaID{Partition: p.ID, Member: m.Number}
		if seen.reports[rid] != nil {
			delete(l.missing, rid)
			continue
		}
		since, ok := l.missing[rid]
		switch {
		case !ok:
			l.missing[rid] = now
		case now.Sub(since) >= l.s.opts.LostAfter:
			l.s.log.Warn("a replica is lost: its node does not have it any more", "replica", rid.String(), "node", m.Node)
			delete(l.missing, rid)
			m.Lost, changed = true, true
		}
	}
	return changed
}

// advance asks placement what the operator of p needs.
func (l *leading) advance(now time.Time, planner func() *planner, p *partition) (changed bool) {
	op := p.Operator
	if op == nil {
		return false
	}
	if l.level() < Lively && (op.Kind == placement.KindMove || op.Kind == placement.KindTransfer) && !joined(p, op) {
		p.setOperator(nil, now) // a learner that it has added is settled by the next plan
		return true
	}
	if l.stalledFor(now, p) > l.s.opts.OperatorExpiry {
		l.s.log.Warn("give up an operator that makes no progress", "operator", op.String(), "waits", l.waiting[p.ID])
		p.setOperator(nil, now)
		return true
	}
	if l.level() < Steady {
		l.waiting[p.ID] = "the meta level is " + l.level().String()
		return false
	}
	d := planner().next(p.ID)
	switch d.Verdict {
	case placement.Done:
		l.s.log.Info("operator ends", "operator", op.String())
		p.setOperator(nil, now)
		return true
	case placement.Changed:
		l.s.log.Info("operator changes", "operator", op.String(), "to", d.Replacement.String())
		p.setOperator(d.Replacement, now)
		return true
	case placement.Waiting:
		l.waiting[p.ID] = d.Why
	case placement.Stepping:
		l.offer(p, d.Step)
	}
	return false
}

// joined says whether the operator's new member votes already, so that stopping halfway would leave one too many.
func joined(p *partition, op *placement.Operator) bool {
	if op.Add == nil {
		return false
	}
	m := p.member(op.Add.Number)
	return m != nil && m != p.Joining && !m.Learner
}

// offer is a step for the leader that it was judged for.
type offer struct {
	step   metaapi.Step
	leader uint64
}

// offer makes a step an order to the leader. A member is added only once its node has made the replica.
func (l *leading) offer(p *partition, step metaapi.Step) {
	if step.Kind == metaapi.StepAddLearner && (p.Joining == nil || !p.Joining.Confirmed) {
		l.waiting[p.ID] = fmt.Sprintf("node %d has not made its replica yet", step.Member.Node)
		return
	}
	step.ConfIndex = p.ConfIndex
	l.steps[p.ID] = offer{step: step, leader: l.parts[p.ID].leader}
}

// plan looks for new operators, once in a while.
func (l *leading) plan(tx *tx) {
	if tx.now.Sub(l.planned) < l.s.opts.PlanEvery || tx.full() {
		return
	}
	l.planned = tx.now
	topology, rules := l.topology(), l.rules()
	rules.Balance = rules.Balance && tx.now.Sub(l.unrest) >= l.s.opts.BalanceAfter
	l.noteTooLarge(tx.now, topology, rules)
	pause := tx.now.Sub(l.moved) < l.s.opts.TransferPause
	for _, op := range placement.Plan(topology, rules) {
		if tx.full() {
			return
		}
		if op.Kind == placement.KindTransfer {
			if pause {
				continue
			}
			l.moved = tx.now
		}
		if !tx.staged(partitionRow(op.Partition)) {
			tx.startOperator(l.state.partitions[op.Partition], op)
		}
	}
}

// startOperator stores an operator, and gives out the number of the member that it adds (M5).
func (tx *tx) startOperator(old *partition, op placement.Operator) {
	p := old.clone()
	p.setOperator(&op, tx.now)
	if op.Add != nil && op.Add.Number >= p.NextMember {
		p.Joining = &member{Member: *op.Add, Generation: tx.state().generation(op.Add.Node)}
		p.NextMember = op.Add.Number + 1
	}
	tx.l.s.log.Info("operator begins", "operator", op.String())
	tx.putPartition(p)
}

// reconcileTables places new tables, opens those that serve, and forgets those whose hold time is over.
func (l *leading) reconcileTables(tx *tx) {
	for _, id := range l.state.tableIDs() {
		t := l.state.tables[id]
		switch {
		case tx.full():
			return
		case t.Status == metaapi.TableDropped:
			l.reconcileDropped(tx, t)
		case !l.state.placed(t):
			l.placeTable(tx, t)
		case t.Status == metaapi.TableCreating && t.Filling == "" && l.serves(t):
			c := *t
			c.Status = metaapi.TableAvailable
			l.s.log.Info("table is available", "table", t.Name, "id", t.ID)
			tx.putTable(&c)
		}
	}
}

// serves says whether every partition of the table has a leader that serves.
func (l *leading) serves(t *metaapi.Table) bool {
	for _, p := range l.state.partitionsOf(t) {
		if l.ledBy(p) == 0 {
			return false
		}
	}
	return true
}

// placeTable gives the next partitions of a new table their members.
func (l *leading) placeTable(tx *tx, t *metaapi.Table) {
	first := int32(len(l.state.partitionsOf(t)))
	last := min(t.PartitionCount, first+int32(maxRows-len(tx.muts)))
	nodes, err := placement.Place(l.topology(), l.rules(), t.ID, first, last, int(t.ReplicaCount))
	if err != nil {
		l.warn(tx.now, "place "+t.Name, "a new table waits for nodes", "table", t.Name, "err", err)
		return
	}
	for i, list := range nodes {
		tx.putPartition(l.newPartition(keys.PartitionID{Table: t.ID, Index: first + int32(i)}, list))
	}
}

func (l *leading) newPartition(id keys.PartitionID, nodes []keys.NodeID) *partition {
	p := &partition{ID: id, NextMember: uint64(len(nodes) + 1)}
	for i, n := range nodes {
		m := metaapi.Member{Number: uint64(i + 1), Node: n}
		p.Initial = append(p.Initial, m)
		p.Members = append(p.Members, member{Member: m, Generation: l.state.generation(n)})
	}
	return p
}

// tellWaiters answers those who created a table once all of its partitions are stored, or once it is dropped.
func (l *leading) tellWaiters() {
	for _, id := range slices.Sorted(maps.Keys(l.waiters)) { // in an order, so that a simulation can be repeated
		var err error
		switch t := l.state.tables[id]; {
		case t == nil || t.Status == metaapi.TableDropped:
			err = errDropped
		case !l.state.placed(t):
			continue
		}
		list := l.waiters[id]
		delete(l.waiters, id)
		for _, done := range list {
			l.s.answer(done, err)
		}
	}
}

// expireTable forgets a dropped table whose hold time is over; its replicas become strays, which nodes are told to remove.
func (l *leading) expireTable(tx *tx, t *metaapi.Table) {
	if tx.now.Unix() < t.DropExpireUnix || len(tx.muts) > 0 { // one write of its own: a table goes as a whole
		return
	}
	l.s.log.Info("forget a dropped table: its data is removed", "table", t.Name, "id", t.ID)
	tx.delete(tableRow(t.ID), func(st *state) {
		delete(st.tables, t.ID)
		l.tables++
		l.version++
	})
	for _, p := range l.state.partitionsOf(t) {
		tx.delete(partitionRow(p.ID), func(st *state) {
			delete(st.partitions, p.ID)
			delete(l.parts, p.ID)
		})
	}
}

// storeSequences keeps the nodes' log sequences, so that a later leader can tell an old disk.
func (l *leading) storeSequences(tx *tx) {
	if tx.now.Sub(l.counted) < l.s.opts.SequenceEvery {
		return
	}
	l.counted = tx.now
	sequences := maps.Clone(l.state.sequences)
	changed := false
	for id := range l.state.nodes {
		if n := l.sequence(id); n > sequences[id] {
			sequences[id], changed = n, true
		}
	}
	if changed {
		tx.putSequences(sequences)
	}
}

package meta

import (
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
			l.log.Debug("reconcile was not written", "err", err)
		}
	}
	l.reconcilePartitions(tx)
	l.reconcileTables(tx)
	l.links.reconcilePoints(tx)
	l.reconcileVersion(tx)
	l.storeSequences(tx)
	l.balancer.plan(tx)
	l.s.write(tx)
	l.tellWaiters()
}

// reconcilePartitions brings the rows of partitions up to what nodes report, and operators one decision further.
func (l *leading) reconcilePartitions(tx *tx) {
	l.balancer.reset()
	planner := sync.OnceValue(l.balancer.planner) // often nobody asks
	for _, p := range l.state.withPrepared() {
		if tx.full() {
			return
		}
		c := p.clone()
		changed := l.parts.adopt(c)
		changed = l.parts.confirm(c) || changed
		changed = l.parts.noteBirth(c) || changed
		changed = l.parts.recovered(c) || changed
		changed = l.parts.noticeLost(tx.now, c) || changed
		if !changed { // else the operator is judged once that is durable
			changed = l.balancer.advance(tx.now, planner, c)
		}
		if changed {
			tx.putPartition(c)
		}
	}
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
func (s *state) adoptMember(p *partition, m metaapi.Member) member {
	if known := p.member(m.Number); known != nil {
		k := *known
		k.Member = m
		return k
	}
	p.NextMember = max(p.NextMember, m.Number+1)
	return member{Member: m, Generation: s.generation(m.Node), Confirmed: true}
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

// startOperator stores an operator, and gives out the number of the member that it adds (M5).
func (tx *tx) startOperator(old *partition, op placement.Operator) {
	p := old.clone()
	p.setOperator(&op, tx.now)
	if op.Add != nil && op.Add.Number >= p.NextMember {
		p.Joining = &member{Member: *op.Add, Generation: tx.state().generation(op.Add.Node)}
		p.NextMember = op.Add.Number + 1
	}
	tx.l.log.Info("operator begins", "operator", op.String())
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
			l.balancer.placeTable(tx, t)
		case t.Status == metaapi.TableCreating && t.Filling == "" && l.parts.serves(t):
			c := *t
			c.Status = metaapi.TableAvailable
			l.log.Info("table is available", "table", t.Name, "id", t.ID)
			tx.putTable(&c)
		}
		l.splits.reconcile(tx, t)
	}
}

func (s *state) newPartition(id keys.PartitionID, nodes []keys.NodeID) *partition {
	p := &partition{ID: id, NextMember: uint64(len(nodes) + 1)}
	for i, n := range nodes {
		m := metaapi.Member{Number: uint64(i + 1), Node: n}
		p.Initial = append(p.Initial, m)
		p.Members = append(p.Members, member{Member: m, Generation: s.generation(n)})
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
	l.log.Info("retention of a dropped table has expired: deleting its data", "table", t.Name, "id", t.ID)
	tx.delete(tableRow(t.ID), func(st *state) {
		delete(st.tables, t.ID)
		l.tables++
		l.parts.changed()
	})
	for _, p := range append(l.state.partitionsOf(t), l.state.preparedChildren(t)...) {
		tx.delete(partitionRow(p.ID), func(st *state) {
			delete(st.partitions, p.ID)
			l.parts.forget(p.ID)
		})
	}
}

// storeSequences keeps the nodes' log sequences, so that a later leader can tell an old disk.
func (l *leading) storeSequences(tx *tx) {
	if tx.now.Sub(l.counted) < l.opts.SequenceEvery {
		return
	}
	l.counted = tx.now
	sequences := maps.Clone(l.state.sequences)
	changed := false
	for id := range l.state.nodes {
		if n := l.nodes.sequence(id); n > sequences[id] {
			sequences[id], changed = n, true
		}
	}
	if changed {
		tx.putSequences(sequences)
	}
}

package meta

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/placement"
)

// maxRows bounds the rows of one reconcile write. The rest is left for the next step.
const maxRows = 128

// reconcileEvery is how often reconcile runs without new reports, to notice timeouts.
const reconcileEvery = time.Second

// full reports whether tx has reached maxRows.
func (tx *tx) full() bool { return len(tx.muts) >= maxRows }

// staged reports whether tx already changes a row.
func (tx *tx) staged(name string) bool { _, ok := tx.index[name]; return ok }

// reconcile compares the rows with the nodes' reports, and writes the resulting changes. It does
// nothing while a write is in flight, because it needs that write's result.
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
	if tx.links().UpgradeRoles() || tx.links().RecordOtherWriters() || l.splits.undoSplit(tx) { // alone, because the rest may change the same tables
		l.s.write(tx)
		return
	}
	l.reconcilePartitions(tx)
	tx.noteOrphans()
	l.reconcileTables(tx)
	if finished := l.links.Monitor.AdvancePoints(linkWrite{tx}.PutLink, tx.full, links.PerWrite); len(finished) > 0 {
		_ = tx.links().Transition(l.links.Monitor.EndLastStep, finished...)
	}
	l.reconcileVersion(tx)
	l.storeSequences(tx)
	l.balancer.plan(tx)
	l.links.Witnesses.LogStateChanges(now, func(group string) string { return l.state.events.last[aspect{group, links.WitnessEvent}].Action }, tx.event)
	l.reconcileEvents(tx)
	l.s.write(tx)
	l.tellWaiters()
}

// reconcilePartitions updates the partition rows from the reports, and advances each operator by
// one decision.
func (l *leading) reconcilePartitions(tx *tx) {
	l.balancer.reset()
	planner := sync.OnceValue(l.balancer.planner) // lazily: most passes need none
	for _, p := range l.parts.agenda.list() {
		if tx.full() {
			return
		}
		c := p.clone()
		changed := l.parts.adopt(c)
		changed = l.parts.confirm(c) || changed
		changed = l.parts.noteBirth(c) || changed
		changed = tx.recovered(c) || changed
		changed = tx.noteAside(c) || changed
		changed = l.parts.noticeLost(tx.now, c) || changed
		if !changed { // otherwise the operator waits until the change is durable
			changed = tx.repair(c) || l.balancer.advance(tx.now, planner, c)
		}
		if changed {
			tx.putPartition(c)
		} else if l.parts.settled(p) {
			l.parts.agenda.remove(p.ID)
		}
	}
}

// noteVacated records the node of a member that next lacks, while next has fewer than want members.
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

// adoptMember returns m with its stored state. An unknown member is marked as confirmed, so that it
// is never created (meta.M3): its operator was aborted, and its replica may have been removed
// since.
func (s *state) adoptMember(p *partition, m metaapi.Member) member {
	if known := p.member(m.Number); known != nil {
		k := *known
		k.Member = m
		return k
	}
	if len(p.Members) == 0 && lineageOf(m.Number) != lineageOf(p.NextMember) { // the row was made without any replica
		p.NextMember = m.Number + 1 + spareMembers
	}
	p.NextMember = max(p.NextMember, m.Number+1)
	return member{Member: m, Generation: s.generation(m.Node), Confirmed: true}
}

// dropInitial clears Initial once no initial member remains to be created.
func (p *partition) dropInitial() {
	for _, m := range p.Members {
		if !m.Confirmed && slices.ContainsFunc(p.Initial, func(i metaapi.Member) bool { return i.Number == m.Number }) {
			return
		}
	}
	p.Initial = nil
}

// startOperator stages an operator, and assigns the number of the member that it adds (meta.M5).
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

// reconcileTables places new tables, marks them available once they serve, expires dropped ones,
// and advances splits.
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
	lineage := s.firstLineage(s.tables[id.Table])
	p := &partition{ID: id, NextMember: inLineage(lineage, uint64(len(nodes)+1))}
	for i, n := range nodes {
		m := metaapi.Member{Number: inLineage(lineage, uint64(i+1)), Node: n}
		p.Initial = append(p.Initial, m)
		p.Members = append(p.Members, member{Member: m, Generation: s.generation(n)})
	}
	return p
}

// tellWaiters answers the creators of a table once all its partitions are stored, or it is dropped.
func (l *leading) tellWaiters() {
	for _, id := range slices.Sorted(maps.Keys(l.waiters)) { // sorted, so that simulations are deterministic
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

// expireTable deletes the rows of a dropped table whose retention has expired. Its replicas become
// strays, which nodes are ordered to remove.
func (l *leading) expireTable(tx *tx, t *metaapi.Table) {
	if tx.now.Unix() < t.DropExpireUnix || len(tx.muts) > 0 { // all its rows go in one write, ahead of other changes
		return
	}
	if l.parts.keepsLostTable(t) {
		l.warn(tx.now, "expire "+t.Name, "a dropped table is kept, because replicas of a lost table have its id: see docs/runbooks/damage.md", "table", t.Name, "id", t.ID)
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

// storeSequences stores the nodes' log sequences, so that a later leader can detect a rolled-back
// disk.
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

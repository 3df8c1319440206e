package meta

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// apiRecoveries lists the partitions that have lost their quorum.
func apiRecoveries(l *leading, r *http.Request) (any, outcome) {
	name := r.FormValue("table")
	if name != "" {
		if _, out := l.state.tableNamed(name); !out.ok() {
			return nil, out
		}
	}
	list := []admin.Recovery{}
	for _, p := range l.state.sortedPartitions() {
		t := l.state.tables[p.ID.Table]
		if (name == "" || t.Name == name) && l.parts.hasNoQuorum(p) {
			list = append(list, l.parts.recovery(t, p))
		}
	}
	return admin.PartitionList[admin.Recovery]{Partitions: list}, done
}

// troubleOf returns why a member cannot take part in its group now, or "".
func (lv *liveness) troubleOf(p *partition, m *member) string {
	r := lv.report(p.ID, m)
	switch {
	case lv.state.lost(m):
		return "its disk was lost or rolled back"
	case !lv.alive(m.Node):
		return "node silent for " + lv.silence(lv.seen[m.Node])
	case r == nil:
		return "its node does not have it"
	case r.Quarantined != "":
		return "damaged"
	}
	return ""
}

// hasNoQuorum reports whether p has no serving leader and too few healthy voters to elect one. It
// is false during a forced recovery.
func (pt *partitionTracker) hasNoQuorum(p *partition) bool {
	if pt.ledBy(p) != 0 || p.Recover != 0 {
		return false
	}
	voters, well := 0, 0
	for i := range p.Members {
		if m := &p.Members[i]; !m.Learner {
			voters++
			if pt.nodes.troubleOf(p, m) == "" {
				well++
			}
		}
	}
	return well < voters/2+1
}

func (pt *partitionTracker) recovery(t *metaapi.Table, p *partition) admin.Recovery {
	out := admin.Recovery{Partition: p.ID.String(), Table: t.Name, Index: p.ID.Index, Lost: []admin.Gone{}}
	keep, r := pt.nodes.bestCopy(p)
	if keep == nil {
		out.Why = "no reachable node has a usable replica"
	} else {
		out.Node, out.Member, out.OnHold = uint32(keep.Node), keep.Number, pt.state.lost(keep)
		out.LastIndex, out.Newest = r.LastIndex, time.UnixMicro(int64(r.NewestMicros)).UTC()
		if seen := pt.seen[p.ID]; seen != nil && seen.applied > r.LastIndex {
			out.MissingEntries = seen.applied - r.LastIndex
		}
	}
	for _, m := range p.all() {
		if keep == nil || m.Number != keep.Number {
			out.Lost = append(out.Lost, admin.Gone{Node: uint32(m.Node), Member: m.Number, Why: cmp.Or(pt.nodes.troubleOf(p, m), "discarded")})
		}
	}
	return out
}

// copied is a member with the report on its replica.
type copied struct {
	m *member
	r *metaapi.ReplicaReport
}

// bestCopy returns the member that should survive a forced recovery: the one with the most
// up-to-date log. Members quarantined as lost are chosen only if there is no healthy one.
func (lv *liveness) bestCopy(p *partition) (*member, *metaapi.ReplicaReport) {
	var list []copied
	for i := range p.Members {
		m := &p.Members[i]
		r := lv.report(p.ID, m)
		if r != nil && lv.alive(m.Node) && r.LastIndex > 0 && (r.Quarantined == "" || lv.state.lost(m)) {
			list = append(list, copied{m, r})
		}
	}
	if len(list) == 0 {
		return nil, nil
	}
	held := func(c copied) int {
		if lv.state.lost(c.m) {
			return 1
		}
		return 0
	}
	best := slices.MinFunc(list, func(a, b copied) int {
		return cmp.Or(cmp.Compare(held(a), held(b)), cmp.Compare(b.r.LastTerm, a.r.LastTerm), cmp.Compare(b.r.LastIndex, a.r.LastIndex),
			cmp.Compare(a.m.Number, b.m.Number))
	})
	return best.m, best.r
}

func apiRecover(r *http.Request) (func(*tx) (any, outcome), error) {
	var q admin.Recover
	if err := readBody(r, &q); err != nil {
		return nil, err
	}
	if len(q.Partitions) > maxRows {
		return nil, fmt.Errorf("cannot recover %d partitions in one request: the limit is %d", len(q.Partitions), maxRows)
	}
	ids := make([]keys.PartitionID, len(q.Partitions))
	for i, p := range q.Partitions {
		var err error
		if ids[i], err = keys.ParsePartitionID(p.Partition); err != nil {
			return nil, err
		}
	}
	return func(tx *tx) (any, outcome) {
		for i, id := range ids { // all or none
			if out := tx.l.parts.mayRecover(id, q.Partitions[i].Member); !out.ok() {
				return nil, out
			}
		}
		for _, id := range ids {
			tx.recover(id)
		}
		tx.stopFeeds(ids)
		return nil, done
	}, nil
}

func (pt *partitionTracker) mayRecover(id keys.PartitionID, number uint64) outcome {
	p := pt.state.partitions[id]
	switch {
	case p == nil:
		return failed(wire.ErrObjectNotFound, "there is no partition %s", id)
	case !pt.hasNoQuorum(p):
		return failed(wire.ErrInvalidState, "partition %s has not lost its quorum, or is being recovered: nothing was done", id)
	}
	if keep, _ := pt.nodes.bestCopy(p); keep == nil || keep.Number != number {
		return failed(wire.ErrInvalidState, "member %d is no longer the best replica of partition %s: nothing was done; review the plan again", number, id)
	}
	return done
}

// recover stages a forced recovery, which discards all members of a partition but the best copy.
func (tx *tx) recover(id keys.PartitionID) {
	l, p := tx.l, tx.state().partitions[id]
	keep, _ := l.nodes.bestCopy(p)
	m := *keep
	m.Learner, m.Lost, m.Confirmed, m.Generation = false, false, true, tx.state().generation(m.Node)
	c := p.clone()
	c.setOperator(nil, tx.now)
	c.Members, c.ConfIndex, c.Initial, c.Recover = []member{m}, 0, nil, m.Number
	c.Epoch = max(p.Epoch, l.nodes.epochOf(id)) + 1
	tx.putPartition(c)
	l.parts.forget(id)
	table := tx.state().tables[id.Table].Name
	tx.event("table", table, "recovered", []string{table}, "partition %d of table %s was recovered by force, from node %d", id.Index, table, m.Node)
	l.log.Warn("recovering a partition by force; writes that the surviving replica lacks are lost", "partition", id.String(), "member", m.Number, "node", m.Node, "epoch", c.Epoch)
}

// recovered clears p.Recover once the node reports the new epoch, and reports whether it did.
func (pt *partitionTracker) recovered(p *partition) bool {
	if p.Recover == 0 {
		return false
	}
	if m := p.member(p.Recover); m != nil {
		if r := pt.nodes.report(p.ID, m); r == nil || r.Epoch < p.Epoch {
			return false
		}
	}
	pt.log.Warn("a partition was recovered by force", "partition", p.ID.String(), "epoch", p.Epoch)
	p.Recover = 0
	return true
}

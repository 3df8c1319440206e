package meta

import (
	"maps"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
)

// linkWrite implements links.Write.
type linkWrite struct{ tx *tx }

func (w linkWrite) PutTable(t *metaapi.Table) { w.tx.putTable(t) }
func (w linkWrite) HasTable(id int32) bool    { return w.tx.staged(tableRow(id)) }
func (w linkWrite) Empty() bool               { return len(w.tx.muts) == 0 }

func (w linkWrite) PutLink(k *links.Link) {
	w.tx.stage(linkRow(k.Name), put(linkRow(k.Name), encodeRow(k)), func(st *state) { st.SetLink(k.Name, k) })
}

func (w linkWrite) DeleteLink(name string, then func()) {
	w.tx.delete(linkRow(name), func(st *state) {
		st.SetLink(name, nil)
		if then != nil {
			then()
		}
	})
}

func (w linkWrite) PutPair(next *pairing.State) {
	w.tx.stage(rowPair, put(rowPair, encodeRow(next)), func(st *state) { st.Pair = next })
}

func (w linkWrite) DeletePair(then func()) {
	w.tx.delete(rowPair, func(st *state) { st.Pair = nil; then() })
}

func (w linkWrite) PutRemote(r *admin.Remote) {
	w.tx.stage(remoteRow(r.Name), put(remoteRow(r.Name), encodeRow(r)), func(st *state) { st.Remotes[r.Name] = r })
}

func (w linkWrite) DeleteRemote(name string) {
	w.tx.delete(remoteRow(name), func(st *state) { delete(st.Remotes, name) })
}

func (w linkWrite) PutRecords(lastGeneration uint32, removed []admin.RemovedLink) {
	set := w.tx.state().settings
	set.LastGeneration, set.RemovedLinks = lastGeneration, removed
	w.tx.putSettings(set)
}

func (w linkWrite) Event(kind, subject, action string, tables []string, format string, args ...any) {
	w.tx.event(kind, subject, action, tables, format, args...)
}

func (w linkWrite) Discard() {
	w.tx.muts = nil
	w.tx.apply = nil
	w.tx.events = nil
	w.tx.index = map[string]int{}
}

func (w linkWrite) Catalog() links.Catalog { return w.tx.l.catalogOf(w.tx.overlay()) }

func (w linkWrite) PairCluster(by string, checkSchedule func(*job.Schedule) error) pairing.Cluster {
	w.tx.by = by
	return &pairCluster{w.tx, checkSchedule}
}

// overlay returns the tables, schedules and policy as they will be once tx is written.
func (tx *tx) overlay() *state {
	next := *tx.state()
	next.tables, next.schedules = maps.Clone(next.tables), maps.Clone(next.schedules)
	for name, i := range tx.index {
		switch kind, m := rowKind(name), tx.muts[i]; {
		case kind == rowSchedules || kind == rowAccess:
			tx.apply[i](&next)
		case kind == rowTables && m.Op == mutation.OpPut:
			_ = next.load(name, m.Value) // it was just encoded
		}
	}
	return &next
}

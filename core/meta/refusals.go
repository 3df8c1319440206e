package meta

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/refusallog"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/tablemode"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

// The event log has the start and the end of each period in which a table refuses writes. Tables share
// an event, and each cause has a budget of events. Beyond it, periods are counted and reported together.

const (
	tablesPerEvent = 100
	// A cause may have refusalBurst events at once, and then one each refusalEvery.
	refusalBurst = 40
	refusalEvery = time.Minute
	// lapsesReportedWithin is how long the nodes take to report a lapse that has ended.
	lapsesReportedWithin = 3 * time.Second
	// closedKept bounds openRefusals.closed. A node that is cut off for longer may have a period logged twice.
	closedKept = time.Hour
)

// refusalCauses describes each cause.
var refusalCauses = map[string]string{
	admin.CodeDiskFull:     "the disk of a partition's leader is full",
	admin.CodeNoLeader:     "a partition has no leader",
	admin.CodeDenied:       "an env denies them",
	admin.CodeNodeDenies:   "replica.deny-client is set on the node of a partition's leader",
	admin.CodeFilling:      "a job is loading the first rows",
	admin.CodeLeaseLapsed:  "the write lease of a strict fence has lapsed",
	admin.CodeStartupFence: "this cluster has just started, and asks whether another has taken over",
	admin.CodeSwitchover:   "a switchover is running",
	admin.CodeFencedOff:    "a failover has fenced this cluster off",
	admin.CodeStandby:      "another cluster is the writer",
}

// refusal is a period in which a table refuses writes for one cause, or several that followed each other.
type refusal struct {
	began, ended time.Time // ended is zero while it lasts
	periods      int
	logged       bool // its start is in the event log
}

// openRefusals holds the periods whose end is not in the event log yet.
type openRefusals struct {
	byCause map[string]map[string]*refusal // and by table name
	spent   map[string]time.Time           // by cause: when its budget is full again
	closed  map[[2]string]time.Time        // by cause and table name: when the last end was logged
	judged  time.Time
}

// resumeRefusals resumes the periods that earlier leaders have left open.
func resumeRefusals(log []admin.Event) *openRefusals {
	rs := &openRefusals{byCause: map[string]map[string]*refusal{}, spent: map[string]time.Time{}, closed: map[[2]string]time.Time{}}
	for cause := range refusalCauses {
		rs.byCause[cause] = map[string]*refusal{}
	}
	for _, e := range log {
		rs.recorded(e)
	}
	return rs
}

// recorded takes note of a durable event.
func (rs *openRefusals) recorded(e admin.Event) {
	open := rs.byCause[e.Subject]
	if e.Kind != admin.EventWrites || open == nil {
		return
	}
	for _, table := range e.Tables {
		if e.Action == admin.EventEnded {
			delete(open, table)
			rs.closed[[2]string{e.Subject, table}] = e.Time
			continue
		}
		open[table] = cmp.Or(open[table], &refusal{began: e.Time, periods: 1})
		open[table].logged = true
	}
}

func (rs *openRefusals) begin(cause, table string, now time.Time) {
	if r := rs.byCause[cause][table]; r == nil {
		rs.byCause[cause][table] = &refusal{began: now, periods: 1}
	} else if !r.ended.IsZero() {
		r.ended, r.periods = time.Time{}, r.periods+1
	}
}

// observeRefusals begins and ends the periods of one cause.
func (l *leading) observeRefusals(cause string, now time.Time, refuses func(*metaapi.Table) bool) {
	current, open := map[string]bool{}, l.refusals.byCause[cause]
	for _, t := range l.state.tables {
		if t.Status == metaapi.TableAvailable && refuses(t) {
			current[t.Name] = true
			l.refusals.begin(cause, t.Name, now)
		}
	}
	for table, r := range open {
		switch {
		case current[table] || !r.ended.IsZero():
		case r.brief(cause, now):
			delete(open, table)
		default:
			r.ended = now
		}
	}
}

// brief reports whether a period is still too short for an event.
func (r *refusal) brief(cause string, now time.Time) bool {
	return cause == admin.CodeNoLeader && !r.logged && now.Sub(r.began) < admin.LeaderlessAfter
}

// observeStoredRefusals covers the causes that rows show. It follows each change, because a switchover
// can be over within a second.
func (l *leading) observeStoredRefusals(now time.Time) {
	fenced := map[int32]bool{}
	for _, k := range l.state.Links {
		fenced[k.TableID] = fenced[k.TableID] || k.NeedsFailback()
	}
	l.observeRefusals(admin.CodeFencedOff, now, func(t *metaapi.Table) bool { return t.ReadOnly != "" && fenced[t.ID] })
	l.observeRefusals(admin.CodeSwitchover, now, func(t *metaapi.Table) bool { return tablemode.Of(t) == tablemode.Draining })
	l.observeRefusals(admin.CodeStandby, now, func(t *metaapi.Table) bool {
		return t.ReadOnly != "" && tablemode.Of(t) != tablemode.Draining && !fenced[t.ID]
	})
	l.observeRefusals(admin.CodeFilling, now, func(t *metaapi.Table) bool { return t.Filling != "" })
	l.observeRefusals(admin.CodeDenied, now, func(t *metaapi.Table) bool {
		for name, value := range t.Envs {
			if health.DeniesWrites(name, value) {
				return true
			}
		}
		return false
	})
}

// observeLiveRefusals covers the other causes. A new leader leaves those as they are until it can know them.
func (l *leading) observeLiveRefusals(now time.Time) {
	l.observeRefusals(admin.CodeStartupFence, now, func(t *metaapi.Table) bool { // tellTables begins these
		return l.refusals.byCause[admin.CodeStartupFence][t.Name] != nil && l.links.Startup.Apply(t).ReadOnly != t.ReadOnly
	})
	if now.Sub(l.since) > links.InheritedLease {
		leased := l.links.Leases.Remaining(now)
		l.observeRefusals(admin.CodeLeaseLapsed, now, func(t *metaapi.Table) bool { return t.NeedsRole && t.ReadOnly == "" && leased[t.ID] == 0 })
	}
	if now.Sub(l.since) < l.opts.NodeTimeout {
		return
	}
	leaderless, full := map[int32]bool{}, map[int32]bool{}
	for id, p := range l.state.partitions {
		switch leader := l.parts.ledBy(l.parts.standIn(p)); {
		case leader == 0 && (len(p.Initial) == 0 || l.parts.last(id) != nil): // not one that is being created
			leaderless[id.Table] = true
		case leader != 0 && diskFull(&l.nodes.last(leader).hb):
			full[id.Table] = true
		}
	}
	l.observeRefusals(admin.CodeNoLeader, now, func(t *metaapi.Table) bool { return leaderless[t.ID] })
	l.observeRefusals(admin.CodeDiskFull, now, func(t *metaapi.Table) bool { return full[t.ID] })
	denied := l.deniedByNodes()
	l.observeRefusals(admin.CodeNodeDenies, now, func(t *metaapi.Table) bool { return denied[t.ID] })
}

// deniedByNodes returns the tables that have a leader on a node with replica.deny-client.
func (l *leading) deniedByNodes() map[int32]bool {
	tables := map[int32]bool{}
	for id := range l.state.nodes {
		if seen := l.nodes.last(id); seen != nil && l.nodes.alive(id) {
			for _, p := range seen.hb.Refusals {
				tables[p.Table] = tables[p.Table] || p.Lasts && p.Cause == admin.CodeNodeDenies
			}
		}
	}
	return tables
}

// notePastRefusals adds the periods that only a node has seen: it was cut off, or the control plane had no
// leader. Nodes repeat them, so one that began before the last logged end is not news.
func (l *leading) notePastRefusals(now time.Time, periods []refusallog.Period) {
	ago := func(ms int64) time.Time { return now.Add(-time.Duration(ms) * time.Millisecond) }
	for _, p := range periods {
		t, open := l.state.tables[p.Table], l.refusals.byCause[p.Cause]
		if p.Lasts || t == nil || t.Status != metaapi.TableAvailable || open == nil || open[t.Name] != nil {
			continue
		}
		if began := ago(p.BeganAgoMS); began.After(l.refusals.closed[[2]string{p.Cause, t.Name}]) {
			open[t.Name] = &refusal{began: began, ended: ago(p.EndedAgoMS), periods: 1}
		}
	}
}

// noteEndingRefusals logs the start of a period at the latest in the write that may end it. After that
// write, no row would show it to the next leader.
func (tx *tx) noteEndingRefusals() {
	rs := tx.l.refusals
	by := tx.by
	others := tx.events
	if len(others) == 0 { // each change of a table has an event
		return
	}
	if rs.judged.IsZero() {
		tx.l.observeStoredRefusals(tx.now)
	}
	tx.by, tx.events = "", nil
	for _, cause := range sortedKeys(rs.byCause) {
		due := rs.due(cause, admin.EventRefused, tx.now)
		noted := slices.ContainsFunc(others, func(e admin.Event) bool { return e.Action == admin.EventRefused && e.Code == cause })
		if len(due) > 0 && !noted && tx.changesUnlogged(rs.byCause[cause]) {
			rs.noteAll(tx, cause, admin.EventRefused, due)
		}
	}
	tx.by, tx.events = by, append(tx.events, others...)
}

// changesUnlogged reports whether tx changes a table whose period has no event yet.
func (tx *tx) changesUnlogged(open map[string]*refusal) bool {
	for id, t := range tx.state().tables {
		if r := open[t.Name]; r != nil && !r.logged {
			if _, staged := tx.index[tableRow(id)]; staged {
				return true
			}
		}
	}
	return false
}

// reconcileRefusals notes the events that are due, once a second.
func (l *leading) reconcileRefusals(tx *tx) {
	rs := l.refusals
	if tx.now.Sub(rs.judged) < reconcileEvery {
		return
	}
	rs.judged = tx.now
	maps.DeleteFunc(rs.closed, func(_ [2]string, at time.Time) bool { return tx.now.Sub(at) > closedKept })
	l.observeStoredRefusals(tx.now)
	l.observeLiveRefusals(tx.now)
	for _, action := range []string{admin.EventEnded, admin.EventRefused} {
		for _, cause := range sortedKeys(rs.byCause) {
			rs.noteAll(tx, cause, action, rs.due(cause, action, tx.now))
		}
	}
}

func (rs *openRefusals) noteAll(tx *tx, cause, action string, due []string) {
	for tables := range slices.Chunk(due, tablesPerEvent) {
		if len(tx.events) < maxEventsAtOnce/2 && rs.spend(cause, tx.now) { // else a later pass has them
			rs.note(tx, cause, action, tables)
		}
	}
}

// due lists the tables that need an event, those that have waited longest first.
func (rs *openRefusals) due(cause, action string, now time.Time) (tables []string) {
	open := rs.byCause[cause]
	for table, r := range open {
		over := !r.ended.IsZero() && (cause != admin.CodeLeaseLapsed || now.Sub(r.ended) >= lapsesReportedWithin)
		if action == admin.EventRefused && !r.logged && !r.brief(cause, now) || action == admin.EventEnded && r.logged && over {
			tables = append(tables, table)
		}
	}
	slices.SortFunc(tables, func(a, b string) int { return cmp.Or(open[a].began.Compare(open[b].began), cmp.Compare(a, b)) })
	return tables
}

// spend takes one event from the budget of a cause, if it has one left.
func (rs *openRefusals) spend(cause string, now time.Time) bool {
	owed := max(0, rs.spent[cause].Sub(now)) + refusalEvery
	if owed > refusalBurst*refusalEvery {
		return false
	}
	rs.spent[cause] = now.Add(owed)
	return true
}

func (rs *openRefusals) note(tx *tx, cause, action string, tables []string) {
	all := *rs.byCause[cause][tables[0]]
	for _, table := range tables {
		r := rs.byCause[cause][table]
		all.periods = max(all.periods, r.periods)
		if r.ended.After(all.ended) {
			all.ended = r.ended
		}
	}
	which := "table " + tables[0]
	if len(tables) > 1 {
		which += " and " + units.Plural(len(tables)-1, "other table")
	}
	what := fmt.Sprintf("writes to %s are refused since %s: %s", which, all.began.UTC().Format(time.RFC3339), refusalCauses[cause])
	if action == admin.EventEnded {
		what = fmt.Sprintf("the refusal of writes to %s (%s) ended at %s, after %s", which, cause,
			all.ended.UTC().Format(time.RFC3339), all.ended.Sub(all.began).Round(100*time.Millisecond))
		if all.periods > 1 {
			what += fmt.Sprintf(", in %d separate periods", all.periods)
		}
	}
	tx.event(admin.EventWrites, cause, action, tables, "%s", what)
	tx.events[len(tx.events)-1].Code = cause
}

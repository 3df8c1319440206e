package meta

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/text/units"
)

// The event log has the start and the end of each period in which a table refuses writes. Tables share
// an event, and each cause has a budget of events. Beyond it, periods are counted and reported together.

const (
	tablesPerEvent = 100
	// A cause may have refusalBurst events at once, and then one each refusalEvery.
	refusalBurst = 40
	refusalEvery = time.Minute
	// leaderlessAfter leaves out leader transfers and quick elections, which clients wait for.
	leaderlessAfter = 2 * time.Second
	// lapsesReportedWithin is how long the nodes take to report a lapse that has ended.
	lapsesReportedWithin = 3 * time.Second
)

// refusalCauses describes each cause.
var refusalCauses = map[string]string{
	admin.CodeDiskFull:     "the disk of a partition's leader is full",
	admin.CodeNoLeader:     "a partition has no leader",
	admin.CodeDenied:       "an env denies them",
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
	judged  time.Time
}

// resumeRefusals resumes the periods that earlier leaders have left open.
func resumeRefusals(log []admin.Event) *openRefusals {
	rs := &openRefusals{byCause: map[string]map[string]*refusal{}, spent: map[string]time.Time{}}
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
	return cause == admin.CodeNoLeader && !r.logged && now.Sub(r.began) < leaderlessAfter
}

// observeStoredRefusals covers the causes that rows show. It follows each change, because a switchover
// can be over within a second.
func (l *leading) observeStoredRefusals(now time.Time) {
	fenced := map[int32]bool{}
	for _, k := range l.state.links {
		fenced[k.TableID] = fenced[k.TableID] || k.AwaitsFailback()
	}
	l.observeRefusals(admin.CodeFencedOff, now, func(t *metaapi.Table) bool { return t.ReadOnly != "" && fenced[t.ID] })
	l.observeRefusals(admin.CodeSwitchover, now, func(t *metaapi.Table) bool { return t.Turn.Leaves() })
	l.observeRefusals(admin.CodeStandby, now, func(t *metaapi.Table) bool { return t.ReadOnly != "" && !t.Turn.Leaves() && !fenced[t.ID] })
	l.observeRefusals(admin.CodeFilling, now, func(t *metaapi.Table) bool { return t.Filling != "" })
	l.observeRefusals(admin.CodeDenied, now, func(t *metaapi.Table) bool {
		for name, value := range t.Envs {
			if admin.DeniesWrites(name, value) {
				return true
			}
		}
		return false
	})
}

// observeLiveRefusals covers the other causes. A new leader leaves those as they are until it can know them.
func (l *leading) observeLiveRefusals(now time.Time) {
	l.observeRefusals(admin.CodeStartupFence, now, func(t *metaapi.Table) bool { // tellTables begins these
		return l.refusals.byCause[admin.CodeStartupFence][t.Name] != nil && l.startup.held(t).ReadOnly != t.ReadOnly
	})
	if now.Sub(l.since) > roleHearsay {
		leased := l.leases.tellRoles(now)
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
}

// noteLapses adds the lapses that only a node has seen: it was cut off, or the control plane had no leader.
func (l *leading) noteLapses(now time.Time, lapsedMS map[int32]int64) {
	open := l.refusals.byCause[admin.CodeLeaseLapsed]
	for id, ms := range lapsedMS {
		if t := l.state.tables[id]; t != nil && open[t.Name] == nil {
			open[t.Name] = &refusal{began: now.Add(-time.Duration(ms) * time.Millisecond), ended: now, periods: 1}
		}
	}
}

// reconcileRefusals notes the events that are due, once a second.
func (l *leading) reconcileRefusals(tx *tx) {
	rs := l.refusals
	if tx.now.Sub(rs.judged) < reconcileEvery {
		return
	}
	rs.judged = tx.now
	l.observeStoredRefusals(tx.now)
	l.observeLiveRefusals(tx.now)
	for _, action := range []string{admin.EventEnded, admin.EventRefused} {
		for _, cause := range sortedKeys(rs.byCause) {
			for tables := range slices.Chunk(rs.due(cause, action, tx.now), tablesPerEvent) {
				if len(tx.events) < maxEventsAtOnce/2 && rs.spend(cause, tx.now) { // else a later pass has them
					rs.note(tx, cause, action, tables)
				}
			}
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
		if all.periods = max(all.periods, r.periods); r.ended.After(all.ended) {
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

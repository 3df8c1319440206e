package meta

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// noteChanges derives events by comparing the staged rows with the stored ones, so that no way of
// changing a row can forget its event.
func (tx *tx) noteChanges() {
	old := tx.state()
	for _, m := range tx.muts {
		name := string(m.Key[len(rowPrefix):])
		kind := rowKind(name)
		if kind == rowParts || kind == rowSequences || kind == rowPair {
			continue
		}
		if m.Op == mutation.OpDelete {
			tx.noteRemoval(kind, strings.TrimPrefix(name, kind))
			continue
		}
		next := newState()
		_ = next.load(name, m.Value) // it was just encoded
		for id, t := range next.tables {
			tx.tableChanged(old.tables[id], t)
		}
		for id, n := range next.nodes {
			tx.nodeChanged(old.nodes[id], n)
		}
		for name, k := range next.Links {
			tx.links().NoteChange(old.Links[name], k)
		}
		for name, r := range next.Remotes {
			if !sameSettings(old.Remotes[name], r) {
				tx.event("link", name, "set", nil, "remote cluster %s was set to %s", name, strings.Join(r.Meta, ","))
			}
		}
		for id, j := range next.jobs {
			tx.jobChanged(old.jobs[id], j)
		}
		for name, c := range next.schedules {
			tx.scheduleChanged(old.schedules[name], c)
		}
		switch kind {
		case rowSettings:
			tx.settingsChanged(old, next)
		case rowAccess:
			tx.policyChanged(&old.policy, &next.policy)
		case rowClusterVersion:
			if v := next.version.Finalized; v != old.version.Finalized {
				tx.event("setting", "version", "set", nil, "cluster version %d was finalized", v)
			}
		}
	}
}

func same[T any](a, b T) bool { return bytes.Equal(encodeRow(a), encodeRow(b)) }

func (tx *tx) noteRemoval(kind, name string) {
	old := tx.state()
	switch kind {
	case rowTables:
		for id, t := range old.tables {
			if tableRow(id) == kind+name {
				tx.event("table", t.Name, "deleted", []string{t.Name}, "the data of dropped table %s (id %d) was deleted", t.Name, id)
			}
		}
	case rowLinks:
		if k := old.Links[name]; k != nil {
			tx.event("link", name, "removed", []string{k.Table}, "link %s was removed", name)
		}
	case rowRemotes:
		tx.event("link", name, "removed", nil, "remote cluster %s was removed", name)
	case rowSchedules:
		tx.event("schedule", name, "removed", nil, "schedule %s was removed", name)
	}
}

func (tx *tx) tableChanged(old, t *metaapi.Table) {
	names := []string{t.Name}
	note := func(action, format string, args ...any) {
		tx.event("table", t.Name, action, names, "table %s %s", t.Name, fmt.Sprintf(format, args...))
	}
	if old == nil {
		note("created", "was created with %s of %s", units.Plural(t.PartitionCount, "partition"), units.Plural(t.ReplicaCount, "replica"))
		old = &metaapi.Table{Name: t.Name, PartitionCount: t.PartitionCount, ReplicaCount: t.ReplicaCount}
	}
	if old.Name != t.Name {
		names = append(names, old.Name)
		note("renamed", "is the new name of table %s", old.Name)
	}
	if was, is := old.Status == metaapi.TableDropped, t.Status == metaapi.TableDropped; is && !was {
		note("dropped", "was dropped")
	} else if was && !is {
		note("recalled", "was recalled")
	}
	if old.ReplicaCount != t.ReplicaCount {
		note("replicas", "was changed from %d to %s", old.ReplicaCount, units.Plural(t.ReplicaCount, "replica"))
	}
	if old.PartitionCount > t.PartitionCount {
		note("split", "went back from %d to %d partitions, because a partition was recovered without its split", old.PartitionCount, t.PartitionCount)
	} else if old.PartitionCount < t.PartitionCount {
		note("split", "was split from %d into %d partitions", old.PartitionCount, t.PartitionCount)
	}
	if (old.ReadOnly == "") != (t.ReadOnly == "") {
		if t.ReadOnly != "" {
			note("read-only", "refuses writes: %s", t.ReadOnly)
		} else {
			note("writable", "accepts writes again")
		}
	}
	changedKeys(old.Envs, t.Envs, func(name, action, what string) {
		tx.event(admin.EventEnv, name, action, names, "table %s: %s", t.Name, what)
	})
	tx.streamsChanged(old, t)
}

// changedKeys describes each difference between two sets of settings.
func changedKeys(old, next map[string]string, note func(name, action, what string)) {
	all := map[string]string{}
	maps.Copy(all, old)
	maps.Copy(all, next)
	for _, name := range sortedKeys(all) {
		before, had := old[name]
		switch after, has := next[name]; {
		case !has:
			note(name, "unset", fmt.Sprintf("%s was unset; it was %s", name, before))
		case !had:
			note(name, "set", fmt.Sprintf("%s was set to %s", name, after))
		case before != after:
			note(name, "set", fmt.Sprintf("%s was set to %s; it was %s", name, after, before))
		}
	}
}

// streamsChanged covers feeds and log archives. The other streams belong to links.
func (tx *tx) streamsChanged(old, t *metaapi.Table) {
	note := func(s *metaapi.Stream, action, what string) {
		if s.Feed != nil {
			tx.event("stream", s.Feed.Name, action, []string{t.Name}, "change feed %s of table %s %s", s.Feed.Name, t.Name, what)
		} else if s.Standing {
			tx.event("stream", s.Name, action, []string{t.Name}, "stream %s of table %s %s", s.Name, t.Name, what)
		}
	}
	find := func(list []metaapi.Stream, name string) *metaapi.Stream {
		if i := slices.IndexFunc(list, func(s metaapi.Stream) bool { return s.Name == name }); i >= 0 {
			return &list[i]
		}
		return nil
	}
	for _, s := range old.Streams {
		if find(t.Streams, s.Name) == nil {
			note(&s, "removed", "was removed")
		}
	}
	for _, s := range t.Streams {
		switch before := find(old.Streams, s.Name); {
		case before == nil:
			note(&s, "created", "was started")
		case before.Paused != s.Paused:
			action, what := links.PauseChange(s.Paused)
			note(&s, action, what)
		case before.Generation != s.Generation:
			note(&s, "restarted", "was restarted")
		case !same(before.Config, s.Config) || before.RetainBytes != s.RetainBytes || before.RetainSeconds != s.RetainSeconds:
			note(&s, "changed", "was changed")
		}
	}
}

func (tx *tx) nodeChanged(old, n *node) {
	note := func(action, what string) {
		tx.event(admin.EventNode, fmt.Sprint(n.ID), action, nil, "node %d %s", n.ID, what)
	}
	switch {
	case old == nil:
		note(nodeJoined, fmt.Sprintf("joined at %s, with release %s", n.ClientAddr, n.Version))
	case old.Generation != n.Generation:
		note("wiped", "counts as wiped, and its replicas are rebuilt: "+n.Wiped)
	case old.StartUnixMS != n.StartUnixMS:
		note("restarted", fmt.Sprintf("restarted at %s, with release %s", n.ClientAddr, n.Version))
	case old.ClientAddr != n.ClientAddr:
		note("moved", "moved to "+n.ClientAddr)
	case n.Removed && !old.Removed:
		note("removed", "was removed")
	case n.Draining && !old.Draining:
		note("draining", "is being drained")
	case old.Draining && !n.Draining:
		note("undrained", "is no longer being drained")
	}
}

func (tx *tx) jobChanged(old, j *job.Job) {
	if old != nil && old.Phase == j.Phase {
		return
	}
	var spec struct {
		Table, Link string
		Tables      []string
	}
	_ = json.Unmarshal(j.Spec, &spec) // most kinds name their tables so
	if k := tx.state().Links[spec.Link]; k != nil {
		spec.Table = k.Table
	}
	if spec.Table != "" {
		spec.Tables = append(spec.Tables, spec.Table)
	}
	spec.Tables = spec.Tables[:min(len(spec.Tables), maxEventsAtOnce)]
	if by, ok := tx.l.s.jobs.askers.Load(j.ID); ok && (old == nil || j.CancelReason != old.CancelReason) {
		defer func(before string) { tx.by = before }(tx.by) // other jobs may share the write
		tx.by = by.(string)
	}
	name := j.Kind + " job " + j.ID
	if len(spec.Tables) > 0 {
		name += " of " + strings.Join(spec.Tables, ", ")
	}
	switch {
	case old == nil:
		tx.event("job", j.ID, "started", spec.Tables, "%s started", name)
	case j.Phase == job.Cancelling:
		tx.event("job", j.ID, string(j.Phase), spec.Tables, "%s is being cancelled: %s", name, j.CancelReason)
	default:
		tx.event("job", j.ID, string(j.Phase), spec.Tables, "%s ended as %s: %s", name, j.Phase, j.Why)
	}
}

func (tx *tx) scheduleChanged(old, c *job.Schedule) {
	switch {
	case old == nil || old.Cron != c.Cron || !same(old.Spec, c.Spec):
		tx.event("schedule", c.Name, "set", nil, "schedule %s was set to start a %s job at %s", c.Name, c.Kind, c.Cron)
	case old.Paused != c.Paused:
		action, what := links.PauseChange(c.Paused)
		tx.event("schedule", c.Name, action, nil, "schedule %s %s", c.Name, what)
	}
}

func (tx *tx) settingsChanged(old, next *state) {
	if before, after := old.settings.Level, next.settings.Level; before != after {
		tx.event("setting", "level", "set", nil, "the meta level was set to %s; it was %s", after, before)
	}
	changedKeys(old.settings.Knobs, next.settings.Knobs, func(name, action, what string) { tx.event("setting", name, action, nil, "%s", what) })
}

func (tx *tx) policyChanged(old, next *access.Policy) {
	for _, side := range []struct {
		from, to *access.Policy
		action   string
	}{{old, next, "granted"}, {next, old, "revoked"}} {
		for _, g := range added(side.from.Grants, side.to.Grants) {
			var tables []string
			if g.Table != "" {
				tables = []string{g.Table}
			}
			tx.event("security", g.Principal, side.action, tables, "%s: %s", side.action, g)
		}
		for _, t := range added(side.from.Tokens, side.to.Tokens) {
			tx.event("security", t.Principal, side.action, nil, "%s: token %s of %s", side.action, t.ID(), t.Principal)
		}
	}
	for _, c := range added(old.Revoked, next.Revoked) {
		tx.event("security", c.Principal, "revoked", nil, "revoked: certificate %s of %s", c.Serial, c.Principal)
	}
}

// added returns the elements of next that old lacks.
func added[T comparable](old, next []T) []T {
	had := make(map[T]bool, len(old))
	for _, x := range old {
		had[x] = true
	}
	return slices.DeleteFunc(slices.Clone(next), func(x T) bool { return had[x] })
}

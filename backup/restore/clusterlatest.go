package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
)

const (
	// barriersWithin is how much later than in one table's log a cut may have its last barrier.
	barriersWithin = hlc.Timestamp(5 * time.Second / time.Microsecond)
	// commonTries bounds how often PlanCommon goes back before a gap.
	commonTries = 8
)

// PlanCommon is Plan for the newest cut up to At that restores the most tables, however old it is. Plan
// gives the same for that cut's time. The result is nil if no cut restores any table.
func (s *ClusterSpec) PlanCommon(ctx context.Context, from *store.Store) (best *ClusterPlan, _ error) {
	earlier, most := *s, 0
	for range commonTries {
		cut, _, err := archive.LastClusterCut(ctx, from, earlier.At)
		if err != nil || cut == nil {
			return best, err
		}
		earlier.At = cut.At
		plan, err := earlier.Plan(ctx, from)
		if err != nil {
			return best, err
		}
		if n := len(plan.Tables) - plan.refused(); n > most || n > 0 && n == most && plan.refused() < best.refused() {
			best, most = plan, n
		}
		earlier.At = 0
		for _, t := range plan.Tables {
			if gap, is := errors.AsType[*archive.GapError](t.Refusal); is {
				before := gap.Last + barriersWithin
				if before >= cut.At {
					before = min(gap.Last, cut.At-1)
				}
				earlier.At = min(cmp.Or(earlier.At, before), before)
			}
		}
		if earlier.At == 0 {
			break
		}
	}
	return best, nil
}

// PlanEach restores each table to its own latest state, so the tables are not consistent with each other.
// They are those of the last cut of all tables, and those that were backed up since. It ignores At.
func (s *ClusterSpec) PlanEach(ctx context.Context, from *store.Store) (*ClusterPlan, error) {
	cut, ends, err := archive.LastClusterCut(ctx, from, archive.Newest)
	if err != nil {
		return nil, err
	}
	list := new(manifest.TableList)
	if cut != nil {
		list, err = from.TableList(ctx, archive.TableListOf(cut.ID))
	}
	if cut == nil || errors.Is(err, store.ErrDamaged) {
		cut, list = new(archive.ClusterCut), new(manifest.TableList)
	} else if err != nil {
		return nil, err
	}
	planner, err := archive.NewPlanner(ctx, from)
	if err != nil {
		return nil, err
	}
	backups, _, err := planner.Backups(ctx) // plans go around damaged manifests
	if err != nil {
		return nil, err
	}
	c, plan := &clusterPlanning{ClusterSpec: s, from: from, planner: planner}, new(ClusterPlan)
	tables, warnings := lastTables(cut.At, list, backups, ends)
	for _, name := range slices.Sorted(maps.Keys(tables)) {
		var spec Spec
		reach, histories, err := c.reach(ctx, tables[name])
		if err == nil {
			spec, err = c.planLatest(ctx, name, reach, histories, cut, list)
			warnings = append(warnings, obstacles(name, reach)...)
		}
		if err != nil && Refused(err).Unreadable {
			return nil, fmt.Errorf("table %s: %w", name, err)
		} else if err != nil {
			spec = Spec{Table: name}
		}
		plan.Tables, plan.At = append(plan.Tables, TablePlan{spec, err}), max(plan.At, hlc.Timestamp(spec.AtMicros))
	}
	if len(plan.Tables) == 0 {
		return nil, precondition{archive.ErrOutside, fmt.Errorf("%s has no backup", from)}
	}
	for _, end := range ends {
		plan.At = max(plan.At, end)
	}
	missing, err := from.Missing(ctx)
	if err != nil {
		return nil, err
	}
	for _, id := range slices.Concat(planner.IDs(), missing) { // also those that cannot be used
		plan.At = max(plan.At, hlc.Of(id.Time()))
	}
	plan.Warnings = warnings
	return plan, nil
}

// lastTables returns the tables that a cluster had last, by name, each with its newest backup or nil.
// list is that of the cut at a time, and backups are sorted oldest first.
func lastTables(
	cut hlc.Timestamp, list *manifest.TableList, backups []archive.Backup, ends map[int32]hlc.Timestamp,
) (tables map[string]*archive.Backup, warnings []string) {
	warnings = []string{"no cut lists the tables, so all that have a backup are restored, even if they were dropped"}
	if cut != 0 {
		warnings[0] = fmt.Sprintf("tables that were dropped after %s come back, and envs that were changed since may not", cut)
	}
	tables = map[string]*archive.Backup{}
	seen := map[int32]bool{}
	for _, b := range slices.Backward(backups) {
		name, listed := b.Name, list.Table(b.Table)
		switch {
		case seen[b.Table]:
			continue
		case b.At() > cut:
		case listed != nil && b.Incarnation.Is(archive.Incarnation{Created: listed.CreatedUnix, Seen: cut.Time().Unix()}):
			name = listed.Name
		case !slices.Contains(list.Others, name):
			continue
		}
		seen[b.Table] = true
		if tables[name] == nil {
			tables[name] = &b
		} else {
			warnings = append(warnings, fmt.Sprintf("an earlier table named %s is left out: pegasus restore start --source %s "+
				"--source-id %d restores it", name, b.Name, b.Table))
		}
	}
	unbacked := slices.Clone(list.Others)
	for _, t := range list.Tables {
		if !seen[t.ID] {
			unbacked = append(unbacked, t.Name)
		}
	}
	for id, end := range ends {
		if end > cut && list.Table(id) == nil && !slices.ContainsFunc(backups, func(b archive.Backup) bool { return b.Table == id }) {
			unbacked = append(unbacked, fmt.Sprintf("with id %d", id))
		}
	}
	for _, name := range unbacked {
		if _, has := tables[name]; !has {
			tables[name] = nil
		}
	}
	return tables, warnings
}

// reach finds how far the log of a backup's table leads, and the histories that this needs. It stops at a
// gap or at damage, and refuses what the operator can correct.
func (c *clusterPlanning) reach(ctx context.Context, b *archive.Backup) (*archive.Plan, []archive.HistoryID, error) {
	if b == nil {
		return nil, nil, precondition{ErrNoSource, errors.New("the folder has no backup of it")}
	}
	q := archive.Query{Table: b.Table, Incarnation: b.Incarnation, At: archive.Newest, Exact: true}
	reach, err := c.planner.Plan(ctx, q)
	if err == nil && errors.As(reach.Refusal, new(*archive.AmbiguousError)) && len(c.Histories) > 0 {
		q.Histories = c.Histories
		reach, err = c.planner.Plan(ctx, q)
	}
	if err != nil {
		return nil, nil, err
	} else if reach.Refusal != nil && !errors.As(reach.Refusal, new(*archive.GapError)) {
		return nil, nil, reach.Refusal
	}
	replayed := reach
	if reach.Refusal != nil { // it lists only the keys of the base
		q.At = reach.Until
		if replayed, err = c.planner.Plan(ctx, q); err != nil {
			return nil, nil, err
		}
	}
	for _, id := range replayed.Keys { // a reader that requires authentication sees no cuts under a key that it lacks
		if err := c.from.Authenticate("", id, nil); errors.Is(err, store.ErrNoKey) {
			return nil, nil, fmt.Errorf("%w: add key %s to --key-file", err, id)
		}
	}
	return reach, q.Histories, nil
}

// obstacles says why a table is not restored to the newest data that the folder has of it.
func obstacles(name string, reach *archive.Plan) (warnings []string) {
	warn := func(cause error) {
		warnings = append(warnings, fmt.Sprintf("table %s stops early: %v; another copy of the folder may restore more", name, cause))
	}
	if reach.Gap != nil {
		warn(reach.Gap)
	}
	for _, s := range reach.Skipped {
		if s.At() > reach.Until {
			warn(fmt.Errorf("backup %s cannot be used: %w", s.ID, s.Why))
		}
	}
	return warnings
}

// planLatest restores a table to the last cut within its reach, or to the very end if it has none there.
func (c *clusterPlanning) planLatest(
	ctx context.Context, name string, reach *archive.Plan, histories []archive.HistoryID, cut *archive.ClusterCut, list *manifest.TableList,
) (Spec, error) {
	b := reach.Base
	spec := Spec{From: c.From, Source: b.Name, SourceID: b.Table, Table: name, AtMicros: uint64(reach.Until), Histories: histories}
	planned := func() (*Plan, error) { return (&planning{Spec: spec, from: c.from, planner: c.planner}).plan(ctx) }
	plan, err := planned()
	if spec.Exact = errors.Is(err, archive.ErrNoCut); spec.Exact {
		plan, err = planned()
	}
	if err != nil {
		return spec, err
	}
	spec.AtMicros = uint64(plan.Base.At())
	if plan.Moment != nil {
		spec.AtMicros = uint64(plan.Moment.At)
	}
	if listed := list.Table(b.Table); listed != nil && plan.Base.At() < cut.At {
		m, err := c.from.Manifest(ctx, plan.Base.ID)
		if err != nil {
			return spec, err
		}
		spec.Replicas = listed.ReplicaCount
		if !maps.Equal(listed.Envs, m.Table(plan.Base.Name).Envs) {
			spec.EnvsOf = cut.ID
		}
	}
	return spec, nil
}

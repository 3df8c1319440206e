package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
)

var (
	errOtherCut    = errors.New("its log lacks the cut that the other tables are restored to")
	errNotArchived = errors.New("its log was not archived to this folder then, or without cuts every minute; " +
		"pegasus restore start can restore a backup of it")
	errUnlisted = errors.New("it is only in later cuts, whose list of tables is lost; pegasus restore start can restore it by itself")
)

// ClusterSpec asks for all tables of a folder's cluster, as they were at one consistent cut.
type ClusterSpec struct {
	From string
	// At is the time, or archive.Newest. The cut is the last one up to then.
	At hlc.Timestamp
	// Histories choose for the tables whose log has several.
	Histories []archive.HistoryID
}

// ClusterPlan has one restore for each table that existed at a cut.
type ClusterPlan struct {
	At       hlc.Timestamp // of the cut; from PlanEach, of the newest data in the folder
	Tables   []TablePlan   // sorted by name
	Warnings []string
}

// TablePlan is one table of a ClusterPlan.
type TablePlan struct {
	// Spec starts its job. After a refusal, only its Table is set.
	Spec
	// Refusal says why it cannot be restored to the cut, and is nil if it can.
	Refusal error
}

func (p *ClusterPlan) refused() (n int) {
	for i := range p.Tables {
		if p.Tables[i].Refusal != nil {
			n++
		}
	}
	return n
}

// Plan chooses the cut from the folder alone, and needs no key. An error that wraps archive.ErrOutside
// means that there is no such cut.
func (s *ClusterSpec) Plan(ctx context.Context, from *store.Store) (*ClusterPlan, error) {
	cuts, log, err := archive.ClusterCuts(ctx, from, s.At)
	switch {
	case err != nil:
		return nil, err
	case log.To == 0:
		return nil, precondition{archive.ErrOutside, fmt.Errorf("%s has no log archive: without --at, its newest backup is restored", from)}
	case s.At != archive.Newest && (s.At > log.To || s.At < log.From):
		return nil, precondition{archive.ErrOutside, fmt.Errorf("the log archive reaches from %s to %s, and not to %s: "+
			"choose a time in between, or --at latest", log.From, log.To, s.At)}
	}
	planner, err := archive.NewPlanner(ctx, from)
	if err != nil {
		return nil, err
	}
	c := &clusterPlanning{ClusterSpec: s, from: from, planner: planner, until: min(s.At, log.To)}
	plan, err := c.choose(ctx, cuts)
	if err == nil && s.At == archive.Newest {
		err = c.checkLatest(ctx, plan)
	}
	if err != nil {
		return nil, err
	}
	return plan, nil
}

// checkLatest refuses a plan for the latest state if the folder has a backup from after its cut, and
// the log no longer followed by then. Any other such backup gets a warning.
func (c *clusterPlanning) checkLatest(ctx context.Context, plan *ClusterPlan) error {
	var newer manifest.ID
	for b, err := range c.planner.After(ctx, plan.At) { // a stopped log goes on briefly after its last cut
		if err != nil && !errors.Is(err, manifest.ErrInvalid) {
			return err
		}
		if !b.Archived || b.ID.Time().Sub(c.until.Time()) > oldCut {
			return precondition{archive.ErrOutside, fmt.Errorf("the last cut in the log archive is at %s, and backup %s is newer: "+
				"restore that one with --backup, or the cut with --at %[1]s", plan.At, c.planner.IDs()[len(c.planner.IDs())-1])}
		}
		newer = b.ID
	}
	if newer != "" {
		plan.Warnings = append(plan.Warnings, fmt.Sprintf("backup %s is newer than the cut: --backup restores its tables", newer))
	}
	return nil
}

// clusterPlanning is one call of ClusterSpec.Plan.
type clusterPlanning struct {
	*ClusterSpec
	from    *store.Store
	planner *archive.Planner
	until   hlc.Timestamp
}

// choose takes the newest cut. The tables' logs end a few seconds apart, so it goes back while that
// can bring in a table. It never goes back for damage, or for a table that has no backup yet.
func (c *clusterPlanning) choose(ctx context.Context, cuts []archive.ClusterCut) (*ClusterPlan, error) {
	var newest, best *ClusterPlan
	var unlisted error
	later := map[int32]bool{} // the tables of the newer cuts whose lists are lost
	for i := range cuts {
		list, err := c.from.TableList(ctx, archive.TableListOf(cuts[i].ID))
		if errors.Is(err, store.ErrDamaged) && newest == nil {
			unlisted = cmp.Or(unlisted, fmt.Errorf("the tables at %s are unknown: %w", cuts[i].At, err))
			for table := range cuts[i].Tables {
				later[table] = true
			}
			continue
		} else if errors.Is(err, store.ErrDamaged) {
			continue
		} else if err != nil {
			return nil, err
		}
		plan, err := c.planCut(ctx, &cuts[i], list)
		if err != nil {
			return nil, err
		}
		if err := c.addUnlisted(ctx, plan, list, later); err != nil {
			return nil, err
		}
		newest = cmp.Or(newest, plan)
		if best == nil || plan.refused() < best.refused() {
			best = plan
		}
		if !slices.ContainsFunc(plan.Tables, c.mayHaveEarlierCut) {
			break
		}
	}
	switch {
	case best != nil:
		best.Warnings = c.warnings(best, newest, unlisted)
		return best, nil
	case unlisted != nil:
		return nil, fmt.Errorf("%w: choose another time, or restore each table with pegasus restore start", unlisted)
	}
	return nil, precondition{archive.ErrOutside, fmt.Errorf("the log archive has no cut of all tables within %s before %s. None is made "+
		"before cluster version 3, while a table splits, or while a partition has no leader", archive.MostBehind, c.until)}
}

// addUnlisted gives a plan a refusal for each table of a later cut that its own list lacks, and sorts it.
func (c *clusterPlanning) addUnlisted(ctx context.Context, plan *ClusterPlan, list *manifest.TableList, later map[int32]bool) error {
	for _, id := range slices.Sorted(maps.Keys(later)) {
		if list.Table(id) != nil {
			continue
		}
		b, err := archive.First(c.planner.Before(ctx, archive.Newest), func(b archive.Backup) bool { return b.Table == id })
		if err != nil && !errors.Is(err, manifest.ErrInvalid) {
			return err
		}
		name := fmt.Sprintf("with id %d", id)
		if b != nil && slices.Contains(list.Others, b.Name) { // it has a refusal
			continue
		} else if b != nil && !slices.ContainsFunc(plan.Tables, func(t TablePlan) bool { return t.Table == b.Name }) {
			name = b.Name
		}
		plan.Tables = append(plan.Tables, TablePlan{Spec{Table: name}, errUnlisted})
	}
	slices.SortFunc(plan.Tables, func(a, b TablePlan) int { return strings.Compare(a.Table, b.Table) })
	return nil
}

func (c *clusterPlanning) mayHaveEarlierCut(t TablePlan) bool {
	gap, is := errors.AsType[*archive.GapError](t.Refusal)
	return errors.Is(t.Refusal, errOtherCut) || errors.Is(t.Refusal, archive.ErrNoCut) ||
		is && gap.Next == 0 && gap.Cause == nil && c.until.Time().Sub(gap.Last.Time()) < archive.MostBehind
}

func (c *clusterPlanning) warnings(chosen, newest *ClusterPlan, unlisted error) (all []string) {
	if unlisted != nil {
		all = append(all, fmt.Sprintf("an earlier cut is restored, because %v", unlisted))
	}
	for _, t := range newest.Tables {
		if !slices.ContainsFunc(chosen.Tables, func(o TablePlan) bool { return o.Table == t.Table }) {
			all = append(all, fmt.Sprintf("table %s is from just after the last cut that can be restored, and is left out", t.Table))
		}
	}
	if age := c.until.Time().Sub(chosen.At.Time()); age > oldCut {
		all = append(all, fmt.Sprintf("the last cut of all tables is %s older than %s, and leaves out the writes after it; "+
			"pegasus restore start --exact includes them for one table", age.Round(time.Second), c.until))
	}
	return all
}

func (c *clusterPlanning) planCut(ctx context.Context, cut *archive.ClusterCut, list *manifest.TableList) (*ClusterPlan, error) {
	plan := &ClusterPlan{At: cut.At}
	for _, name := range list.Others {
		plan.Tables = append(plan.Tables, TablePlan{Spec{Table: name}, errNotArchived})
	}
	for i := range list.Tables {
		t := &list.Tables[i]
		spec, err := c.planTable(ctx, cut, t)
		if err != nil && Refused(err).Unreadable {
			return nil, fmt.Errorf("table %s: %w", t.Name, err)
		} else if err != nil {
			spec = Spec{Table: t.Name}
		}
		plan.Tables = append(plan.Tables, TablePlan{spec, err})
	}
	return plan, nil
}

func (c *clusterPlanning) planTable(ctx context.Context, cut *archive.ClusterCut, t *manifest.ListedTable) (Spec, error) {
	// Under clock skew, the barriers of other tables can be stamped after this one's next backup.
	at := cmp.Or(cut.Tables[t.ID], cut.At)
	listed := archive.Backup{Table: t.ID, Incarnation: archive.Incarnation{Created: t.CreatedUnix, Seen: at.Time().Unix()}}
	base, err := archive.First(c.planner.Before(ctx, at), listed.SameTable)
	if base == nil {
		return Spec{}, cmp.Or(err, c.withoutBackup(ctx, at, listed))
	}
	spec := Spec{From: c.From, Source: base.Name, SourceID: t.ID, Table: t.Name, Replicas: t.ReplicaCount, AtMicros: uint64(at), Cut: cut.ID}
	_, err = (&planning{Spec: spec, from: c.from, planner: c.planner}).plan(ctx)
	if _, ambiguous := errors.AsType[*archive.AmbiguousError](err); ambiguous && len(c.Histories) > 0 {
		spec.Histories = c.Histories
		_, err = (&planning{Spec: spec, from: c.from, planner: c.planner}).plan(ctx)
	}
	return spec, err
}

func (c *clusterPlanning) withoutBackup(ctx context.Context, at hlc.Timestamp, table archive.Backup) error {
	if first, _ := archive.First(c.planner.After(ctx, at), table.SameTable); first != nil { // only a hint
		return precondition{ErrNoSource, fmt.Errorf("its oldest backup is from after the cut, at %s", first.At())}
	}
	return precondition{ErrNoSource, errors.New("the folder has no backup of it")}
}

// listedAt describes a table as it was at a cut of its whole cluster.
func listedAt(ctx context.Context, s *store.Store, cut string, table int32) (*manifest.ListedTable, error) {
	list, err := s.TableList(ctx, archive.TableListOf(cut))
	if err != nil {
		return nil, err
	}
	if t := list.Table(table); t != nil {
		return t, nil
	}
	return nil, fmt.Errorf("the table with id %d is not part of cut %s", table, cut)
}

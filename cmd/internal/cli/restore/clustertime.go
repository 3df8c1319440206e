package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// clusterPlan is what `pegasus restore cluster --at --dry-run` prints.
type clusterPlan struct {
	At       time.Time      `json:"at"` // of the cut, or with PerTable where the folder ends
	PerTable bool           `json:"per_table,omitempty"`
	Tables   []plannedTable `json:"tables"`
	Warnings []string       `json:"warnings,omitempty"`

	settings *manifest.Manifest // the last backup before the cut that has any, or nil
	choices  string             // other times, if some table is refused
}

// plannedTable is a table that existed at the cut. It has a Plan or a Refusal, or Exists.
type plannedTable struct {
	Name    string       `json:"table"`
	Plan    *RestorePlan `json:"plan,omitempty"`
	Refusal string       `json:"refusal,omitempty"`
	Exists  bool         `json:"exists,omitempty"` // the cluster has a table of that name

	spec restore.Spec
}

func (p *clusterPlan) Table() render.Table {
	t := render.Table{Columns: []string{"TABLE", "POINT IN TIME", "BACKUP", "PARTITIONS", "REPLICAS", "TO READ"}, Right: []int{3, 4, 5}}
	notes := []string{"The tables are consistent with each other, at the cut of " + hlc.Of(p.At).String() + "."}
	if p.PerTable {
		notes[0] = "The tables are not consistent with each other. The folder ends at " + hlc.Of(p.At).String() + "."
	}
	for _, one := range p.Tables {
		switch {
		case one.Plan != nil:
			t.Rows = append(t.Rows, []string{
				one.Name, hlc.Of(one.Plan.At).String(), string(one.Plan.Backup), fmt.Sprint(one.Plan.Partitions),
				fmt.Sprint(one.Plan.Replicas), units.Bytes(uint64(one.Plan.Bytes)),
			})
		case one.Exists:
			t.Rows = append(t.Rows, []string{one.Name, "skipped: it exists", "", "", "", ""})
		default:
			t.Rows = append(t.Rows, []string{one.Name, "cannot be restored", "", "", "", ""})
			notes = append(notes, one.Name+": "+one.Refusal)
		}
	}
	t.Note = strings.Join(notes, "\n")
	return t
}

// toTime restores all tables to one cut. when has the time and the histories.
func (f *clusterFlags) toTime(ctx context.Context, a *app.App, c app.Cluster, when *restore.Spec) error {
	p, err := f.planTime(ctx, a, c, when)
	if err != nil {
		return err
	}
	for _, w := range p.Warnings {
		fmt.Fprintf(a.Stderr, "pegasus: warning: %s\n", w)
	}
	if *f.dryRun {
		if err := a.Out.Print(p); err != nil {
			return err
		}
	}
	specs, err := f.specsOf(a, p)
	if err != nil {
		return err
	}
	if p.settings == nil && f.wantsSettings() {
		fmt.Fprintln(a.Stderr, "pegasus: warning: no backup before the cut has links, schedules or grants")
	}
	set, err := f.settingsOf(ctx, a, c, cmp.Or(p.settings, new(manifest.Manifest)))
	if err != nil {
		return err
	}
	if *f.dryRun {
		if p.settings != nil {
			fmt.Fprintf(a.Stderr, "dry run: backup %s%s\n", set.ID, set.said)
		}
		return cmp.Or(f.checkSettings(ctx, a, c, set), checkJobs(ctx, a, c, specs))
	}
	if err := f.restoreSettings(ctx, a, c, set); err != nil {
		return err
	}
	switch n := units.Plural(len(specs), "table"); {
	case len(specs) == 0:
	case f.perTable:
		fmt.Fprintf(a.Stderr, "pegasus: restoring %s, each to its own time; if some fail, repeat this with --missing\n", n)
	default:
		fmt.Fprintf(a.Stderr, "pegasus: restoring %s to the cut of %s; if some fail, repeat this with --missing --at %[2]s\n", n, hlc.Of(p.At))
	}
	return f.start(ctx, a, c, specs, set)
}

// specsOf returns the jobs of a plan, or why it is refused.
func (f *clusterFlags) specsOf(a *app.App, p *clusterPlan) (specs []*restore.Spec, _ error) {
	var lost []string
	var room RestorePlan // sums up the tables
	for i := range p.Tables {
		switch t := &p.Tables[i]; {
		case t.Exists && !f.missing:
			return nil, alreadyHas(t.Name)
		case t.Exists:
			noteSkipped(a, t.Name)
		case t.Refusal != "" && *f.dryRun: // the plan has said why
			lost = append(lost, fmt.Sprintf("table %s cannot be restored", t.Name))
		case t.Refusal != "":
			lost = append(lost, fmt.Sprintf("table %s cannot be restored: %s", t.Name, t.Refusal))
		case t.Plan != nil:
			specs = append(specs, &t.spec)
			room.Disk += t.Plan.Disk
			room.Free = t.Plan.Free
			room.freeUnknown = t.Plan.freeUnknown
			room.logDisk += t.Plan.logDisk
		}
	}
	onlySettings := f.wantsSettings() && len(lost) < len(p.Tables)
	switch {
	case len(lost) > 0 && len(specs) == 0 && !onlySettings:
		return nil, app.Preconditionf("%s%s", strings.Join(lost, "\n"), app.ViewHint(f.from)+p.choices)
	case len(lost) > 0 && !f.skipLost:
		return nil, app.Preconditionf("%s\nChoose another time, or restore the other tables with --skip-unrestorable%s",
			strings.Join(lost, "\n"), app.ViewHint(f.from)+p.choices)
	case len(specs) == 0 && !f.wantsSettings():
		return nil, app.Preconditionf("the cluster already has all tables of %s", hlc.Of(p.At))
	}
	for _, why := range lost {
		fmt.Fprintf(a.Stderr, "pegasus: warning: %s\n", why)
	}
	if p.choices != "" {
		fmt.Fprintf(a.Stderr, "pegasus: another time may restore more tables.%s\n", p.choices)
	}
	return specs, checkRoom(a, new(restore.Spec), &room)
}

// planTime chooses the cut on this machine, and has the control plane check each table with its keys.
func (f *clusterFlags) planTime(ctx context.Context, a *app.App, c app.Cluster, when *restore.Spec) (p *clusterPlan, _ error) {
	there, err := app.TableNames(ctx, c)
	if err != nil {
		return nil, err
	}
	spec := restore.ClusterSpec{From: f.from, At: cmp.Or(hlc.Timestamp(when.AtMicros), archive.Newest), Histories: when.Histories}
	err = a.WithBackups(ctx, f.from, func(s *store.Store) error {
		done := a.Waiting("looking for a cut of all tables")
		plan := spec.Plan
		if f.perTable {
			plan = spec.PlanEach
		}
		found, err := plan(ctx, s)
		done()
		switch {
		case errors.Is(err, archive.ErrOutside):
			return app.Preconditionf("%v%s%s", err, app.ViewHint(f.from), f.choices(ctx, a, s, &spec, 0))
		case errors.Is(err, store.ErrDamaged):
			return fmt.Errorf("%w%s", err, f.choices(ctx, a, s, &spec, 0))
		case err != nil:
			return err
		}
		p = &clusterPlan{At: found.At.Time().UTC(), PerTable: f.perTable, Warnings: found.Warnings}
		if slices.ContainsFunc(lostTables(found, nil), func(name string) bool { return !slices.Contains(there, name) }) {
			p.choices = f.choices(ctx, a, s, &spec, found.At)
		}
		for _, t := range found.Tables {
			one := plannedTable{Name: t.Table, Exists: slices.Contains(there, t.Table), spec: t.Spec}
			one.spec.Replicas = cmp.Or(f.replicas, t.Replicas)
			if t.Refusal != nil && !one.Exists {
				one.Refusal = t.Refusal.Error()
			} else if !one.Exists {
				if err := p.check(ctx, a, c, s, &one); err != nil {
					return err
				}
			}
			p.Tables = append(p.Tables, one)
		}
		until := found.At
		if spec.At == archive.Newest {
			until = spec.At
		}
		var damaged []manifest.ID
		if p.settings, damaged, err = restore.LastSettings(ctx, s, until); err != nil {
			return err
		} else if len(damaged) > 0 {
			p.Warnings = append(p.Warnings, olderSettings(p.settings, damaged[0]))
		}
		warnOfOtherMirrors(ctx, a, s, cmp.Or(p.settings, new(manifest.Manifest)))
		return f.addLaterRevocations(ctx, a, s, p.settings)
	})
	return p, err
}

// check gives a table its Plan or its Refusal.
func (p *clusterPlan) check(ctx context.Context, a *app.App, c app.Cluster, s *store.Store, t *plannedTable) error {
	o, err := askPlan(ctx, a, c, &t.spec)
	if errors.Is(err, errNoPlan) {
		p.Warnings = append(p.Warnings, fmt.Sprintf("table %s: %v", t.Name, err))
		o, err = planHere(ctx, c, s, &t.spec)
	}
	if err != nil {
		return err
	}
	if t.Refusal = o.Refusal; t.Refusal != "" {
		return nil
	}
	for _, w := range o.Warnings {
		if !slices.Contains(s.Warnings(), w) { // those of the folder are printed once
			p.Warnings = append(p.Warnings, fmt.Sprintf("table %s: %s", t.Name, w))
		}
	}
	if at := hlc.Timestamp(t.spec.AtMicros); p.PerTable {
		p.Warnings = append(p.Warnings, fmt.Sprintf("table %s is restored to %s, and %s", t.Name, at, lossText(at, hlc.Of(p.At))))
	}
	plan, err := estimate(ctx, c, &t.spec, o)
	t.Plan = &plan
	return err
}

package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// clusterPlan is the output of pegasus restore cluster --dry-run.
type clusterPlan struct {
	At     time.Time
	Tables []plannedTable
}

type plannedTable struct {
	Table, Refusal string
	Plan           struct{ At time.Time }
}

// restoreCluster lets a schedule protect a new table, and restores all tables of one time on another
// cluster, from the folder or its mirror. The tables and their settings have changed since.
func (w *world) restoreCluster() {
	w.run(w.east, nil, "backup", "schedule", "set", "all", "--cron", "0 0 29 2 *", "--cluster", "--archive", "--to", w.folder())
	objective, added := fmt.Sprintf("%dh", 100+w.rng.IntN(900)), w.unique("added")
	w.run(w.east, nil, "table", "env", "set", plain, "recovery_point_objective="+objective)
	want := maps.Clone(w.live)
	want[added] = w.createTable(w.east, added)
	w.writeTo(w.east, added, want[added])
	w.writeBoth()

	dir := w.path(w.unique("south"))
	must(os.Mkdir(dir, 0o700))
	south, err := harness.OneNode(w.east.Binary, dir, "south", 3)
	must(err)
	defer south.Kill()
	w.start(south)
	from := []string{w.folder(), w.mirror()}[w.rng.IntN(2)]
	restore := []string{"restore", "cluster", "--from", from, "--skip-unrestorable", "--at"}
	plan := w.awaitClusterCut(south, from, restore, added, want[added].table)

	w.run(w.east, nil, "table", "drop", added, "--yes")
	w.run(w.east, nil, "table", "env", "set", plain, "recovery_point_objective=9999h")
	w.writeBoth()
	w.run(w.east, nil, "backup", "schedule", "rm", "all")
	if err := w.try(south, nil, append(restore, stamp(plan.At), "--wait")...); err != nil {
		fail(promiseCluster, "the dry run has accepted %s, but: %v", stamp(plan.At), err)
	}
	w.counts.Clusters++
	w.checkCluster(south, plan, want, objective)
}

// awaitClusterCut returns the first plan that restores a new table.
func (w *world) awaitClusterCut(south *harness.Cluster, from string, restore []string, name string, id int32) (plan clusterPlan) {
	err := testenv.Retry(w.ctx, statusLag, func(context.Context) error {
		w.pause(time.Second)
		r := w.protection().RecoverableOf(id, from)
		if r == nil || r.Base == "" {
			return fmt.Errorf("%s has no backup: %+v", name, r)
		}
		plan = clusterPlan{}
		if err := w.try(south, &plan, append(restore, stamp(r.Until), "--dry-run")...); err != nil {
			return err
		}
		if !slices.ContainsFunc(plan.Tables, func(t plannedTable) bool { return t.Table == name && t.Refusal == "" }) {
			return fmt.Errorf("%s is not restored: %+v", name, plan)
		}
		for _, t := range plan.Tables { // after a clone, another cluster must be told which history is meant
			if w.live[t.Table] != nil && t.Refusal != "" && !strings.Contains(t.Refusal, "--history") {
				return fmt.Errorf("%s: %s", t.Table, t.Refusal)
			}
		}
		return nil
	})
	if err != nil {
		fail(promiseCluster, "a schedule protects all tables, but after %s: %v", statusLag, err)
	}
	return plan
}

func (w *world) checkCluster(south *harness.Cluster, plan clusterPlan, want map[string]*tableHistory, objective string) {
	var names []string
	for _, t := range plan.Tables {
		names = append(names, t.Table)
		if t.Refusal != "" || want[t.Table] == nil {
			continue
		}
		c := w.claim(t.Plan.At, time.Now())
		c.HasNone = t.Plan.At
		if err := want[t.Table].Check(w.scan(south, t.Table), c); err != nil {
			fail(promiseCluster, "%s was restored to %s, but: %v", t.Table, stamp(t.Plan.At), err)
		}
		if got := w.describe(south, t.Table).Envs["recovery_point_objective"]; t.Table == plain && got != objective {
			fail(promiseCluster, "%s had the objective %s at %s, and was restored with %q", plain, objective, stamp(plan.At), got)
		}
	}
	// Earlier checks have left restored tables at east.
	names = slices.DeleteFunc(names, func(name string) bool { return strings.HasPrefix(name, "restored") })
	if all := slices.Sorted(maps.Keys(want)); !slices.Equal(names, all) {
		fail(promiseCluster, "the tables at %s were %v, and the restore lists %v", stamp(plan.At), all, names)
	}
}

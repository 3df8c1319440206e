package protection

import (
	"cmp"
	"context"
	"time"

	"github.com/pegasuskv/pegasus/core/node/env"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// watchEvery is the pause between two measurements of the tables that have an objective.
const watchEvery = 15 * time.Second

// judgeObjective holds a table to its recovery point objective, if it has one. A local folder counts
// only if there is no copy outside the site.
func (v *verdict) judgeObjective() {
	objective, err := env.ParseObjective(v.table.Envs[env.RecoveryPointObjective])
	if err != nil {
		return
	}
	newest := cmp.Or(v.Survivor, v.Restorable)
	age := max(0, v.facts.now.Sub(v.table.Created))
	if newest != nil {
		age = time.Duration(newest.AgeMS) * time.Millisecond
	}
	v.Objective = &admin.Objective{LimitMS: objective.Milliseconds(), AgeMS: age.Milliseconds()}
	if newest == nil || age <= objective { // the lack of any copy is reported anyway
		return
	}
	fix := v.facts.command("link", "status")
	if newest.Kind == admin.CopyArchive || newest.Kind == admin.CopyBackup {
		fix = v.facts.command("backup", "create", "--tables", v.Table, "--to", v.facts.originOf(newest.Where))
	}
	v.complain(objectiveMissed, fix, "its newest copy is %s old, which exceeds its recovery point objective of %s", age.Round(time.Second), objective)
}

// measured is the last report of Watch.
type measured struct {
	tables []admin.TableProtection
	at     time.Time
}

// Watch measures the tables for Objectives while wanted returns true, until ctx ends.
func (m *Monitor) Watch(ctx context.Context, wanted func() bool) {
	for pause := time.Second; retry.Sleep(ctx, pause) == nil; {
		pause = time.Second
		if !wanted() {
			m.measured.Store(nil)
		} else if p, err := m.Protection(ctx); err == nil {
			m.measured.Store(&measured{p.Tables, time.Now()})
			pause = watchEvery
		}
	}
}

// Objectives returns the last measurement of each table that has an objective. If measuring stalls, the
// ages keep growing.
func (m *Monitor) Objectives() map[string]admin.Objective {
	last, all := m.measured.Load(), map[string]admin.Objective{}
	if last == nil {
		return all
	}
	overdue := max(0, time.Since(last.at)-2*watchEvery)
	for _, t := range last.tables {
		if t.Objective != nil {
			all[t.Table] = admin.Objective{LimitMS: t.Objective.LimitMS, AgeMS: t.Objective.AgeMS + overdue.Milliseconds()}
		}
	}
	return all
}

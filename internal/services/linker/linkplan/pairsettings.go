package linkplan

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
)

// listEnvs notes the standby's envs that the owner's replace.
func (p *pairPlan) listEnvs() {
	shared := func(t admin.Table) map[string]string {
		envs := maps.Clone(t.Envs)
		maps.DeleteFunc(envs, func(env, _ string) bool { return pairing.StaysLocal(env) })
		return envs
	}
	for _, name := range slices.Sorted(maps.Keys(p.here.tables)) {
		far, there := p.far.tables[name]
		if list := Differences(shared(p.here.tables[name]), shared(far)); there && len(list) > 0 && p.part.Covers(name) && !p.here.isMember(name) {
			p.out.note("", "table %s gets the envs of %s: %s", name, p.part.Remote, strings.Join(list, ", "))
		}
	}
}

// checkSchedules notes the standby's schedules that the owner's replace, and finds those that lack a folder here.
func (p *pairPlan) checkSchedules(ctx context.Context) error {
	wanted, farErr := p.far.control.Schedules(ctx)
	have, err := p.here.control.Schedules(ctx)
	for _, s := range wanted {
		shared := pairing.SharedSchedule(p.part, &s)
		i := slices.IndexFunc(have, func(o admin.Schedule) bool { return o.Name == s.Name })
		switch {
		case shared == nil:
		case i < 0 && p.part.BackupTo == "" && s.Kind == create.Kind:
			p.out.Blockers = append(p.out.Blockers, Finding{What: fmt.Sprintf(
				"schedule %s will run here too, and needs a folder of its own: add --backup-to %s=URL, or backup_to in the links file", s.Name, p.part.Site)})
		case i >= 0 && !p.here.pair.Begun():
			if list := Differences(pairing.SharedSchedule(p.part, &have[i]), shared); len(list) > 0 {
				p.out.note("", "schedule %s keeps its folder, and gets the settings of %s: %s", s.Name, p.part.Remote, strings.Join(list, ", "))
			}
		}
	}
	return cmp.Or(farErr, err)
}

// checkFolder has the cluster test a new backup_to, by the dry run of a schedule.
func (p *pairPlan) checkFolder(ctx context.Context) {
	old := p.here.pair
	if p.part.BackupTo == "" || !p.opts.AskNodes || old != nil && (old.BackupTo == p.part.BackupTo || !old.Begun()) {
		return
	}
	if err := p.here.control.DryRun(ctx, func(ctx context.Context) error {
		return p.here.control.PutSchedule(ctx, "pair-folder-test", create.Kind, "0 0 * * *", create.Spec{To: p.part.BackupTo, All: true})
	}); err != nil {
		p.out.fail("", "backup_to: %v", err)
	}
}

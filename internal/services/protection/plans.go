package protection

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
)

// plan is a schedule of backups.
type plan struct {
	admin.Schedule
	spec      create.Spec
	failed    *admin.Job // its newest job that has ended, if that one did not succeed
	running   *admin.Job
	retention retention.Outcome     // of its newest job that has ended
	firsts    map[string]*admin.Job // the newest first backup of each table name
}

func (p *plan) covers(table string) bool { return p.spec.All || slices.Contains(p.spec.Tables, table) }

// newerThan reports whether the last good run has made a later backup than one of some time.
func (p *plan) newerThan(backup time.Time) bool {
	return backup.Before(time.Unix(p.GoodUnix, 0).Add(-slack))
}

// moveCommand sets a schedule again, with a placeholder for each folder of another cluster.
func (f *facts) moveCommand(p *plan, plans []plan) string {
	args := []string{"backup", "schedule", "set", cmp.Or(p.spec.Schedule, p.Name), "--cron", p.Cron}
	for _, o := range plans {
		switch {
		case o.spec.Schedule != p.spec.Schedule: // a second folder has the name of the first
		case slices.ContainsFunc(f.folders, func(d folder) bool { return d.foreign && d.URL == o.spec.To }):
			args = append(args, "--to", "NEW_URL")
		default:
			args = append(args, "--to", o.spec.To)
		}
	}
	if p.spec.All {
		args = append(args, "--cluster")
	} else {
		args = append(args, "--tables", strings.Join(p.spec.Tables, ","))
	}
	return f.command(append(args, keepFlags(&p.spec)...)...)
}

// keepFlags spells how a schedule or a mirror stores and keeps backups.
func keepFlags(spec *create.Spec) (args []string) {
	if spec.KeepLast != 0 {
		args = append(args, "--keep", fmt.Sprint(spec.KeepLast))
	}
	if spec.KeepSeconds != 0 {
		args = append(args, "--keep-for", (time.Duration(spec.KeepSeconds) * time.Second).String())
	}
	if spec.NoLog {
		args = append(args, "--no-log")
	}
	if spec.Archive {
		args = append(args, "--archive")
	}
	if spec.Lock != 0 {
		args = append(args, "--lock", spec.Lock.Duration().String())
	}
	if spec.BytesPerSecond != 0 {
		args = append(args, "--rate", fmt.Sprint(spec.BytesPerSecond))
	}
	return args
}

// holdUp names the job that keeps a schedule from starting the next.
func (p *plan) holdUp() string {
	if p.running == nil {
		return ""
	}
	return fmt.Sprintf(", because job %s is still running: %s", p.running.ID, p.running.Why)
}

func (f *facts) backupPlans() (plans []plan) {
	type source struct{ schedule, to string } // a schedule's second folder has the name of the first
	lastEnded, running := map[source]*admin.Job{}, map[source]*admin.Job{}
	firsts := map[source]map[string]*admin.Job{}
	for i, j := range slices.Backward(f.jobs) {
		spec, is := backupSpec(j.Kind, j.Spec)
		switch own := (source{spec.Schedule, spec.To}); {
		case !is:
		case spec.First:
			if firsts[own] == nil {
				firsts[own] = map[string]*admin.Job{}
			}
			for _, name := range spec.Tables {
				firsts[own][name] = &f.jobs[i]
			}
		case j.Ended():
			lastEnded[own] = &f.jobs[i]
		default:
			running[own] = &f.jobs[i]
		}
	}
	for _, s := range f.schedules {
		spec, is := backupSpec(s.Kind, s.Spec)
		if !is {
			continue
		}
		own := source{cmp.Or(spec.Schedule, s.Name), spec.To}
		p := plan{Schedule: s, spec: spec, running: running[own], firsts: firsts[own]}
		if j := lastEnded[own]; j != nil {
			_ = json.Unmarshal(j.Data, &p.retention)
			if j.Phase != "done" { // a job without data has applied no retention
				p.failed = j
			}
		}
		plans = append(plans, p)
	}
	return plans
}

// backupSpec decodes the spec of a job or schedule, if it is that of a backup.
func backupSpec(kind string, raw json.RawMessage) (spec create.Spec, is bool) {
	is = kind == create.Kind && json.Unmarshal(raw, &spec) == nil
	return spec, is
}

// archiveFolder returns the folder of a stream, if it is a log archive.
func archiveFolder(s *admin.Stream) (url string, is bool) {
	return strings.CutPrefix(s.Name, archive.StreamPrefix)
}

// streamIn returns a table's log archive in a folder, or nil if it has none.
func (f *facts) streamIn(d *folder, table int32) *admin.Stream {
	for i := range f.streams {
		if url, is := archiveFolder(&f.streams[i]); is && url == d.URL && f.streams[i].TableID == table {
			return &f.streams[i]
		}
	}
	return nil
}

// archiveIn returns the state of that archive, or nil.
func (f *facts) archiveIn(d *folder, table int32) *admin.LinkSide {
	if s := f.streamIn(d, table); s != nil {
		return &s.Out
	}
	return nil
}

// backedUp reports whether a schedule has given that archive its base.
func (f *facts) backedUp(d *folder, table int32) bool {
	s := f.streamIn(d, table)
	return s != nil && s.BackedUp
}

// plansFor reports whether a schedule or a log archive is meant to put a table into a folder.
func (f *facts) plansFor(d *folder, t admin.Table) bool {
	covers := func(p plan) bool { return p.spec.To == d.URL && p.covers(t.Name) }
	return f.archiveIn(d, t.ID) != nil || slices.ContainsFunc(f.backupPlans(), covers)
}

// silentTables lists the tables that have not been heard from every partition.
func (f *facts) silentTables() (tables []int32) {
	if f.known.Live == nil {
		return nil
	}
	for id := range f.known.Incarnations {
		if _, silent := f.known.Live(id); len(silent) > 0 {
			tables = append(tables, id)
		}
	}
	slices.Sort(tables)
	return tables
}

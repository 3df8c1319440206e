package protection

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
	"github.com/pegasuskv/pegasus/internal/services/jobs/mirror"
)

// judgeFolder returns the findings of a folder that no live table shows. A schedule's folder and its mirrors must
// be intact for as long as the schedule exists, because they may have the only copies of dropped tables.
func (f *facts) judgeFolder(d *folder, plans []plan) (all []admin.Finding) {
	add := func(k kind, fix, format string, args ...any) {
		all = append(all, admin.Finding{Code: k.code, Severity: k.severity, Subject: "folder " + d.URL, What: fmt.Sprintf(format, args...), Fix: fix})
	}
	origin := f.folderAt(f.originOf(d.URL))
	var idle []*plan // schedules whose problems no table reports
	shown := false
	for i := range plans {
		switch p := &plans[i]; {
		case !mirror.Same(p.spec.To, origin.URL):
		case slices.ContainsFunc(f.tables, func(t admin.Table) bool { return p.covers(t.Name) }):
			shown = true
		default:
			idle = append(idle, p)
		}
	}
	if len(idle) > 0 && !shown && !origin.unused() {
		p := slices.MaxFunc(idle, func(a, b *plan) int { return cmp.Compare(a.GoodUnix, b.GoodUnix) })
		switch why := f.lossIn(d, p); {
		case d.State != admin.FolderOK && d.State != admin.FolderMissing:
			add(folderUnreadable, f.command("backup", "ls", d.URL), "it is unknown what %s can restore: %s", d.URL, d.Error)
		case why != "" && d.mirror != nil:
			add(mirrorBehind, f.repeatMirror(&d.mirror.spec)+" --new-folder", lostFolder, d.URL, why, "start a new mirror")
		case why != "":
			add(folderMissing, f.command("backup", "schedule", "rm", p.Name), lostFolder, d.URL, why, "remove schedule "+p.Name)
		}
		if len(all) > 0 { // its gaps would have another remedy
			return all
		}
		if d.mirror != nil && mirror.RetentionFailure(d.mirror.Job) != "" {
			add(retentionFailed, "", mirrorFreesNothing, d.URL, mirror.RetentionFailure(d.mirror.Job))
		}
	}
	for _, p := range idle {
		if d == origin && p.retention.Failure != "" {
			add(retentionFailed, "", scheduleFreesNothing, p.Name, d.URL, p.retention.Failure)
		}
	}
	if why, fix := f.gapOfDropped(d); why != "" {
		add(notRestorable, fix, "%s", why)
	}
	return all
}

const lostFolder = "backup folder %s, which may have the backups of dropped tables: %s; mount it again, and %s only if it is lost for good"

// lossIn says why a folder is not the one that a schedule or its mirror has written, or "".
func (f *facts) lossIn(d *folder, p *plan) string {
	used := d.Identity
	if d.mirror != nil {
		used = mirror.FolderOf(d.mirror.Data)
	}
	switch {
	case d.State != admin.FolderOK:
		return d.Error
	case d.replaced(), used != "" && used != d.identity:
		return store.ErrNotMounted.Error()
	case d.mirror != nil || p.GoodUnix == 0:
		return ""
	}
	for _, backups := range d.byName {
		if !p.newerThan(f.lastBackedUp(backups)) {
			return ""
		}
	}
	return "it lacks the last backup of schedule " + p.Name
}

// gapOfDropped explains a gap of a folder's dropped tables, unless a live table's status has a gap there.
func (f *facts) gapOfDropped(d *folder) (why, fix string) {
	ws := d.windows
	if _, isPromised := ws.promises[retention.AllTables]; !isPromised {
		return "", ""
	}
	for table := range ws.promises {
		if table != retention.AllTables && ws.byID[table].Broken() != nil {
			return "", ""
		}
	}
	switch gap := ws.byID[retention.AllTables].Broken(); {
	case ws.unknown != nil && len(d.byID) == 0:
		return fmt.Sprintf("it is unknown what %s can restore: %v", d.URL, ws.unknown), ""
	case ws.unknown != nil || gap == nil:
		return "", ""
	case d.mirror != nil && d.mirror.copying():
		return "the mirror is still copying, and " + describeGap(d.URL, gap), f.command("job", "watch", d.mirror.ID)
	default:
		return remedyOf(d.URL, retention.AllTables, gap, f.copyBack(d, retention.AllTables, gap))
	}
}

package protection

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/jobs/mirror"
	"github.com/pegasuskv/pegasus/internal/retention"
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
		p := idle[0]
		name := cmp.Or(p.spec.Schedule, p.Name)
		const lost = "backup folder %s, which may have the backups of dropped tables: %v; mount it again, and remove schedule %s only if it is lost for good"
		switch remove := f.command("backup", "schedule", "rm", name); {
		case d.mirror != nil && d.State != admin.FolderOK:
			add(mirrorBehind, f.command("job", "show", d.mirror.ID), "the mirror in %s cannot be checked: %s", d.URL, d.Error)
		case d.mirror != nil && mirror.RetentionFailure(d.mirror.Job) != "":
			add(retentionFailed, "", mirrorFreesNothing, d.URL, mirror.RetentionFailure(d.mirror.Job))
		case d.foreign:
			add(backupFailed, f.moveCommand(p, plans), writesToForeign, name, d.URL)
		case d.State == admin.FolderMissing:
			add(folderMissing, remove, lost, d.URL, d.Error, name)
		case d.State != admin.FolderOK:
			add(folderUnreadable, f.command("backup", "ls", d.URL), "it is unknown what %s can restore: %s", d.URL, d.Error)
		case d.replaced():
			add(folderMissing, remove, lost, d.URL, store.ErrNotMounted, name)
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

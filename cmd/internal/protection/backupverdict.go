package protection

import (
	"time"

	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// slack is how much older than the control plane expects a folder's contents may be. It covers
// clock skew, and the delay of reports.
const slack = time.Minute

func (v *verdict) judgeBackups(plans []plan) {
	for i := range v.facts.folders {
		d := &v.facts.folders[i]
		scheduled := v.judgeSchedules(d, plans)
		archived := v.judgeArchive(d)
		v.renewed = v.renewed || (scheduled || archived) && !d.Local
		if d.State == admin.FolderOK {
			v.countFolder(d)
		} else {
			v.judgeAbsent(d, scheduled || archived)
		}
	}
	v.Verified = v.verified()
	v.judgeRestoreTests()
}

// judgeRestoreTests reports a failed test that no successful one has followed.
func (v *verdict) judgeRestoreTests() {
	since := latest(v.Verified, v.table.Created).Unix()
	for _, j := range v.facts.jobs {
		if j.Kind != restore.RehearsalKind || j.Phase != "failed" || j.EndUnix < since {
			continue
		}
		if why := restore.FailureOf(j.Data, v.Table); why != "" {
			v.complain(v.facts.command("job", "show", j.ID), "its last restore test failed: %s", why)
			return
		}
	}
}

func (v *verdict) backUpTo(d *folder) string {
	return v.facts.command("backup", "create", "--tables", v.Table, "--to", d.URL)
}

func (v *verdict) countFolder(d *folder) {
	n, has := d.newest[v.TableID]
	if !has && len(d.byName[v.Table]) > 0 {
		v.excuse("the backups named %s in %s are of an earlier table with this name", v.Table, d.URL)
	}
	for _, e := range n.damaged {
		v.complain(v.backUpTo(d), "backup %s in %s cannot be restored: %s", e.ID, d.URL, e.Damage)
	}
	if n.logDamage != "" {
		v.complain(v.backUpTo(d), "the log archive has a gap after %s, so later writes need a new backup: %s",
			stamp(n.reaches), n.logDamage)
	}
	if n.reaches.IsZero() {
		return
	}
	c := admin.Copy{Kind: admin.CopyBackup, Where: d.URL, Reaches: n.reaches, Local: d.Local}
	if n.reaches.After(n.backup.At) {
		c.Kind = admin.CopyArchive
	}
	v.count(&v.Restorable, c)
}

// judgeAbsent deals with a folder whose contents are gone or unknown. expected says that the table
// is meant to be in it.
func (v *verdict) judgeAbsent(d *folder, expected bool) {
	if !expected && !d.mayHold(v.table) {
		return
	}
	v.unchecked = v.unchecked || d.State != admin.FolderMissing && !d.Local
	switch {
	case !expected:
		v.excuse("backup folder %s: %s", d.URL, d.Error)
	case d.State == admin.FolderMissing:
		v.complain(v.backUpTo(d), "backup folder %s: %s", d.URL, d.Error)
	default:
		v.complain(v.facts.command("backup", "ls", d.URL), "backup folder %s: %s", d.URL, d.Error)
	}
}

// judgeSchedules reports whether a schedule backs the table up to a folder.
func (v *verdict) judgeSchedules(d *folder, plans []plan) (scheduled bool) {
	for i := range plans {
		p := &plans[i]
		if p.spec.To != d.URL || !p.covers(v.Table) {
			continue
		}
		scheduled = true
		n, has := d.newest[v.TableID]
		switch {
		case p.Paused != "":
			v.complain(v.facts.command("backup", "schedule", "resume", p.Name),
				"schedule %s is paused: %s", p.Name, p.Paused)
		case p.failed != nil && n.backup.At.Unix() < p.failed.CreateUnix:
			v.complain(v.facts.command("job", "show", p.failed.ID),
				"the last backup of schedule %s %s: %s", p.Name, p.failed.Phase, p.failed.Why)
		case d.State != admin.FolderOK:
		case !has:
			v.complain(v.backUpTo(d), "schedule %s has no backup of it in %s", p.Name, d.URL)
		case len(n.damaged) == 0 && n.backup.At.Before(time.Unix(p.GoodUnix, 0).Add(-slack)):
			v.complain(v.backUpTo(d), "the last backup of schedule %s is not in %s, or lacks this table", p.Name, d.URL)
		}
	}
	return scheduled
}

// judgeArchive reports whether the table's log is archived to a folder.
func (v *verdict) judgeArchive(d *folder) (archived bool) {
	out := v.facts.archiveIn(d, v.TableID)
	if out == nil {
		return false
	}
	if out.State != admin.LinkRunning {
		why := ""
		if out.Worst != nil && out.Worst.Why != "" {
			why = ": " + out.Worst.Why
		}
		v.complain(v.facts.command("archive", "status", v.Table),
			"the log archive in %s is in the state %s%s", d.URL, out.State, why)
	}
	n := d.newest[v.TableID]
	switch {
	case d.State != admin.FolderOK || len(n.damaged) > 0 || n.logDamage != "": // reported with the folder
	case n.reaches.IsZero():
		v.complain(v.backUpTo(d), "the log archive in %s has no backup to be replayed on", d.URL)
	case n.gap || d.lacksReported(n, out, v.facts.now):
		v.complain(v.backUpTo(d),
			"the log archive in %s has a gap after %s: later writes need a new backup", d.URL, stamp(n.reaches))
	}
	return true
}

// lacksReported reports whether a folder's log ends well before what its archive says it has written.
func (d *folder) lacksReported(n newest, out *admin.LinkSide, now time.Time) bool {
	reportedThen := out.Reached.Add(-now.Sub(d.Checked))
	return n.reaches.Before(reportedThen.Add(-slack))
}

package protection

import (
	"cmp"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
	"github.com/pegasuskv/pegasus/internal/services/protection/recoverable"
)

// slack is how much older than the control plane expects a folder's contents may be. It covers
// clock skew, and the delay of reports.
const slack = time.Minute

// startsWithin is how long after it is due a schedule's job must have started.
const startsWithin = 15 * time.Second

func (v *verdict) judgeBackups(plans []plan) {
	planned := false
	for i := range v.facts.folders {
		d := &v.facts.folders[i]
		if d.mirror != nil && !v.facts.plansFor(d, v.table) {
			v.judgeMirror(d)
			continue
		}
		scheduled := v.judgeSchedules(d, plans)
		archived := v.judgeArchive(d)
		planned = planned || scheduled || archived
		v.renewed = v.renewed || (scheduled || archived) && !d.Local
		if d.State == admin.FolderOK {
			v.countFolder(d, archived)
			v.judgeLocks(d, plans)
			continue
		}
		if scheduled && !archived && d.unused() {
			continue // judgeSchedules has reported the missing backup
		}
		v.judgeAbsent(d, scheduled || archived)
		if archived {
			v.Recoverable = append(v.Recoverable, v.facts.recoverableIn(d, v.TableID))
		}
	}
	if !planned && v.renewed && len(v.Recoverable) > 0 { // without the link, conclude complains
		r := &v.Recoverable[0]
		r.Warnings = append(r.Warnings, "no schedule or log archive keeps its backups up to date, and a linked cluster does not "+
			"protect against mistakes: see pegasus backup schedule set")
	}
	v.Verified = v.verified()
	v.judgeRestoreTests()
	v.noteOtherWriter()
}

// noteOtherWriter marks the folders whose restorable times include some at which another cluster may have been the writer.
func (v *verdict) noteOtherWriter() {
	for i := range v.Recoverable {
		r := &v.Recoverable[i]
		oldest := cmp.Or(r.Since, r.Until)
		if len(r.Earlier) > 0 {
			oldest = r.Earlier[0].From
		}
		if oldest.IsZero() {
			continue
		}
		if other := v.facts.folderAt(r.Folder).otherWriters[v.TableID].Limit(v.table.OtherWriter); other.Affects(oldest) {
			r.OtherWriter = other
		}
	}
}

func (v *verdict) backUpTo(d *folder) string {
	args, lock := []string{"backup", "create", "--tables", v.Table, "--to", d.URL}, store.LockPeriod(0)
	log := v.facts.streamIn(d, v.TableID)
	if log != nil {
		lock = archive.LockOf(log.Config)
	}
	scheduled := false
	for _, p := range v.plans {
		if p.spec.To == d.URL && p.covers(v.Table) {
			lock, scheduled = max(lock, p.spec.Lock), scheduled || !p.spec.NoLog
		}
	}
	if scheduled && log != nil { // the schedule's backups keep the log, and let it expire
		args = append(args, "--no-log")
	}
	if lock != 0 {
		args = append(args, "--lock", lock.Duration().String())
	}
	return v.facts.command(args...)
}

// recoverableIn says what a folder can restore of a table.
func (f *facts) recoverableIn(d *folder, table int32) admin.Recoverable {
	switch d.State {
	case admin.FolderOK:
	case admin.FolderMissing:
		return admin.Recoverable{Folder: d.URL, State: admin.RecoverableNeedsBackup, Why: d.Error}
	default:
		return admin.Recoverable{Folder: d.URL, State: admin.RecoverableUnknown, Why: d.Error}
	}
	var archived *recoverable.Archived
	out := f.archiveIn(d, table)
	if out != nil {
		archived = &recoverable.Archived{Reached: out.Reached.Add(-f.now.Sub(d.Checked))}
	}
	r := recoverable.Of(d.URL, d.planOf(table), archived)
	r.Immutable = d.locks[table].report(f.now)
	if r.State != admin.RecoverableNeedsKey {
		r.Warnings = append(r.Warnings, d.lacking[table]...)
	} else if f.known.KeysDiffer != "" { // a new backup would not help
		r.Why += "; " + f.known.KeysDiffer + ": add its file to backup.decryption_key_files there, and restart the node"
		r.Fix = f.command("backup", "keys")
	}
	if out != nil {
		f.judgeClock(&r, out.Reached)
	}
	if doubts := d.doubts[table]; len(doubts) > 0 && r.State == admin.RecoverableOK {
		r.State, r.Why = admin.RecoverableUnknown, strings.Join(doubts, "; ")
	}
	f.judgeExpiry(&r, d)
	d.windows.judge(&r, table, func(gap *retention.Gap) string { return f.copyBack(d, table, gap) })
	return r
}

func (v *verdict) countFolder(d *folder, archived bool) {
	has := len(d.byID[v.TableID]) > 0
	if !has && len(d.byName[v.Table]) > 0 {
		v.excuse("the backups named %s in %s are of an earlier table with this name", v.Table, d.URL)
	}
	if !has && !archived {
		return
	}
	r := v.facts.recoverableIn(d, v.TableID)
	v.Recoverable = append(v.Recoverable, r)
	switch {
	case r.State == admin.RecoverableOK:
	case r.State == admin.RecoverableNeedsKey && r.Fix == "":
		v.complain(notRestorable, v.backUpTo(d), "%s; add its file to backup.decryption_key_files on every node, or make a new backup", r.Why)
	case r.State == admin.RecoverableUnknown:
		v.complain(folderUnreadable, v.facts.command("cluster", "health"), "it is unknown what %s can restore: %s", d.URL, r.Why)
	default:
		v.complain(notRestorable, cmp.Or(r.Fix, v.backUpTo(d)), "%s", r.Why)
	}
	v.countPlan(d, &r, archived)
}

// countPlan counts what a folder can restore as a copy.
func (v *verdict) countPlan(d *folder, r *admin.Recoverable, archived bool) {
	if plan := d.planOf(v.TableID); plan.Base != nil {
		c := admin.Copy{Kind: admin.CopyBackup, Where: d.URL, Reaches: r.Until, Local: d.Local}
		if plan.Until > plan.Base.At() {
			c.Kind = admin.CopyArchive
		}
		if !archived && c.Reaches.After(v.facts.now.Add(slack)) { // it would not age until then
			c.Reaches = latest(v.facts.lastBackedUp(d.byID[v.TableID]), v.table.Created)
		}
		v.count(&v.Restorable, c)
	}
}

// judgeAbsent deals with a folder whose contents are gone or unknown. expected says that the table
// is meant to be in it.
func (v *verdict) judgeAbsent(d *folder, expected bool) {
	if !expected && !d.mayHold(v.table) {
		return
	}
	v.unchecked = v.unchecked || d.State != admin.FolderMissing && !d.Local
	switch {
	case !expected, d.foreign: // a schedule or an archive has complained, and no backup can be made there
		v.excuse("backup folder %s: %s", d.URL, d.Error)
	case d.State == admin.FolderMissing:
		v.complain(folderMissing, v.backUpTo(d), "backup folder %s: %s; mount it again, and back up only if it is lost for good", d.URL, d.Error)
	default:
		v.complain(folderUnreadable, v.facts.command("backup", "ls", d.URL), "backup folder %s: %s", d.URL, d.Error)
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
		newest := v.facts.lastBackedUp(d.byID[v.TableID])
		due, overdue := (&job.Schedule{Cron: p.Cron, DoneUnix: p.DoneUnix}).Due(v.facts.now.Add(-startsWithin))
		switch {
		case d.foreign:
			v.complain(backupFailed, v.facts.moveCommand(p, plans), "schedule %s cannot write to %s, which belongs to another cluster", p.Name, d.URL)
		case p.Paused != "":
			v.complain(schedulePaused, v.facts.command("backup", "schedule", "resume", p.Name),
				"schedule %s is paused: %s; its backups and the log after them do not expire meanwhile", p.Name, p.Paused)
		case p.failed != nil && newest.Unix() < p.failed.CreateUnix:
			fix := v.backUpTo(d)
			if p.failed.Cause() == errcode.NotMounted {
				fix += " --new-folder"
			}
			v.complain(backupFailed, fix, "the last backup of schedule %s %s (job %s): %s", p.Name, p.failed.Phase, p.failed.ID, p.failed.Why)
		case overdue && newest.Before(due):
			v.complain(backupOverdue, v.backUpTo(d), "schedule %s is overdue: its run of %s has not started%s", p.Name, stamp(due), p.holdUp())
		case d.State == admin.FolderOK && d.replaced():
			v.complain(folderMissing, v.backUpTo(d)+" --new-folder", "schedule %s cannot continue in %s, because %v: mount that again, "+
				"and accept the new one only if it is lost for good", p.Name, d.URL, store.ErrNotMounted)
		case p.spec.Archive && !v.facts.backedUp(d, v.TableID):
			v.complainOfFirst(p, d, plans)
		case d.unused():
			v.complain(backupMissing, v.backUpTo(d), "schedule %s has not made its first backup in %s yet; wait for its run, or back up now", p.Name, d.URL)
		case d.State != admin.FolderOK:
		case newest.IsZero():
			v.complain(backupMissing, v.backUpTo(d), "schedule %s has no backup of this table in %s", p.Name, d.URL)
		case p.newerThan(newest):
			v.complain(backupMissing, v.backUpTo(d), "the last backup of schedule %s is not in %s, or lacks this table", p.Name, d.URL)
		case p.spec.Archive && d.uncut != nil:
			v.complain(noClusterRestore, v.facts.command("cluster", "health"), "it can be restored from %s only by itself, because %v", d.URL, d.uncut)
		case p.spec.Archive && d.unlisted != nil:
			v.complain(noClusterRestore, v.facts.command("backup", "verify", d.URL, "latest"), "it can be restored from %s only by itself: %v", d.URL, d.unlisted)
		}
		if why := p.retention.Failure; why != "" {
			v.complain(retentionFailed, "", scheduleFreesNothing, p.Name, d.URL, why)
		}
	}
	return scheduled
}

// complainOfFirst reports that a schedule has yet to give the table an archive with a base.
func (v *verdict) complainOfFirst(p *plan, d *folder, plans []plan) {
	const lacks = "schedule %s has not archived and backed it up in %s yet"
	switch j := p.firsts[v.Table]; {
	case j == nil || j.Phase == "done":
		v.complain(backupMissing, "", lacks, p.Name, d.URL)
	case j.Ended(): // setting the schedule again repeats it at once
		v.complain(backupFailed, v.facts.moveCommand(p, plans), lacks+": job %s %s: %s", p.Name, d.URL, j.ID, j.Phase, j.Why)
	default:
		v.complain(backupMissing, v.facts.command("job", "watch", j.ID), lacks+": %s", p.Name, d.URL, j.Why)
	}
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
		v.complain(archiveStopped, v.facts.command("backup", "status", v.Table),
			"the log archive in %s is in the state %s%s", d.URL, out.State, why)
	}
	return true
}

package protection

import (
	"cmp"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// immutability is what a reading has found of a table's locks.
type immutability struct {
	found   *archive.Immutable
	unknown error
}

// report returns nil for a table without a locked copy.
func (i immutability) report(now time.Time) *admin.Immutable {
	switch {
	case i.unknown != nil:
		return &admin.Immutable{Unknown: i.unknown.Error()}
	case i.found == nil || !i.found.Until.After(now):
		return nil
	}
	return &admin.Immutable{Base: string(i.found.Base), Reaches: i.found.Reaches.Time().UTC(), Until: i.found.Until.UTC()}
}

// judgeLocks compares the locks that an archive or a schedule asks for with those that a folder has.
func (v *verdict) judgeLocks(d *folder, plans []plan) {
	plan, locks := d.planOf(v.TableID), d.locks[v.TableID]
	if plan.Base == nil { // that is reported as such
		return
	}
	logPeriod, wanted := v.facts.archiveLock(d, v.TableID), false
	for i := range plans {
		if p := &plans[i]; p.spec.To == d.URL && p.covers(v.Table) && p.spec.Lock != 0 {
			wanted = true
			if locks.unknown == nil && locks.report(v.facts.now) != nil {
				v.judgeScheduledLock(d, p, locks.report(v.facts.now))
			}
		}
	}
	archiveStatus := v.facts.command("backup", "status", v.Table)
	if m := d.mirror; m != nil && m.spec.Lock != 0 {
		wanted, archiveStatus = true, v.facts.command("job", "show", m.ID)
		if v.facts.archiveIn(v.facts.folderAt(v.facts.originOf(d.URL)), v.TableID) != nil {
			logPeriod = m.spec.Lock.Duration()
		} else if shown := locks.report(v.facts.now); shown != nil && locks.unknown == nil && !m.copying() &&
			!locksFor(shown, plan.Base, m.spec.Lock.Duration()) {
			v.complain(notImmutable, archiveStatus, "its newest backup in the mirror %s is not immutable for %v", d.URL, m.spec.Lock.Duration())
		}
	}
	switch shown := locks.report(v.facts.now); {
	case !wanted && logPeriod == 0:
	case locks.unknown != nil:
		v.complain(notImmutable, "", "it is unknown whether its copy in %s is immutable: %v", d.URL, locks.unknown)
	case shown == nil && logPeriod == 0:
		v.complain(notImmutable, "", "no backup in %s is immutable: none was made with its lock yet, or the lock ends before the next one", d.URL)
	case logPeriod == 0:
	case shown == nil || !locks.found.WithLog && plan.Until > plan.Base.At():
		v.complain(notImmutable, archiveStatus, "the log archive in %s or its base backup is not immutable yet", d.URL)
	case shown.Until.Before(v.facts.now.Add(logPeriod / 2)):
		v.complain(notImmutable, archiveStatus, "the locks in %s are not being extended: the first ends at %s", d.URL, stamp(shown.Until))
	}
}

// archiveLock returns the period for which a table's archive in a folder is to be locked, or 0.
func (f *facts) archiveLock(d *folder, table int32) time.Duration {
	if s := f.streamIn(d, table); s != nil {
		return archive.LockOf(s.Config).Duration()
	}
	return 0
}

// judgeScheduledLock requires that what a schedule has last backed up is immutable for its period.
func (v *verdict) judgeScheduledLock(d *folder, p *plan, shown *admin.Immutable) {
	for _, b := range slices.Backward(d.byID[v.TableID]) {
		// A job locks its backup after it has stored it.
		if b.Schedule != cmp.Or(p.spec.Schedule, p.Name) || p.running != nil && b.Completed.Unix() >= p.running.CreateUnix {
			continue
		}
		if due := b.Completed.Add(p.spec.Lock.Duration()); !locksFor(shown, &b, p.spec.Lock.Duration()) {
			v.complain(notImmutable, v.backUpTo(d), "the last backup of schedule %s is not immutable until %s, as its lock requires: "+
				"the locked copy in %s is from %s, and is released at %s", p.Name, stamp(due), d.URL, stamp(shown.Reaches), stamp(shown.Until))
		}
		return
	}
}

// locksFor reports whether an immutable copy has a backup's state, for a period from its end.
func locksFor(shown *admin.Immutable, b *archive.Backup, period time.Duration) bool {
	return !shown.Reaches.Before(b.ID.Time()) && !shown.Until.Before(b.Completed.Add(period-slack))
}

package protection

import (
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
	"github.com/pegasuskv/pegasus/internal/services/jobs/mirror"
)

// mirrorJob is a running job that keeps a folder current.
type mirrorJob struct {
	*admin.Job
	spec mirror.Spec
}

// copying reports whether the job is at work on a backup. That can take hours.
func (m *mirrorJob) copying() bool { return m.Total > 0 && !m.Retrying() }

func (f *facts) mirrorJobs() (all []mirrorJob) {
	for i := range f.jobs {
		if spec, is := mirror.SpecOf(f.jobs[i].Kind, f.jobs[i].Spec); is && !f.jobs[i].Ended() && f.jobs[i].State == mirror.Running {
			all = append(all, mirrorJob{&f.jobs[i], spec})
		}
	}
	return all
}

// originOf returns the folder that backups are made in so that they reach one at a URL.
func (f *facts) originOf(url string) string {
	mirrors := f.mirrorJobs()
	for range mirrors { // they can form a chain
		if i := slices.IndexFunc(mirrors, func(m mirrorJob) bool { return m.spec.To == url }); i >= 0 {
			url = mirrors[i].spec.From
		}
	}
	return url
}

func (f *facts) folderAt(url string) *folder {
	return &f.folders[slices.IndexFunc(f.folders, func(d folder) bool { return d.URL == url })]
}

// shortens returns the first time in another folder's gap that this folder can restore of a table.
func (d *folder) shortens(table int32, gap *retention.Gap) (from time.Time, _ bool) {
	w, checked := d.windows.byID[table]
	if !checked || d.State != admin.FolderOK || d.windows.unknown != nil {
		return from, false
	}
	return w.Shortens(gap, d.planOf(table).Until.Time())
}

// repeatMirror returns the command that has a mirror compare all of both folders.
func (f *facts) repeatMirror(spec *mirror.Spec) string {
	args := []string{"backup", "mirror", "start", spec.From, spec.To}
	args = append(args, keepFlags(&create.Spec{KeepLast: spec.KeepLast, KeepSeconds: spec.KeepSeconds, Lock: spec.Lock, BytesPerSecond: spec.BytesPerSecond})...)
	if spec.Every() != mirror.DefaultEvery {
		args = append(args, "--every", spec.Every().String())
	}
	return f.command(args...)
}

// copyBack returns the command that shortens a gap in a table's window from the folder's origin, or
// from a mirror of that origin, or else "".
func (f *facts) copyBack(d *folder, table int32, gap *retention.Gap) string {
	origin := f.originOf(d.URL)
	if d.mirror != nil {
		if _, shortens := f.folderAt(origin).shortens(table, gap); shortens {
			return f.repeatMirror(&d.mirror.spec)
		}
	}
	lost := table
	if gap.Backup == "" && gap.Table != retention.TableLists {
		lost = gap.Table
	}
	for i := range f.folders {
		m := &f.folders[i]
		if m.mirror == nil || m.URL == d.URL || f.originOf(m.URL) != origin {
			continue
		}
		from, shortens := m.shortens(table, gap)
		if !shortens {
			continue
		}
		var base manifest.ID
		for _, backups := range m.byName {
			for _, b := range backups {
				if b.Table == lost && !b.ID.Time().After(from) {
					base = max(base, b.ID)
				}
			}
		}
		if base != "" {
			return command("backup", "copy", m.URL, string(base), d.URL, "--log")
		}
	}
	return ""
}

// judgeMirror counts the table's copy in a mirror. Like any other folder's, it rests on the plan that a
// restore from there would follow.
func (v *verdict) judgeMirror(d *folder) {
	origin := v.facts.folderAt(v.facts.originOf(d.URL))
	planned := v.facts.plansFor(origin, v.table)
	if !planned && len(origin.byID[v.TableID])+len(d.byID[v.TableID]) == 0 && !d.mayHold(v.table) {
		return
	}
	v.renewed = v.renewed || planned && !d.Local
	v.unchecked = v.unchecked || d.State != admin.FolderOK && d.State != admin.FolderMissing && !d.Local
	r := v.facts.recoverableIn(d, v.TableID)
	r.Mirror = &admin.Mirror{Origin: d.mirror.spec.From, Job: d.mirror.ID}
	fix := v.compareMirror(d, origin, &r)
	v.Recoverable = append(v.Recoverable, r)
	if r.Mirror.Problem != "" {
		v.add(mirrorBehind, admin.Problem{
			What: "its mirror in " + d.URL + " " + r.Mirror.Problem, Fix: fix, Code: admin.ProblemMirror, Folder: d.URL,
		})
	}
	if why := mirror.RetentionFailure(d.mirror.Job); why != "" {
		v.complain(retentionFailed, "", mirrorFreesNothing, d.URL, why)
	}
	v.countPlan(d, &r, v.facts.archiveIn(origin, v.TableID) != nil)
	if d.State == admin.FolderOK {
		v.judgeLocks(d, nil)
	}
}

// compareMirror sets the lag and the problem in r, and returns what to do about that.
func (v *verdict) compareMirror(d, origin *folder, r *admin.Recoverable) (fix string) {
	own := d.planOf(v.TableID)
	theirs := origin.planOf(v.TableID)
	job := d.mirror
	log := v.facts.archiveIn(origin, v.TableID)
	var lag time.Duration
	if own.Base != nil && theirs.Base != nil {
		reach := theirs.Until.Time()
		if log != nil && slices.Contains([]string{admin.RecoverableOK, admin.RecoverableIncomplete}, v.facts.recoverableIn(origin, v.TableID).State) {
			reach = log.Reached.Add(-v.facts.now.Sub(d.Checked)) // as it was when the mirror was read
		}
		lag = max(0, reach.Sub(r.Until))
		r.Mirror.LagMS = new(lag.Milliseconds())
	}
	limit, problem := slack+job.spec.Every(), ""
	fix = v.facts.command("job", "show", job.ID)
	repair := v.backUpTo(origin)
	if own.Gap != nil && own.Base != nil && theirs.Base != nil && theirs.Base.ID == own.Base.ID && theirs.Until > own.Until { // the origin has what is missing
		repair = v.facts.repeatMirror(&job.spec)
	}
	switch {
	case d.State != admin.FolderOK:
		problem = "cannot be checked: " + d.Error
	case r.State == admin.RecoverableUnknown:
		problem, fix = "cannot be checked: "+r.Why, v.facts.command("cluster", "health")
	case r.State == admin.RecoverableExpiring:
		problem, fix = "is expiring: "+r.Why, r.Fix
	case r.State != admin.RecoverableOK && r.State != admin.RecoverableIncomplete:
		problem, fix = "cannot restore the latest writes: "+r.Why, repair
	case own.Base == nil:
		overdue := theirs.Base != nil && d.Checked.Sub(theirs.Base.Completed) > limit // a new backup has the job compare the folders
		r.State, problem = admin.RecoverableNeedsBackup, "has no backup of it yet: "+job.Why
		if !job.copying() && (job.Retrying() || overdue) {
			fix = v.backUpTo(origin)
		}
		r.Why = "the mirror has no backup of the table yet"
	case log != nil && own.Gap != nil:
		r.State, r.Why = admin.RecoverableNeedsBackup, "its log has a gap after "+stamp(r.Until)
		problem, fix = "cannot restore the latest writes: "+r.Why, repair
	case log != nil && d.unlisted != nil:
		problem = fmt.Sprintf("can restore it only by itself: %v; repeat pegasus backup mirror start to copy it again", d.unlisted)
	case origin.State != admin.FolderOK:
		problem = fmt.Sprintf("cannot be compared with %s: %s", origin.URL, origin.Error)
	case log != nil && lag > limit,
		log == nil && lag > 0 && d.Checked.Sub(theirs.Base.Completed) > limit && !job.copying() && r.State != admin.RecoverableIncomplete:
		problem = fmt.Sprintf("lags by %s: %s", lag.Round(time.Second), job.Why)
	case r.State == admin.RecoverableIncomplete:
		problem, fix = "is incomplete, or has yet to copy older log: "+r.Why, r.Fix
	case own.Base.Schedule != "" || own.Until > own.Base.At(): // nothing is expected to follow a manual backup
		if problem, fix = v.leftBehind(d, origin); problem != "" {
			r.Mirror.LagMS = nil
		}
	}
	r.Mirror.Problem = problem
	return fix
}

// leftBehind reports a mirror whose origin the table has left for another folder. That is in order if the
// other folder has a mirror too, and this one still serves other tables.
func (v *verdict) leftBehind(d, origin *folder) (problem, fix string) {
	f := v.facts
	gets := func(o folder) bool { return f.plansFor(&o, v.table) }
	i := slices.IndexFunc(f.folders, gets)
	if i < 0 || gets(*origin) {
		return "", ""
	}
	problem = fmt.Sprintf("gets no new writes: it follows %s, and the table is now backed up to %s", origin.URL, f.folders[i].URL)
	switch {
	case !slices.ContainsFunc(f.folders, func(o folder) bool { return o.mirror != nil && gets(*f.folderAt(f.originOf(o.URL))) }):
		return problem, f.command("backup", "mirror", "start", f.folders[i].URL, "NEW_URL")
	case !slices.ContainsFunc(f.streams, func(s admin.Stream) bool { return f.streamIn(origin, s.TableID) != nil }) &&
		!slices.ContainsFunc(v.plans, func(p plan) bool { return p.spec.To == origin.URL }):
		return problem, f.command("backup", "mirror", "stop", d.URL)
	}
	return "", ""
}

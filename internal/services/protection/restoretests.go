package protection

import (
	"cmp"
	"encoding/json"
	"slices"
	"sort"
	"time"

	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/restoretest"
	"github.com/pegasuskv/pegasus/internal/services/jobs/mirror"
)

// judgeRestoreTests reports, for each folder, a failed test that no successful one has followed. If the table's backups
// rely on the folder, only a test of that folder counts, and not one of its mirror.
func (v *verdict) judgeRestoreTests() {
	var settled []string // folders whose older tests no longer matter
	for _, j := range v.endedTests() {
		from := rehearsedFolder(j)
		if slices.ContainsFunc(settled, func(url string) bool { return mirror.Same(url, from) }) {
			continue
		}
		inUse := slices.IndexFunc(v.Recoverable, func(r admin.Recoverable) bool { return mirror.Same(r.Folder, from) })
		if inUse < 0 && j.EndUnix < v.Verified.Unix() || v.hasPassed(j) {
			settled = append(settled, from)
			continue
		}
		why := restore.FailureOf(j.Data, v.Table)
		if j.Phase != "failed" || why == "" || v.wasOfAnotherTable(j, from) {
			continue
		}
		settled = append(settled, from)
		fix := v.facts.command("backup", "rehearse", "--tables", v.Table, "--from", from, "--wait")
		if inUse >= 0 {
			fix = v.doubtFolder(&v.Recoverable[inUse], j, fix)
		}
		v.complain(restoreTestFailed, fix,
			"its last restore test failed: %s (job %s); fix the cause, for example with a new backup, and repeat the test", why, j.ID)
	}
}

// endedTests returns the restore tests that have ended since the table was created, the last to end first.
func (v *verdict) endedTests() (tests []*admin.Job) {
	for i := range v.facts.jobs {
		if j := &v.facts.jobs[i]; j.Kind == restore.RehearsalKind && j.EndUnix >= v.table.Created.Unix() {
			tests = append(tests, j)
		}
	}
	slices.SortStableFunc(tests, func(a, b *admin.Job) int { return cmp.Compare(b.EndUnix, a.EndUnix) })
	return tests
}

// hasPassed reports whether a test has restored the live table. A job knows only names, so the control plane's record
// of the last pass must not be older than the job.
func (v *verdict) hasPassed(test *admin.Job) bool {
	return v.Verified.Unix() >= test.CreateUnix && restoretest.Of(test.Data).HasPassed(v.Table)
}

// wasOfAnotherTable reports whether a failed test was of another table with this name, which has passed since.
func (v *verdict) wasOfAnotherTable(failed *admin.Job, from string) bool {
	own := func(d folder) bool { return d.URL == from && d.mayHold(v.table) }
	return failed.EndUnix < v.facts.others[v.Table].Unix() && !slices.ContainsFunc(v.facts.folders, own)
}

// doubtFolder makes a folder's state unknown until it has a backup from after a failed test. Until then its plan rests on
// what has failed, or on an older backup that nobody has read since. It returns the next command.
func (v *verdict) doubtFolder(r *admin.Recoverable, failed *admin.Job, repeatTest string) (fix string) {
	d := v.facts.folderAt(r.Folder)
	if d.State != admin.FolderOK {
		return repeatTest
	}
	if v.facts.lastBackedUp(d.byID[v.TableID]).Unix() >= failed.CreateUnix && len(d.planOf(v.TableID).Skipped) == 0 {
		return repeatTest
	}
	fix = repeatTest
	if d.mirror == nil {
		fix = v.backUpTo(d) // another test would read the same backup
	}
	if r.State == admin.RecoverableOK {
		r.State = admin.RecoverableUnknown
		r.Why, r.Fix = "the last restore test of that folder failed", fix
	}
	return fix
}

func rehearsedFolder(j *admin.Job) string {
	var spec restore.RehearsalSpec
	_ = json.Unmarshal(j.Spec, &spec) // as it was checked
	return spec.From
}

// verified returns the time of the table's last restore test. The control plane records tests by
// name, so those of an earlier table with the name are ruled out here (R2).
func (v *verdict) verified() time.Time {
	at := v.facts.verified[v.Table]
	if at.Before(v.table.Created) || v.Restorable == nil {
		return time.Time{}
	}
	own, other := false, false
	for _, d := range v.facts.folders {
		entries := d.byName[v.Table]
		end := at.Add(time.Second) // the time of the test is rounded down
		tested := sort.Search(len(entries), func(i int) bool { return !entries[i].ID.Time().Before(end) })
		if tested > 0 {
			own, other = own || entries[tested-1].Table == v.TableID, other || entries[tested-1].Table != v.TableID
		}
	}
	if other && !own {
		return time.Time{}
	}
	return at.UTC()
}

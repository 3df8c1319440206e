package protection

import (
	"encoding/json"
	"slices"
	"sort"
	"time"

	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/jobs/mirror"
)

// judgeRestoreTests reports, for each folder, a failed test that no successful one has followed.
func (v *verdict) judgeRestoreTests() {
	var reported []string
	for i := range v.facts.jobs {
		j := &v.facts.jobs[i]
		if j.Kind != restore.RehearsalKind || j.Phase != "failed" {
			continue
		}
		from, why := rehearsalOf(j).From, restore.FailureOf(j.Data, v.Table)
		inUse := slices.IndexFunc(v.Recoverable, func(r admin.Recoverable) bool { return mirror.Same(r.Folder, from) })
		if why == "" || slices.Contains(reported, from) || v.isOutdated(j, inUse >= 0) {
			continue
		}
		reported = append(reported, from)
		fix := v.facts.command("backup", "rehearse", "--tables", v.Table, "--from", from, "--wait")
		if inUse >= 0 {
			fix = v.doubtFolder(&v.Recoverable[inUse], j, fix)
		}
		v.complain(restoreTestFailed, fix,
			"its last restore test failed: %s (job %s); fix the cause, for example with a new backup, and repeat the test", why, j.ID)
	}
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

// isOutdated reports whether a failed test says nothing about the table any more. If the table's backups rely on the
// tested folder, only a test of that folder outdates the failure, and not one of its mirror.
func (v *verdict) isOutdated(failed *admin.Job, folderInUse bool) bool {
	from := rehearsalOf(failed).From
	own := func(d folder) bool { return d.URL == from && d.mayHold(v.table) }
	passedThere := func(j admin.Job) bool {
		if j.Kind != restore.RehearsalKind || j.Phase != "done" && j.Phase != "failed" || j.EndUnix < failed.EndUnix {
			return false
		}
		spec := rehearsalOf(&j)
		covered := len(spec.Tables) == 0 || slices.Contains(spec.Tables, v.Table)
		return covered && mirror.Same(spec.From, from) && restore.FailureOf(j.Data, v.Table) == ""
	}
	switch {
	case failed.EndUnix < v.table.Created.Unix():
		return true
	case failed.EndUnix < v.facts.others[v.Table].Unix() && !slices.ContainsFunc(v.facts.folders, own):
		return true // it was of another table with this name, which has passed since
	}
	return failed.EndUnix < v.Verified.Unix() && (!folderInUse || slices.ContainsFunc(v.facts.jobs, passedThere))
}

func rehearsalOf(j *admin.Job) (spec restore.RehearsalSpec) {
	_ = json.Unmarshal(j.Spec, &spec) // as it was checked
	return spec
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

package protection

import (
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestScheduleMustHaveLockedItsLastBackup(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	backup := func(age time.Duration) archive.Backup {
		return archive.Backup{ID: manifest.NewID(now.Add(-age).UnixMicro()), Table: 1, Schedule: "nightly", Completed: now.Add(-age)}
	}
	old, last := backup(5*day), backup(time.Hour)
	for name, c := range map[string]struct {
		locked  archive.Backup
		left    time.Duration
		running *admin.Job
		problem bool
	}{
		"it has":                      {locked: last, left: 14 * day},
		"only an old one is locked":   {locked: old, left: 20 * day, problem: true},
		"its lock is too short":       {locked: last, left: day, problem: true},
		"its job is still locking it": {locked: old, left: 9 * day, running: &admin.Job{CreateUnix: now.Add(-2 * time.Hour).Unix()}},
	} {
		d := &folder{BackupFolder: admin.BackupFolder{URL: "s3://b/f"}, contents: &contents{
			byID: map[int32][]archive.Backup{1: {old, last}}, plans: map[int32]*archive.Plan{1: {Base: &last, Until: last.At()}},
			locks: map[int32]immutability{1: {found: &archive.Immutable{Base: c.locked.ID, Reaches: c.locked.At(), Until: now.Add(c.left)}}},
		}}
		v := &verdict{facts: &facts{now: now}, plans: []plan{{
			running: c.running, spec: create.Spec{To: d.URL, All: true, Schedule: "nightly", Lock: 14 * 24 * 60 * 60},
		}}}
		v.Table, v.TableID = "users", 1
		if v.judgeLocks(d, v.plans); c.problem != (len(v.Problems) > 0) || c.problem && !strings.Contains(v.Problems[0].Fix, "--lock 336h") {
			t.Errorf("%s: %v", name, v.Problems)
		}
	}
}

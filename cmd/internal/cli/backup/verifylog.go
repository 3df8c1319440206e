package backup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
)

// logFile is the File of a problem in the log after a backup.
const logFile = "log archive"

// verifiedLog is the part of a table's log that was checked with a backup.
type verifiedLog struct {
	Table    string    `json:"table"`
	Segments int       `json:"segments"`
	Until    time.Time `json:"until"`         // the log leads from the backup up to here
	Gap      string    `json:"gap,omitempty"` // a break that is no damage, or that a later backup ends
}

// verifyLogs checks the log of each table from a backup up to the next one, and records which tables
// were read back intact.
func verifyLogs(ctx context.Context, a *app.App, s *store.Store, m *manifest.Manifest, quick bool, v *backupVerdict) error {
	p, err := archive.NewPlanner(ctx, s)
	if err != nil {
		return err
	}
	var intact []store.Verification
	for _, t := range m.Tables {
		b, bar := archive.BackupOf(m, &t), a.Progress("verifying the log of "+t.Name, 0)
		check, err := p.VerifyLog(ctx, b, store.VerifyOptions{Quick: quick, Progress: bar.Add})
		bar.Done()
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(v.Problems, func(p store.Problem) bool { return p.Table == t.Name }) {
			intact = append(intact, store.Verification{Table: t.ID, Backup: m.ID, Until: check.Until.Time(), At: time.Now()})
		}
		v.addLog(b, check)
		if check.Unrecorded != nil {
			fmt.Fprintf(a.Stderr, "pegasus: could not record the damage in the folder, so statuses will not show it: %v\n", check.Unrecorded)
		}
	}
	if !quick {
		_ = s.NoteVerified(ctx, intact...) // a reader may not write, and the backup then stays unverified
	}
	return nil
}

// addLog takes in a table's log. A gap counts as a problem if the table was archived before it,
// and no later backup has ended it.
func (v *backupVerdict) addLog(b archive.Backup, check *archive.LogCheck) {
	if check.Segments == 0 && !b.Archived {
		return
	}
	v.Bytes += check.Bytes
	log := verifiedLog{Table: b.Name, Segments: check.Segments, Until: check.Until.Time().UTC()}
	for _, err := range check.Damage {
		v.Problems = append(v.Problems, store.Problem{Table: b.Name, File: logFile, What: err.Error()})
	}
	switch gap := check.Gap; {
	case gap == nil || len(check.Damage) > 0:
	case check.Superseded || check.Abandoned || b.PrecedesLog(gap):
		log.Gap = gap.Error()
	default:
		v.Problems = append(v.Problems, store.Problem{Table: b.Name, Partition: gap.Partition, File: logFile, What: gap.Error()})
	}
	v.Logs = append(v.Logs, log)
}

func (l verifiedLog) String() string {
	if l.Segments == 0 {
		return fmt.Sprintf("table %s was archived, but the folder has NO LOG of it after this backup: see pegasus backup status", l.Table)
	}
	text := fmt.Sprintf("the log of table %s leads up to %s (segments: %d)", l.Table, app.Stamp(l.Until), l.Segments)
	if l.Gap != "" {
		text += "; then " + l.Gap
	}
	return text
}

package protection

import (
	"fmt"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// kind is the code and the severity of a finding.
type kind struct{ code, severity string }

// What is meant to make or keep a copy, and does not.
var (
	// Finding: The last backup of a schedule has failed, or the schedule's folder belongs to another cluster. Remedy:
	// Correct the reported error, and take a backup. Give each cluster a folder of its own.
	backupFailed = kind{"backup-failed", admin.SeverityBlocked}
	// Finding: A run of a schedule is due, and has not started. Remedy: Remove the reported obstacle, or take a backup
	// with `pegasus backup create`.
	backupOverdue = kind{"backup-overdue", admin.SeverityBlocked}
	// Finding: A schedule or a mirror cannot delete its old backups, so it frees no space. Remedy: Correct the reported
	// error. The schedule or mirror then tries again.
	retentionFailed = kind{"retention-failed", admin.SeverityBlocked}
	// Finding: A schedule is paused. Its backups and their log do not expire meanwhile. Remedy: Run
	// `pegasus backup schedule resume NAME`.
	schedulePaused = kind{"schedule-paused", admin.SeverityBlocked}
	// Finding: A table's writes do not reach its log archive, or reach it late. Remedy: Run `pegasus backup status`,
	// which shows the error. See docs/reference/backups.md#log-archives.
	archiveStopped = kind{admin.CodeArchiveStopped, admin.SeverityBlocked}
	// Finding: A backup folder is gone, or another folder has taken its place. Remedy: Mount the folder again. Accept a
	// new one only if it is lost for good. See docs/reference/backups.md#folder-identity.
	folderMissing = kind{"folder-missing", admin.SeverityBlocked}
	// Finding: The cluster cannot read a backup folder, so it is unknown what the folder can restore. Remedy: Correct
	// the error that `pegasus backup ls URL` shows.
	folderUnreadable = kind{"folder-unreadable", admin.SeverityBlocked}
	// Finding: A mirror is not up to date, or its folder is lost. Remedy: Follow the finding's message. See
	// docs/reference/backups.md#mirrors.
	mirrorBehind = kind{admin.ProblemMirror, admin.SeverityBlocked}
)

// What a loss would cost more than it should.
var (
	// Finding: A table has no backup outside this site, and no copy in another cluster. Remedy: Back the table up to
	// storage at another site, or add a standby.
	noCopy = kind{"no-off-site-copy", admin.SeverityAtRisk}
	// Finding: A link or a backup looks like a copy of a table, but is none. For example, the link carries only some
	// rows. Remedy: Add a backup schedule or a link that covers the whole table.
	notACopy = kind{"not-a-copy", admin.SeverityAtRisk}
	// Finding: A table has a copy at another site, but no schedule, log archive or link keeps that copy up to date.
	// Remedy: Create a schedule with `pegasus backup schedule set`.
	copyNotRenewed = kind{"copy-not-renewed", admin.SeverityAtRisk}
	// Finding: A linked cluster has not confirmed that it has a complete copy of a table. Remedy: Run
	// `pegasus link status LINK`.
	copyUnconfirmed = kind{"copy-unconfirmed", admin.SeverityAtRisk}
	// Finding: A schedule covers a table, but its folder has no backup of that table, or lacks the last one. Remedy:
	// Wait for the schedule's next run, or take a backup with `pegasus backup create`.
	backupMissing = kind{"backup-missing", admin.SeverityAtRisk}
	// Finding: A folder cannot restore a table's latest writes, for example because a file is damaged or a key is
	// missing. Remedy: Add the missing key to `backup.decryption_key_files`, or take a new backup. See
	// docs/reference/backups.md#gaps.
	notRestorable = kind{admin.CodeNotRestorable, admin.SeverityAtRisk}
	// Finding: A table can be restored by itself, but not together with the whole cluster. Remedy: Run
	// `pegasus cluster health` and `pegasus backup verify URL latest`, and correct what they report.
	noClusterRestore = kind{"no-cluster-restore", admin.SeverityAtRisk}
	// Finding: A schedule or a mirror is set to lock its backups, but the newest ones are not locked for as long as it
	// requires. Remedy: Run `pegasus backup status`, or take a new backup.
	notImmutable = kind{"not-immutable", admin.SeverityAtRisk}
	// Finding: The last restore test of a table has failed. Remedy: Correct the cause, for example with a new backup,
	// and repeat `pegasus backup rehearse`.
	restoreTestFailed = kind{"restore-test-failed", admin.SeverityAtRisk}
	// Finding: The newest copy of a table is older than the table's recovery point objective. Remedy: Repair the link
	// or log archive that lags, or take a backup.
	objectiveMissed = kind{"recovery-point-missed", admin.SeverityAtRisk}
	// Finding: A table of a cluster over several sites may not survive the loss of one site. Remedy: Run
	// `pegasus cluster health`, which gives the reason.
	siteNotSurvived = kind{admin.ProblemSites, admin.SeverityAtRisk}
)

// Texts of findings that a table or a folder can have.
const (
	scheduleFreesNothing = "schedule %s frees no space in %s: %s; remove the cause, and its next run tries again"
	mirrorFreesNothing   = "the mirror frees no space in %s: %s; remove the cause, and it tries again within a minute"
)

// add records a finding about the table, and the Problem that programs of earlier releases read.
func (v *verdict) add(k kind, p admin.Problem) {
	v.Problems = append(v.Problems, p)
	v.Findings = append(v.Findings, p.Finding(v.Table, k.code, k.severity))
}

func (v *verdict) complain(k kind, fix, format string, args ...any) {
	v.add(k, admin.Problem{What: fmt.Sprintf(format, args...), Fix: fix})
}

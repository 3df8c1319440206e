package protection

import (
	"fmt"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// kind is the code and the severity of a finding.
type kind struct{ code, severity string }

// What is meant to make or keep a copy, and does not.
var (
	backupFailed     = kind{"backup-failed", admin.SeverityBlocked}
	backupOverdue    = kind{"backup-overdue", admin.SeverityBlocked}
	retentionFailed  = kind{"retention-failed", admin.SeverityBlocked}
	schedulePaused   = kind{"schedule-paused", admin.SeverityBlocked}
	archiveStopped   = kind{admin.CodeArchiveStopped, admin.SeverityBlocked}
	folderMissing    = kind{"folder-missing", admin.SeverityBlocked}
	folderUnreadable = kind{"folder-unreadable", admin.SeverityBlocked}
	mirrorBehind     = kind{admin.ProblemMirror, admin.SeverityBlocked}
)

// What a loss would cost more than it should.
var (
	noCopy            = kind{"no-off-site-copy", admin.SeverityAtRisk}
	notACopy          = kind{"not-a-copy", admin.SeverityAtRisk}
	copyNotRenewed    = kind{"copy-not-renewed", admin.SeverityAtRisk}
	copyUnconfirmed   = kind{"copy-unconfirmed", admin.SeverityAtRisk}
	backupMissing     = kind{"backup-missing", admin.SeverityAtRisk}
	notRestorable     = kind{admin.CodeNotRestorable, admin.SeverityAtRisk}
	noClusterRestore  = kind{"no-cluster-restore", admin.SeverityAtRisk}
	notImmutable      = kind{"not-immutable", admin.SeverityAtRisk}
	restoreTestFailed = kind{"restore-test-failed", admin.SeverityAtRisk}
	objectiveMissed   = kind{"recovery-point-missed", admin.SeverityAtRisk}
	siteNotSurvived   = kind{admin.ProblemSites, admin.SeverityAtRisk}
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

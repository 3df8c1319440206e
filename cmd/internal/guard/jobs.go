package guard

import (
	"cmp"
	"fmt"

	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/internal/access"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Jobs run with the node's own rights, so their specs are judged when they are submitted.

func newJob(q *request) error {
	if err := roles(access.Backup)(q); err != nil { // before the body is read
		return err
	}
	j := bodyOf[admin.NewJob](q, maxAPIBodyBytes)
	return q.mayRun(j.Kind, j.Spec)
}

// newSchedule needs all tables, because it may replace anyone's schedule.
func newSchedule(q *request) error {
	if err := allBackups(q); err != nil {
		return err
	}
	return newJob(q)
}

func allBackups(q *request) error { return q.may(access.Backup, access.AllTables) }

// existingJob allows those who could have started the job. Only the leader knows it.
func existingJob(q *request) error {
	if !q.caller.has(access.Backup) || q.control == nil {
		return adminOnly(q)
	}
	j, err := q.control.Jobs().Get(q.http.PathValue("job"))
	if err == nil {
		return q.mayRun(j.Kind, j.Spec)
	}
	if !q.control.Leading() {
		return errNotLeading
	}
	return fmt.Errorf("permission denied: %w", err)
}

func (q *request) mayRun(kind string, spec []byte) error {
	switch kind {
	case create.Kind:
		s := decoded[create.Spec](spec)
		if s.All || s.Schedule != "" || s.KeepLast != 0 || s.KeepSeconds != 0 { // retention removes other backups
			return allBackups(q)
		}
		return q.mayOnAll(access.Backup, s.Tables...)
	case restore.Kind:
		s := decoded[restore.Spec](spec)
		if err := allBackups(q); err != nil && s.Source == "" { // the job would take the backup's only table
			return fmt.Errorf("%w, or name the table in the backup with --source", err)
		}
		q.table = ""
		return q.mayOnAll(access.Backup, s.Source, s.Table)
	case restore.RehearsalKind:
		return q.mayOnAll(access.Backup, decoded[restore.RehearsalSpec](spec).Tables...)
	case intake.Kind:
		if s := decoded[intake.Spec](spec); s.Follow == nil {
			return q.mayLoad(s.Table)
		}
	}
	return adminOnly(q)
}

// mayLoad needs both roles: a bulk load reads the node's storage, and writes rows.
func (q *request) mayLoad(table string) error {
	return cmp.Or(q.mayOnAll(access.Backup, table), q.mayOnAll(access.Write, table))
}

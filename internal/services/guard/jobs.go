package guard

import (
	"cmp"
	"fmt"

	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/services/jobs/mirror"
)

// Jobs run with the node's own rights, so their specs are judged when they are submitted.

func newJob(q *request) error {
	if err := anyRole(q); err != nil { // before the body is read
		return err
	}
	j := bodyOf[admin.NewJob](q, maxAPIBodyBytes)
	if j.ID != "" { // schedules and links take a job with the id that they expect for their own
		return lacks(q, "admin, which a job with a chosen id needs")
	}
	return q.mayRun(j.Kind, j.Spec)
}

// planRestore allows those who could start the restore.
func planRestore(q *request) error {
	if err := anyRole(q); err != nil { // before the body is read
		return err
	}
	return q.mayRun(restore.Kind, q.http.peek(maxAPIBodyBytes))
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
		if s.All || s.Settings || s.Schedule != "" || s.KeepLast != 0 || s.KeepSeconds != 0 { // retention removes other backups
			return allBackups(q)
		}
		return q.mayOnAll(access.Backup, s.Tables...)
	case mirror.Kind:
		return allBackups(q)
	case restore.Kind:
		s := decoded[restore.Spec](spec)
		return cmp.Or(q.mayReadSource(s.Source), q.mayOnAll(access.Backup, s.Table))
	case restore.RehearsalKind:
		tables := decoded[restore.RehearsalSpec](spec).Tables
		if err := q.mayOnAll(access.Backup, tables...); err == nil || len(tables) > 0 {
			return err
		}
		return lacks(q, "backup on all tables (*), which a restore test without --tables needs")
	case intake.Kind:
		if s := decoded[intake.Spec](spec); s.Follow == nil {
			return cmp.Or(q.mayLoad(s.Table), q.mayReadSource(s.Source))
		}
	}
	return adminOnly(q)
}

// mayReadSource checks the table that a backup or dataset is of. Without a name the job takes any.
func (q *request) mayReadSource(table string) error {
	err := q.mayOnAll(access.Backup, table)
	if err != nil && table == "" {
		return fmt.Errorf("%w; or name the source table of the backup or dataset with --source", err)
	}
	return err
}

// mayLoad needs both roles: a bulk load reads the node's storage, and writes rows.
func (q *request) mayLoad(table string) error {
	return cmp.Or(q.mayOnAll(access.Backup, table), q.mayOnAll(access.Write, table))
}

// Package recoverable turns the plan for a table's latest state into the status that
// `pegasus archive status`, `pegasus cluster protection` and the console show.
package recoverable

import (
	"errors"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// slack is how much older than its archive reports a folder's log may be. It covers the delay of
// reports and of listings.
const slack = time.Minute

// Query asks for the latest state of a table. It is exact, so it does not depend on cuts.
func Query(table int32) archive.Query {
	return archive.Query{Table: table, At: archive.Newest, Exact: true}
}

// Archived is what a table's log archive says about itself.
type Archived struct {
	Reached time.Time // it had written everything up to here when the folder was read
}

// Of judges the plan for Query. archived is nil if the table's log does not go to the folder.
func Of(folder string, plan *archive.Plan, archived *Archived) admin.Recoverable {
	r := admin.Recoverable{
		Folder: folder, State: admin.RecoverableOK, Keys: plan.Keys,
		VerifiedUntil: plan.VerifiedUntil, LastVerified: plan.LastVerified,
	}
	if plan.Base != nil {
		r.Base, r.Until = string(plan.Base.ID), plan.Until.Time().UTC()
	}
	if why, cause := obstacle(folder, plan); cause != nil {
		r.State, r.Why = stateOf(cause), why
		return r
	}
	for _, s := range plan.Skipped {
		r.Warnings = append(r.Warnings, fmt.Sprintf("a restore skips backup %s in %s: %v", s.ID, folder, s.Why))
	}
	switch {
	case archived == nil:
	case plan.Base == nil:
		r.State, r.Why = admin.RecoverableNeedsBackup, fmt.Sprintf("the log archive in %s has no base backup to restore from", folder)
	case plan.Gap != nil || r.Until.Before(archived.Reached.Add(-slack)):
		r.State = admin.RecoverableNeedsBackup
		r.Why = fmt.Sprintf("the log archive in %s has a gap after %s: later writes need a new backup", folder, stamp(r.Until))
	}
	return r
}

// obstacle returns what keeps a restore from the newest data that a folder has, or nil.
func obstacle(folder string, plan *archive.Plan) (why string, cause error) {
	ambiguous, isAmbiguous := errors.AsType[*archive.AmbiguousError](plan.Refusal)
	switch {
	case plan.Refusal == nil:
	case plan.Gap != nil && plan.Gap.Cause != nil:
		return fmt.Sprintf("the log archive in %s has a gap after %s, so later writes cannot be restored: %v",
			folder, stamp(plan.Until.Time()), plan.Gap.Cause), plan.Gap.Cause
	case isAmbiguous:
		return fmt.Sprintf("%s: %v", folder, ambiguous), archive.ErrForked
	case len(plan.Skipped) > 0 && errors.Is(plan.Skipped[0].Why, archive.ErrForked):
		return fmt.Sprintf("backup %s in %s is not in the current history, as after a disk rollback or a forced recovery: "+
			"restore the lost writes that you need from it, and make a new backup", plan.Skipped[0].ID, folder), archive.ErrForked
	case len(plan.Skipped) > 0:
		s := plan.Skipped[0]
		return fmt.Sprintf("backup %s in %s cannot be restored: %v", s.ID, folder, s.Why), s.Why
	}
	return "", nil
}

func stateOf(cause error) string {
	switch {
	case errors.Is(cause, store.ErrNoKey):
		return admin.RecoverableNeedsKey
	case errors.Is(cause, store.ErrDamaged), errors.Is(cause, archive.ErrDamaged), errors.Is(cause, manifest.ErrInvalid):
		return admin.RecoverableDamaged
	}
	return admin.RecoverableNeedsBackup
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// VerifiedText says in a few words how much of what a restore needs has been read back.
func VerifiedText(until, last time.Time) string {
	switch {
	case last.IsZero():
		return "unverified"
	case until.IsZero():
		return "unverified; an earlier backup was verified at " + stamp(last)
	}
	return fmt.Sprintf("verified up to %s (at %s), unverified after", stamp(until), stamp(last))
}

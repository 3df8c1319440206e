package admin

import (
	"context"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
)

// The statuses of a TableProtection, from good to bad.
const (
	Protected         = "protected"   // a copy survives the site, and is kept up to date
	AtRisk            = "at-risk"     // a copy survives the site, but there are problems
	ProtectionUnknown = "unknown"     // a copy may survive the site, but cannot be checked
	LocalOnly         = "local-only"  // its backups are on the nodes' own file systems
	Unprotected       = "unprotected" // it has no copy
)

// The kinds of Copy.
const (
	CopyLink     = "link"    // a linked cluster receives the table's writes
	CopySource   = "source"  // the table is a read-only copy of a linked cluster's
	CopyArchive  = "archive" // a backup and the log after it
	CopyBackup   = "backup"
	CopyReplicas = "replicas" // the table's own voters at the cluster's other sites
)

// The states of a BackupFolder.
const (
	FolderOK         = "ok"
	FolderReading    = "reading"    // there is no recent result yet
	FolderMissing    = "missing"    // it was deleted, or belongs to another cluster now
	FolderUnreadable = "unreadable" // what it holds is unknown
)

// Protection says what would be lost if the cluster's site were lost now.
type Protection struct {
	Cluster string            `json:"cluster"`
	At      time.Time         `json:"at"`     // by the clock of the control plane's leader
	Tables  []TableProtection `json:"tables"` // worst first
	Flows   []Flow            `json:"flows"`
	Folders []BackupFolder    `json:"folders"`
	// KnownFolders are the URLs that the cluster has ever backed up to or restored from, and those that the latter name.
	KnownFolders []string `json:"known_folders,omitempty"`
}

// HasFolderFindings reports whether a folder has a problem that no table shows.
func (p *Protection) HasFolderFindings() bool {
	return slices.ContainsFunc(p.Folders, func(d BackupFolder) bool { return len(d.Findings) > 0 })
}

// TableProtection describes the copies of one table.
type TableProtection struct {
	Table      string    `json:"table"`
	TableID    int32     `json:"table_id"`
	Status     string    `json:"status"` // protected, at-risk, unknown, local-only or unprotected
	Links      []string  `json:"links,omitempty"`
	Survivor   *Copy     `json:"survivor,omitempty"`   // the newest copy that survives the site
	Duplicate  *Copy     `json:"duplicate,omitempty"`  // the newest copy that a linked cluster has confirmed
	Restorable *Copy     `json:"restorable,omitempty"` // the newest time that can be restored
	Verified   time.Time `json:"verified,omitzero"`    // of the last successful restore test
	Problems   []Problem `json:"problems"`
	// The same as problems, each with a code of its own and a severity. Absent in earlier releases.
	Findings []Finding `json:"findings,omitempty"`
	// What each folder can restore that has the table or archives it.
	Recoverable []Recoverable `json:"recoverable,omitempty"`
	Objective   *Objective    `json:"objective,omitempty"` // absent if the table has none
	// By the nodes' last heartbeats. Absent unless the cluster has several sites or racks.
	Survival spread.Survival `json:"survival,omitzero"`
}

// Objective compares a table with its recovery point objective (RPO).
type Objective struct {
	LimitMS int64 `json:"limit_ms"`
	AgeMS   int64 `json:"age_ms"` // of its newest copy, or of the table if it has none
}

// The states of a Recoverable.
const (
	RecoverableOK          = "ok"
	RecoverableNeedsBackup = "needs-backup" // no backup leads to the current log
	RecoverableNeedsKey    = "needs-key"
	RecoverableDamaged     = "damaged"     // and there is no way around it
	RecoverableClockAhead  = "clock-ahead" // no backup or cut can be made
	RecoverableIncomplete  = "incomplete"  // an earlier time that the retention covers cannot be restored
	RecoverableExpiring    = "expiring"    // a rule of the bucket deletes files before their retention ends
	RecoverableUnknown     = "unknown"     // the folder cannot be read, or a node has not reported
)

// Recoverable describes the plan that restores the latest state of a table from one folder.
type Recoverable struct {
	Folder string    `json:"folder"`
	State  string    `json:"state"`          // ok, needs-backup, needs-key, damaged, clock-ahead, expiring, incomplete or unknown
	Fix    string    `json:"fix,omitempty"`  // the command to run, unless that is a new backup
	Why    string    `json:"why,omitempty"`  // unless the state is ok
	Base   string    `json:"base,omitempty"` // the backup that it starts from
	Until  time.Time `json:"until,omitzero"` // the newest time that can be restored
	Keys   []string  `json:"keys,omitempty"` // IDs of the encryption keys that it needs
	// There is no gap from this time on. Without a retention limit, only the last 35 days are checked.
	Since time.Time `json:"since,omitzero"`
	// The other ranges that can be restored, oldest first.
	Earlier []TimeRange `json:"earlier,omitempty"`
	// Absent unless another cluster may have been the writer at one of those times.
	OtherWriter writers.Other `json:"other_writer,omitzero"`
	// The base and the log were read back up to here. Absent if the base has not been.
	VerifiedUntil time.Time `json:"verified_until,omitzero"`
	LastVerified  time.Time `json:"last_verified,omitzero"` // when any backup of the table last was
	Warnings      []string  `json:"warnings,omitempty"`     // about what does not affect the latest state
	// Absent if the storage shows no locked backup of the table.
	Immutable *Immutable `json:"immutable,omitempty"`
	// Absent unless a running job mirrors another folder to this one.
	Mirror *Mirror `json:"mirror,omitempty"`
}

// Mirror compares a table in a mirror with the same table at its origin.
type Mirror struct {
	Origin string `json:"origin"` // the URL of the folder that is mirrored
	Job    string `json:"job"`
	// LagMS is how much later the origin reaches. It is absent if either has no backup or cannot be read.
	LagMS   *int64 `json:"lag_ms,omitempty"`
	Problem string `json:"problem,omitempty"` // absent if the mirror is current
}

// Immutable is the newest state of a table that nobody can destroy, by the storage's own answers.
type Immutable struct {
	Base    string    `json:"base,omitempty"`    // the backup that it starts from
	Reaches time.Time `json:"reaches,omitzero"`  // it has all writes up to this time
	Until   time.Time `json:"until,omitzero"`    // when the first lock ends that a restore depends on
	Unknown string    `json:"unknown,omitempty"` // why the other fields are absent
}

// RecoverableOf returns what a folder can restore of a table, or nil if that is not reported.
func (p *Protection) RecoverableOf(table int32, folder string) *Recoverable {
	for _, t := range p.Tables {
		for i := range t.Recoverable {
			if t.TableID == table && t.Recoverable[i].Folder == folder {
				return &t.Recoverable[i]
			}
		}
	}
	return nil
}

// Copy is a state of a table that exists outside the cluster, or at another of its sites.
type Copy struct {
	Kind    string    `json:"kind"`            // link, source, archive, backup or replicas
	Where   string    `json:"where"`           // a cluster's name or a folder's URL
	Reaches time.Time `json:"reaches"`         // it has all writes up to this time
	AgeMS   int64     `json:"age_ms"`          // later writes exist only in this cluster
	Local   bool      `json:"local,omitempty"` // it is on the nodes' own file systems
}

// Problem is something that weakens the protection of a table.
type Problem struct {
	What   string `json:"what"`
	Fix    string `json:"fix,omitempty"`
	Code   string `json:"code,omitempty"`   // mirror, off-site, sites, or that of a finding about a link
	Folder string `json:"folder,omitempty"` // the URL of that mirror
}

// Finding returns the problem as a finding about a table.
func (p Problem) Finding(table, code, severity string) Finding {
	return Finding{Code: code, Severity: severity, Subject: TableSubject(table), What: "table " + table + ": " + p.What, Fix: p.Fix}
}

// ProblemSites is the Problem.Code of a table that may not survive the loss of one of its cluster's sites.
const ProblemSites = "sites"

// ProblemMirror is the Problem.Code of a mirror that is not current.
const ProblemMirror = "mirror"

// ProblemOffSite is the Problem.Code of a table's lack of a current copy outside its site.
const ProblemOffSite = "off-site"

// BackupProblems leaves out the problems of links and of sites. Earlier releases send no codes, so all of theirs count.
func (t *TableProtection) BackupProblems() []Problem {
	return slices.DeleteFunc(append([]Problem{}, t.Problems...), func(p Problem) bool { return p.Code != "" && p.Code != ProblemMirror })
}

// OfMirror reports whether the problem is about the mirror in a folder.
func (p *Problem) OfMirror(folder string) bool {
	return p.Code == ProblemMirror && p.Folder == folder || p.Code == "" && errcode.OlderMirrorProblem(p.What, folder)
}

// Diagnosis says which stage holds up one direction of a link, or a change feed.
type Diagnosis struct {
	Link    string    `json:"link"`
	From    string    `json:"from"`
	To      string    `json:"to"`
	Stage   string    `json:"stage,omitempty"` // absent if nothing holds it up
	What    string    `json:"what"`
	Fix     string    `json:"fix,omitempty"`
	Code    string    `json:"code,omitempty"`    // of the finding that holds it up
	Since   time.Time `json:"since,omitzero"`    // of that finding, if known
	Also    []Finding `json:"also,omitempty"`    // the other findings
	Writers []string  `json:"writers,omitempty"` // the clusters that are known to be writers of the table
	// The backlog before each stage, in the partition that lags most.
	Behind map[string]uint64 `json:"behind_entries,omitempty"`
	LagMS  int64             `json:"lag_ms"`
	// No end has reported a lag, so lag_ms is 0.
	LagUnknown bool `json:"lag_unknown,omitempty"`
	// How Kafka looks from the caller's machine. Set only by pegasus link why.
	Broker string `json:"broker,omitempty"`
}

// Flow is one direction of a link, or a change feed, as its two ends report it.
type Flow struct {
	Diagnosis
	Table string    `json:"table"`
	Feed  bool      `json:"feed,omitempty"`
	Out   *LinkSide `json:"out,omitempty"` // absent if the source does not answer
	In    *LinkSide `json:"in,omitempty"`  // absent if the target does not answer, and for a feed
	Notes []string  `json:"notes"`         // about switchovers, fences and consistent points
}

// BackupFolder is a folder that the cluster's backups, schedules or log archives name.
type BackupFolder struct {
	URL     string    `json:"url"`
	State   string    `json:"state"` // ok, reading, missing or unreadable
	Error   string    `json:"error,omitempty"`
	Local   bool      `json:"local,omitempty"`  // it is on the nodes' own file systems
	Checked time.Time `json:"checked,omitzero"` // when it was read
	Backups int       `json:"backups"`
	Tables  []string  `json:"tables"` // names in its backups, including those of dropped tables
	// Identity is that of the folder which the cluster has used at the URL, if it is recorded.
	Identity string `json:"identity,omitempty"`
	// Findings are about its dropped tables, as far as no live table has them.
	Findings []Finding `json:"findings,omitempty"`
}

// Timeline lists the times that a table can be restored to.
type Timeline struct {
	Table   string         `json:"table"`
	At      time.Time      `json:"at"` // by the clock of the control plane's leader
	Lanes   []Lane         `json:"lanes"`
	Folders []BackupFolder `json:"folders"` // those that are not ok, and may hold more of the table
}

// Lane is what one folder holds of one table under one name.
type Lane struct {
	Folder  string `json:"folder"`
	Local   bool   `json:"local,omitempty"` // the folder is on the nodes' own file systems
	Source  string `json:"source"`          // the table's name in the backups
	TableID int32  `json:"table_id"`
	Former  bool   `json:"former,omitempty"` // another table, or none, has the name now
	// A shell command that restores it as a new table, once --backup ID or --exact TIME is appended.
	Command string       `json:"command"`
	Backups []LaneBackup `json:"backups"`           // oldest first
	Ranges  []TimeRange  `json:"ranges"`            // that the log archive can restore, oldest first
	Gaps    []Gap        `json:"gaps"`              // in the log archive, oldest first
	Omitted int          `json:"omitted,omitempty"` // older backups that are not listed
}

// LaneBackup is one table in one backup.
type LaneBackup struct {
	ID       string    `json:"id"`
	At       time.Time `json:"at"`
	Rows     *uint64   `json:"rows,omitempty"` // absent if the backup has no digest of the table
	Bytes    int64     `json:"bytes"`
	Schedule string    `json:"schedule,omitempty"`
	Damage   string    `json:"damage,omitempty"` // why it cannot be restored, if that is known
}

// TimeRange includes both of its ends.
type TimeRange struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
}

// Gap is a time that the log archive should be able to restore, and cannot.
type Gap struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"` // a later backup, or now
	Why  string    `json:"why"`
}

// Protection reports what the loss of the site would cost. The folders are read anew for it.
func (h *HTTP) Protection(ctx context.Context) (p Protection, err error) {
	p, err = ProtectionRoute.With("fresh", true).Call(ctx, h, nil)
	p.doubtUnplanned()
	return p, err
}

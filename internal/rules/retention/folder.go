package retention

import (
	"math"
	"time"
)

// Folder describes a backup folder.
type Folder struct {
	Copies     []Copy      // oldest first
	Unreadable []time.Time // the cuts of backups whose tables are unknown
	Log        []Piece
	// Making is the earliest cut that a backup can have which is not listed yet.
	Making time.Time

	// State and Leads answer as a restore would, about indexes of Copies. They are functions because an answer
	// is costly, and few matter. nil = all copies are intact, and the log is unbroken from each to the later ones.
	State func(i int) State
	Leads func(from, to int) bool
}

// ExtraSuffix follows the schedule's name in the manifest of a backup with Copy.Extra.
const ExtraSuffix = "/first"

// Copy is one table in one backup.
type Copy struct {
	Backup         string
	Schedule       string // "" = manual
	Extra          bool   // it was made between the schedule's runs, and is not counted
	LogReleased    bool
	Pinned         bool // a job reads it
	Cut, Completed time.Time
	Keys           []string

	Table   int   // from 0 up, and different for tables that have had the same TableID
	TableID int32 // names its log
	// Vanished: the cluster has no record of the table, so a rollback may have undone its creation.
	Vanished bool
	// Awaited: the table needs a backup, even if the newest ones lack it.
	Awaited bool
	// CoveredBy names the schedules that are set to back the table up.
	CoveredBy []string
}

// Piece is a file of a table's log.
type Piece struct {
	TableID int32
	End     time.Time
	Bytes   int64
	Key     string // "" = none, or not read
}

// State says what a copy is good for.
type State int

const (
	Intact  State = iota
	Damaged       // it may yet be repaired
	Lost          // it may be outside the table's live history
)

// Promise is the retention of one schedule's backups. Without Count and Window it keeps all.
type Promise struct {
	Count        int
	Window, Lock time.Duration
	// Enforced allows the removal of what the promise does not need.
	Enforced bool
	// Paused: the schedule makes no backups, so its start does not advance.
	Paused bool
	// NoLog: the schedule's new backups have LogReleased.
	NoLog bool
}

// KeepsAll reports whether the promise has no limit.
func (p Promise) KeepsAll() bool { return p.Count == 0 && p.Window == 0 }

// Covers reports whether p keeps every backup that another promise does, if both run equally often.
func (p Promise) Covers(o Promise) bool {
	return p.KeepsAll() || !o.KeepsAll() && max(p.Count, 1) >= o.Count && max(p.Window, p.Lock) >= max(o.Window, o.Lock)
}

// Reach returns how far back the promise leads at least, with a given time between runs.
func (p Promise) Reach(every time.Duration) time.Duration {
	if p.KeepsAll() || every > 0 && int64(p.Count) > math.MaxInt64/int64(every) {
		return math.MaxInt64
	}
	return max(time.Duration(p.Count-1)*every, p.Window, p.Lock)
}

// Now returns the time for Decide, from the caller's clock and the storage's time of the newest backup. So
// one clock that is far ahead expires nothing, and neither does a time without backups.
func Now(own, stored time.Time) time.Time { return earlier(own, stored.Add(time.Minute)) }

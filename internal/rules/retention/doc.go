// Package retention is the one rule for what a backup folder keeps. Decide is pure: schedules, mirrors,
// gc and the check of keys describe a folder to it, and act on its plan.
//
// A promise has a start: the earliest of its window's start, its lock's, and the oldest backup that it
// counts. Every time since then must stay restorable.
//
// # Invariants
//
// (retention.R1) A schedule keeps its backups since the start, and each table's last intact one before.
//
// (retention.R2) A backup of another schedule stays if the log of a promise cannot be replayed without it.
// That includes the window of a schedule which is paused, or has no backup of the table yet. A schedule
// whose backups have all released their log promises none.
//
// (retention.R3) A backup that may have lost writes stays for KeepLost after the next one.
//
// (retention.R4) Only an enforced promise removes backups, and only its own. Manual and unreadable ones stay.
//
// (retention.R5) A backup that stays keeps all later log of its tables, unless it has released
// that and a later backup is intact. One that stays for a single table keeps only that table's.
//
// (retention.R6) A file is deleted only if a recorded removal or the end of a job names it, and nothing needs it.
package retention

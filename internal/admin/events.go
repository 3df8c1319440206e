package admin

import (
	"context"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// Event is one entry of the event log.
type Event struct {
	ID   int64     `json:"id"`   // grows with each event
	Time time.Time `json:"time"` // by the clock of the control plane's leader
	// What it is about: table, writes, env, stream, link, node, member, security, setting, schedule or job.
	Kind    string   `json:"kind"`
	Subject string   `json:"subject"`          // the name or id within that kind
	Action  string   `json:"action"`           // a word for programs, such as created, set, down or failed
	Code    string   `json:"code,omitempty"`   // for programs: why a table refuses writes, or a node is impaired
	Tables  []string `json:"tables,omitempty"` // by their names at the time
	What    string   `json:"what"`             // for people; the wording may change
	By      string   `json:"by,omitempty"`     // the caller and its address; absent if the cluster acted by itself
}

// The kinds and actions of events that programs here look for.
const (
	EventEnv      = "env"
	EventNode     = "node"
	EventImpaired = "impaired"
)

// Events of the kind EventWrites mark the start and the end of a period in which tables refuse writes.
const (
	EventWrites  = "writes"
	EventRefused = "refused"
	EventEnded   = "ended"
)

// Why a table refuses writes: the codes of those events, and of outages.
const (
	// Finding: A node's disk is full. The finding is critical for a table that refuses writes because of that. Remedy:
	// Free space on the disk, or enlarge it. Writes resume by themselves. Severity: degraded or critical.
	CodeDiskFull = "disk-full"
	// Finding: Partitions of a table have no leader, so their rows are unavailable. About a standby, the finding is a
	// notice, and that standby cannot take over. Remedy: Start the dead nodes with their disks. If those disks are
	// gone, see docs/runbooks/quorum-lost.md. Severity: notice or critical.
	CodeNoLeader = "no-leader"
	// Finding: A table setting denies reads or writes, or throttles them to 0. Remedy: If you no longer want that, run
	// `pegasus table env unset TABLE NAME`. Severity: warning.
	CodeDenied     = "denied"
	CodeNodeDenies = "node-denies"
	// Finding: A table is not open yet, because a restore or an import is filling it. Remedy: Wait for the job.
	// Severity: warning.
	CodeFilling      = "filling"
	CodeLeaseLapsed  = "lease-lapsed"
	CodeStartupFence = "startup-fence"
	CodeSwitchover   = "switchover"
	CodeFencedOff    = "fenced-off"
	CodeStandby      = "standby"
)

// LeaderlessAfter keeps leader transfers and quick elections, which clients wait for, out of those events.
const LeaderlessAfter = 2 * time.Second

// EventList has the newest events that match a query, oldest first.
type EventList struct {
	Events []Event `json:"events"`
	More   bool    `json:"more,omitempty"` // older ones match too
	// False below cluster version 3, where events end with the leadership of the control plane.
	Stored bool `json:"stored"`
}

// RevokedTokens lists the ids of the tokens whose revocation some events record. Below cluster version 4,
// nothing else does.
func RevokedTokens(events []Event) (ids []string) {
	for _, e := range events {
		if id := errcode.OlderRevokedToken(e.What); id != "" && e.Kind == "security" {
			ids = append(ids, id)
		}
	}
	return ids
}

// MaxEvents is how many events the control plane keeps.
const MaxEvents = 10_000

// EventQuery selects events. Its zero value selects all.
type EventQuery struct {
	Since string // a time, or an age, which counts by the cluster's clock
	After int64  // an Event.ID
	Table string
	Limit int
}

// Events implements Diagnostics.
func (h *HTTP) Events(ctx context.Context, q EventQuery) (EventList, error) {
	return EventsRoute.With("since", q.Since).With("table", q.Table).With("after", q.After).With("limit", q.Limit).Call(ctx, h, nil)
}

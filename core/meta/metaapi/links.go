package metaapi

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// Stream is a named log stream that a table's partitions publish. Links that use the same stream
// share one copy.
type Stream struct {
	// Name is unique within the table: the kind of sink, then its address, as in "kafka/KAFKA/TOPIC".
	Name string `json:"name"`
	// Generation grows when the stream is recreated, which readers see as a gap. It never decreases,
	// even if the stream was removed in between.
	Generation uint32 `json:"generation"`
	// Carries is the row filter, in the feature's format. Changing it starts a new generation.
	Carries string `json:"carries,omitempty"`
	Paused  string `json:"paused,omitempty"` // who paused it and why, "" = not paused
	// RetainBytes (of the table's log per node) and RetainSeconds limit the log that is retained for
	// a lagging sink. 0 = unlimited.
	RetainBytes   uint64 `json:"retain_bytes,omitempty"`
	RetainSeconds int64  `json:"retain_seconds,omitempty"`
	// CutEveryMS is the interval of the consistent cuts (stream.KindCut) that the stream needs, 0 =
	// none. A table is cut at the shortest interval of its streams.
	CutEveryMS int64 `json:"cut_every_ms,omitempty"`
	// OnlyCuts is set if all its readers advance from cut to cut, so that closed timestamps in between are of no use.
	OnlyCuts bool `json:"only_cuts,omitempty"`
	// Standing marks a standalone stream, such as a log archive. It belongs to no link, and stays
	// until it is removed by name.
	Standing bool `json:"standing,omitempty"`
	// Draining: the table is dropped, and nodes still publish the rest of its log to this stream.
	Draining bool `json:"draining,omitempty"`
	// Config belongs to the feature; the core passes it on unread.
	Config json.RawMessage `json:"config,omitempty"`
	// Destination identifies, in the feature's format, the sink that a standing stream first wrote
	// to; "" = an earlier release started the stream. See also Undecided. Unlike Config, it changes
	// without a new generation.
	Destination string `json:"destination,omitempty"`
	// Based is what Base returned when a standing stream's sink last got a full copy of the table.
	Based string `json:"based,omitempty"`
	// Feed is set if the stream is a change feed. It is then not Standing, and belongs to no link.
	Feed *Feed `json:"feed,omitempty"`
}

// Base changes whenever the stream's sink needs a new full copy of its table, which has a name.
func (s *Stream) Base(table string) string { return fmt.Sprint(s.Generation, "/", table) }

// NewDestination is the prefix of a Destination that accepts whichever sink the stream finds next.
// The suffix distinguishes one such request from another.
const NewDestination = "new/"

// Undecided reports whether Destination begins with NewDestination.
func (s *Stream) Undecided() bool { return strings.HasPrefix(s.Destination, NewDestination) }

// Identified reports whether Destination is an identity.
func (s *Stream) Identified() bool { return s.Destination != "" && !s.Undecided() }

// Feed is the part of a Stream that is specific to change feeds.
type Feed struct {
	Name string `json:"name"` // unique among the cluster's feeds and links
	// Snapshot says whether the current generation begins with the existing rows.
	Snapshot   bool            `json:"snapshot,omitempty"`
	Spec       json.RawMessage `json:"spec,omitempty"` // the feed as it was applied
	PausedUnix int64           `json:"paused_unix,omitempty"`
	// Recovered lists the partitions that were recovered by force in this generation. They stop.
	Recovered []int32 `json:"recovered,omitempty"`
	// Resync says how the current generation follows the one before, from cluster version 3 on.
	// "" = it begins at the end of the log.
	Resync FeedResync `json:"resync,omitempty"`
	// Accepted is the last generation whose loss was accepted. A partition that is still in it, or
	// in an earlier one, has missed a ResyncSkip.
	Accepted uint32 `json:"accepted,omitempty"`
	// Named is set if the current generation began at cluster version 3 or later. All of its records
	// then have the origin header.
	Named bool `json:"named,omitempty"`
	// Former is the last generation that was not Named, if the current one is. 0 = there was none.
	Former uint32 `json:"former,omitempty"`
	// SolePublisher is an operator's statement that no other feed has published to the topic. The
	// resync of this generation may then delete the rows of Former, which have no origin header.
	SolePublisher bool `json:"sole_publisher,omitempty"`
}

// UnnamedGeneration returns the generation of a feed whose records may lack the origin header, or 0.
func (s *Stream) UnnamedGeneration() uint32 {
	if s.Feed.Named {
		return s.Feed.Former
	}
	return s.Generation
}

// FeedResync is how a feed's generation follows the one before.
type FeedResync string

// With either value, partitions that still have their log continue it.
const (
	ResyncContinue FeedResync = "continue" // a stopped partition stays stopped
	ResyncSkip     FeedResync = "skip"     // a stopped partition starts over: an operator has accepted the loss
)

// Inbound is the receiving side of a link: the rows that a table gets from a remote table.
type Inbound struct {
	Link    string          `json:"link"`             // unique within the table
	Cluster uint8           `json:"cluster"`          // the source's id, 1..127
	Paused  string          `json:"paused,omitempty"` // who paused it and why, "" = not paused
	Config  json.RawMessage `json:"config,omitempty"` // belongs to the feature, like Stream.Config
	// Yield grows with each failback of this cluster. Each new value rolls back, once, the local
	// writes that the source never received.
	Yield int64 `json:"yield,omitempty"`
	// Withdrawn says that this cluster has failed over since Yield grew. Rows not yet rolled back stay.
	Withdrawn bool `json:"withdrawn,omitempty"`
	// Seed numbers the latest initial sync or resync that the link requires; a position from an
	// earlier one is not resumed. It grows when the link is added, even under a name used before, and
	// when a resync is requested. 0 = any.
	Seed int64 `json:"seed,omitempty"`
	// FirstSeed is the Seed with which the link was added. Syncs with lower numbers belong to earlier links.
	// It is 0 if release 0.4.0 or an earlier one has stored the link.
	FirstSeed int64 `json:"first_seed,omitempty"`
	// Resolution is what the resync of Seed does with rows that the source has lost, "" = undecided.
	Resolution Resolution `json:"resolution,omitempty"`
	// Follows is the number of a third cluster's failover from the source. While it is set, partitions
	// refuse the source's rows.
	Follows int64 `json:"follows,omitempty"`
}

// Resolution is an operator's decision about rows that a target holds and its source has lost.
type Resolution string

// The resolutions.
const (
	ResolveKeep    Resolution = "keep"    // the rows stay, and return to the source if the link is two-way
	ResolveDiscard Resolution = "discard" // the target becomes a copy of the source
)

// Turn is the switchover state of a linked table: which cluster accepts its writes.
type Turn string

// The switchover states. In the state "", the configuration of the table's links decides.
const (
	TurnLeaving Turn = "leaving" // draining: clients must retry writes while the other cluster catches up
	TurnLeft    Turn = "left"    // drained: as draining, but the other cluster may accept writes at any time, so this one never resumes by itself
	TurnGone    Turn = "gone"    // redirecting: clients are sent to the other cluster
	TurnServing Turn = "serving" // active: this cluster has taken over
)

// AnyTurn lists all switchover states. Callers must not modify it.
var AnyTurn = []Turn{"", TurnLeaving, TurnLeft, TurnGone, TurnServing}

// Leaves reports whether the table is draining or drained, and so refuses writes for a switchover.
func (t Turn) Leaves() bool { return t == TurnLeaving || t == TurnLeft }

// LinkSide says which end of a link a report is about.
type LinkSide string

// The sides.
const (
	SideOut LinkSide = "out" // a partition publishes a stream
	SideIn  LinkSide = "in"  // the target applies a partition of the source
)

// The report states that the control plane distinguishes. Any other state belongs to the feature,
// and indicates a problem.
const (
	LinkRunning = "running"
	LinkPaused  = "paused"
	// LinkCatchingUp means that the partition is publishing entries that its log no longer retains.
	LinkCatchingUp = "catching-up"
	// LinkDiverged makes the target wait for a Resolution.
	// Link state: The source has lost writes that the target has. The link has stopped, and the target keeps its rows.
	LinkDiverged = "diverged"
	// LinkUnseeded means that the target applies nothing until an initial sync or resync has
	// finished.
	LinkUnseeded = "unseeded"
	// These are states of package stream.
	LinkWaiting     = "waiting"
	FeedBackfilling = "backfilling"
	FeedStopped     = "stopped"
)

// LinkReport is a node's report on one partition that it publishes or receives.
type LinkReport struct {
	Side LinkSide `json:"side"`
	Name string   `json:"name"` // Stream.Name, or Inbound.Link
	// Partition is the publishing partition. For SideIn it has the id of the receiving table, and the
	// index of the source partition.
	Partition keys.PartitionID `json:"partition"`
	// Partitions is the source's partition count, 0 = not known yet. For SideIn it is the count at
	// Index, which may be from before a split.
	Partitions int32 `json:"partitions,omitempty"`
	// State is one of the constants above, or a state of the feature such as "gap". Why says what a
	// partition that is not running waits for.
	State string `json:"state"`
	Why   string `json:"why,omitempty"`
	// Code is that of the error in Why: a publisher's, or for SideIn that of a failing sync.
	Code errcode.Code `json:"code,omitempty"`
	// Index is the raft index at the source up to which everything is published, or applied.
	Index uint64 `json:"index,omitempty"`
	// ReadIndex is how far the log or topic has been read, 0 = unknown. Entries between Index and
	// ReadIndex are in flight.
	ReadIndex uint64 `json:"read_index,omitempty"`
	// ScannedIndex is how far a consistent link with a full queue has searched for cuts. SideIn only.
	ScannedIndex uint64 `json:"scanned_index,omitempty"`
	// QueuedBytes were read from the topic and are not stored yet. SideIn only.
	QueuedBytes int `json:"queued_bytes,omitempty"`
	// Unread: the target has not seen the end of the topic, so Kafka may hold more. SideIn only.
	Unread bool `json:"unread,omitempty"`
	// Throttled: a quota of the brokers delays the partition. That is no failure, and does not change State.
	Throttled bool `json:"throttled,omitempty"`
	// Discarded: log was discarded, and nothing has been published since. SideOut only.
	Discarded bool `json:"discarded,omitempty"`
	// ReachedMicros is the frontier: the source time (microseconds since 1970) up to which all writes
	// have arrived. It advances even while the source is idle.
	ReachedMicros uint64 `json:"reached_micros,omitempty"`
	// LagMS is the age in milliseconds of the oldest write that has not arrived. If it compares the
	// clocks of two clusters, it includes their skew.
	LagMS int64 `json:"lag_ms,omitempty"`
	// BehindEntries is the lag in unpublished log entries, and HeldBytes the log retained for them.
	// SideOut only.
	BehindEntries uint64 `json:"behind_entries,omitempty"`
	HeldBytes     uint64 `json:"held_bytes,omitempty"`
	// For a consistent link, Point is the ID of the latest LinkGoal that the applier has reached in
	// all target partitions. Ahead means that one of them is past it, as after a resync. Cuts are
	// some of the upcoming cuts, in order: the first and the last ones.
	Point string    `json:"point,omitempty"`
	Ahead bool      `json:"ahead,omitempty"`
	Cuts  []LinkCut `json:"cuts,omitempty"`
	// Bytes, Records, Mutations and Conflicts count from SinceUnixMS, when the runner started.
	// Conflicts are mutations that lost under last-write-wins.
	Bytes       uint64 `json:"bytes,omitempty"`
	Records     uint64 `json:"records,omitempty"`
	Mutations   uint64 `json:"mutations,omitempty"`
	Conflicts   uint64 `json:"conflicts,omitempty"`
	SinceUnixMS int64  `json:"since_unix_ms,omitempty"`
	// A running sync into an empty partition has copied SyncedBytes of about SyncTotalBytes, for SyncPartitions
	// source partitions. SideIn only.
	SyncedBytes        uint64 `json:"synced_bytes,omitempty"`
	SyncTotalBytes     uint64 `json:"sync_total_bytes,omitempty"`
	SyncBytesPerSecond uint64 `json:"sync_bytes_per_second,omitempty"`
	SyncPartitions     int    `json:"sync_partitions,omitempty"`
	// Generation is Stream.Generation, or Inbound.Seed. Settled (see stream.Status) is for change feeds.
	Generation uint32 `json:"generation,omitempty"`
	Settled    int32  `json:"settled,omitempty"`
	// LastError is the latest error, even if it has cleared since; "" = none yet.
	LastError       string `json:"last_error,omitempty"`
	LastErrorUnixMS int64  `json:"last_error_unix_ms,omitempty"`
}

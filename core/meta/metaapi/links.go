package metaapi

import (
	"encoding/json"
	"strings"

	"github.com/pegasuskv/pegasus/core/keys"
)

// Stream is what the partitions of a table publish under one name. Links that share it have it published once.
type Stream struct {
	// Name is unique within the table: the kind of sink, then what the sink calls it: "kafka/KAFKA/TOPIC".
	Name string `json:"name"`
	// Generation grows when the stream is made anew: its readers then see a gap. It never goes back, also when the stream was removed in
	// between.
	Generation uint32 `json:"generation"`
	// Carries says which rows are in it, in words of the feature's. Where that changes readers have to begin anew: it gets another generation.
	Carries string `json:"carries,omitempty"`
	Paused  string `json:"paused,omitempty"` // by whom and why, "" = it is not
	// RetainBytes (of the table's log on one node) and RetainSeconds bound what is kept for a sink that does not take it. 0 = unbounded.
	RetainBytes   uint64 `json:"retain_bytes,omitempty"`
	RetainSeconds int64  `json:"retain_seconds,omitempty"`
	// CutEveryMS has the table cut so often, and the stream carry the cuts (stream.KindCut). 0 = it does not need them. The shortest time of all
	// streams of a table counts.
	CutEveryMS int64 `json:"cut_every_ms,omitempty"`
	// Standing: it was asked for by itself and not by a link, and stays until it is removed by name.
	Standing bool `json:"standing,omitempty"`
	// Draining: the table is dropped, and nodes still publish the rest of its log to this stream.
	Draining bool `json:"draining,omitempty"`
	// Config is the feature's own, which the core passes on unread.
	Config json.RawMessage `json:"config,omitempty"`
	// Destination identifies what a standing stream was first found to write to, in the feature's words;
	// "" = an earlier release has started the stream. See also Undecided. Unlike Config, it changes
	// without a new generation.
	Destination string `json:"destination,omitempty"`
	// Feed is set if the stream is a change feed. It is then not Standing, and belongs to no link.
	Feed *Feed `json:"feed,omitempty"`
}

// NewDestination begins the Destination of a stream that may write to whatever it finds next. The rest
// tells one such decision from another.
const NewDestination = "new/"

// Undecided reports whether Destination begins with NewDestination.
func (s *Stream) Undecided() bool { return strings.HasPrefix(s.Destination, NewDestination) }

// Identified reports whether Destination is an identity.
func (s *Stream) Identified() bool { return s.Destination != "" && !s.Undecided() }

// Feed is what a Stream has if it is a change feed.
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
}

// FeedResync is how a feed's generation follows the one before.
type FeedResync string

// Both continue the log of the partitions that still have it.
const (
	ResyncContinue FeedResync = "continue" // a partition that has stopped stays so
	ResyncSkip     FeedResync = "skip"     // an operator has accepted the loss, and it starts over
)

// Inbound is what a table receives from one table of another cluster.
type Inbound struct {
	Link    string          `json:"link"`             // unique within the table
	Cluster uint8           `json:"cluster"`          // the source's id, 1..127
	Paused  string          `json:"paused,omitempty"` // by whom and why, "" = it is not
	Config  json.RawMessage `json:"config,omitempty"` // the feature's own, as of a Stream
	// Yield grows when this cluster was given up while it was away: what its clients wrote that the source never got gives way, once.
	Yield int64 `json:"yield,omitempty"`
	// Withdrawn says that this cluster has failed over since Yield grew. Rows not yet rolled back stay.
	Withdrawn bool `json:"withdrawn,omitempty"`
	// Seed is the number of the newest seed that the link needs: what the table got of the source by an earlier one is not gone on from. It grows
	// when the link is added, also if there was one of its name before, and when somebody asks for a seed. 0 = any will do.
	Seed int64 `json:"seed,omitempty"`
	// Resolution is what the seed of that number does with rows that the source has lost, "" = undecided.
	Resolution Resolution `json:"resolution,omitempty"`
}

// Resolution is an operator's decision about rows that a target holds and its source has lost.
type Resolution string

// The resolutions.
const (
	ResolveKeep    Resolution = "keep"    // the rows stay, and return to the source if the link has a way back
	ResolveDiscard Resolution = "discard" // the target becomes a copy of the source
)

// Turn is whose turn it is to serve the clients of a table that is linked with another cluster's.
type Turn string

// The turns. Without one the table's links say who may write.
const (
	TurnLeaving Turn = "leaving" // clients' writes are refused until the other cluster has everything: they are to try again
	TurnLeft    Turn = "left"    // the same to clients: the other cluster has everything, may take writes at any moment, and this one does not by itself
	TurnGone    Turn = "gone"    // the other cluster serves the clients: they are sent there
	TurnServing Turn = "serving" // this cluster took over
)

// AnyTurn is all of them. It must not be changed.
var AnyTurn = []Turn{"", TurnLeaving, TurnLeft, TurnGone, TurnServing}

// Leaves says whether clients' writes are refused because the other cluster takes the table over.
func (t Turn) Leaves() bool { return t == TurnLeaving || t == TurnLeft }

// LinkSide says which end of a link a report is about.
type LinkSide string

// The sides.
const (
	SideOut LinkSide = "out" // a partition publishes a stream
	SideIn  LinkSide = "in"  // a partition of the source is received
)

// The states of a report that the control plane tells apart. All other words are the feature's, and mean that something is not as it
// should be.
const (
	LinkRunning = "running"
	LinkPaused  = "paused"
	// LinkCatchingUp is said of a partition that publishes what its log is not kept for any more.
	LinkCatchingUp = "catching-up"
	// LinkDiverged is said of a target whose source has lost history. It waits for a Resolution.
	LinkDiverged = "diverged"
	// LinkUnseeded is said of a target that applies nothing until an initial sync or resync has finished.
	LinkUnseeded = "unseeded"
	// These are states of package stream.
	LinkWaiting     = "waiting"
	FeedBackfilling = "backfilling"
	FeedStopped     = "stopped"
)

// LinkReport is what a node says about one partition of a stream, or of what a link brings.
type LinkReport struct {
	Side LinkSide `json:"side"`
	Name string   `json:"name"` // Stream.Name, or Inbound.Link
	// Partition is the one that publishes. On the side of SideIn: the table that receives, and the number of the source's partition.
	Partition keys.PartitionID `json:"partition"`
	// Partitions is how many the publishing table has, 0 = not known yet. On the side of SideIn it is the count at Index, which lags behind a split.
	Partitions int32 `json:"partitions,omitempty"`
	// State is LinkRunning, LinkPaused or a word of the feature's: gap and so on. Why says what a state other than running waits for.
	State string `json:"state"`
	Why   string `json:"why,omitempty"`
	// Index is the raft index at the source up to which everything is published, or applied.
	Index uint64 `json:"index,omitempty"`
	// ReadIndex is up to where the log, or the topic, has been read: what lies between the two is on its way. 0 = not known.
	ReadIndex uint64 `json:"read_index,omitempty"`
	// ScannedIndex is up to where a consistent link with a full queue has looked for cuts. SideIn only.
	ScannedIndex uint64 `json:"scanned_index,omitempty"`
	// QueuedBytes were read from the topic and are not stored yet. SideIn only.
	QueuedBytes int `json:"queued_bytes,omitempty"`
	// Unread: the target has not seen the end of the topic, so Kafka may hold more. SideIn only.
	Unread bool `json:"unread,omitempty"`
	// Throttled: a quota of the brokers delays the partition. That is no failure, and does not change State.
	Throttled bool `json:"throttled,omitempty"`
	// ReachedMicros is the clock (microseconds since 1970) of the source up to which everything has got here: also an idle source moves it.
	ReachedMicros uint64 `json:"reached_micros,omitempty"`
	// LagMS is the age of what has not got here yet, in milliseconds. Where clocks of two clusters are compared it is off by their difference.
	LagMS int64 `json:"lag_ms,omitempty"`
	// BehindEntries is how many entries of the log are not published yet; HeldBytes of log are kept for it. SideOut only.
	BehindEntries uint64 `json:"behind_entries,omitempty"`
	HeldBytes     uint64 `json:"held_bytes,omitempty"`
	// Of a target that goes from one consistent point to the next: Point is the ID of the newest that it was told (LinkGoal) and has reached in all its
	// partitions, and Ahead that one of them is behind it, as after a seed. Cuts are some that lie ahead, in order: the first and the last.
	Point string    `json:"point,omitempty"`
	Ahead bool      `json:"ahead,omitempty"`
	Cuts  []LinkCut `json:"cuts,omitempty"`
	// Bytes, Records, Mutations and Conflicts are counted since the runner began, at SinceUnixMS. Conflicts are mutations that lost by their
	// time tag.
	Bytes       uint64 `json:"bytes,omitempty"`
	Records     uint64 `json:"records,omitempty"`
	Mutations   uint64 `json:"mutations,omitempty"`
	Conflicts   uint64 `json:"conflicts,omitempty"`
	SinceUnixMS int64  `json:"since_unix_ms,omitempty"`
	// Generation and Settled (see stream.Status) are reported for change feeds.
	Generation uint32 `json:"generation,omitempty"`
	Settled    int32  `json:"settled,omitempty"`
	// LastError is the newest failure, also if it passed; "" = none yet.
	LastError       string `json:"last_error,omitempty"`
	LastErrorUnixMS int64  `json:"last_error_unix_ms,omitempty"`
}

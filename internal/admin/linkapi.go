package admin

import (
	"cmp"
	"encoding/json"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// The bodies of /api/v1 for links and streams. Remote, LinkPart, LinkStream and LinkInbound are also
// part of the control plane's stored rows.

// Turn is the switchover state of a link at one cluster; "" = as the link was applied.
type Turn = metaapi.Turn

// The switchover states.
const (
	TurnLeaving = metaapi.TurnLeaving
	TurnLeft    = metaapi.TurnLeft
	TurnGone    = metaapi.TurnGone
	TurnServing = metaapi.TurnServing
)

// States of a LinkSide that do not come from a feature.
const (
	LinkRunning = metaapi.LinkRunning
	LinkPaused  = metaapi.LinkPaused
	// Link state: No node reports on a partition.
	LinkUnreported = "unreported"
	// Link state: This cluster has lost rows, and the opposite direction of the link is `diverged`.
	LinkPeerDiverged = "peer-diverged"
	// StreamNoTable is the state of a stream that waits for the next table with its table's name.
	StreamNoTable = "no table"
)

// SeedFails precedes the error of a partition's initial sync in LinkReport.Why.
const SeedFails = "; the seed fails: "

// LinkSet is a set of remote clusters, links and feeds to create or update. Others stay unchanged.
type LinkSet struct {
	DryRun  bool       `json:"dry_run,omitempty"` // only report what would change
	Remotes []Remote   `json:"remotes"`
	Links   []LinkPart `json:"links"`
	Feeds   []FeedPart `json:"feeds,omitempty"`
	// By link: the source history for which on_existing may remove rows.
	DecidedFor map[string]SourceHistory `json:"decided_for,omitempty"`
	Remove     []string                 `json:"remove,omitempty"` // names of links to remove here
	// By link: whether a new link continues the failover with which its predecessor was removed. By default
	// it does, if the lost cluster would otherwise get the writes back.
	Resume map[string]bool `json:"resume,omitempty"`
	// Remove or weaken a strict fence although that could leave two writers.
	RiskTwoWriters bool `json:"risk_two_writers,omitempty"`
	// The pair to add or change. Only a request with pair or unpair may change the links of a pair.
	Pair *PairPart `json:"pair,omitempty"`
	// With pair: the ids of unlinked tables that may become the copies of the remote tables with their names.
	Adopt []int32 `json:"adopt,omitempty"`
	// End the pair. Its links stay, unless remove names them.
	Unpair bool `json:"unpair,omitempty"`
}

// Remote is another cluster. It outlives its links, because rows that it wrote carry its id.
type Remote struct {
	Name   string          `json:"name"`
	ID     uint8           `json:"id"`               // 1 to 127
	Meta   []string        `json:"meta"`             // addresses of its control plane
	Config json.RawMessage `json:"config,omitempty"` // stored for the duplication feature
	// The CAs of its nodes, in PEM. While a link or the pair names the cluster, their certificates have the role link-peer for it.
	NodeCA string `json:"node_ca,omitempty"`
	// Followed is set by the control plane, whose Meta follows the members of the other cluster.
	Followed *Followed `json:"followed,omitempty"`
	// Identity is set by the control plane.
	Identity RemoteIdentity `json:"identity,omitzero"`
}

// LinkPart is one cluster's part of a link.
type LinkPart struct {
	Name    string          `json:"name"`
	Table   string          `json:"table"`
	Remote  string          `json:"remote"`            // name of the remote cluster
	Spec    json.RawMessage `json:"spec,omitempty"`    // the whole link as it was applied
	Stream  *LinkStream     `json:"stream,omitempty"`  // what the table publishes
	Inbound *LinkInbound    `json:"inbound,omitempty"` // what the table receives
	// Why clients may not write, as the link was applied. All links of a table decide its role together.
	ReadOnly    string       `json:"read_only,omitempty"`
	RemoteTable string       `json:"remote_table,omitempty"` // name at the remote cluster, if it differs
	RoleMS      int64        `json:"role_ms,omitempty"`      // length of the write lease; 0 = no strict fence
	Group       string       `json:"group,omitempty"`        // links of one group fail over together
	Witness     *LinkWitness `json:"witness,omitempty"`
}

// IsActiveActive reports whether a link was applied with direction: both.
func IsActiveActive(k *LinkPart) bool {
	var spec struct{ Direction string }
	return json.Unmarshal(k.Spec, &spec) == nil && spec.Direction == "both" // a link that was made through the API may have no Spec
}

// LinkStream is a stream that a table publishes. Links that name the same stream share it.
type LinkStream struct {
	Name          string          `json:"name"`
	Carries       string          `json:"carries,omitempty"`        // the filter; changing it causes a resync
	RetainBytes   uint64          `json:"retain_bytes,omitempty"`   // log retained per node; 0 = unbounded
	RetainSeconds int64           `json:"retain_seconds,omitempty"` // 0 = unbounded
	CutEveryMS    int64           `json:"cut_every_ms,omitempty"`   // interval of consistent cuts; 0 = none
	Config        json.RawMessage `json:"config,omitempty"`         // stored for the sink
	// NewDestination, in a request for an existing log archive, accepts the folder that is at its URL
	// now, or creates one. It is not stored.
	NewDestination bool `json:"new_destination,omitempty"`
}

// LinkInbound is what a table receives.
type LinkInbound struct {
	Source string          `json:"source"`           // the table at the remote cluster
	Config json.RawMessage `json:"config,omitempty"` // stored for the duplication feature
	Points bool            `json:"points,omitempty"` // apply from one consistent cut to the next
}

// LinkChange is one difference between the stored and the requested links.
type LinkChange struct {
	Kind   string `json:"kind"` // remote, link, feed, table or pair
	Name   string `json:"name"`
	Action string `json:"action"` // add, change or remove
	What   string `json:"what,omitempty"`
}

// Link is the status of this cluster's part of a link.
type Link struct {
	LinkPart
	TableID  int32     `json:"table_id"`
	RemoteID uint8     `json:"remote_id"`
	Paused   string    `json:"paused,omitempty"` // who paused it, and why
	PausedAt time.Time `json:"paused_at,omitzero"`
	Turn     Turn      `json:"turn,omitempty"`     // switchover state: leaving, left, gone or serving
	TurnWhy  string    `json:"turn_why,omitempty"` // who changed that, and why
	TurnedAt time.Time `json:"turned_at,omitzero"`
	GivenUp  string    `json:"given_up,omitempty"`  // who fenced off the remote cluster, and why
	GivenUps int64     `json:"given_ups,omitempty"` // number of the newest such failover; it grows
	Yield    int64     `json:"yield,omitempty"`     // newest failover that this cluster rolled back for
	Role     *Role     `json:"role,omitempty"`
	Seed     int64     `json:"seed,omitempty"` // number of the newest sync that was requested
	Point    *Point    `json:"point,omitempty"`
	Created  time.Time `json:"created"`
	Changed  time.Time `json:"changed"`
	Out      *LinkSide `json:"out,omitempty"` // what is published here
	In       *LinkSide `json:"in,omitempty"`  // what is received here
	// The role of the table here, from all its links; absent in earlier releases.
	TableRole *TableRole `json:"table_role,omitempty"`
	// Absent if there are none, and in earlier releases.
	Failovers *Failovers `json:"failovers,omitempty"`
	// The remote cluster took over, and its writes are not applied here until a failback.
	AwaitsFailback bool `json:"awaits_failback,omitempty"`
	// Why the remote cluster does not accept the credentials that the links file gives this one.
	CredentialsRefused string `json:"credentials_refused,omitempty"`
	// How far the link's newest timestamp is ahead of this cluster's clock, if by more than 2 s.
	ClockAheadMS int64 `json:"clock_ahead_ms,omitempty"`
	// This cluster refuses rows and consistent cuts with that timestamp.
	ClockRefused bool `json:"clock_refused,omitempty"`
	// Up to when it accepts timestamps that are ahead; absent once its clock has passed that.
	ClockAccepted time.Time `json:"clock_accepted,omitzero"`
	// The source history for which a sync may remove rows; only if a single link is requested.
	DecidedFor *SourceHistory `json:"decided_for,omitempty"`
	// The state of automatic failover, if the link has a witness.
	Automatic *Automatic `json:"automatic,omitempty"`
	// The name of the pair that maintains the link.
	Pair string `json:"pair,omitempty"`
	// A failover of that pair leaves the link out, because its table is new and unprotected, or is being dropped.
	Joining bool `json:"joining,omitempty"`
	// The pair is dropping the link's table, and the remote cluster no longer has it.
	Dropping bool `json:"dropping,omitempty"`
	// Set only by pegasus link status, which lists change feeds among the links.
	Feed bool `json:"feed,omitempty"`
	// Set only by pegasus link status.
	Findings []Finding `json:"findings,omitempty"`
	// FeedStatus is the feed that this stands for, if Feed is set in this process.
	FeedStatus *Feed `json:"-"`
}

// Failovers are the numbers of a link's past failovers, which old disks may still name.
type Failovers struct {
	Repeats  []int64 `json:"repeats,omitempty"`  // that given_ups had before its failover was repeated
	Reverted []int64 `json:"reverted,omitempty"` // of the remote cluster, that were failed back
}

// Overrules reports whether a cluster's failover counts rather than its peer's, if each has failed over
// from the other: the higher number does, and then the lower cluster id.
func Overrules(number int64, cluster uint8, peerNumber int64, peer uint8) bool {
	return number > peerNumber || number == peerNumber && cluster < peer
}

// Role is the write lease of a link with a strict fence.
type Role struct {
	Serving bool      `json:"serving"`        // this cluster accepts writes while the lease lasts
	Until   time.Time `json:"until,omitzero"` // end of the lease; absent until it is first granted
	Holds   bool      `json:"holds"`          // the lease is valid
	// Time left on the remote cluster's lease. A failover waits for it.
	GrantedMS int64 `json:"granted_ms"`
}

// Point is the progress of a target that applies consistent cuts. Times are the source's.
type Point struct {
	At     time.Time `json:"at,omitzero"`      // the last cut reached; absent if not consistent
	To     time.Time `json:"to,omitzero"`      // the cut being applied; absent if none is
	More   bool      `json:"more,omitempty"`   // a later cut is available
	Waits  string    `json:"waits,omitempty"`  // which partition is waited for, and why
	Ending bool      `json:"ending,omitempty"` // the source is fenced off, and this step is the last
	Cut    string    `json:"cut,omitempty"`    // id of the cut being applied, or else of the last one

	Grouped  bool   `json:"grouped,omitempty"`   // the tables of the link's group advance together
	WaitsFor string `json:"waits_for,omitempty"` // the slowest other link of the group
	Apart    string `json:"apart,omitempty"`     // why the table is not at the group's cut
}

// LinkSide sums up one direction of a link. Counters restart when a leader changes.
type LinkSide struct {
	Name          string         `json:"name"` // of the stream or link
	Generation    uint32         `json:"generation,omitempty"`
	Paused        string         `json:"paused,omitempty"`
	State         string         `json:"state"`               // of the worst partition
	States        map[string]int `json:"states"`              // number of partitions in each state
	Throttled     int            `json:"throttled,omitempty"` // number of partitions that a Kafka quota delays
	Partitions    int            `json:"partitions"`          // of the source; 0 = not known yet
	LagMS         int64          `json:"lag_ms"`              // the largest of all partitions
	Reached       time.Time      `json:"reached,omitzero"`    // source time up to which everything has arrived
	Bytes         uint64         `json:"bytes"`
	Records       uint64         `json:"records"`
	Mutations     uint64         `json:"mutations"`
	Conflicts     uint64         `json:"conflicts"`                // mutations that lost to a newer write
	BehindEntries uint64         `json:"behind_entries,omitempty"` // log entries not published yet
	HeldBytes     uint64         `json:"held_bytes,omitempty"`     // log retained, on all nodes
	Retention     *Retention     `json:"retention,omitempty"`
	Sync          SyncProgress   `json:"sync,omitzero"`        // of an initial sync
	Worst         *LinkReport    `json:"worst,omitempty"`      // the partition that holds the link back
	LastError     *LinkReport    `json:"last_error,omitempty"` // the partition with the newest error
	Reports       []LinkReport   `json:"reports,omitempty"`    // all partitions, if a single link is requested
}

// All reports whether every partition is in one state.
func (s *LinkSide) All(state string) bool {
	return s != nil && len(s.States) == 1 && s.States[state] > 0
}

// Retention is how much more may accumulate before unpublished log is discarded; absent = unbounded.
type Retention struct {
	BytesLeft   *int64 `json:"bytes_left,omitempty"` // on the node with the least
	SecondsLeft *int64 `json:"seconds_left,omitempty"`
	Unknown     bool   `json:"unknown,omitempty"` // a partition is unreported, so less may be left
}

// LinkReport is the status of one partition of a stream or link.
type LinkReport struct {
	Side            string            `json:"side"` // out or in
	Name            string            `json:"name"`
	Partition       int32             `json:"partition"` // index at the source
	Partitions      int32             `json:"partitions,omitempty"`
	State           string            `json:"state"`
	Why             string            `json:"why,omitempty"`           // what a state other than running waits for
	Code            errcode.Code      `json:"code,omitempty"`          // of the error in why: a publisher's, or a failing sync's
	Index           uint64            `json:"index,omitempty"`         // log index published or applied
	ReadIndex       uint64            `json:"read_index,omitempty"`    // log index read
	ScannedIndex    uint64            `json:"scanned_index,omitempty"` // log index searched for consistent cuts
	QueuedBytes     int               `json:"queued_bytes,omitempty"`  // read from Kafka and not stored yet
	Unread          bool              `json:"unread,omitempty"`        // Kafka may have more records
	Throttled       bool              `json:"throttled,omitempty"`     // a Kafka quota delays it; that is no failure
	Discarded       bool              `json:"discarded,omitempty"`     // log was discarded, and nothing has been published since
	ReachedMicros   uint64            `json:"reached_micros,omitempty"`
	LagMS           int64             `json:"lag_ms,omitempty"`
	BehindEntries   uint64            `json:"behind_entries,omitempty"`
	HeldBytes       uint64            `json:"held_bytes,omitempty"`
	Bytes           uint64            `json:"bytes,omitempty"`
	Records         uint64            `json:"records,omitempty"`
	Mutations       uint64            `json:"mutations,omitempty"`
	Conflicts       uint64            `json:"conflicts,omitempty"`
	SinceUnixMS     int64             `json:"since_unix_ms,omitempty"`
	LastError       string            `json:"last_error,omitempty"`
	LastErrorUnixMS int64             `json:"last_error_unix_ms,omitempty"`
	Node            uint32            `json:"node,omitempty"`       // absent if no node reports the partition
	Point           string            `json:"point,omitempty"`      // id of the newest consistent cut reached
	Ahead           bool              `json:"ahead,omitempty"`      // it has rows from after that cut
	Cuts            []metaapi.LinkCut `json:"cuts,omitempty"`       // some later cuts
	Generation      uint32            `json:"generation,omitempty"` // of the stream; at the target, the number of the sync
	// The partition count at a change feed's durable progress; absent before it begins and after it stops.
	Settled int32 `json:"settled,omitempty"`
	// Of a running initial sync, which may bring several source partitions.
	Sync           SyncProgress `json:"sync,omitzero"`
	SyncPartitions int          `json:"sync_partitions,omitempty"`
}

// Cause returns the code of a publisher's error, or "".
func (r *LinkReport) Cause() errcode.Code { return cmp.Or(r.Code, errcode.OfOlder(r.Why)) }

// SyncFailure returns the code of LastError if the sync of a receiving partition is failing, or "".
func (r *LinkReport) SyncFailure() errcode.Code {
	if r.Side == string(metaapi.SideOut) {
		return ""
	}
	return cmp.Or(r.Code, errcode.OfOlderSync(r.Why))
}

// Stream is a stream that belongs to no link, such as a log archive.
type Stream struct {
	Table   string `json:"table"`
	TableID int32  `json:"table_id"`
	LinkStream
	Out     LinkSide `json:"out"`
	Dropped bool     `json:"dropped,omitempty"` // the rest of a dropped table's log is being published
	// A schedule that archives the table has backed it up since the archive started.
	BackedUp bool `json:"backed_up,omitempty"`
}

// Live reports whether the stream belongs to a table that exists and is not dropped.
func (s *Stream) Live() bool { return !s.Dropped && s.Out.State != StreamNoTable }

// Started reports whether every partition has written to the stream's sink, and keeps up.
func (s *Stream) Started() bool {
	return s.Live() && !s.Out.Reached.IsZero() && s.Out.States[LinkRunning] == s.Out.Partitions
}

// Because says who asks for a change, and why.
type Because struct {
	By  string `json:"by"`
	Why string `json:"why"`
}

// TurnQuery changes the switchover state of a link.
type TurnQuery struct {
	Turn Turn   `json:"turn"` // leaving, left, gone or serving
	If   []Turn `json:"if"`   // states that may be changed; "" = as applied
	// Identifies a switchover. Only that one may end the state leaving that it has set.
	Run  string `json:"run,omitempty"`
	By   string `json:"by"`
	Why  string `json:"why"`
	Owed int64  `json:"owed,omitempty"` // number of a failover that this cluster has missed
	// A step of a claim, by which a cluster that is about to take over gets the link's write token from a standby.
	Claim bool `json:"claim,omitempty"`
	// With serving: the link's epoch that the caller has seen. The request is refused in another one.
	Epoch int64 `json:"epoch,omitempty"`
	// With left: a timestamp at or after the cluster's last write. With leaving, it asks for a consistent cut after that write.
	WroteMicros int64 `json:"wrote_micros,omitempty"`
}

// GiveUp fences off the remote cluster of a link, or ends that.
type GiveUp struct {
	GivenUp bool `json:"given_up"`
	// The failover to end, as in given_ups of the link. The request is refused after a later one.
	Number int64 `json:"number,omitempty"`
	Because
}

// Yield rolls back the writes that the remote cluster never received.
type Yield struct {
	Number int64 `json:"number"` // given_ups of the link at the remote cluster
	Because
}

// Resolve decides about rows that a target has and its source has lost.
type Resolve struct {
	Resolution metaapi.Resolution `json:"resolution"` // keep or discard
	// The source history that the operator was shown. Absent = the one that the nodes find first.
	DecidedFor *SourceHistory `json:"decided_for,omitempty"`
	Because
}

// Renew reports that a source reuses the positions of a stream generation.
type Renew struct {
	Generation uint32 `json:"generation"`
}

// PeerWord is a cluster's answer to a remote cluster. Asking renews that cluster's write leases,
// and so delays a failover from it (meta.M9).
type PeerWord struct {
	GivenUp map[string]GivenUp `json:"links"`             // links by which it is fenced off
	Roles   map[string]int64   `json:"roles,omitempty"`   // lease by link, in milliseconds from the request
	Serving []string           `json:"serving,omitempty"` // links of Roles whose writes the answering cluster accepts
	// Terms has the links with a strict fence. It is absent if the caller is unknown, as after a rebuild.
	Terms map[string]LeaseTerms `json:"terms,omitzero"`
	// Tables has every link with the caller. It is absent in earlier releases.
	Tables map[string]LinkWord `json:"tables,omitempty"`
	// Cluster is the identity of the answering cluster. It is absent in earlier releases.
	Cluster string `json:"cluster,omitempty"`
}

// GivenUp records that a cluster was fenced off.
type GivenUp struct {
	Number int64  `json:"number"` // grows with each failover
	Why    string `json:"why"`
	// Set if the link was removed since: only the caller's link that was created at this time is fenced off.
	CreatedUnix int64 `json:"created_unix,omitempty"`
}

// RemoteList lists remote clusters by name.
type RemoteList struct {
	Remotes []Remote `json:"remotes"`
}

// LinkList lists links by name.
type LinkList struct {
	Links   []Link        `json:"links"`
	Removed []RemovedLink `json:"removed,omitempty"`
}

// ChangeList lists what was, or would be, changed.
type ChangeList struct {
	Changes []LinkChange `json:"changes"`
}

// StreamList lists streams.
type StreamList struct {
	Streams []Stream `json:"streams"`
}

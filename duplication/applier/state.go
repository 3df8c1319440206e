package applier

import (
	"errors"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// State says how an applier does. All but Running wait for something, see Status.Why.
type State string

// The states. An applier leaves each of them by itself once its reason is gone.
const (
	Running State = "running"
	// Link state: A partition of the target is reading its stored position, or searching the topic after a sync.
	Starting State = "starting"
	// Link state: An operator has paused the link.
	Paused State = "paused"

	// Link state: A partition of the target has no position in the source's stream, and waits for its initial sync.
	Unseeded State = metaapi.LinkUnseeded
	// Link state: Records are missing, because the source or Kafka has discarded them.
	Gap State = "gap"
	// Link state: The topic, the stream or the source's table was recreated.
	Recreated State = "recreated"
	// Link state: The source's log was rolled back, and has continued with other writes.
	Regression State = "regression"
	// Link state: The target cannot read a record, which is damaged, foreign or in a newer format.
	Unreadable State = "unreadable"
	// Link state: The source's table has another number of partitions than the link says.
	WrongShape State = "wrong-shape"
	// Link state: The link's topic does not exist in Kafka.
	NoTopic State = "no-topic"

	// Link state: The source has run a bulk load, which the target has yet to repeat.
	Loading State = "loading"
	// Link state: The target has yet to split a partition, or is waiting for the writes from before a split of the
	// source.
	Splitting State = "splitting"

	// Link state: No records arrive, because the source is down, is paused or has lost the link.
	Silent State = "silent"
	// Link state: The target cannot read from Kafka.
	SourceUnreachable State = "source-unreachable"
	// Link state: A partition of the target has no leader, or its node does not answer.
	TargetUnreachable State = "target-unreachable"
	// Link state: The target stores rows more slowly than they arrive.
	TargetBusy State = "target-busy"
	// Link state: The target's table has not learned of the link yet, and so keeps no tombstones.
	NotLinked State = "not-linked"
	// Link state: The source's clock is too far ahead of the target's.
	ClockSkew State = "clock-skew"
)

// Errors of a Target that are told apart.
var (
	ErrBusy      = errors.New("the target is busy")
	ErrClockSkew = errors.New("the source's clock is ahead of the target's")
	ErrNotLinked = errors.New("the target's table is not linked")
	ErrUnseeded  = errors.New("the target needs a resync")
	ErrSplitting = errcode.New(errcode.Splitting, "the target's table is being split")
	// ErrNoLoad is one of Options.Load.
	ErrNoLoad = errors.New("this cluster cannot ingest the load from that location")
)

// silentAfter is how long a source may say nothing. One that is idle says so every second, or with each cut.
const silentAfter = 10 * time.Second

// Status is what an applier says of itself.
type Status struct {
	Source stream.PartitionOf
	State  State
	Why    string    // "" while it runs
	Since  time.Time // of the state
	// Position is the place up to which every target partition has everything; Reached the source's clock there. 0 = not known yet.
	Position stream.Position
	Reached  hlc.Timestamp
	Read     stream.Position // up to where the topic was read
	// Scanned is up to where it was searched for cuts while the queue was full, zero = it was not.
	Scanned stream.Position
	// Partitions is the source's partition count at Position, 0 = not known yet.
	Partitions int32
	// Lag is how old the source's state is that every target partition has, by the clocks of both clusters. A source that is idle still says so
	// every second, so an idle link has a lag of about a second, and one whose source has fallen silent has one that grows. -1 = not known yet.
	Lag time.Duration
	// Since the applier began, at Began: records that were read and taken, mutations and their bytes (of keys and values) that this applier
	// has brought, and how many of the mutations had lost by their timetag.
	Began                                time.Time
	Records, Mutations, Bytes, Conflicts uint64
	Refused, Failed                      uint64 // answers of target partitions
	QueuedBytes                          int
	// With Options.Points: the last one that Reach has named if all target partitions are there, whether one of them is behind it, and the cuts that lie
	// ahead, in order.
	Point       string
	Ahead       bool
	Cuts        []Cut
	LastError   string // the newest one, also if it passed
	LastErrorAt time.Time
	// Unread: the applier has not seen the end of the topic, so Kafka may hold more than it knows of.
	Unread bool
	// Throttled: a quota of the brokers delays the fetches. That is no failure, and does not change State.
	Throttled bool

	blocked bool // it has stopped at a record, and not for an error of the topic
}

// recreatedSettle is how long a topic that was made anew may have, to turn out to lack nothing.
const recreatedSettle = 12 * time.Second

// WantsSeed says whether a seed is what the applier waits for at a moment.
func (s *Status) WantsSeed(now time.Time) bool {
	switch s.State {
	case Unseeded, Gap, Regression:
		return true
	case Recreated: // S1 may find that nothing is missing
		return s.blocked || now.Sub(s.Since) > recreatedSettle
	}
	return false
}

// Conflict is a mutation that lost against what was stored.
type Conflict struct {
	At     time.Time
	Target int32 // partition
	stream.Conflict
}

// maxConflicts is how many conflicts an applier remembers: the newest ones.
const maxConflicts = 64

// conflictLog keeps a sample of conflicts: a few of each answer, and the newest of these.
type conflictLog struct {
	ring []Conflict
	next int
}

func (l *conflictLog) add(c Conflict) {
	if len(l.ring) < maxConflicts {
		l.ring = append(l.ring, c)
		return
	}
	l.ring[l.next] = c
	l.next = (l.next + 1) % maxConflicts
}

// list is in the order of time.
func (l *conflictLog) list() []Conflict {
	return append(append([]Conflict(nil), l.ring[l.next:]...), l.ring[:l.next]...)
}

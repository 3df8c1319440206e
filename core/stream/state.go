package stream

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/pegasuskv/pegasus/core/hlc"
)

// State is the progress of one outgoing stream of a partition. It is stored in a metadata key, and
// so replicated.
type State struct {
	Name       string // unique within the table
	Generation uint32
	Progress   Progress
	Gap        *Gap // the newest gap of this generation, or nil
	// Archived is non-nil while the stream must read entries from one of the table's log archives.
	Archived *Archived
	// ChangeFeed is nil for other streams.
	ChangeFeed *ChangeFeed
}

// Archived records that log entries were released before the sink had them, because a log archive
// of the table can supply them.
type Archived struct {
	Reason string
	UpTo   uint64        // last released index; later entries are retained for the stream again
	Since  hlc.Timestamp // lower bound on the timestamps of the entries that the sink lacked
}

// Released returns the index up to which the log need not be retained for the stream.
func (s *State) Released() uint64 {
	if s.Stopped() {
		return math.MaxUint64
	}
	if s.Archived == nil {
		return s.Progress.Scanned
	}
	return max(s.Progress.Scanned, s.Archived.UpTo)
}

// Gap records that log entries were discarded before the sink had them. Readers stop at the gap,
// and need a resync.
type Gap struct {
	Reason string
	From   Position // the sink confirmed all records up to here
	To     Position // the stream resumes after here; no record has this position
	// Since is the timestamp of the first discarded entry, and At the time of the last discard. Each
	// is 0 if it was not recorded.
	Since, At hlc.Timestamp
}

// LogEntry is an applied entry of a partition's log. Data is the input to [Cutter.Cut]; it is
// shared, and must not be modified.
type LogEntry struct {
	Index, Term uint64
	Data        []byte
}

// ErrTruncated means that the requested entries are no longer in the log. The stream's State
// determines where it resumes.
var ErrTruncated = errors.New("the log no longer has these entries")

// PartitionOf names a partition of another cluster's table.
type PartitionOf struct {
	Cluster          uint8 // 1..hlc.MaxClusterID
	Table, Partition int32
}

// String is CLUSTER.TABLE.PARTITION.
func (p PartitionOf) String() string { return string(p.appendText(make([]byte, 0, 32))) }

func (p PartitionOf) appendText(dst []byte) []byte {
	dst = append(strconv.AppendInt(dst, int64(p.Cluster), 10), '.')
	dst = append(strconv.AppendInt(dst, int64(p.Table), 10), '.')
	return strconv.AppendInt(dst, int64(p.Partition), 10)
}

// ParsePartitionOf parses exactly the format of [PartitionOf.String].
func ParsePartitionOf(text string) (PartitionOf, error) {
	var numbers [3]int64
	rest := text
	for i := range numbers {
		var field string
		field, rest, _ = strings.Cut(rest, ".")
		numbers[i], _ = strconv.ParseInt(field, 10, 32) // the comparison below finds every mistake
	}
	p := PartitionOf{Cluster: uint8(numbers[0]), Table: int32(numbers[1]), Partition: int32(numbers[2])}
	if string(p.appendText(make([]byte, 0, 32))) != text {
		return PartitionOf{}, fmt.Errorf("partition %q: want CLUSTER.TABLE.PARTITION", text)
	}
	return p, nil
}

// Of returns the partition that a record comes from.
func (s Source) Of() PartitionOf {
	return PartitionOf{Cluster: s.Cluster, Table: s.Table, Partition: s.Partition}
}

// Stored is a target partition's record of the data received from one source partition.
type Stored struct {
	Source PartitionOf
	Position
	// Closed is the newest closed timestamp received, or 0. The target partition has its share of
	// all writes that the source's own clients made up to that time.
	Closed hlc.Timestamp
	// Yield and Seed are Seeding.Yield and Seeding.Number of the newest sync, if it has finished.
	Yield, Seed int64
	// Seeding is set while a sync from the source is unfinished. No records are accepted meanwhile.
	Seeding bool
	// Loads are the timetags of the source cluster's bulk loads that the partition is ingesting or
	// has ingested. The stream may proceed past their records.
	Loads []hlc.Timetag `json:",omitempty"`
	// Lacks is the timetag of such a load that was later aborted, or 0. No records are accepted
	// until a resync has copied its rows.
	Lacks hlc.Timetag `json:",omitempty"`
	// Newest is the position of the last sync's newest snapshot. Some rows may be ahead of
	// Position, up to here.
	Newest Position
	// Partitions and MissedSplit are copied from the source's Seeding, and zero without one.
	Partitions  int32 `json:",omitempty"`
	MissedSplit bool  `json:",omitempty"`
	// Trail identifies the source history that the rows come from, and is zero if unknown.
	Trail Trail `json:",omitzero"`
}

// Passes reports whether the partition may proceed past the record of a load: it takes part in the
// load, or has the rows from a sync.
func (s *Stored) Passes(l *Load) bool {
	return s.Closed >= l.Timetag.Timestamp() || slices.Contains(s.Loads, l.Timetag)
}

// Conflict is a received mutation that lost to the stored row under last-write-wins.
type Conflict struct {
	Key          []byte // encoded, see package keys
	Stored, Lost hlc.Timetag
}

// Outcome is the decision of [Judge] about a delivery.
type Outcome int

// The outcomes.
const (
	Apply  Outcome = iota // the delivery continues the stored position: apply it, and store its end
	Drop                  // the delivery was already applied
	Refuse                // records are missing, or the sender assumes a position that was never stored
)

// String returns the outcome's name.
func (o Outcome) String() string {
	switch o {
	case Apply:
		return "apply"
	case Drop:
		return "drop"
	case Refuse:
		return "refuse"
	}
	return fmt.Sprintf("outcome %d", int(o))
}

// Judge implements the target's rule (S2). A delivery that leads from one position to another is
// applied if stored equals from, dropped if stored is at or after to, and refused otherwise.
func Judge(stored, from, to Position) Outcome {
	switch {
	case stored.Compare(to) >= 0:
		return Drop
	case stored == from:
		return Apply
	}
	return Refuse
}

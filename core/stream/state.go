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

// State is how far one outgoing stream of a partition has come. It is an own record of the partition: every member has the same.
type State struct {
	Name       string // unique within the table
	Generation uint32
	Progress   Progress
	Gap        *Gap // the newest one of this generation, nil if there was none
	// Archived is set while the stream has to get entries out of a log archive of the table, nil while it does not.
	Archived *Archived
	// ChangeFeed is nil for other streams.
	ChangeFeed *ChangeFeed
}

// Archived says that a part of the log was let go before the sink had it, because a log archive of the table leads on from there.
type Archived struct {
	Reason string
	UpTo   uint64        // index: what is behind it is held for the stream again
	Since  hlc.Timestamp // nothing that the sink lacked then is stamped earlier
}

// Released is the index up to which the log is not held for the stream.
func (s *State) Released() uint64 {
	if s.Stopped() {
		return math.MaxUint64
	}
	if s.Archived == nil {
		return s.Progress.Scanned
	}
	return max(s.Progress.Scanned, s.Archived.UpTo)
}

// Gap says that a part of the log was given up before the sink had it. Who reads the stream stops there and has to be seeded.
type Gap struct {
	Reason string
	From   Position // everything up to it was confirmed by the sink
	To     Position // the stream goes on after it; no record has this position
}

// LogEntry is an applied entry of a partition's log. Data is what Cutter.Cut takes: nobody changes it, and the reader must not either.
type LogEntry struct {
	Index, Term uint64
	Data        []byte
}

// ErrTruncated: the wanted entries are not in the log any more. The stream goes on where its State says.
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

// ParsePartitionOf reads what String has written, and nothing else.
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

// Of is the partition that a record comes from.
func (s Source) Of() PartitionOf {
	return PartitionOf{Cluster: s.Cluster, Table: s.Table, Partition: s.Partition}
}

// Stored is what a target partition has received of a source partition.
type Stored struct {
	Source PartitionOf
	Position
	// Closed is the newest closed timestamp received: everything that the source's own clients wrote up to it is here, as far as it belongs
	// to the target partition. 0 = none was received.
	Closed hlc.Timestamp
	// Yield and Seed are the Yield and the Number of the newest seed from there, if it has ended: see Seeding.
	Yield, Seed int64
	// Seeding: a seed from there was begun, and has not ended. Until one has, nothing is taken.
	Seeding bool
	// Loads are the timetags of bulk loads of the source's cluster whose records may be passed: the partition has begun to take them in, or has.
	Loads []hlc.Timetag `json:",omitempty"`
	// Lacks is that of such a load that was given up after that, 0 = none: its rows come with a seed, and nothing is taken of the stream before.
	Lacks hlc.Timetag `json:",omitempty"`
	// Newest is up to where some rows may be ahead of the position, because the last seed brought them out of later snapshots.
	Newest Position
	// Partitions and MissedSplit are those of the source's Seeding; 0 = there is none.
	Partitions  int32 `json:",omitempty"`
	MissedSplit bool  `json:",omitempty"`
	// Trail identifies the source's history that the rows are from, zero if that is not known.
	Trail Trail `json:",omitzero"`
}

// Passes says whether the partition may go on behind the record of a load: it takes part in it, or has its rows from a seed.
func (s *Stored) Passes(l *Load) bool {
	return s.Closed >= l.Timetag.Timestamp() || slices.Contains(s.Loads, l.Timetag)
}

// Conflict is a received mutation that lost against what was stored.
type Conflict struct {
	Key          []byte // encoded, see package keys
	Stored, Lost hlc.Timetag
}

// Outcome is what becomes of an advance.
type Outcome int

// The outcomes.
const (
	Apply  Outcome = iota // it follows what is stored: apply it, and store to
	Drop                  // it has been applied
	Refuse                // something between is missing, or its sender believes in a position that never was
)

// String is for people.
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

// Judge is the target's rule (S2): an advance from one position to another is applied when the stored position equals from, dropped when it
// is at or above to, and refused otherwise.
func Judge(stored, from, to Position) Outcome {
	switch {
	case stored.Compare(to) >= 0:
		return Drop
	case stored == from:
		return Apply
	}
	return Refuse
}

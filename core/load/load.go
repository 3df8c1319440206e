package load

import (
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/pegasuskv/pegasus/core/hlc"
)

// Touched begins the name of an own record of a replica: that of a row which was written since the active load has started. The row's key follows; the
// value is the row, or a tombstone.
const Touched = "touched/"

// File is a table of rows (docs/formats/engine.md), known among those of its load and partition by its content.
type File struct {
	XXH64 string `json:"xxh64"` // of all bytes, in lower-case hex
	Bytes int64  `json:"bytes"`
}

// Check refuses what cannot be a file: its hash becomes a name.
func (f File) Check() error {
	raw, err := hex.DecodeString(f.XXH64)
	if err != nil || len(raw) != 8 || hex.EncodeToString(raw) != f.XXH64 {
		return fmt.Errorf("file %q: want an XXH64 in lower-case hex", f.XXH64)
	}
	if f.Bytes <= 0 {
		return fmt.Errorf("file %s has %d bytes, want at least 1", f.XXH64, f.Bytes)
	}
	return nil
}

// Phase is how far a partition has come with a load.
type Phase string

// The phases.
const (
	Started   Phase = "started"   // files are staged, writes are kept apart
	Overrun   Phase = "overrun"   // more was written than the load allows for: it can only be cancelled
	Sealed    Phase = "sealed"    // no overrun any more: the load may be decided
	Ingesting Phase = "ingesting" // a replica is at it; not seen unless it crashes there
	Ingested  Phase = "ingested"
	Ended     Phase = "ended" // nobody needs the staged files any more; kept, so that the load is not done twice
	// Forgone: a load by reference that was given up. The stream of its cluster has gone on behind it, so its rows have to come with a seed.
	Forgone Phase = "forgone"
)

// Active says whether the load is between its start and its ingest: a partition has one such load at most.
func (p Phase) Active() bool { return p == Started || p == Overrun || p == Sealed || p == Ingesting }

// State is what a partition has stored of a load.
type State struct {
	ID    string `json:"id"`
	Phase Phase  `json:"phase"`
	// Timetag is that of every row in the files. 0: the rows have their own, and writes are not kept apart, since there are none.
	Timetag hlc.Timetag `json:"timetag,omitempty"`
	// From is the address of what the load takes in, for other clusters to bring it from there too; "" = they are to get the rows from this one.
	From string `json:"from,omitempty"`
	// ByReference says that another cluster has taken the load in, and this one follows by a link: the timetag is that of the rows there, and of the
	// past. Rows that are newer stay, whenever they came.
	ByReference bool `json:"by_reference,omitempty"`
	// Sync says that the load brings the rows of an initial sync to this partition alone (package internal/rules/fill). The
	// partition may delete it in any phase before the ingest. It needs cluster version 5.
	Sync bool `json:"sync,omitempty"`
	// MaxTouchedBytes is how much may be written to the partition from Started to Sealed.
	MaxTouchedBytes int64 `json:"max_touched_bytes,omitempty"`
	// Made says that Files is all that there will be.
	Made  bool   `json:"made,omitempty"`
	Files []File `json:"files,omitempty"` // until Ended
	Rows  uint64 `json:"rows,omitempty"`  // of Files
	Sum   string `json:"sum,omitempty"`   // see Files.Sum
	// MaxTimetag is at or above that of every row in the files.
	MaxTimetag hlc.Timetag   `json:"max_timetag,omitempty"`
	Decided    hlc.Timestamp `json:"decided,omitempty"` // when the load was decided: it belongs to the state at this moment and later
	Index      uint64        `json:"index,omitempty"`   // of the entry that has started it, and then of the one that has ingested it
}

// SameStart says whether two states are of one start of a load. Files belong to the start that they were made for: their rows have its timetag, and only
// what was written since is kept apart.
func (s *State) SameStart(as *State) bool {
	return s.ID == as.ID && s.Timetag == as.Timetag && s.Index == as.Index
}

// maxIDBytes bounds the id of a load, which becomes the name of a directory.
const maxIDBytes = 64

// CheckID refuses what cannot be the id of a load.
func CheckID(id string) error {
	if id == "" || len(id) > maxIDBytes || id[0] == '.' {
		return fmt.Errorf("load id %q: want 1 to %d letters, digits, dots, dashes and underscores, not starting with a dot", id, maxIDBytes)
	}
	for _, c := range []byte(id) {
		if (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '.' && c != '_' && c != '-' {
			return fmt.Errorf("load id %q: want 1 to %d letters, digits, dots, dashes and underscores, not starting with a dot", id, maxIDBytes)
		}
	}
	return nil
}

// Outcomes that a caller tells apart.
var (
	// ErrUnknown: the replica does not know the load, or not any more. It may not have heard of its start yet.
	ErrUnknown = errors.New("no such load in this partition")
	// ErrOther: another load is under way in the partition.
	ErrOther = errors.New("another load is running in this partition")
	// ErrOverrun: more was written to the partition than the load allows for.
	ErrOverrun = errors.New("concurrent writes to the partition exceeded the load's limit (max_touched_bytes)")
	// ErrLost: the partition does not know a load that it has taken part in. It was recovered by force, from a replica that had not heard of it.
	ErrLost = errors.New("the partition no longer has a record of this load, probably because it was recovered by force")
	// ErrUnsealed: likewise, but it knows of the start: the files may be made again, and sealed.
	ErrUnsealed = errors.New("the load is not prepared")
	// ErrRestarted: the load was started once more since its files were made, and has another timetag by now, or keeps other writes apart: they have to be
	// made again, and before that all partitions have to agree on one start.
	ErrRestarted = errors.New("the load was restarted, and its earlier staged files are obsolete")
	// ErrMissing: the replica lacks files of the load.
	ErrMissing = errors.New("files of the load are not staged here")
)

// LateError: the partition has stamped something at or above the timetag that the load was to have. It may be started with a larger one.
type LateError struct {
	Newest hlc.Timestamp
}

func (e *LateError) Error() string {
	return fmt.Sprintf("the partition's clock is already at %s, which is not before the load's timetag", e.Newest)
}

package feedverify

import (
	"bytes"
	"crypto/sha256"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// finding is how the topic's last record of a key differs from the table.
type finding byte

const (
	equal finding = iota
	unpublished
	deleted
	stale
	otherValue
	otherExpiry
	unreadable
	// A resync repairs those above, and this one if it is told that no other feed shares the topic.
	unattributed
	// No resync repairs the following.
	misplaced
	excluded
	foreign
	unclaimed
)

func (f finding) String() string {
	return [...]string{
		equal:        "equal",
		unpublished:  "the table has the row, and the topic has no record of it",
		deleted:      "the table has the row, and the topic's last record deletes it",
		stale:        "the topic has the row, and the table lacks it",
		otherValue:   "the topic has another value",
		otherExpiry:  "the topic has another expiry",
		unreadable:   "the topic's last record is not in the feed's format",
		unattributed: "the topic has the row from below cluster version 3, and the table lacks it",
		misplaced:    "the topic has the row in the wrong partition",
		excluded:     "the topic has the row, and hash_key_prefixes exclude it",
		foreign:      "the topic has the row from another cluster or table",
		unclaimed:    "the topic has the row from another feed or an earlier generation, and the table lacks it",
	}[f]
}

// The last record of a key is stored as its expiry and a summary: the start of its value's SHA-256,
// or one of these.
const (
	summaryOfDelete     = ""
	summaryOfUnreadable = "?"
	summaryOfForeign    = "!"
)

// hashBytes of a summary may be followed by one more: the finding if the table lacks the row, where
// that is not stale.
const hashBytes = 16

func summaryOf(data []byte) []byte {
	sum := sha256.Sum256(data)
	return sum[:hashBytes]
}

// judge compares the last record of a key with its stored row, at a time of the table. Either may
// be nil. An expired row gets its delete only when it is swept, so until then both may have it.
func judge(record, row *mutation.Value, now uint32) finding {
	if row != nil && row.Timetag.Deleted() {
		row = nil
	}
	live := row != nil && row.Live(now)
	switch {
	case record != nil && string(record.Data) == summaryOfUnreadable:
		return unreadable
	case record != nil && string(record.Data) == summaryOfForeign:
		return foreign
	case record == nil && live:
		return unpublished
	case record == nil:
		return equal
	case string(record.Data) == summaryOfDelete && live:
		return deleted
	case string(record.Data) == summaryOfDelete:
		return equal
	case row == nil && len(record.Data) > hashBytes:
		return finding(record.Data[hashBytes])
	case row == nil:
		return stale
	case !live && keys.Expired(record.ExpireTS, now):
		return equal
	case !bytes.HasPrefix(record.Data, summaryOf(row.Data)):
		return otherValue
	case record.ExpireTS != row.ExpireTS:
		return otherExpiry
	}
	return equal
}

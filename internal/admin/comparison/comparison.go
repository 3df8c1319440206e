// Package comparison has what the control plane knows about comparisons of a partition's replicas.
// Package comparejob performs them.
package comparison

import (
	"cmp"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// Record is stored in a partition's row, from cluster version 4 on.
type Record struct {
	// EqualUnix is when all voters were last found equal, 0 = never.
	EqualUnix int64 `json:"equal_unix,omitempty"`
	// Differed: the last comparison found a difference. Disputed: it also found no majority.
	Differed bool `json:"differed,omitempty"`
	Disputed bool `json:"disputed,omitempty"`
	// Job is the last job that compared the partition, and Found the difference that it found.
	Job    string `json:"job,omitempty"`
	Found  string `json:"found,omitempty"`
	Cursor Cursor `json:"cursor,omitzero"`
}

// Cursor says that the voters of a membership had equal rows before the key From.
type Cursor struct {
	Membership
	From []byte `json:"from"`
	Job  string `json:"job,omitempty"` // that began the comparison
}

// Membership identifies a set of voters.
type Membership struct {
	Epoch     uint64 `json:"epoch,omitempty"`
	ConfIndex uint64 `json:"conf_index"`
}

// Child is the record of a split's child, whose replicas are copies of the parent's.
func (r Record) Child() Record {
	return Record{EqualUnix: r.EqualUnix, Differed: r.Differed, Disputed: r.Disputed}
}

// Due reports whether a regular comparison is due. A time far ahead is from a wrong clock, and
// postpones nothing.
func (r Record) Due(now time.Time, createUnix int64, every time.Duration) bool {
	return r.Differed || r.age(now, createUnix) >= every
}

// Overdue reports whether regular comparisons have had another interval, and at least an hour, without success.
func (r Record) Overdue(now time.Time, createUnix int64, every time.Duration) bool {
	return every > 0 && r.age(now, createUnix)-every >= max(every, time.Hour)
}

func (r Record) age(now time.Time, createUnix int64) time.Duration {
	return now.Sub(time.Unix(cmp.Or(r.EqualUnix, createUnix), 0)).Abs()
}

// Partition is a partition as a comparison needs it.
type Partition struct {
	ID keys.PartitionID
	Membership
	Voters []metaapi.Member
	Leader keys.NodeID
	Waits  string // why it cannot be compared now, "" if it can
	Record Record
}

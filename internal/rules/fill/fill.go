// Package fill has the rules by which an initial sync fills a partition through a load. The rows are then written
// once, as SSTables, and pass through neither raft nor compactions.
//
// One load brings all source partitions of one target partition. The sync stores its records first, as it does
// for single rows. The load's ingest adds the rows and moves each record's resume key to the end, in one log entry.
//
// (fill.F1) An ingest replaces stored rows whatever their timetags. So a partition has such a load only while
// Partition.Admits holds, and has never had a row. The entry that ends either condition also deletes the load.
//
// (fill.F2) The records describe the newest snapshot that the rows come from before the rows are ingested.
//
// (fill.F3) An ingest is proposed only after all earlier entries are applied. It therefore takes effect if it is
// committed, as a log archive assumes.
package fill

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
)

// Kind names the maker of the load's files.
const Kind = "sync"

// Partition is the applied state of a target partition.
type Partition struct {
	Table     *metaapi.Table
	Seeds     []stream.Seeding
	Positions int // of source partitions, also ended ones
}

// Open reports whether nothing but an initial sync can write to the partition.
func (p Partition) Open() bool {
	t := p.Table
	if !t.Linked || t.ReadOnly == "" || t.RestoredMicros != 0 || len(t.Inbound) != 1 || t.Inbound[0].Follows != 0 || p.Positions > 0 {
		return false
	}
	return !slices.ContainsFunc(p.Seeds, func(s stream.Seeding) bool {
		return s.Source.Cluster != t.Inbound[0].Cluster || !s.First || s.Done || s.Next != nil
	})
}

// Admits reports whether a load is that of the partition's current syncs.
func (p Partition) Admits(load string) bool {
	return p.Open() && load == LoadID(p.Table.PartitionCount, p.Seeds)
}

// LoadID names the load of some syncs into a table with a partition count. A resumed sync keeps the name.
func LoadID(partitions int32, seeds []stream.Seeding) string {
	var parts []string
	for i := range seeds {
		s := &seeds[i]
		parts = append(parts, fmt.Sprintf("%s %d %x %d %d %d.%d.%d %q", s.Source, s.Partitions, s.Prefixes, s.Begun, s.Number,
			s.Position.Generation, s.Position.Epoch, s.Position.Index, s.Incarnation))
	}
	slices.Sort(parts)
	sum := sha256.Sum256(fmt.Append(nil, partitions, parts))
	return fmt.Sprintf("%s-%x", Kind, sum[:16])
}

// Order says which rows a load brings.
type Order struct {
	Link     string   `json:"link"`
	Stream   string   `json:"stream"`
	Prefixes [][]byte `json:"prefixes,omitempty"`
	Sources  []Source `json:"sources"`
}

// Source is a source partition, and the newest of its snapshots that is known.
type Source struct {
	export.Partition
	Incarnation string          `json:"incarnation,omitempty"`
	HLC         hlc.Timestamp   `json:"hlc"`
	Trail       stream.Trail    `json:"trail,omitzero"`
	Position    stream.Position `json:"position"`
}

// keptTimelines is enough to compare a snapshot with one that is a few elections newer, or older.
const keptTimelines = 4

// SourceOf describes a snapshot, which is read for a stream.
func SourceOf(h *export.Header, name string) Source {
	at, _ := h.Stream(name)
	return Source{
		Partition:   export.Partition{Table: h.Table, Partition: h.Partition, Count: h.Partitions},
		Incarnation: h.Incarnation, HLC: h.HLC, Position: at.Position,
		Trail: stream.Trail{Timelines: h.Trail.Timelines.Newest(keptTimelines), Index: h.Trail.Index},
	}
}

// Check returns export.ErrChanged unless a snapshot continues s, in the same stream.
func (s *Source) Check(h *export.Header, name string) error {
	at, published := h.Stream(name)
	if !published || at.Generation != s.Position.Generation || at.Epoch != s.Position.Epoch ||
		!h.Continues(&export.Header{Incarnation: s.Incarnation, HLC: s.HLC, Trail: s.Trail}) {
		return fmt.Errorf("%w: stream %q", export.ErrChanged, name)
	}
	return nil
}

// Encode returns the load.Files.Sum of rows that come from these snapshots, or older ones.
func Encode(sources []Source) string {
	text, _ := json.Marshal(sources) // plain fields
	return string(text)
}

// Decode reverses Encode.
func Decode(sum string) (sources []Source, err error) {
	err = json.Unmarshal([]byte(sum), &sources)
	return sources, err
}

// Loads carries out the load of a partition that the caller's node leads. Each call may be repeated.
type Loads interface {
	// Stage has the files made, copied to the partition's members and sealed, and returns their load.Files.Sum. The
	// error is load.ErrOther if the partition does not admit the load. progress gets the bytes of the rows so far.
	Stage(ctx context.Context, p keys.PartitionID, id string, o *Order, progress func(bytes int64)) (sum string, err error)
	// Ingest returns nil only if the rows are visible.
	Ingest(ctx context.Context, p keys.PartitionID, id string) error
}

package stream

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// Load is the body of a record of KindLoad: a bulk load that the partition has ingested. Its rows
// are not in the log, so readers load them from the same dataset, with the same timetag.
type Load struct {
	ID      string      `json:"id"`
	Timetag hlc.Timetag `json:"timetag"`        // of all rows
	From    string      `json:"from,omitempty"` // address of the dataset, or ""
	// Sum identifies the dataset's rows, which may be replaced under the same address and id. It is
	// empty in a log archive, and in records of earlier releases.
	Sum string `json:"sum,omitempty"`

	// Only log archives have the remaining fields: the entry's timestamp, the SSTables that this
	// partition ingested, and whether another cluster loaded the dataset first.
	At          hlc.Timestamp `json:"at_micros,omitempty"`
	Files       []LoadedFile  `json:"files,omitempty"`
	ByReference bool          `json:"by_reference,omitempty"`
}

// LoadedFile identifies an SSTable by its content.
type LoadedFile struct {
	XXH64 string `json:"xxh64"` // in lower-case hex
	Bytes int64  `json:"bytes"`
}

// loadEntry has the fields that a stream needs from the metadata value that an ingest entry writes.
type loadEntry struct {
	Load
	Made bool `json:"made"` // Files is complete
	// Sync says that the rows are those of an initial sync, and have their own timetags.
	Sync       bool        `json:"sync"`
	MaxTimetag hlc.Timetag `json:"max_timetag"`
}

// parseIngest reads an entry of mutation.KindIngest.
func parseIngest(e *mutation.Entry) (l loadEntry, err error) {
	if len(e.Batches) != 1 || len(e.Batches[0].Mutations) != 1 {
		return l, errors.New("an ingest entry must have one mutation")
	}
	if err = json.Unmarshal(e.Batches[0].Mutations[0].Value, &l); err != nil {
		err = fmt.Errorf("an ingest: %w", err)
	}
	if l.Sync { // its partition has no row that a timetag would have to protect
		l.Timetag, l.ByReference = max(l.MaxTimetag, 1), true
	}
	return l, err
}

// Load decodes the body of a record of KindLoad.
func (r *Record) Load() (l Load, err error) {
	if r.Kind != KindLoad {
		return l, fmt.Errorf("record %s of kind %d is not a bulk load", r.Position, r.Kind)
	}
	err = json.Unmarshal(r.Body, &l)
	if err == nil && (l.ID == "" || l.Timetag == 0 || l.From == "" && l.At == 0) {
		err = errors.New("its id, timetag or address is missing")
	}
	if err != nil {
		return l, fmt.Errorf("%w: record %s of a load: %w", ErrCorrupt, r.Position, err)
	}
	return l, nil
}

// ingest returns the record of a load, which names the dataset and, for an archive, the ingested
// files. A stream of local writes omits a load that originated at another cluster. A load that
// cannot be described leaves its rows missing: the next record names the ingest's position as its
// predecessor, so readers find a gap.
func (c *Cutter) ingest(at Position) ([]Record, error) {
	l, err := parseIngest(&c.entry)
	switch {
	case err != nil:
		return nil, err
	case c.opts.Origin != 0 && l.ByReference:
		return nil, nil
	case c.opts.Origin == 0 && !l.Made || c.opts.Origin != 0 && l.From == "" || l.Timetag == 0:
		c.prev = at
		return nil, nil
	case at.Compare(c.sent) <= 0:
		return nil, nil
	}
	stands := Load{ID: l.ID, Timetag: l.Timetag, From: l.From}
	if c.opts.Origin == 0 {
		stands.At = c.entry.HLC
		stands.Files = l.Files
		stands.ByReference = l.ByReference
	} else {
		stands.Sum = l.Sum
	}
	body, err := json.Marshal(&stands)
	r := Record{Header: Header{Version: Version, Kind: KindLoad, Last: true, Source: c.source, Position: at, Prev: c.prev}, Body: body}
	c.prev = at
	return []Record{r}, err
}

package stream

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// Load is a bulk load that a partition has taken in: the body of a record of KindLoad. Its rows are not in the log; whoever reads the stream brings
// them from where the source has them from, with the same timetag.
type Load struct {
	ID      string      `json:"id"`
	Timetag hlc.Timetag `json:"timetag"`        // of all rows
	From    string      `json:"from,omitempty"` // address of the set, "" = there is none
	// Sum identifies the rows of the set, which may be replaced under the same address and id. It is ""
	// in a log archive, and from an earlier release.
	Sum string `json:"sum,omitempty"`

	// What follows is for a log archive only: the stamp of the entry, the tables that this partition has taken in, and whether another cluster had taken in
	// the set before.
	At          hlc.Timestamp `json:"at_micros,omitempty"`
	Files       []LoadedFile  `json:"files,omitempty"`
	ByReference bool          `json:"by_reference,omitempty"`
}

// LoadedFile is a table of rows, known by its content.
type LoadedFile struct {
	XXH64 string `json:"xxh64"` // in lower-case hex
	Bytes int64  `json:"bytes"`
}

// loadEntry is what a stream needs to know of an ingest: fields of the record that its entry puts.
type loadEntry struct {
	Load
	Made bool `json:"made"` // Files is all that there is
}

// parseIngest reads an entry of mutation.KindIngest.
func parseIngest(e *mutation.Entry) (l loadEntry, err error) {
	if len(e.Batches) != 1 || len(e.Batches[0].Mutations) != 1 {
		return l, errors.New("an ingest entry must have one mutation")
	}
	if err = json.Unmarshal(e.Batches[0].Mutations[0].Value, &l); err != nil {
		err = fmt.Errorf("an ingest: %w", err)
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

// ingest returns the record of a load. It names where the set is, and for an archive also the files that the partition has taken in. Nothing stands for a
// load whose rows this cluster has from another one, where the stream is one of its own rows. Otherwise the rows are missing: the next record names the
// place of the ingest as its predecessor, and readers find a gap.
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
		stands.At, stands.Files, stands.ByReference = c.entry.HLC, l.Files, l.ByReference
	} else {
		stands.Sum = l.Sum
	}
	body, err := json.Marshal(&stands)
	r := Record{Header: Header{Version: Version, Kind: KindLoad, Last: true, Source: c.source, Position: at, Prev: c.prev}, Body: body}
	c.prev = at
	return []Record{r}, err
}

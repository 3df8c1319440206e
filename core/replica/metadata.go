package replica

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// metadata is the applied state that determines the effect of an entry, as stored in the replica's
// metadata keys (docs/formats/engine.md). A published value is immutable: the applier edits a copy
// and publishes it after the engine has committed the matching batch.
type metadata struct {
	table   metaapi.Table
	streams streamSet
	links   linkPolicy
	loads   loadSet
	birth   *birth // of the child of the last split, until it is released
}

// edit returns the applier's copy of the metadata, which the next commit publishes.
func (a *applier) edit() *metadata {
	if m := a.meta; !a.edited {
		a.meta = &metadata{table: m.table, streams: slices.Clone(m.streams), links: m.links.clone(), loads: m.loads.clone(), birth: m.birth}
		a.edited = true
	}
	return a.meta
}

// parseTable reads a table descriptor. A replica without one has the zero value.
func parseTable(raw []byte) (t metaapi.Table, err error) {
	if len(raw) == 0 {
		return t, nil
	}
	if err := json.Unmarshal(raw, &t); err != nil {
		return t, fmt.Errorf("read table descriptor: %w", err)
	}
	return t, nil
}

// ownReader is an engine, or a snapshot of one.
type ownReader interface {
	Own(name string) ([]byte, bool, error)
	OwnRange(prefix string, fn func(name string, val []byte) error) error
}

// readRecord decodes the JSON under a metadata key. Without the key it returns the zero value.
func readRecord[T any](e ownReader, name string) (record T, _ error) {
	raw, found, err := e.Own(name)
	if err != nil || !found {
		return record, err
	}
	if err := json.Unmarshal(raw, &record); err != nil {
		return *new(T), fmt.Errorf("record %q: %w", name, err)
	}
	return record, nil
}

func readMetadata(e ownReader) (*metadata, error) {
	p := &metadata{links: newLinkPolicy(), loads: newLoadSet()}
	return p, p.read(e)
}

func (p *metadata) read(e ownReader) error {
	raw, _, err := e.Own(ownTable)
	if err != nil {
		return err
	}
	if p.table, err = parseTable(raw); err != nil {
		return err
	}
	if p.birth, err = readRecord[*birth](e, ownBirth); err != nil {
		return err
	}
	if p.links.history, err = readRecord[history](e, ownHistory); err != nil {
		return err
	}
	err = e.OwnRange(ownStream, func(name string, raw []byte) error {
		s, err := decodeStream(name[len(ownStream):], raw)
		p.streams = append(p.streams, s)
		return err
	})
	if err != nil {
		return err
	}
	err = e.OwnRange(ownSeed, func(name string, raw []byte) error {
		s, err := parseSeed(name[len(ownSeed):], raw)
		p.links.seeds[s.Source] = s
		return err
	})
	if err != nil {
		return err
	}
	if err := e.OwnRange(ownLoad, p.loads.read); err != nil {
		return err
	}
	return e.OwnRange(ownFrom, func(name string, raw []byte) error {
		src, err := parseFrom(name[len(ownFrom):])
		if err == nil {
			p.links.positions[src], err = parseAdvance(raw)
		}
		return err
	})
}

// standing reports whether a stream belongs to no link, as a log archive does.
func (p *metadata) standing(name string) bool {
	return slices.ContainsFunc(p.table.Streams, func(t metaapi.Stream) bool { return t.Name == name && t.Standing })
}

package sst

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
)

// Meta is what a manifest says of a table.
type Meta struct {
	Number          uint64 // the file is NUMBER.sst, with six digits at least
	Level           int    // tables of one level do not overlap, but for level 0
	ColumnFamily    uint32 // 0 is the default one
	Smallest        []byte // key
	LargestSequence uint64 // the newest of its entries
}

// FileName is the name of the table's file.
func (m Meta) FileName() string { return fmt.Sprintf("%06d.sst", m.Number) }

// version is what a manifest's edits come to.
type version struct {
	tables   map[uint64]Meta
	families map[string]uint32
	fork     bool // edits are read as Apache Pegasus 2.0 writes them
	marked   bool // an edit had the field that only that release writes
}

// ParseManifest returns the tables of a database, and the numbers of its column families by their names.
func ParseManifest(data []byte) (tables []Meta, families map[string]uint32, err error) {
	v, err := readVersion(data, false)
	if err != nil {
		// The two encodings give one field different lengths, so only a whole reading tells them apart.
		if fork, forkErr := readVersion(data, true); fork.marked {
			v, err = fork, forkErr
		}
	}
	if err != nil {
		return nil, nil, err
	}
	for _, m := range v.tables {
		tables = append(tables, m)
	}
	slices.SortFunc(tables, func(a, b Meta) int {
		if a.Level != b.Level {
			return a.Level - b.Level
		}
		return bytes.Compare(a.Smallest, b.Smallest)
	})
	return tables, v.families, nil
}

func readVersion(data []byte, fork bool) (*version, error) {
	v := &version{tables: map[uint64]Meta{}, families: map[string]uint32{"default": 0}, fork: fork}
	return v, eachRecord(data, v.apply)
}

// eachRecord takes the log's framing away: blocks of 32 KiB, records of u32 checksum | u16 length | u8 type | data, in parts where one does
// not fit.
func eachRecord(data []byte, fn func(record []byte) error) error {
	const blockBytes, header = 32 << 10, 7
	var whole []byte
	for at := 0; len(data)-at >= header; {
		left := blockBytes - at%blockBytes
		if left < header {
			at += left
			continue
		}
		n, kind := int(binary.LittleEndian.Uint16(data[at+4:])), data[at+6]
		if kind == 0 && n == 0 {
			at += left // what was never written
			continue
		}
		if n > left-header || at+header+n > len(data) {
			return corrupt("the manifest is truncated at %d", at)
		}
		part := data[at+header:][:n]
		if maskedCRC(data[at+6:][:n+1]) != u32(data[at:]) || kind > 4 {
			return corrupt("the manifest is damaged at %d", at)
		}
		at += header + n
		if kind == 1 || kind == 2 { // whole, or first
			whole = whole[:0]
		}
		whole = append(whole, part...)
		if kind == 1 || kind == 4 { // whole, or last
			if err := fn(whole); err != nil {
				return err
			}
		}
	}
	return nil
}

// fields reads the fields of an edit; the first error stays.
type fields struct {
	rest []byte
	err  error
}

func (f *fields) number() (n uint64) {
	if f.err == nil {
		n, f.rest, f.err = uvarint(f.rest)
	}
	return n
}

func (f *fields) text() (b []byte) {
	if f.err == nil {
		b, f.rest, f.err = prefixed(f.rest)
	}
	return b
}

// Fields of an edit. Those from ignorable on may be left out by who does not know them.
const (
	fieldComparator   = 1
	fieldCompaction   = 5
	fieldDeletedTable = 6
	fieldTable        = 7
	fieldTable2       = 100
	fieldTable3       = 102
	fieldTable4       = 103
	fieldFamily       = 200
	fieldFamilyAdd    = 201
	fieldFamilyDrop   = 202
	ignorable         = 1 << 13
)

func (v *version) apply(edit []byte) error {
	f := &fields{rest: edit}
	var family uint32
	var added []Meta
	for f.err == nil && len(f.rest) > 0 {
		field := f.number()
		if v.fork && v.skipForkField(field, f) {
			continue
		}
		switch field {
		case fieldComparator:
			if name := string(f.text()); f.err == nil && name != "leveldb.BytewiseComparator" {
				return fmt.Errorf("%w: keys ordered by %.80q", ErrUnsupported, name)
			}
		case 2, 3, 4, 9, 10, 203, 300: // numbers of logs and files, sequences
			f.number()
		case fieldCompaction:
			f.number()
			f.text()
		case fieldDeletedTable:
			f.number()
			delete(v.tables, f.number())
		case fieldTable, fieldTable2, fieldTable3, fieldTable4:
			added = append(added, f.table(field))
		case fieldFamily:
			family = uint32(f.number())
		case fieldFamilyAdd:
			v.families[string(f.text())] = family
		case fieldFamilyDrop:
			maps.DeleteFunc(v.families, func(_ string, number uint32) bool { return number == family })
		default:
			if field < ignorable {
				return fmt.Errorf("%w: the manifest has the unknown field %d", ErrUnsupported, field)
			}
			f.text()
		}
	}
	for _, m := range added { // the family may stand behind them
		m.ColumnFamily = family
		v.tables[m.Number] = m
	}
	return f.err
}

// skipForkField skips a field that the RocksDB of Apache Pegasus 2.0 adds or redefines, and reports whether it was one.
func (v *version) skipForkField(field uint64, f *fields) bool {
	const flushedDecree, oldestLog, dataVersion, compactedAt = 10, 11, 204, 205
	switch field {
	case flushedDecree:
		f.number() // a sequence number precedes the decree
	case dataVersion:
		v.marked = true
	case oldestLog, compactedAt:
	default:
		return false
	}
	f.number()
	return true
}

// table reads a new table, in one of four forms.
func (f *fields) table(form uint64) Meta {
	m := Meta{Level: int(f.number()), Number: f.number()}
	if form == fieldTable3 {
		f.number() // path
	}
	f.number() // bytes
	if m.Smallest = bytes.Clone(f.text()); f.err == nil && len(m.Smallest) < 8 {
		f.err = corrupt("a key is too short: length %d", len(m.Smallest))
	}
	m.Smallest = m.Smallest[:max(len(m.Smallest)-8, 0)]
	f.text() // largest
	if form == fieldTable {
		return m
	}
	f.number() // smallest sequence
	m.LargestSequence = f.number()
	if form == fieldTable4 {
		for f.err == nil && f.number() != 1 {
			f.text()
		}
	}
	return m
}

package sst

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// Kind is what an entry does to its key.
type Kind byte

// The kinds of entries that are known.
const (
	Deletion       Kind = 0
	Put            Kind = 1
	SingleDeletion Kind = 7
)

// Table is an open table. Its iterators may be used by several goroutines, each by one.
type Table struct {
	from     io.ReaderAt
	size     int64
	version  uint32
	checksum byte   // kind; 0: none
	context  uint32 // of the checksums since format 6
	index    handle

	indexType      uint32
	deltaIndex     bool
	columnFamily   string
	globalSequence uint64 // of every entry of a file that was ingested
	hasGlobal      bool
	ingested       bool // it was written apart from its database
}

const (
	magic       = 0x88e241b785f4cff7
	legacyMagic = 0xdb4775248b80fb57
)

// Open reads what describes a table of size bytes.
func Open(from io.ReaderAt, size int64) (*Table, error) {
	t := &Table{from: from, size: size}
	meta, err := t.readFooter()
	if err != nil {
		return nil, err
	}
	if err := t.readMeta(meta); err != nil {
		return nil, err
	}
	return t, nil
}

func (t *Table) readFooter() (meta handle, err error) {
	foot := make([]byte, 53)
	if t.size < int64(len(foot)) {
		return meta, corrupt("the file is too short: length %d", t.size)
	}
	if _, err := t.from.ReadAt(foot, t.size-int64(len(foot))); err != nil {
		return meta, fmt.Errorf("read the end of the table: %w", err)
	}
	handles := foot[1:]
	switch u64(foot[45:]) {
	case legacyMagic:
		t.checksum, handles = 1, foot[5:]
	case magic:
		t.checksum, t.version = foot[0], u32(foot[41:])
	default:
		return meta, corrupt("the RocksDB table footer is missing")
	}
	if t.version > 6 {
		return meta, fmt.Errorf("%w: table format %d", ErrUnsupported, t.version)
	}
	if t.version == 6 {
		return t.footer6(foot)
	}
	if meta, handles, err = readHandle(handles); err == nil {
		t.index, _, err = readHandle(handles)
	}
	return meta, err
}

// footer6: checksum kind | 3E 00 7A 00 | checksum of the footer | context | size of the meta block | 24 zeros | version | magic
func (t *Table) footer6(foot []byte) (handle, error) {
	if u32(foot[1:]) != 0x007a003e {
		return handle{}, corrupt("a format 6 footer lacks its marker")
	}
	t.context = u32(foot[9:])
	size := uint64(u32(foot[13:]))
	if end := uint64(t.size) - uint64(len(foot)) - trailerBytes; size <= end {
		return handle{end - size, size}, nil
	}
	return handle{}, corrupt("the meta block of %d bytes does not fit in the file", size)
}

// readMeta finds the index and the properties.
func (t *Table) readMeta(meta handle) error {
	block, err := t.readBlock(meta, new(buffers))
	if err != nil {
		return err
	}
	e, err := newEntries(block)
	if err != nil {
		return err
	}
	for {
		ok, err := e.next()
		if err != nil || !ok {
			return err
		}
		h, _, err := readHandle(e.value)
		if err != nil {
			continue // not every one is a handle
		}
		switch string(e.key) {
		case "rocksdb.index":
			t.index = h
		case "rocksdb.properties":
			err = t.readProperties(h)
		case "rocksdb.compression_dict":
			err = fmt.Errorf("%w: a compression dictionary", ErrUnsupported)
		case "rocksdb.range_del":
			err = fmt.Errorf("%w: range deletions", ErrUnsupported)
		}
		if err != nil {
			return err
		}
	}
}

func (t *Table) readProperties(h handle) error {
	block, err := t.readProperty(h)
	if err != nil {
		return err
	}
	e, err := newEntries(block)
	if err != nil {
		return err
	}
	for {
		ok, err := e.next()
		if err != nil || !ok {
			return err
		}
		number, n := binary.Uvarint(e.value)
		switch name := string(e.key); {
		case name == "rocksdb.block.based.table.index.type" && len(e.value) == 4:
			t.indexType = u32(e.value)
		case name == "rocksdb.index.value.is.delta.encoded" && n > 0:
			t.deltaIndex = number != 0
		case name == "rocksdb.column.family.name":
			t.columnFamily = string(e.value)
		case name == "rocksdb.external_sst_file.version":
			t.ingested = true
		case name == "rocksdb.external_sst_file.global_seqno" && len(e.value) == 8:
			t.globalSequence = u64(e.value)
		}
	}
}

// readProperty reads the block of the properties. An ingest may have written a sequence number into it, which its checksum does not know:
// what matters there is checked by what the table turns out to hold.
func (t *Table) readProperty(h handle) ([]byte, error) {
	block, err := t.readBlock(h, new(buffers))
	if !errors.Is(err, ErrCorrupt) {
		return block, err
	}
	unchecked := *t
	unchecked.checksum = 0
	return unchecked.readBlock(h, new(buffers))
}

// ColumnFamily is the name of the one that the table was written for, "" if it does not say.
func (t *Table) ColumnFamily() string { return t.columnFamily }

// SetSequence tells the sequence number that a database has given to a table when it ingested it. It changes nothing for other tables.
func (t *Table) SetSequence(n uint64) {
	if t.ingested {
		t.hasGlobal = true
		t.globalSequence = cmp.Or(t.globalSequence, n)
	}
}

// Iter goes through a table in order. It is not safe for concurrent use.
type Iter struct {
	table *Table
	index []*entries // the levels of the index, outermost first
	data  *entries
	buf   buffers // of data

	Key      []byte // valid until the next call
	Value    []byte // likewise
	Sequence uint64
	Kind     Kind
}

// Iter returns an iterator before the first entry.
func (t *Table) Iter() (*Iter, error) {
	it := &Iter{table: t}
	return it, it.enter(t.index)
}

// enter opens a block of the index.
func (it *Iter) enter(h handle) error {
	block, err := it.table.readBlock(h, new(buffers))
	if err != nil {
		return err
	}
	e, err := newEntries(block)
	if err != nil {
		return err
	}
	e.handles, e.withKey = it.table.deltaIndex, it.table.indexType == 3
	it.index = append(it.index, e)
	return nil
}

// levels of the index.
func (t *Table) levels() int {
	if t.indexType == 2 {
		return 2
	}
	return 1
}

// Next goes to the next entry. io.EOF after the last one.
func (it *Iter) Next() error {
	for {
		if it.data != nil {
			ok, err := it.data.next()
			if err != nil {
				return err
			}
			if ok {
				return it.entry()
			}
			it.data = nil
		}
		if err := it.nextBlock(); err != nil {
			return err
		}
	}
}

func (it *Iter) nextBlock() error {
	for len(it.index) > 0 {
		inner := it.index[len(it.index)-1]
		ok, err := inner.next()
		if err != nil {
			return err
		}
		if !ok {
			it.index = it.index[:len(it.index)-1]
			continue
		}
		h, err := inner.indexHandle()
		if err != nil {
			return err
		}
		if len(it.index) < it.table.levels() {
			if err := it.enter(h); err != nil {
				return err
			}
			continue
		}
		block, err := it.table.readBlock(h, &it.buf)
		if err != nil {
			return err
		}
		it.data, err = newEntries(block)
		return err
	}
	return io.EOF
}

// entry takes the internal key apart: key | u64 sequence number << 8 | kind.
func (it *Iter) entry() error {
	n := len(it.data.key) - 8
	if n < 0 {
		return corrupt("a key is too short: length %d", len(it.data.key))
	}
	tail := u64(it.data.key[n:])
	it.Key = it.data.key[:n]
	it.Value = it.data.value
	it.Sequence = tail >> 8
	it.Kind = Kind(tail)
	if it.table.hasGlobal {
		it.Sequence = it.table.globalSequence
	}
	switch it.Kind {
	case Put, Deletion, SingleDeletion:
		return nil
	}
	return fmt.Errorf("%w: an entry of kind %d", ErrUnsupported, it.Kind)
}

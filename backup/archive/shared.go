package archive

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"

	"github.com/pegasuskv/pegasus/backup/store"
)

// A shared file holds what would otherwise be one small segment of each of several tables. Each table has
// its runs and an ordinary index there, so findings, MACs and replays work as they do for a segment.

const (
	sharedMagic  = "PGSUSALL"
	sharedFormat = 1
)

// directory ends a shared file.
type directory struct {
	Format int              `json:"format"`
	Lock   store.LockPeriod `json:"lock_seconds,omitempty"`
	Tables []member         `json:"tables,omitempty"` // by id

	// The record of a separation has no tables. The files of Replaces, in its folder, were copied to the segments of Into.
	Replaces []string `json:"replaces,omitempty"`
	Into     []string `json:"into,omitempty"`

	indexes   []byte // of all tables, as stored; nil = they are not in memory
	indexesAt int64
}

// member is one table of a shared file.
type member struct {
	Table      int32 `json:"table"`
	RunBytes   int64 `json:"run_bytes"`
	IndexBytes int64 `json:"index_bytes"`

	runsAt, indexAt int64
}

// member returns nil if the file lacks the table.
func (d *directory) member(table int32) *member {
	if i, found := slices.BinarySearchFunc(d.Tables, table, func(m member, id int32) int { return cmp.Compare(m.Table, id) }); found {
		return &d.Tables[i]
	}
	return nil
}

// tableRuns are the runs that one table has for a shared file.
type tableRuns struct {
	table int32
	runs  []*growing
}

// encodeShared is encode for several tables.
func encodeShared(s *store.Store, node uint32, lock store.LockPeriod, tables []tableRuns) (data encoded, name string, err error) {
	slices.SortFunc(tables, func(a, b tableRuns) int { return cmp.Compare(a.table, b.table) })
	var all []*growing
	for _, t := range tables {
		all = append(all, t.runs...)
	}
	from, to := spanOfRuns(all)
	name, data = sharedName(node, node, from, to), encoded{[]byte(sharedMagic)}
	d := directory{Format: sharedFormat, Lock: lock}
	var indexes bytes.Buffer
	compressor := gzip.NewWriter(nil)
	offset := int64(headerBytes)
	for _, t := range tables {
		runs, index, err := sealRuns(s, name, t.table, t.runs, offset, true)
		if err != nil {
			return nil, "", err
		}
		before := indexes.Len()
		compressor.Reset(&indexes)
		_, _ = compressor.Write(index) // into memory
		_ = compressor.Close()
		d.Tables = append(d.Tables, member{Table: t.table, RunBytes: runs.bytes(), IndexBytes: int64(indexes.Len() - before)})
		data, offset = append(data, runs...), offset+runs.bytes()
	}
	return append(data, indexes.Bytes(), d.encode()), name, nil
}

// encode returns the directory and the trailer.
func (d *directory) encode() []byte {
	raw, _ := json.Marshal(d) // of numbers and names
	return append(raw, trailerWith(raw, sharedMagic)...)
}

// readDirectory reads the end of a shared file, with the indexes of all tables.
func readDirectory(ctx context.Context, s *store.Store, file named) (*directory, error) {
	d, err := decodeDirectory(s, file, func(from, to int64) ([]byte, error) { return readRange(ctx, s.Files(), file.name, from, to) })
	return d, asDamage(err)
}

func decodeDirectory(s *store.Store, file named, read func(from, to int64) ([]byte, error)) (*directory, error) {
	raw, before, err := decodeTrailer(s, file.name, file.bytes, sharedMagic, read)
	if err != nil {
		return nil, err
	}
	d := new(directory)
	if err := json.Unmarshal(raw, d); err != nil {
		return nil, damagedFile(s, file.name, err.Error())
	}
	if d.Format != sharedFormat {
		return nil, unknownFormat(s, file.name, d.Format, sharedFormat)
	}
	end := file.bytes - int64(len(raw)+trailerBytes)
	if !d.locate(end) {
		return nil, damagedFile(s, file.name, fmt.Sprintf("its directory does not account for its %d bytes", file.bytes))
	}
	if n := end - d.indexesAt; n <= int64(len(before)) {
		d.indexes = bytes.Clone(before[int64(len(before))-n:])
	} else if d.indexes, err = read(d.indexesAt, end); err != nil {
		return nil, err
	}
	return d, nil
}

// locate sets the offsets, and reports whether the tables fill the file up to the directory.
func (d *directory) locate(end int64) bool {
	at, last := int64(headerBytes), int32(0)
	for i := range d.Tables {
		m := &d.Tables[i]
		if m.Table <= last || m.RunBytes <= 0 || m.RunBytes > end-at {
			return false
		}
		m.runsAt = at
		at += m.RunBytes
		last = m.Table
	}
	d.indexesAt = at
	for i := range d.Tables {
		m := &d.Tables[i]
		if m.IndexBytes <= 0 || m.IndexBytes > end-at {
			return false
		}
		m.indexAt, at = at, at+m.IndexBytes
	}
	return at == end && end-d.indexesAt <= maxIndexBytes
}

// sharedIndex returns the index that a shared file has for segment.table. It is empty if the file lacks the table.
func sharedIndex(ctx context.Context, s *store.Store, segment named) (_ *index, err error) {
	d := segment.directory
	if d == nil {
		if d, err = readDirectory(ctx, s, segment); err != nil {
			return nil, err
		}
	}
	m := d.member(segment.table)
	if m == nil {
		return &index{Table: segment.table, segmentBytes: segment.bytes}, nil
	}
	var stored []byte
	if d.indexes != nil {
		stored = d.indexes[m.indexAt-d.indexesAt:][:m.IndexBytes]
	} else if stored, err = readRange(ctx, s.Files(), segment.name, m.indexAt, m.indexAt+m.IndexBytes); err != nil {
		return nil, asDamage(err)
	}
	raw, err := decompress(stored)
	if err != nil {
		return nil, damagedFile(s, segment.name, fmt.Sprintf("the index of table id %d: %v", m.Table, err))
	}
	ix, err := parseIndex(s, segment.name, raw, m.runsAt, m.runsAt+m.RunBytes)
	if err != nil {
		return nil, err
	}
	if ix.Table != m.Table || ix.runBytes() != m.RunBytes {
		return nil, damagedFile(s, segment.name, fmt.Sprintf("its directory and the index of table id %d disagree", m.Table))
	}
	ix.segmentBytes, ix.runsAt = segment.bytes, m.runsAt
	return ix, nil
}

var decompressors = sync.Pool{New: func() any { return new(gzip.Reader) }}

// decompress also checks the checksum of gzip.
func decompress(stored []byte) ([]byte, error) {
	r := decompressors.Get().(*gzip.Reader)
	defer decompressors.Put(r)
	if err := r.Reset(bytes.NewReader(stored)); err != nil {
		return nil, err
	}
	raw, err := io.ReadAll(io.LimitReader(r, maxIndexBytes+1))
	if len(raw) > maxIndexBytes {
		return nil, fmt.Errorf("it has more than %d bytes", maxIndexBytes)
	}
	return raw, err
}

// readMember is readWhole for the part of a shared file that belongs to segment.table.
func readMember(ctx context.Context, s *store.Store, segment named) (wholeSegment, error) {
	ix, err := sharedIndex(ctx, s, segment)
	if err != nil || len(ix.Runs) == 0 {
		return wholeSegment{index: ix, name: segment.name}, err
	}
	data, err := readBytes(ctx, s, segment.name, ix.runsAt, ix.runsAt+ix.runBytes())
	if err != nil {
		return wholeSegment{}, err
	}
	w := wholeSegment{index: ix, name: segment.name, data: data, dataAt: ix.runsAt}
	return w, w.check(s)
}

// wholeShared is a shared file in memory.
type wholeShared struct {
	*directory
	data    []byte
	members []wholeSegment
}

// readShared reads a shared file in one request, and checks all of its checksums.
func readShared(ctx context.Context, s *store.Store, file named) (w wholeShared, err error) {
	if w.data, err = readBytes(ctx, s, file.name, 0, file.bytes); err != nil {
		return w, err
	}
	if w.directory, err = decodeDirectory(s, file, func(from, to int64) ([]byte, error) { return w.data[from:to], nil }); err != nil {
		return w, err
	}
	for _, m := range w.Tables {
		ix, err := sharedIndex(ctx, s, file.of(m.Table, w.directory))
		if err != nil {
			return w, err
		}
		segment := wholeSegment{index: ix, name: file.name, data: w.data}
		if err := segment.check(s); err != nil {
			return w, err
		}
		w.members = append(w.members, segment)
	}
	return w, nil
}

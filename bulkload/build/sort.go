package build

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sync/errgroup"
)

// record is a row on its way through the sort. Its slices alias a buffer.
type record struct {
	key, value []byte
	expireTS   uint32
	origin     uint64 // where it was read, for messages
}

// recordHeader is u32 length of the key | u32 length of the value | u32 expiry | u64 origin, in front of both.
const recordHeader = 20

func appendRecord(dst []byte, r record) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(r.key)))
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(r.value)))
	dst = binary.LittleEndian.AppendUint32(dst, r.expireTS)
	dst = binary.LittleEndian.AppendUint64(dst, r.origin)
	return append(append(dst, r.key...), r.value...)
}

func recordBytes(header []byte) int {
	return recordHeader + int(binary.LittleEndian.Uint32(header)) + int(binary.LittleEndian.Uint32(header[4:]))
}

func parseRecord(raw []byte) record {
	n := recordHeader + int(binary.LittleEndian.Uint32(raw))
	return record{
		key: raw[recordHeader:n], value: raw[n:recordBytes(raw)],
		expireTS: binary.LittleEndian.Uint32(raw[8:]), origin: binary.LittleEndian.Uint64(raw[12:]),
	}
}

// chunk holds records in memory, in the order in which they came.
type chunk struct {
	data  []byte
	refs  []ref
	spare []ref // for sort
}

// ref points at a record. The head is what most comparisons need; it saves them the way to the record.
type ref struct {
	head      [2]uint64 // first 16 bytes of the key
	at        uint32
	partition int32
}

const refBytes = 2 * 24 // in refs and spare

func headOf(key []byte) (head [2]uint64) {
	if len(key) >= 16 {
		return [2]uint64{binary.BigEndian.Uint64(key), binary.BigEndian.Uint64(key[8:])}
	}
	var padded [16]byte
	copy(padded[:], key)
	return headOf(padded[:])
}

func (c *chunk) add(partition int32, r record) {
	c.refs = append(c.refs, ref{head: headOf(r.key), at: uint32(len(c.data)), partition: partition})
	c.data = appendRecord(c.data, r)
}

func (c *chunk) bytes() int { return len(c.data) + refBytes*len(c.refs) }

func (c *chunk) key(r ref) []byte {
	from := int(r.at) + recordHeader
	return c.data[from : from+int(binary.LittleEndian.Uint32(c.data[r.at:]))]
}

// sort orders by partition, key, and moment of arrival. Partitions are told apart first: rows that come in order are in order in each of them, which
// costs a sort next to nothing.
func (c *chunk) sort(partitions int32) {
	next := make([]int, partitions+1) // where the next one of each goes
	for _, r := range c.refs {
		next[r.partition+1]++
	}
	for p := range partitions {
		next[p+1] += next[p]
	}
	sorted := slices.Grow(c.spare[:0], len(c.refs))[:len(c.refs)]
	for _, r := range c.refs {
		sorted[next[r.partition]] = r
		next[r.partition]++
	}
	from := 0
	for _, end := range next[:partitions] {
		c.sortRefs(sorted[from:end], c.refs[from:end])
		from = end
	}
	c.refs, c.spare = sorted, c.refs
}

func (c *chunk) compare(a, b ref) int {
	if a.head[0] != b.head[0] {
		return cmp.Compare(a.head[0], b.head[0])
	}
	if a.head[1] != b.head[1] {
		return cmp.Compare(a.head[1], b.head[1])
	}
	if order := bytes.Compare(c.key(a), c.key(b)); order != 0 {
		return order
	}
	return cmp.Compare(a.at, b.at)
}

// run is a file of sorted records, a section for each partition. Runs are kept in the order in which their records arrived.
type run struct {
	path     string
	sections []section
}

type section struct{ offset, bytes int64 }

// runWriter writes a run.
type runWriter struct {
	run  run
	file *os.File
	buf  *bufio.Writer
	at   int64
}

func newRun(path string, partitions int32) (*runWriter, error) {
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	return &runWriter{run: run{path, make([]section, partitions)}, file: f, buf: bufio.NewWriterSize(f, 256<<10)}, nil
}

// add appends an encoded record. Partitions come in order.
func (w *runWriter) add(partition int32, raw []byte) error {
	s := &w.run.sections[partition]
	if s.bytes == 0 {
		s.offset = w.at
	}
	s.bytes += int64(len(raw))
	w.at += int64(len(raw))
	_, err := w.buf.Write(raw)
	return err
}

func (w *runWriter) close() (run, error) {
	return w.run, errors.Join(w.buf.Flush(), w.file.Close())
}

// sorter brings records in order with bounded memory: full chunks are sorted and written in the background, while the next one fills.
type sorter struct {
	dir        string // holds nothing else, and is the caller's to remove
	partitions int32
	chunkBytes int
	free       chan *chunk // bounds the memory
	now        *chunk
	background *errgroup.Group
	ctx        context.Context // of the background: it has ended once something failed there
	runs       []*run          // each is complete when background has ended
}

// newSorter returns a sorter that holds at most memory bytes of records, in chunks+1 parts. finish must be called.
func newSorter(ctx context.Context, dir string, partitions int32, memory, chunks int) *sorter {
	g, ctx := errgroup.WithContext(ctx)
	s := &sorter{
		dir: dir, partitions: partitions, chunkBytes: min(memory/(chunks+1), 1<<30), free: make(chan *chunk, chunks+1), now: new(chunk),
		background: g, ctx: ctx,
	}
	for range chunks {
		s.free <- new(chunk)
	}
	return s
}

func (s *sorter) add(partition int32, r record) error {
	if more := recordHeader + len(r.key) + len(r.value) + refBytes; s.now.bytes()+more > s.chunkBytes && len(s.now.refs) > 0 {
		if err := s.spill(); err != nil {
			return err
		}
	}
	s.makeRoom(recordHeader + len(r.key) + len(r.value))
	s.now.add(partition, r)
	return nil
}

// makeRoom for n bytes of data. After a first MiB a chunk gets all it may have, so that it is copied once and not at each doubling.
func (s *sorter) makeRoom(n int) {
	const small = 1 << 20
	data := s.now.data
	switch need := len(data) + n; {
	case need <= cap(data):
	case need <= small:
		s.now.data = slices.Grow(data, small-len(data))
	default:
		s.now.data = slices.Grow(data, max(n, s.chunkBytes-len(data)))
	}
}

func (s *sorter) spill() error {
	full, next := s.now, new(run)
	s.runs = append(s.runs, next)
	path := filepath.Join(s.dir, fmt.Sprintf("run-%d", len(s.runs)))
	s.background.Go(func() (err error) {
		*next, err = writeChunk(full, path, s.partitions)
		full.data, full.refs = full.data[:0], full.refs[:0]
		s.free <- full // has room for all there are
		return err
	})
	select {
	case s.now = <-s.free:
		return nil
	case <-s.ctx.Done():
		s.now = new(chunk)
		return context.Cause(s.ctx)
	}
}

func writeChunk(c *chunk, path string, partitions int32) (run, error) {
	c.sort(partitions)
	w, err := newRun(path, partitions)
	if err != nil {
		return run{}, err
	}
	for _, r := range c.refs {
		if err := w.add(r.partition, c.data[r.at:][:recordBytes(c.data[r.at:])]); err != nil {
			return run{}, errors.Join(err, w.file.Close())
		}
	}
	return w.close()
}

// finish ends the background, and returns what is to be merged. ok is false if the caller has failed and only wants to be rid of it.
func (s *sorter) finish(ok bool) (*sorted, error) {
	var err error
	if ok && len(s.now.refs) > 0 {
		err = s.spill()
	}
	if failed := s.background.Wait(); failed != nil {
		err = failed
	}
	if err != nil || !ok {
		return nil, err
	}
	out := &sorted{dir: s.dir, partitions: s.partitions}
	for _, r := range s.runs {
		out.runs = append(out.runs, *r)
	}
	return out, nil
}

// maxFanIn is how many runs are merged at a time: each has a buffer and an open file.
const maxFanIn = 128

// sorted are the runs of all records.
type sorted struct {
	dir        string
	partitions int32
	runs       []run
	merged     int
}

// reduce merges neighbouring runs until few enough are left for one merge.
func (s *sorted) reduce(ctx context.Context, fanIn int) error {
	for len(s.runs) > fanIn {
		var fewer []run
		for group := range slices.Chunk(s.runs, fanIn) {
			r, err := s.mergeRuns(ctx, group)
			if err != nil {
				return err
			}
			fewer = append(fewer, r)
		}
		s.runs = fewer
	}
	return nil
}

func (s *sorted) mergeRuns(ctx context.Context, group []run) (run, error) {
	s.merged++
	w, err := newRun(filepath.Join(s.dir, fmt.Sprintf("merged-%d", s.merged)), s.partitions)
	if err != nil {
		return run{}, err
	}
	for p := range s.partitions {
		err := merge(ctx, group, p, func(raw []byte) error { return w.add(p, raw) })
		if err != nil {
			return run{}, errors.Join(err, w.file.Close())
		}
	}
	for _, r := range group {
		if err := os.Remove(r.path); err != nil {
			return run{}, errors.Join(err, w.file.Close())
		}
	}
	return w.close()
}

// merge calls fn for each encoded record of a partition, by key and, where that is equal, in the order of arrival. raw is valid during
// this call and the next one.
func merge(ctx context.Context, runs []run, partition int32, fn func(raw []byte) error) (err error) {
	var heads []*head
	defer func() {
		for _, h := range heads {
			err = errors.Join(err, h.file.Close())
		}
	}()
	for i, r := range runs {
		s := r.sections[partition]
		if s.bytes == 0 {
			continue
		}
		f, err := os.Open(r.path)
		if err != nil {
			return err
		}
		h := &head{order: i, file: f, from: bufio.NewReaderSize(io.NewSectionReader(f, s.offset, s.bytes), 64<<10)}
		heads = append(heads, h)
		if err := h.next(); err != nil {
			return fmt.Errorf("read %s: %w", r.path, err)
		}
	}
	return drain(ctx, slices.Clone(heads), fn)
}

// drain merges heads that each have a record.
func drain(ctx context.Context, heads []*head, fn func(raw []byte) error) error {
	for i := len(heads)/2 - 1; i >= 0; i-- {
		sink(heads, i)
	}
	for n := 0; len(heads) > 0; n++ {
		if n%4096 == 0 && ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := fn(heads[0].raw); err != nil {
			return err
		}
		switch err := heads[0].next(); {
		case err == io.EOF:
			heads[0] = heads[len(heads)-1]
			heads = heads[:len(heads)-1]
		case err != nil:
			return fmt.Errorf("read %s: %w", heads[0].file.Name(), err)
		}
		sink(heads, 0)
	}
	return nil
}

// sink restores the heap below i: the smallest head is the first.
func sink(heads []*head, i int) {
	for {
		least := i
		for child := 2*i + 1; child <= 2*i+2 && child < len(heads); child++ {
			if heads[child].before(heads[least]) {
				least = child
			}
		}
		if least == i {
			return
		}
		heads[i], heads[least] = heads[least], heads[i]
		i = least
	}
}

// head is the next record of a run's section.
type head struct {
	order int
	file  *os.File
	from  *bufio.Reader
	raw   []byte
	spare []byte // the record before: a caller of merge may still look at it
	key   []byte
}

func (h *head) before(other *head) bool {
	if order := bytes.Compare(h.key, other.key); order != 0 {
		return order < 0
	}
	return h.order < other.order
}

// next reads a record. io.EOF after the last one.
func (h *head) next() error {
	header, err := h.from.Peek(recordHeader)
	if err != nil {
		if err == io.EOF && len(header) > 0 {
			err = io.ErrUnexpectedEOF
		}
		return err
	}
	n := recordBytes(header)
	h.raw, h.spare = slices.Grow(h.spare[:0], n)[:n], h.raw
	if _, err := io.ReadFull(h.from, h.raw); err != nil {
		return fmt.Errorf("%w", io.ErrUnexpectedEOF)
	}
	h.key = parseRecord(h.raw).key
	return nil
}

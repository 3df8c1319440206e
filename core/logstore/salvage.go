package logstore

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/internal/basics/dirsync"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// A store that does not open may still have the only copies of some entries. This file reads its
// records in the order in which they were written, and notes where some are missing (logstore.I9).

// Suffixes of the directories beside a store.
const (
	damagedSuffix  = damage.LogSuffix
	partialSuffix  = ".partial"  // the new store, until it is complete
	salvagedSuffix = ".salvaged" // the damaged store, once it has been read
)

// salvageInto builds a missing store from the damaged one beside it, if there is one. It changes no file of that.
func salvageInto(dir string, opts Options) error {
	files := opts.FS
	from := dir + damagedSuffix
	partial := dir + partialSuffix
	if !exists(files, from) {
		return nil
	}
	if names, err := files.List(dir); len(names) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist) {
		opts.Logger.Warn("a damaged raft log is not read, because there is another log", "damaged", from, "dir", dir)
		return nil
	}
	if nested := files.PathJoin(from, files.PathBase(dir)); exists(files, nested) {
		return fmt.Errorf("%s was moved into an older directory: move it back to %s, move %s out of the data directory, and repeat the rename", nested, dir, from)
	}
	if err := files.RemoveAll(partial); err != nil {
		return err
	}
	to, err := Open(partial, Options{FS: files, MemTableBytes: opts.MemTableBytes, DisableAutomaticCompactions: opts.DisableAutomaticCompactions})
	if err != nil {
		return err
	}
	to.disk.space.End() // a full disk is an error, because nobody would see the wait
	r := &salvager{files: &segmentFiles{fs: files, dir: from}, logs: newRemains(to)}
	if err := errors.Join(r.run(), to.Close()); err != nil {
		return fmt.Errorf("copy the readable entries of %s: %w", from, err)
	}
	kept := dir + salvagedSuffix
	for n := 2; exists(files, kept); n++ {
		kept = fmt.Sprint(dir, salvagedSuffix, "-", n)
	}
	if err := files.RemoveAll(dir); err != nil { // it is empty
		return err
	}
	for _, move := range [][2]string{{partial, dir}, {from, kept}} {
		if err := errors.Join(files.Rename(move[0], move[1]), dirsync.With(files.OpenDir, files.PathDir(dir))); err != nil {
			return err
		}
	}
	opts.Logger.Warn("copied the readable entries of the damaged raft log; delete its directory once pegasus cluster health passes", "dir", kept)
	return nil
}

func exists(files vfs.FS, path string) bool {
	_, err := files.Stat(path)
	return err == nil
}

// salvager reads a damaged store.
type salvager struct {
	files *segmentFiles
	logs  *remains
	batch uint64 // the newest of Pebble's batches so far
	mark  mark   // its sequence advances with the frames
}

func (r *salvager) run() error {
	for _, step := range []func() error{r.readTables, r.readWriteAheadFiles, r.readSegments, r.logs.finish} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func (r *salvager) readTables() error {
	for rest := (salvage.Range{To: []byte{spaceEnd}}); !rest.Empty(); {
		page, err := damage.ReadPage(r.files.fs, r.files.dir, rest)
		if err != nil {
			return err
		}
		for _, row := range page.Rows {
			if !row.Deleted {
				r.record(row.Key, row.Value, row.Unsure)
			}
		}
		rest.From = page.To
	}
	return nil
}

// record takes one of Pebble's records, unless it is damaged. unsure says that a newer version may be unreadable.
func (r *salvager) record(key, value []byte, unsure bool) {
	var v [4]uint64
	switch {
	case bytes.Equal(key, batchKey):
		if n, err := decodeBatchNumbers(value); err == nil {
			r.batch = n.batch
		}
	case bytes.Equal(key, markKey) && decodeNumbers(key, value, v[:]) == nil:
		r.mark = mark{id: v[0], segment: v[1], sequence: v[2]}
	case len(key) == entryKeyBytes:
		r.logs.entry(key, value, unsure)
	case len(key) == stateKeyBytes:
		if name := key[replicaPrefixBytes]; decodeNumbers(key, value, v[:numbersOf[name]]) == nil {
			r.logs.state(replicaOf(key), name, v)
		}
	}
}

// readFile returns a file's content, with zeros where the disk has lost a block.
func (r *salvager) readFile(path string) ([]byte, error) {
	f, err := r.files.fs.Open(path)
	if damage.IsLoss(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	content := make([]byte, info.Size())
	if err := readBlocks(f, content, 0); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return content, nil
}

func (r *salvager) readWriteAheadFiles() error {
	names, err := r.files.fs.List(r.files.dir)
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) })
	for _, name := range names {
		digits, is := strings.CutSuffix(name, ".log")
		if number, bad := strconv.ParseUint(digits, 10, 64); is && bad == nil {
			content, err := r.readFile(r.files.fs.PathJoin(r.files.dir, name))
			if err != nil {
				return err
			}
			eachWholeRecord(content, uint32(number), r.applyBatch)
		}
	}
	return err
}

// eachWholeRecord visits the records of a write-ahead file of which no chunk is damaged.
func eachWholeRecord(content []byte, log uint32, visit func(record []byte)) {
	r := &walReader{log: log}
	var record []byte
	for block := range slices.Chunk(content, walBlockBytes) {
		r.n = copy(r.block[:], block)
		for at := 0; at+walHeaderBytes <= r.n; {
			c, ok := r.chunkAt(at)
			if !ok {
				at, r.inside = at+1, false
				continue
			}
			if c.kind == walFull || c.kind == walFirst {
				record, r.inside = record[:0], true
			}
			at, record = at+walHeaderBytes+len(c.payload), append(record, c.payload...)
			if r.inside && (c.kind == walFull || c.kind == walLast) {
				visit(record)
				r.inside = false
			}
		}
	}
}

func (r *salvager) applyBatch(batch []byte) {
	n, err := batchHead(batch)
	if err != nil || n.batch <= r.batch {
		return
	}
	if n.batch != r.batch+1 {
		r.logs.gap()
	}
	for rest := batch[batchHeaderBytes:]; len(rest) > 0; {
		kind, key, value, after, ok := cutOperation(rest)
		rest = after
		switch {
		case !ok:
			r.logs.gap()
		case kind == pebble.InternalKeyKindSet:
			r.record(key, value, false)
		case len(key) == entryKeyBytes && len(value) == entryKeyBytes:
			r.logs.discard(replicaOf(key), span{indexOf(key), indexOf(value)})
		case len(key) == replicaPrefixBytes:
			r.logs.state(replicaOf(key), kindRemove, [4]uint64{})
		}
	}
}

func indexOf(entryKey []byte) uint64 { return binary.BigEndian.Uint64(entryKey[replicaPrefixBytes:]) }

func (r *salvager) readSegments() error {
	numbers, err := r.files.list()
	var held frame // until the next one shows that it was not torn, and its number used again
	for _, segment := range numbers {
		content, err := r.readFile(r.files.path(segment))
		if err != nil {
			return err
		}
		for offset := 0; offset+headerBytes <= len(content); offset += blockBytes {
			f, ok := frameAt(content, cmp.Or(r.mark.id, binary.BigEndian.Uint64(content[offset+4:])), place{segment, uint32(offset)})
			if !ok || f.sequence <= r.mark.sequence || f.sequence < held.sequence || f.sequence == held.sequence && held.intact() {
				continue
			}
			if f.sequence > held.sequence && (held.intact() || f.previous == held.sum) {
				r.applyFrame(&held)
			}
			r.mark.id, held = f.id, f
		}
	}
	r.applyFrame(&held)
	return err
}

func (r *salvager) applyFrame(f *frame) {
	if f.body == nil {
		return
	}
	if f.sequence != r.mark.sequence+1 {
		r.logs.gap()
	}
	r.mark.sequence = f.sequence
	var search segmentReader
	err := f.each(func(c *change) {
		if c.kind != kindEntries {
			r.logs.state(c.replica, c.kind, c.numbers)
			return
		}
		l := r.logs.overwrite(c.replica, c.extent.first)
		for data, run := f.entriesOf(c), (span{c.extent.first, c.last + 1}); run.from < run.to; {
			index, value, rest := search.nextIntact(l, data, run)
			data, run.from = rest, index+1
			if value == nil {
				break
			}
			r.logs.entry(search.key[:], value, false)
		}
	})
	if err != nil {
		r.logs.gap()
	}
}

package replica

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path/filepath"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/logstore"
)

// A snapshot consists of the state at an index and the earlier log entries that streams have not
// published. Without those, its receiver could not continue publishing as leader. They are in the file
// HELD beside the engine's files (docs/formats/held.md). After swapping the engine, the receiver copies
// them into its log store and removes the file; while the file exists, the log is incomplete. Nothing
// else is written to the log meanwhile, so a crash at any point only repeats the copy.

const (
	heldName      = "HELD"
	heldVersion   = 1
	heldHeadBytes = 1 + 3*8
	// heldChunkBytes is how much of the retained log is in memory at a time.
	heldChunkBytes = 1 << 20
	// maxHeldEntryBytes bounds the allocation that a length in the file can cause.
	maxHeldEntryBytes = 128 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// heldHead is the header of a HELD file, which contains the entries (base, last].
type heldHead struct {
	base logstore.Position
	last uint64
}

func appendHeldHead(dst []byte, h heldHead) []byte {
	dst = append(dst, heldVersion)
	for _, v := range [...]uint64{h.base.Index, h.base.Term, h.last} {
		dst = binary.BigEndian.AppendUint64(dst, v)
	}
	return dst
}

func parseHeldHead(raw []byte) (heldHead, error) {
	switch {
	case len(raw) == 0 || raw[0] != heldVersion:
		return heldHead{}, fmt.Errorf("version is not %d: upgrade this node", heldVersion)
	case len(raw) != heldHeadBytes:
		return heldHead{}, fmt.Errorf("head of %d bytes, want %d", len(raw), heldHeadBytes)
	}
	h := heldHead{base: logstore.Position{Index: be64(raw[1:]), Term: be64(raw[9:])}, last: be64(raw[17:])}
	if h.base.Index >= h.last {
		return heldHead{}, fmt.Errorf("entries from %d to %d", h.base.Index+1, h.last)
	}
	return h, nil
}

// writeFrame writes u32 length | u32 CRC32C | payload.
func writeFrame(w io.Writer, payload []byte) error {
	head := binary.BigEndian.AppendUint32(nil, uint32(len(payload)))
	head = binary.BigEndian.AppendUint32(head, crc32.Checksum(payload, castagnoli))
	if _, err := w.Write(head); err != nil {
		return err
	}
	_, err := w.Write(payload)
	return err
}

func readFrame(r io.Reader) ([]byte, error) {
	var head [8]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	n, sum := binary.BigEndian.Uint32(head[:]), binary.BigEndian.Uint32(head[4:])
	if n > maxHeldEntryBytes {
		return nil, fmt.Errorf("frame of %d bytes exceeds the limit of %d", n, maxHeldEntryBytes)
	}
	payload := make([]byte, n)
	if _, err := io.ReadFull(r, payload); err != nil {
		return nil, err
	}
	if got := crc32.Checksum(payload, castagnoli); got != sum {
		return nil, fmt.Errorf("checksum %08x, stored %08x", got, sum)
	}
	return payload, nil
}

// heldLog copies entries between a replica's log and HELD files.
type heldLog struct {
	disk     *disk
	log      *logstore.Log
	writeNow func(logstore.Write) error
	closed   func() bool
}

// write writes the entries (held, applied] to the HELD file of the checkpoint in dir. If this
// member's log starts later, so does the file, and the receiver declares a gap when it leads.
func (l *heldLog) write(dir string, held, applied uint64) error {
	for {
		err := l.tryWrite(dir, held, applied)
		if !errors.Is(err, raft.ErrCompacted) { // else the log was truncated meanwhile: retry
			return err
		}
		if err := l.disk.fs.Remove(filepath.Join(dir, heldName)); err != nil && !isNotExist(err) {
			return fmt.Errorf("write held log: %w", err)
		}
	}
}

func (l *heldLog) tryWrite(dir string, held, applied uint64) error {
	truncated, _ := l.log.Truncated()
	base := max(held, truncated)
	if base >= applied {
		return nil
	}
	term, err := l.log.Term(base)
	if err != nil {
		return fmt.Errorf("write held log: term of entry %d: %w", base, err)
	}
	f, err := l.disk.fs.Create(filepath.Join(dir, heldName))
	if err != nil {
		return fmt.Errorf("write held log: %w", err)
	}
	w := bufio.NewWriterSize(f, 64<<10)
	err = writeFrame(w, appendHeldHead(nil, heldHead{base: logstore.Position{Index: base, Term: term}, last: applied}))
	for from := base + 1; err == nil && from <= applied; {
		var entries []*raftpb.Entry
		if entries, err = l.log.Entries(from, applied+1, heldChunkBytes); err != nil {
			break
		}
		for _, e := range entries {
			var raw []byte
			if raw, err = proto.Marshal(e); err == nil {
				err = writeFrame(w, raw)
			}
			if err != nil {
				break
			}
		}
		from += uint64(len(entries))
		if l.closed() {
			err = ErrClosed
		}
	}
	if err = errors.Join(err, w.Flush(), f.Close()); err != nil {
		return fmt.Errorf("write held log: %w", err)
	}
	return nil
}

// hasHeld reports whether the engine in dir still has a HELD file to copy into the log store.
func (d *disk) hasHeld(dir string) (bool, error) {
	_, err := d.fs.Stat(filepath.Join(dir, heldName))
	if isNotExist(err) {
		return false, nil
	}
	return err == nil, err
}

// restore durably replaces the log with the HELD file in dir, and removes the file. hs is the
// replica's hard state, and applied that of the engine in dir. It can be repeated after a crash.
func (l *heldLog) restore(dir string, hs *raftpb.HardState, applied engine.Applied) error {
	name := filepath.Join(dir, heldName)
	f, err := l.disk.fs.Open(name)
	if err != nil {
		return fmt.Errorf("restore held log: %w", err)
	}
	err = l.copy(bufio.NewReaderSize(f, 64<<10), hs, applied)
	if err = errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("restore held log: %w", err)
	}
	// Remove the file durably before any later append, which a second restore would undo.

	// gofail: var crashBeforeHeldRemoved struct{}
	// crash()
	if err := errors.Join(l.disk.fs.Remove(name), l.disk.syncDir(dir)); err != nil {
		return fmt.Errorf("restore held log: %w", err)
	}
	return nil
}

func readHeldHead(r io.Reader) (head heldHead, err error) {
	raw, err := readFrame(r)
	if err != nil {
		return head, fmt.Errorf("%s: head: %w", heldName, err)
	}
	if head, err = parseHeldHead(raw); err != nil {
		return head, fmt.Errorf("%s: %w", heldName, err)
	}
	return head, nil
}

func (l *heldLog) copy(r io.Reader, hs *raftpb.HardState, applied engine.Applied) error {
	head, err := readHeldHead(r)
	if err != nil {
		return err
	}
	if head.last > applied.Index {
		return fmt.Errorf("%s: ends at entry %d, but the engine has applied %d", heldName, head.last, applied.Index)
	}
	if term, err := l.log.Term(head.last); head.last < applied.Index || err == nil && term == applied.Term {
		return nil // already copied; only the removal of the file was interrupted
	}
	// The commit index must lie within the log, so it starts at base and is raised afterwards.
	err = l.writeLog(logstore.Write{Reset: &head.base, Sync: true, HardState: &raftpb.HardState{
		Term: new(hs.GetTerm()), Vote: new(hs.GetVote()), Commit: new(head.base.Index),
	}})
	for next := head.base.Index + 1; err == nil && next <= head.last; {
		var chunk []*raftpb.Entry
		if chunk, err = readHeld(r, next, head.last); err == nil {
			next += uint64(len(chunk))
			// gofail: var crashInHeldLog struct{}
			// crash()
			err = l.writeLog(logstore.Write{Entries: chunk, Sync: next > head.last})
		}
	}
	return err
}

// readHeld reads one chunk of the entries [next, last].
func readHeld(r io.Reader, next, last uint64) (chunk []*raftpb.Entry, err error) {
	for size := 0; next <= last && size < heldChunkBytes; next++ {
		raw, err := readFrame(r)
		if err != nil {
			return nil, fmt.Errorf("%s: entry %d: %w", heldName, next, err)
		}
		e := &raftpb.Entry{}
		if err := proto.Unmarshal(raw, e); err != nil {
			return nil, fmt.Errorf("%s: entry %d: %w", heldName, next, err)
		}
		if e.GetIndex() != next {
			return nil, fmt.Errorf("%s: found entry %d, want %d", heldName, e.GetIndex(), next)
		}
		chunk = append(chunk, e)
		size += len(raw)
	}
	return chunk, nil
}

// writeLog is writeNow on the group's log, but retries while the queue is full.
func (l *heldLog) writeLog(w logstore.Write) error {
	w.Log = l.log
	for {
		if l.closed() {
			return ErrClosed
		}
		err := l.writeNow(w)
		if !errors.Is(err, logstore.ErrBusy) {
			return err
		}
	}
}

// installHeld finishes installing a snapshot that has a HELD file. That can take long, so it runs
// as a job rather than on the applier. No entry is appended or applied meanwhile.
func (g *Group) installHeld(dir string, number uint64) {
	g.restoring.Lock()
	defer g.restoring.Unlock()
	hs, ok := g.hardStateOf(number)
	if g.closed.Load() || !ok {
		return
	}
	if err := g.held.restore(dir, hs, g.eng.current.Applied()); err != nil {
		if !g.closed.Load() {
			g.quarantine(err)
		}
		return
	}
	g.mu.Lock()
	g.appends.endInstall(number, true)
	g.mu.Unlock()
	g.host.wakeRaft(g)
}

// hardStateOf returns the hard state that goes with a snapshot, or false if a newer one supersedes it.
func (g *Group) hardStateOf(number uint64) (*raftpb.HardState, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	w := g.appends.beginInstall(number)
	if w == nil {
		return nil, false
	}
	if w.HardState != nil {
		return w.HardState, true
	}
	return g.log.HardState(), true
}

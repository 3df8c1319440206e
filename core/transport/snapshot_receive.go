package transport

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
)

// lingerTimeout is how long a receiver that has given its result keeps reading: closing with unread bytes would make the kernel
// throw the result away.
const lingerTimeout = 2 * time.Second

// serveSnapshot is a snapshot stream from its handshake to its end.
func (t *Transport) serveSnapshot(w http.ResponseWriter, r *http.Request) {
	h, ok := t.welcome(w, r, snapshotStream)
	if !ok {
		return
	}
	slots, limit := t.receives, "set by its snapshot.parallel"
	if r.Header.Get(headerControl) != "" {
		slots, limit = t.controlReceives, "for the control plane"
	}
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	default:
		writeRefusal(w, refused(ReasonBusy, "the receiver is at its limit of concurrent incoming snapshots (%d, %s)", cap(slots), limit))
		return
	}
	conn, err := t.upgrade(w, h, snapshotStream)
	if err != nil {
		t.log.Debug("snapshot stream ended in its handshake", "node", h.From, "err", err)
		return
	}
	defer conn.Close()
	defer context.AfterFunc(r.Context(), func() { conn.Close() })()
	rc := &snapshotReceiver{t: t, conn: conn, from: h.From}
	if err := rc.run(); err != nil {
		t.log.Warn("receiving a snapshot failed", "node", h.From, "group", rc.header.Group, "err", unlessEnded(t.ended, err))
	}
}

// snapshotReceiver receives one snapshot.
type snapshotReceiver struct {
	t      *Transport
	conn   net.Conn
	from   keys.NodeID
	frames *frameReader
	header SnapshotHeader
	hash   string // of files, "" = SHA-256
	synced int64  // bytes of complete files
}

// run receives, tells the handler, and only then the sender (I5).
func (rc *snapshotReceiver) run() error {
	rc.frames = newFrameReader(rc.conn, snapshotFrameLimit)
	err := rc.receive()
	answerErr := writeFrame(rc.conn, resultFrame(err), rc.t.opts.StallTimeout)
	if answerErr == nil {
		rc.linger()
	}
	if err == nil && answerErr != nil {
		return fmt.Errorf("confirm a complete snapshot: %w", answerErr)
	}
	return err
}

// linger reads and forgets until the sender has closed.
func (rc *snapshotReceiver) linger() {
	if rc.conn.SetReadDeadline(time.Now().Add(lingerTimeout)) == nil {
		_, _ = io.Copy(io.Discard, rc.conn) // ends by the sender or by the deadline; nothing that is read matters any more
	}
}

func (rc *snapshotReceiver) receive() error {
	if err := rc.readHeader(); err != nil {
		return err
	}
	dir, err := rc.t.opts.Handler.BeginSnapshot(rc.from, rc.header)
	if err != nil {
		return err
	}
	err = rc.receiveInto(dir)
	rc.keepAlive(func() { rc.t.opts.Handler.FinishSnapshot(rc.from, rc.header, dir, err) })
	return err
}

// keepAlive repeats the last progress frame while work runs whose duration grows with the snapshot.
func (rc *snapshotReceiver) keepAlive(work func()) {
	var repeating sync.WaitGroup
	defer repeating.Wait()
	done := make(chan struct{})
	defer close(done)
	repeating.Go(func() {
		for err := error(nil); err == nil; err = rc.answer(progressFrame(rc.synced)) {
			select {
			case <-done:
				return
			case <-time.After(rc.t.opts.StallTimeout / 3):
			}
		}
	})
	work()
}

func (rc *snapshotReceiver) readHeader() error {
	payload, err := rc.expect(kindSnapshotHeader)
	if err != nil {
		return fmt.Errorf("read snapshot header: %w", err)
	}
	var offer snapshotOffer
	if err := json.Unmarshal(payload, &offer); err != nil {
		return fmt.Errorf("%w: decode snapshot header: %w", ErrCorrupt, err)
	}
	rc.header = offer.SnapshotHeader
	if offer.Hash == hashXXH64 {
		rc.hash = hashXXH64
	}
	return rc.header.check(rc.t.opts.MaxSnapshotBytes)
}

func (rc *snapshotReceiver) receiveInto(dir string) error {
	if err := rc.t.opts.FS.MkdirAll(dir); err != nil {
		return fmt.Errorf("make directory for a snapshot: %w", err)
	}
	if err := rc.answer(payloadFrame(kindSnapshotAccept, []byte(rc.hash))); err != nil {
		return err
	}
	for i, f := range rc.header.Files {
		if err := rc.receiveFile(i, f, filepath.Join(dir, f.Name)); err != nil {
			return fmt.Errorf("receive %q: %w", f.Name, err)
		}
	}
	if _, err := rc.expect(kindSnapshotEnd); err != nil {
		return fmt.Errorf("receive the end: %w", err)
	}
	if err := rc.t.opts.FS.SyncDir(dir); err != nil {
		return fmt.Errorf("sync directory of a snapshot: %w", err)
	}
	return nil
}

// receiveFile leaves a complete and synced file, or an error and whatever was written.
func (rc *snapshotReceiver) receiveFile(index int, f FileInfo, path string) error {
	file, err := rc.t.opts.FS.Create(path)
	if err != nil {
		return err
	}
	err = rc.fill(file, index, f)
	if err == nil {
		err = file.Sync()
	}
	if err := errors.Join(err, file.Close()); err != nil {
		return err
	}
	// gofail: var crashInSnapshotReceive struct{}
	// crash()
	rc.synced += f.Bytes
	return rc.answer(progressFrame(rc.synced))
}

// fill writes the chunks of a file until its end frame, and compares length and hash.
func (rc *snapshotReceiver) fill(file File, index int, f FileInfo) error {
	sum := newFileHash(rc.hash)
	offset := int64(0)
	synced := int64(0)
	for offset < f.Bytes {
		data, err := rc.readChunk(index, offset, f.Bytes-offset)
		if err != nil {
			return err
		}
		if _, err := file.Write(data); err != nil {
			return fmt.Errorf("write %d bytes at %d: %w", len(data), offset, err)
		}
		sum.Write(data)
		offset += int64(len(data))
		if progress := rc.t.opts.OnSnapshotProgress; progress != nil {
			progress(rc.header, len(data))
		}
		if offset-synced >= snapshotSyncBytes {
			if err := file.Sync(); err != nil {
				return fmt.Errorf("sync at %d: %w", offset, err)
			}
			synced = offset
		}
	}
	payload, err := rc.expect(kindSnapshotFile)
	if err != nil {
		return fmt.Errorf("receive the hash: %w", err)
	}
	if len(payload) != fileEndBytes || binary.BigEndian.Uint32(payload) != uint32(index) {
		return fmt.Errorf("%w: end of another file than number %d", ErrCorrupt, index)
	}
	if !bytes.HasPrefix(payload[4:], sum.Sum(nil)) {
		return fmt.Errorf("%w: hash of the whole file", ErrCorrupt)
	}
	return nil
}

// readChunk returns the data of the next chunk, which must be the one that is due. It is valid until the next read.
func (rc *snapshotReceiver) readChunk(index int, offset, left int64) ([]byte, error) {
	payload, err := rc.expect(kindSnapshotChunk)
	if err != nil {
		return nil, fmt.Errorf("receive the chunk at %d: %w", offset, err)
	}
	if len(payload) <= chunkHeadBytes {
		return nil, fmt.Errorf("%w: chunk of %d bytes", ErrCorrupt, len(payload))
	}
	gotIndex, gotOffset := binary.BigEndian.Uint32(payload), binary.BigEndian.Uint64(payload[4:])
	data := payload[chunkHeadBytes:]
	if gotIndex != uint32(index) || gotOffset != uint64(offset) || int64(len(data)) > left {
		return nil, fmt.Errorf("%w: got a chunk of %d bytes at %d of file %d, want at most %d bytes at %d of file %d",
			ErrCorrupt, len(data), gotOffset, gotIndex, left, offset, index)
	}
	return data, nil
}

// expect reads one frame, which must be of that kind.
func (rc *snapshotReceiver) expect(kind byte) ([]byte, error) {
	if err := rc.conn.SetReadDeadline(time.Now().Add(rc.t.opts.StallTimeout)); err != nil {
		return nil, err
	}
	f, err := rc.frames.next()
	if err != nil {
		return nil, stalled(noEOF(err))
	}
	if f.kind != kind {
		return nil, fmt.Errorf("%w: got a frame of kind %d, want kind %d", ErrCorrupt, f.kind, kind)
	}
	return f.payload, nil
}

func (rc *snapshotReceiver) answer(frame []byte) error {
	if err := writeFrame(rc.conn, frame, rc.t.opts.StallTimeout); err != nil {
		return fmt.Errorf("answer the sender: %w", err)
	}
	return nil
}

func snapshotFrameLimit(kind byte) int {
	switch kind {
	case kindSnapshotHeader:
		return snapshotMaxHeaderBytes
	case kindSnapshotChunk:
		return chunkHeadBytes + snapshotMaxChunkBytes
	case kindSnapshotFile:
		return fileEndBytes
	case kindSnapshotEnd:
		return 0
	default:
		return -1
	}
}

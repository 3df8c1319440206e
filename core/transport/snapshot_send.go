package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"net"
	"path/filepath"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
)

// lastWordsTimeout is how long a sender whose connection broke waits for the receiver's reason, which may still be on its way.
const lastWordsTimeout = time.Second

// SendSnapshot streams the files that h names from dir to a node, and returns nil once the receiver has them on disk and has
// accepted them. It waits while Options.SnapshotSends others are under way. The files must not change meanwhile.
//
// It fails with *RefusedError when the receiver does not let this node in or is busy (ReasonBusy: try later), with *RemoteError
// when it gave up, ErrStalled when it made no progress, ErrTooLarge or ErrClosed. After an error the receiver may nevertheless
// have the snapshot: the confirmation can get lost.
func (t *Transport) SendSnapshot(ctx context.Context, to keys.NodeID, h SnapshotHeader, dir string) error {
	ctx, release := t.bound(ctx)
	defer release()
	err := t.sendSnapshot(ctx, to, h, dir)
	if err == nil {
		return nil
	}
	return fmt.Errorf("send snapshot of %s to node %d: %w", h.Group, to, unlessEnded(ctx, err))
}

func (t *Transport) sendSnapshot(ctx context.Context, to keys.NodeID, h SnapshotHeader, dir string) error {
	if err := h.check(t.opts.MaxSnapshotBytes); err != nil {
		return err
	}
	slots, flags := t.sends, []string(nil)
	if h.Group == (keys.PartitionID{}) {
		slots, flags = t.controlSends, []string{headerControl}
	}
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	case <-ctx.Done():
		return ctx.Err()
	}
	conn, err := t.dialStream(ctx, to, snapshotStream, flags...)
	if err != nil {
		return err
	}
	s := &snapshotSender{t: t, peer: t.peer(to), conn: conn, header: h, dir: dir, hash: hashXXH64, answers: make(chan answerFrame), gone: make(chan struct{})}
	return s.run(ctx)
}

// snapshotSender sends one snapshot.
type snapshotSender struct {
	t      *Transport
	peer   *peer // counts the bytes; nil beyond maxPeers
	conn   net.Conn
	header SnapshotHeader
	dir    string
	hash   string // of files: the offer, and then the receiver's choice

	answers chan answerFrame
	gone    chan struct{} // closed when nobody takes answers any more
}

// answerFrame is what the receiver said, or why nothing more can be heard of it. Its payload is kept by nobody.
type answerFrame struct {
	kind byte
	text string
	err  error
}

// run closes the connection, and returns when its reader has ended.
func (s *snapshotSender) run(ctx context.Context) error {
	stop := context.AfterFunc(ctx, func() { s.conn.Close() })
	defer stop()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		s.listen()
	}()
	err := s.send(ctx)
	close(s.gone)
	s.conn.Close()
	<-ended
	return err
}

// listen reads answers until the last one.
func (s *snapshotSender) listen() {
	r := newFrameReader(s.conn, answerLimit)
	for {
		a := readAnswerFrame(r)
		select {
		case s.answers <- a:
		case <-s.gone:
			return
		}
		if a.err != nil || a.kind == kindSnapshotResult {
			return
		}
	}
}

func readAnswerFrame(r *frameReader) answerFrame {
	f, err := r.next()
	if err != nil {
		return answerFrame{err: fmt.Errorf("read the receiver's answer: %w", err)}
	}
	return answerFrame{kind: f.kind, text: string(f.payload)}
}

func answerLimit(kind byte) int {
	switch kind {
	case kindSnapshotAccept:
		return len(hashXXH64)
	case kindSnapshotProgress:
		return progressBytes
	case kindSnapshotResult:
		return snapshotMaxResultBytes
	default:
		return -1
	}
}

func (s *snapshotSender) send(ctx context.Context) error {
	header, err := headerFrame(s.header, s.hash)
	if err != nil {
		return err
	}
	if err := s.write(header); err != nil {
		return err
	}
	if err := s.await(kindSnapshotAccept); err != nil {
		return err
	}
	buf := newFrame(chunkHeadBytes + s.t.chunkBytes)
	for i, f := range s.header.Files {
		if err := s.sendFile(ctx, i, f, buf); err != nil {
			return err
		}
	}
	if err := s.write(payloadFrame(kindSnapshotEnd, nil)); err != nil {
		return err
	}
	return s.await(kindSnapshotResult)
}

func (s *snapshotSender) sendFile(ctx context.Context, index int, f FileInfo, buf []byte) (err error) {
	open := s.header.Open
	if open == nil {
		open = s.t.opts.FS.Open
	}
	file, err := open(filepath.Join(s.dir, f.Name))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	sum := newFileHash(s.hash)
	for offset := int64(0); offset < f.Bytes; {
		n := min(f.Bytes-offset, int64(s.t.chunkBytes))
		frame := buf[:frameHeaderBytes+chunkHeadBytes+int(n)]
		if err := readChunk(file, sum, index, offset, frame); err != nil {
			return fmt.Errorf("read %q at %d of %d bytes: %w", f.Name, offset, f.Bytes, err)
		}
		if err := s.sendChunk(ctx, frame); err != nil {
			return err
		}
		offset += n
	}
	if err := expectEnd(file); err != nil {
		return fmt.Errorf("read %q past its %d bytes: %w", f.Name, f.Bytes, err)
	}
	return s.write(fileEndFrame(index, sum.Sum(nil)))
}

// readChunk fills the frame with the next bytes of the file.
func readChunk(file io.Reader, sum hash.Hash, index int, offset int64, frame []byte) error {
	head := frame[frameHeaderBytes:]
	binary.BigEndian.PutUint32(head, uint32(index))
	binary.BigEndian.PutUint64(head[4:], uint64(offset))
	data := head[chunkHeadBytes:]
	if _, err := io.ReadFull(file, data); err != nil {
		return noEOF(err)
	}
	sum.Write(data)
	sealFrame(frame, kindSnapshotChunk)
	return nil
}

// expectEnd fails when a file is longer than its header said.
func expectEnd(file io.Reader) error {
	var one [1]byte
	switch _, err := io.ReadFull(file, one[:]); err {
	case io.EOF:
		return nil
	case nil:
		return errors.New("the file has grown")
	default:
		return err
	}
}

// sendChunk waits for its turn at the node's rate, writes, and looks whether the receiver has given up.
func (s *snapshotSender) sendChunk(ctx context.Context, frame []byte) error {
	if err := s.t.limiter.WaitN(ctx, len(frame)-frameHeaderBytes-chunkHeadBytes); err != nil {
		// The limiter does not wait for a turn that would come behind the deadline.
		return fmt.Errorf("%w: %w", context.DeadlineExceeded, err)
	}
	if err := s.write(frame); err != nil {
		return err
	}
	if s.peer != nil {
		s.peer.sentSnapshotBytes.Add(uint64(len(frame)))
	}
	select {
	case a := <-s.answers:
		return a.interim()
	default:
		return nil
	}
}

// interim judges an answer that came while files are being sent.
func (a answerFrame) interim() error {
	switch {
	case a.err != nil:
		return a.err
	case a.kind == kindSnapshotProgress:
		return nil
	case a.kind == kindSnapshotResult && a.text != "":
		return &RemoteError{Message: a.text}
	default:
		return fmt.Errorf("%w: the receiver answered with a frame of kind %d while files were being sent", ErrCorrupt, a.kind)
	}
}

// write sends a frame. When that fails the receiver may have said why, and that is the better error.
func (s *snapshotSender) write(frame []byte) error {
	err := writeFrame(s.conn, frame, s.t.opts.StallTimeout)
	if err == nil {
		return nil
	}
	deadline := time.NewTimer(lastWordsTimeout)
	defer deadline.Stop()
	for {
		select {
		case a := <-s.answers:
			if a.err != nil {
				return fmt.Errorf("write: %w", err)
			}
			if remote := a.interim(); remote != nil {
				return remote
			}
		case <-deadline.C:
			return fmt.Errorf("write: %w", err)
		}
	}
}

// await waits for an answer of a kind; each sign of progress gives the receiver another StallTimeout.
func (s *snapshotSender) await(kind byte) error {
	patience := time.NewTimer(s.t.opts.StallTimeout)
	defer patience.Stop()
	for {
		select {
		case a := <-s.answers:
			if a.err == nil && a.kind == kind && (a.text == "" || kind == kindSnapshotAccept && a.text == hashXXH64) {
				s.hash = a.text
				return nil
			}
			if err := a.interim(); err != nil {
				return err
			}
			patience.Reset(s.t.opts.StallTimeout)
		case <-patience.C:
			return fmt.Errorf("wait for the receiver: %w for %s", ErrStalled, s.t.opts.StallTimeout)
		}
	}
}

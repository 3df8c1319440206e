package transport

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash"
	"net"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/time/rate"
)

// A snapshot has a connection to itself. After the handshake:
//
//	sender                                    receiver
//	header ------------------------------->   asks the handler for a directory
//	       <------------------------------- accept (or result, with the reason why not)
//	chunk chunk ... file ----------------->   writes; at file: compares length and hash, syncs
//	       <------------------------------- progress
//	chunk ... file ... end --------------->   syncs the directory, tells the handler
//	       <------------------------------- result
//
// Either side gives up when the other makes no progress for Options.StallTimeout. A receiver that fails says so at once with a
// result, while the sender may still be sending.

const (
	snapshotChunkBytes    = 256 << 10
	snapshotMinChunkBytes = 4 << 10
	snapshotMaxChunkBytes = 1 << 20 // that a receiver takes
	snapshotMaxFiles      = 1 << 18
	// snapshotSyncBytes bounds what one sync has to write, so that a huge file does not look like a stall.
	snapshotSyncBytes      = 64 << 20
	snapshotMaxNameBytes   = 255
	snapshotMaxHeaderBytes = 16 << 20
	snapshotMaxResultBytes = 4 << 10

	chunkHeadBytes = 4 + 8 // u32 file | u64 offset
	hashBytes      = 32    // a shorter hash is padded with zeros
	fileEndBytes   = 4 + hashBytes
	progressBytes  = 8
)

// snapshotPace returns how large chunks are at a rate, and what paces them. A slow rate makes them small: then they come evenly,
// and never so far apart that the receiver takes the sender for stalled.
func snapshotPace(bytesPerSecond int64) (chunkBytes int, limiter *rate.Limiter) {
	if bytesPerSecond <= 0 {
		return snapshotChunkBytes, rate.NewLimiter(rate.Inf, snapshotChunkBytes)
	}
	chunkBytes = int(min(max(bytesPerSecond/8, snapshotMinChunkBytes), snapshotChunkBytes))
	return chunkBytes, rate.NewLimiter(rate.Limit(bytesPerSecond), chunkBytes)
}

// SetSnapshotRate changes Options.SnapshotBytesPerSecond, also for transfers in progress.
func (t *Transport) SetSnapshotRate(bytesPerSecond int64) {
	_, paced := snapshotPace(bytesPerSecond)
	t.limiter.SetLimit(paced.Limit())
}

// check says what is wrong with a header, wherever it comes from.
func (h SnapshotHeader) check(maxBytes int64) error {
	if len(h.Files) > snapshotMaxFiles {
		return fmt.Errorf("snapshot of %s: %d files, at most %d: %w", h.Group, len(h.Files), snapshotMaxFiles, ErrTooLarge)
	}
	if h.TotalBytes > maxBytes {
		return fmt.Errorf("snapshot of %s: %d bytes, at most %d: %w", h.Group, h.TotalBytes, maxBytes, ErrTooLarge)
	}
	left, seen := h.TotalBytes, make(map[string]bool, len(h.Files))
	for _, f := range h.Files {
		if err := checkFileName(f.Name); err != nil {
			return fmt.Errorf("snapshot of %s: %w", h.Group, err)
		}
		if seen[f.Name] {
			return fmt.Errorf("snapshot of %s: file %q is named twice", h.Group, f.Name)
		}
		if f.Bytes < 0 || f.Bytes > left {
			return fmt.Errorf("snapshot of %s: file %q of %d bytes exceeds the total of %d", h.Group, f.Name, f.Bytes, h.TotalBytes)
		}
		seen[f.Name], left = true, left-f.Bytes
	}
	if left != 0 {
		return fmt.Errorf("snapshot of %s: files add up to %d bytes, the total says %d", h.Group, h.TotalBytes-left, h.TotalBytes)
	}
	return nil
}

// checkFileName lets through what names a file in the receiver's directory and nowhere else.
func checkFileName(name string) error {
	if name == "" || name == "." || name == ".." || len(name) > snapshotMaxNameBytes || strings.ContainsAny(name, "/\\\x00") {
		return fmt.Errorf("file name %q is not a plain name of 1 to %d bytes", name, snapshotMaxNameBytes)
	}
	return nil
}

// newFrame returns space for a frame whose payload is n bytes long; sealFrame completes it.
func newFrame(n int) []byte { return make([]byte, frameHeaderBytes+n) }

// hashXXH64 is offered in the header, and chosen in the accept frame. Older releases do neither,
// and get SHA-256. The hash only detects accidents: TLS authenticates the bytes.
const hashXXH64 = "xxh64"

// snapshotOffer is the payload of the header frame.
type snapshotOffer struct {
	SnapshotHeader
	Hash string `json:"hash,omitempty"`
}

func newFileHash(name string) hash.Hash {
	if name == hashXXH64 {
		return xxhash.New()
	}
	return sha256.New()
}

func headerFrame(h SnapshotHeader, offer string) ([]byte, error) {
	payload, err := json.Marshal(snapshotOffer{h, offer})
	if err != nil {
		return nil, fmt.Errorf("encode snapshot header of %s: %w", h.Group, err)
	}
	if len(payload) > snapshotMaxHeaderBytes {
		return nil, fmt.Errorf("snapshot header of %s with %d bytes, at most %d: %w", h.Group, len(payload), snapshotMaxHeaderBytes, ErrTooLarge)
	}
	return payloadFrame(kindSnapshotHeader, payload), nil
}

func payloadFrame(kind byte, payload []byte) []byte {
	buf := append(newFrame(0), payload...)
	sealFrame(buf, kind)
	return buf
}

// fileEndFrame says that a file is complete: u32 file | hash of its content.
func fileEndFrame(file int, hash []byte) []byte {
	buf := newFrame(fileEndBytes)
	binary.BigEndian.PutUint32(buf[frameHeaderBytes:], uint32(file))
	copy(buf[frameHeaderBytes+4:], hash)
	sealFrame(buf, kindSnapshotFile)
	return buf
}

// progressFrame says how many bytes are on the receiver's disk.
func progressFrame(synced int64) []byte {
	buf := newFrame(progressBytes)
	binary.BigEndian.PutUint64(buf[frameHeaderBytes:], uint64(synced))
	sealFrame(buf, kindSnapshotProgress)
	return buf
}

// resultFrame ends a snapshot: empty for success, else with the reason.
func resultFrame(err error) []byte {
	var text string
	if err != nil {
		text = err.Error()
		text = "receive snapshot: " + text[:min(len(text), snapshotMaxResultBytes/2)]
	}
	return payloadFrame(kindSnapshotResult, []byte(text))
}

// writeFrame writes with a deadline.
func writeFrame(conn net.Conn, buf []byte, timeout time.Duration) error {
	if err := conn.SetWriteDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	_, err := conn.Write(buf)
	return stalled(err)
}

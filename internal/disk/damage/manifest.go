package damage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/vfs"
)

// ErrManifest is wrapped by the error that CheckManifest returns for a damaged MANIFEST.
var ErrManifest = errors.New("manifest damaged")

// A MANIFEST is a sequence of blocks, which hold the chunks of its records:
//
//	u32 LE checksum of kind and payload | u16 LE length | u8 kind | payload
const (
	manifestBlockBytes = 32 << 10
	chunkHeaderBytes   = 7
	sectorBytes        = 512

	chunkFull  = 1
	chunkFirst = 2
	chunkLast  = 4
)

// CheckManifest verifies the MANIFEST of the Pebble instance in dir, if there is one. It must precede
// pebble.Open, which takes a damaged record for the end of the file and deletes the tables of all
// later ones. With mayBeTorn, the last record may be as a crash leaves it.
func CheckManifest(fs vfs.FS, dir string, mayBeTorn bool) error {
	found, err := pebble.Peek(dir, fs)
	if err != nil || !found.Exists {
		return err
	}
	data, err := readAndClose(fs.Open(found.ManifestFilename))
	if err != nil {
		return err
	}
	if at := firstBadChunk(data); at == 0 || at < len(data) && !(mayBeTorn && isTorn(data, at)) {
		return fmt.Errorf("%w: %s, at byte %d of %d", ErrManifest, found.ManifestFilename, at, len(data))
	}
	return nil
}

// firstBadChunk returns an offset, which is at least len(data) if all chunks are intact.
func firstBadChunk(data []byte) (at int) {
	for {
		end, ok := chunkEnd(data, at)
		if !ok {
			return at
		}
		at = end
		if left := manifestBlockBytes - at%manifestBlockBytes; left < chunkHeaderBytes {
			at += left
		}
	}
}

// chunkEnd returns where the chunk at an offset claims to end, and whether it is intact.
func chunkEnd(data []byte, at int) (end int, ok bool) {
	if end = at + chunkHeaderBytes; end > len(data) {
		return end, false
	}
	end += int(binary.LittleEndian.Uint16(data[at+4:]))
	return end, end <= len(data) && chunkMatches(data[at:end])
}

func chunkMatches(c []byte) bool {
	return len(c) >= chunkHeaderBytes && c[6] >= chunkFull && c[6] <= chunkLast && binary.LittleEndian.Uint32(c) == maskedCRC32C(c[6:])
}

// isTorn reports whether a crash explains the bad chunk at an offset. Each record is synced before the
// next one begins, and a crash leaves it short or with sectors of zeros.
func isTorn(data []byte, at int) bool {
	for next := at + 1; next < len(data); next++ {
		if _, ok := chunkEnd(data, next); ok && data[next+6] <= chunkFirst {
			return false
		}
	}
	end, _ := chunkEnd(data, at)
	if end > len(data) {
		return !chunkMatches(data[at:]) // else only its length is wrong
	}
	for at < end {
		next := min(at-at%sectorBytes+sectorBytes, len(data))
		if len(bytes.TrimLeft(data[at:next], "\x00")) == 0 {
			return true
		}
		at = next
	}
	return false
}

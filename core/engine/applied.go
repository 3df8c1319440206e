package engine

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
)

// Applied is the raft log position of an engine state. None of its fields ever decreases.
type Applied struct {
	Index      uint64 // of the newest applied entry; 0 if there is none
	Term       uint64 // of that entry
	HLC        hlc.Timestamp
	MaxTimetag hlc.Timetag // largest ever applied, even if its row is gone
}

// after reports whether any field of a is greater than that of next.
func (a Applied) after(next Applied) bool {
	return a.Index > next.Index || a.Term > next.Term || a.HLC > next.HLC || a.MaxTimetag > next.MaxTimetag
}

// appliedName is the metadata key that every batch sets. See docs/formats/engine.md for its format.
const (
	appliedName    = "applied"
	appliedVersion = 1
	appliedBytes   = 1 + 4*8 + 4
)

var (
	appliedKey = keys.Own(appliedName)
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// appendApplied appends the stored form of a.
func appendApplied(dst []byte, a Applied) []byte {
	start := len(dst)
	dst = append(dst, appliedVersion)
	dst = binary.BigEndian.AppendUint64(dst, a.Index)
	dst = binary.BigEndian.AppendUint64(dst, a.Term)
	dst = binary.BigEndian.AppendUint64(dst, uint64(a.HLC))
	dst = binary.BigEndian.AppendUint64(dst, uint64(a.MaxTimetag))
	return binary.BigEndian.AppendUint32(dst, crc32.Checksum(dst[start:], castagnoli))
}

// parseApplied decodes the output of appendApplied. Every error wraps ErrCorrupt.
func parseApplied(raw []byte) (Applied, error) {
	if len(raw) == 0 {
		return Applied{}, fmt.Errorf("%w: applied record is empty", ErrCorrupt)
	}
	if raw[0] == 0 || raw[0] > appliedVersion {
		return Applied{}, fmt.Errorf("%w: applied record has format version %d, this build reads 1 to %d: upgrade this node",
			ErrCorrupt, raw[0], appliedVersion)
	}
	if len(raw) != appliedBytes {
		return Applied{}, fmt.Errorf("%w: applied record of %d bytes, want %d", ErrCorrupt, len(raw), appliedBytes)
	}
	body, sum := raw[:appliedBytes-4], binary.BigEndian.Uint32(raw[appliedBytes-4:])
	if got := crc32.Checksum(body, castagnoli); got != sum {
		return Applied{}, fmt.Errorf("%w: applied record has checksum %08x, stored %08x", ErrCorrupt, got, sum)
	}
	return Applied{
		Index:      binary.BigEndian.Uint64(raw[1:]),
		Term:       binary.BigEndian.Uint64(raw[9:]),
		HLC:        hlc.Timestamp(binary.BigEndian.Uint64(raw[17:])),
		MaxTimetag: hlc.Timetag(binary.BigEndian.Uint64(raw[25:])),
	}, nil
}

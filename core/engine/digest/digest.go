package digest

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/bits"

	"github.com/cespare/xxhash/v2"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// Sum is a number modulo 2^128, big-endian.
type Sum [16]byte

// String returns 32 hex digits.
func (s Sum) String() string { return hex.EncodeToString(s[:]) }

// ParseSum parses the output of String.
func ParseSum(text string) (Sum, error) {
	var s Sum
	if len(text) != 2*len(s) {
		return Sum{}, fmt.Errorf("digest %q: want %d hex digits", text, 2*len(s))
	}
	if _, err := hex.Decode(s[:], []byte(text)); err != nil {
		return Sum{}, fmt.Errorf("digest %q: %w", text, err)
	}
	return s, nil
}

// Add returns s + t modulo 2^128.
func (s Sum) Add(t Sum) Sum {
	lo, carry := bits.Add64(s.low(), t.low(), 0)
	hi, _ := bits.Add64(s.high(), t.high(), carry)
	return compose(hi, lo)
}

// Sub returns s - t modulo 2^128.
func (s Sum) Sub(t Sum) Sum {
	lo, borrow := bits.Sub64(s.low(), t.low(), 0)
	hi, _ := bits.Sub64(s.high(), t.high(), borrow)
	return compose(hi, lo)
}

func (s Sum) high() uint64 { return binary.BigEndian.Uint64(s[:8]) }
func (s Sum) low() uint64  { return binary.BigEndian.Uint64(s[8:]) }

func compose(hi, lo uint64) (s Sum) {
	binary.BigEndian.PutUint64(s[:8], hi)
	binary.BigEndian.PutUint64(s[8:], lo)
	return s
}

// Digest is a Sum with row and byte counts. Two sets of rows are equal if all three fields are.
type Digest struct {
	Sum   Sum
	Rows  uint64
	Bytes uint64 // hash keys, sort keys and user data of the rows
}

// Merge returns the digest of the union of two disjoint sets of rows.
func (d Digest) Merge(other Digest) Digest {
	return Digest{Sum: d.Sum.Add(other.Sum), Rows: d.Rows + other.Rows, Bytes: d.Bytes + other.Bytes}
}

// String formats the digest for display and logs.
func (d Digest) String() string { return fmt.Sprintf("%s rows=%d bytes=%d", d.Sum, d.Rows, d.Bytes) }

// Options select the rows and fields that a digest covers.
type Options struct {
	AtSeconds uint32 // count rows live at this time, in seconds since keys.EpochUnixSeconds
	Content   bool   // leave the timetag out
	// Stored counts every stored row, including tombstones and expired rows, and ignores AtSeconds.
	Stored bool
}

// Hasher builds a Digest row by row. It is not safe for concurrent use.
type Hasher struct {
	opts    Options
	buf     []byte
	digest  Digest
	content Sum
}

// NewHasher returns an empty Hasher.
func NewHasher(opts Options) *Hasher { return &Hasher{opts: opts} }

// Add counts a row if it is live (digest.D1) or Options.Stored is set. It retains neither key nor
// v.Data. The error wraps keys.ErrMalformed.
func (h *Hasher) Add(key []byte, v mutation.Value) error {
	if !h.opts.Stored && !v.Live(h.opts.AtSeconds) {
		return nil
	}
	_, err := h.AddRow(key, v)
	return err
}

// AddRow counts a row, live or not, and returns its hash. It retains neither key nor v.Data. The
// error wraps keys.ErrMalformed.
func (h *Hasher) AddRow(key []byte, v mutation.Value) (Sum, error) {
	hashKey, sortKey, err := keys.Split(key)
	if err != nil {
		return Sum{}, fmt.Errorf("digest of key %x: %w", key, err)
	}
	number := h.row(hashKey, sortKey, v)
	h.content = h.content.Add(number)
	if !h.opts.Content {
		number = h.stamped(number, v.Timetag)
	}
	h.digest.Sum = h.digest.Sum.Add(number)
	h.digest.Rows++
	h.digest.Bytes += uint64(len(hashKey) + len(sortKey) + len(v.Data))
	return number, nil
}

// Digest returns the digest of the rows added so far.
func (h *Hasher) Digest() Digest { return h.digest }

// Content returns the content digest of the same rows, which is a by-product of the full digest.
func (h *Hasher) Content() Digest { return Digest{h.content, h.digest.Rows, h.digest.Bytes} }

// row returns a row's hash for content digests.
func (h *Hasher) row(hashKey, sortKey []byte, v mutation.Value) Sum {
	buf := appendField(h.buf[:0], hashKey)
	buf = appendField(buf, sortKey)
	buf = binary.BigEndian.AppendUint32(buf, v.ExpireTS)
	buf = binary.BigEndian.AppendUint32(buf, uint32(len(v.Data)))
	buf = binary.BigEndian.AppendUint64(buf, xxhash.Sum64(v.Data))
	h.buf = buf
	sum := sha256.Sum256(buf)
	return Sum(sum[:16])
}

// stamped returns a row's hash for full digests, which includes the timetag.
func (h *Hasher) stamped(content Sum, tag hlc.Timetag) Sum {
	h.buf = binary.BigEndian.AppendUint64(append(h.buf[:0], content[:]...), uint64(tag))
	return content.Add(compose(0, xxhash.Sum64(h.buf)))
}

func appendField(dst, field []byte) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(field)))
	return append(dst, field...)
}

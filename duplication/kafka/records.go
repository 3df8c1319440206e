package kafka

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"sync"

	"github.com/klauspost/compress/zstd"
	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
)

// Record batches are decoded here because the library takes a 64 KiB page for each one, and a
// response can have thousands of batches of a few hundred bytes.

// sizeBytes is the length prefix that the offsets in batch.go count, and that a fetched batch lacks.
const sizeBytes = 4

// errMalformed reports a batch whose checksum is right but whose records cannot be decoded.
var errMalformed = errors.New("malformed record batch")

var zstdDecoder = sync.OnceValues(func() (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecoderMaxMemory(math.MaxInt32))
})

// cutBatch splits off the first batch. It returns nil if that is incomplete: a broker ends a
// partition's data at the size limit, also within a batch.
func cutBatch(data []byte) (first, rest []byte) {
	const head = atLeaderEpoch - sizeBytes
	if len(data) < head {
		return nil, nil
	}
	size := binary.BigEndian.Uint32(data[atLength-sizeBytes:])
	if uint64(size) > uint64(len(data)-head) {
		return nil, nil
	}
	return data[:head+int(size)], data[head+int(size):]
}

// fetchedRecord is a record of a topic partition.
type fetchedRecord struct {
	offset     int64
	key, value []byte
	headers    []byte // encoded
	timelines  []byte // the value of its header of that name
	control    bool   // it marks the end of a transaction
}

// origin returns the value of a record's originHeader, nil if it has none.
func (r *fetchedRecord) origin() []byte {
	value, _ := findHeader(r.headers, originHeader)
	return value
}

// endOf returns the offset after the last complete batch. Compaction may have removed its records.
func endOf(data []byte) (end int64) {
	for b, rest := cutBatch(data); b != nil; b, rest = cutBatch(rest) {
		end = int64(binary.BigEndian.Uint64(b)) + 1
		if len(b) >= atRecords-sizeBytes && b[atMagic-sizeBytes] == 2 {
			end += int64(binary.BigEndian.Uint32(b[atLastDelta-sizeBytes:]))
		}
	}
	return end
}

// eachRecord calls yield for the records of all complete batches, until it returns false. Values
// alias data unless their batch is compressed.
func eachRecord(data []byte, yield func(fetchedRecord) bool) error {
	for b, rest := cutBatch(data); b != nil; b, rest = cutBatch(rest) {
		decode := decodeBatch
		if len(b) > atMagic-sizeBytes && b[atMagic-sizeBytes] < 2 {
			decode = decodeLegacy
		}
		if more, err := decode(b, yield); !more {
			return err
		}
	}
	return nil
}

// decodeBatch reads a batch of version 2. It returns false after an error, or once yield has.
func decodeBatch(b []byte, yield func(fetchedRecord) bool) (more bool, err error) {
	if len(b) < atRecords-sizeBytes {
		return false, errMalformed
	}
	be, from := binary.BigEndian, func(at int) []byte { return b[at-sizeBytes:] }
	if version := from(atMagic)[0]; version != 2 {
		return false, fmt.Errorf("record batch of unknown version %d", version)
	}
	if got, want := crc32.Checksum(from(atSummed), castagnoli), be.Uint32(from(atChecksum)); got != want {
		return false, fmt.Errorf("record batch has checksum %08x, want %08x", got, want)
	}
	attributes := protocol.Attributes(be.Uint16(from(atAttributes)))
	data, err := decompress(from(atRecords), attributes.Compression())
	if err != nil {
		return false, fmt.Errorf("decompress a record batch: %w", err)
	}
	base := int64(be.Uint64(b))
	for range be.Uint32(from(atCount)) {
		var record []byte
		var ok bool
		if record, data, ok = cutBytes(data); !ok {
			return false, errMalformed
		}
		r, ok := parseRecord(record)
		if !ok {
			return false, errMalformed
		}
		r.offset, r.control = base+r.offset, attributes.Control()
		if !yield(r) {
			return false, nil
		}
	}
	return true, nil
}

// parseRecord returns a record with its offset within its batch.
func parseRecord(record []byte) (r fetchedRecord, ok bool) {
	if len(record) == 0 {
		return r, false
	}
	record = record[1:] // attributes
	for range 2 {       // the time, then the offset
		var n int
		if r.offset, n = binary.Varint(record); n <= 0 {
			return r, false
		}
		record = record[n:]
	}
	if r.key, record, ok = cutBytes(record); ok {
		r.value, record, ok = cutBytes(record)
	}
	if ok {
		r.headers = record
		r.timelines, ok = findHeader(record, timelinesHeader)
	}
	return r, ok
}

// cutBytes splits off a field that begins with its length, which is negative for null.
func cutBytes(data []byte) (field, rest []byte, ok bool) {
	size, n := binary.Varint(data)
	if n <= 0 || size > int64(len(data)-n) {
		return nil, nil, false
	}
	data, size = data[n:], max(size, 0)
	return data[:size:size], data[size:], true
}

func decompress(data []byte, compression kafka.Compression) ([]byte, error) {
	switch compression {
	case 0:
		return data, nil
	case kafka.Zstd:
		d, err := zstdDecoder()
		if err != nil {
			return nil, err
		}
		return d.DecodeAll(data, nil)
	}
	codec := compression.Codec()
	if codec == nil {
		return nil, fmt.Errorf("unknown codec %d", compression)
	}
	r := codec.NewReader(bytes.NewReader(data))
	defer r.Close()
	return io.ReadAll(r)
}

// decodeLegacy is decodeBatch for the formats before Kafka 0.11, which only a mirror can write.
func decodeLegacy(b []byte, yield func(fetchedRecord) bool) (more bool, err error) {
	var set protocol.RecordSet
	prefixed := append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...)
	if _, err := set.ReadFrom(bytes.NewReader(prefixed)); err != nil || set.Records == nil {
		return err == nil, err
	}
	for {
		r, err := set.Records.ReadRecord()
		if errors.Is(err, io.EOF) {
			return true, nil
		}
		if err != nil {
			return false, err
		}
		value, err := protocol.ReadAll(r.Value)
		if err != nil || !yield(fetchedRecord{offset: r.Offset, value: value}) {
			return false, err
		}
	}
}

package logstore

import (
	"bytes"
	"encoding/hex"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

func encodeEntry(key []byte, e *raftpb.Entry) []byte {
	value := make([]byte, entryValueBytes(e))
	putEntry(key, value, e)
	return value
}

// TestRecordsAreWhatTheFormatPageSays: these bytes are on disks out there.
func TestRecordsAreWhatTheFormatPageSays(t *testing.T) {
	id := replica(5)
	key := entryKey(id, 7)
	e := &raftpb.Entry{Index: new(uint64(7)), Term: new(uint64(300)), Type: raftpb.EntryConfChangeV2.Enum(), Data: []byte("ab")}
	hardKey := append(appendReplica(nil, spaceState, id), nameHardState)
	hardValue := appendHardState(make([]byte, checksumBytes), hardState{300, 2, 7})
	seal(hardKey, hardValue)
	positionKey := append(appendReplica(nil, spaceState, id), namePosition)
	positionValue := appendPosition(make([]byte, checksumBytes), Position{Index: 6, Term: 5})
	seal(positionKey, positionValue)
	numbers := make([]byte, batchValueBytes)
	putBatchNumbers(numbers, batchNumbers{batch: 258, synced: 7, sync: true})
	format := []byte{0, 0, 0, 0, formatTables}
	seal(formatKey, format)
	for _, v := range []struct {
		name       string
		key, value []byte
		want       string
	}{
		{"entry", key, encodeEntry(key, e), "02" + "00000001" + "00000005" + "0000000000000003" + "0000000000000007" + " " + "c0a478f0" + "c2" + "ac02" + "6162"},
		{"hard state", hardKey, hardValue, "01" + "00000001" + "00000005" + "0000000000000003" + "68" + " " + "09db7a0e" + "ac02" + "02" + "07"},
		{"position", positionKey, positionValue, "01" + "00000001" + "00000005" + "0000000000000003" + "70" + " " + "e5a3e2dd" + "06" + "05"},
		{"batch", batchKey, numbers, "0062" + " " + "1bce7575" + "0000000000000102" + "0000000000000007" + "01"},
		{"format", formatKey, format, "0066" + " " + "7b5c544d" + "01"},
	} {
		if got := hex.EncodeToString(v.key) + " " + hex.EncodeToString(v.value); got != v.want {
			t.Errorf("%s: %s, want %s", v.name, got, v.want)
		}
	}
}

func TestEntryRoundTrip(t *testing.T) {
	for _, e := range []*raftpb.Entry{
		{Index: new(uint64(1)), Term: new(uint64(0))},
		{Index: new(uint64(1)), Term: new(uint64(1)), Data: []byte{}},
		{Index: new(^uint64(0)), Term: new(^uint64(0)), Data: []byte("x"), Type: raftpb.EntryNormal.Enum()},
		{Index: new(uint64(1 << 40)), Term: new(uint64(1 << 20)), Data: bytes.Repeat([]byte("x"), 100_000), Type: raftpb.EntryConfChange.Enum()},
	} {
		key := entryKey(replica(1), e.GetIndex())
		value := encodeEntry(key, e)
		f, err := parseEntry(key, value)
		if err != nil {
			t.Fatal(err)
		}
		got := f.entry()
		if !proto.Equal(got, e) || messageBytes(e) != uint64(proto.Size(e)) {
			t.Errorf("%v became %v; %d bytes, protobuf says %d", e, got, messageBytes(e), proto.Size(e))
		}
		clear(value)
		if !proto.Equal(got, e) {
			t.Error("the entry shares bytes with its record")
		}
	}
}

// TestRecordUnderAnotherKey is an error: of another index, another group, another member.
func TestRecordUnderAnotherKey(t *testing.T) {
	key := entryKey(replica(1), 5)
	value := encodeEntry(key, entry(5, 1, "data"))
	other := replica(1)
	other.Member++
	for _, key := range [][]byte{entryKey(replica(1), 6), entryKey(replica(2), 5), entryKey(other, 5)} {
		if _, err := parseEntry(key, value); !errors.Is(err, ErrCorrupt) {
			t.Errorf("key %x: %v", key, err)
		}
	}
}

// FuzzEntry: no bytes make the decoder panic, and what it takes is what the encoder makes, or differs only in how a term is spelt.
func FuzzEntry(f *testing.F) {
	key := entryKey(replica(1), 5)
	for _, e := range []*raftpb.Entry{entry(5, 1, "data"), entry(5, 300, ""), {Index: new(uint64(5)), Term: new(uint64(2))}} {
		f.Add(encodeEntry(key, e), true)
	}
	f.Add([]byte{1, 2, 3, 4, 0xC1, 0x80, 0x00, 5}, false)
	f.Fuzz(func(t *testing.T, value []byte, sealed bool) {
		if !sealed && len(value) >= checksumBytes {
			value = bytes.Clone(value)
			seal(key, value)
		}
		fields, err := parseEntry(key, value)
		if err != nil {
			if !errors.Is(err, ErrCorrupt) {
				t.Fatalf("error %v", err)
			}
			return
		}
		e := fields.entry()
		again, err := parseEntry(key, encodeEntry(key, e))
		if err != nil || !proto.Equal(again.entry(), e) {
			t.Fatalf("%v became %v, %v", e, again, err)
		}
	})
}

// FuzzState does the same for the small records.
func FuzzState(f *testing.F) {
	key := append(appendReplica(nil, spaceState, replica(1)), nameHardState)
	f.Add(appendHardState(make([]byte, checksumBytes), hardState{1, 2, 3}))
	f.Add(make([]byte, batchValueBytes))
	f.Fuzz(func(t *testing.T, value []byte) {
		if len(value) >= checksumBytes {
			value = bytes.Clone(value)
			seal(key, value)
		}
		if hs, err := decodeHardState(key, value); err == nil && hardStateOf(hs.message()) != hs {
			t.Fatalf("hard state %v", hs)
		}
		_, _ = decodePosition(key, value)
		if len(value) >= checksumBytes {
			seal(batchKey, value)
		}
		if n, err := decodeBatchNumbers(value); err == nil {
			again := make([]byte, batchValueBytes)
			putBatchNumbers(again, n)
			if !bytes.Equal(again, value) {
				t.Fatalf("%x became %x", value, again)
			}
		}
	})
}

// FuzzWAL: no bytes make the reader of the write-ahead log panic, or take more batches than there can be.
func FuzzWAL(f *testing.F) {
	f.Add([]byte("garbage"), uint32(2))
	f.Add(bytes.Repeat([]byte{0, 0, 0, 0, 0, 0, 5, 3, 0, 0, 0}, 4000), uint32(2))
	f.Fuzz(func(t *testing.T, data []byte, log uint32) {
		batches := 0
		_, err := readWAL(bytes.NewReader(data), log, func(batchNumbers) error { batches++; return nil })
		if err != nil && !errors.Is(err, ErrCorrupt) {
			t.Fatalf("error %v", err)
		}
		if batches > len(data)/walHeaderBytes {
			t.Fatalf("%d batches in %d bytes", batches, len(data))
		}
	})
}

// TestTermsAndSizesAgainstPlainSlices.
func TestTermsAndSizesAgainstPlainSlices(t *testing.T) {
	eachSeed(t, 100, func(t *testing.T, seed uint64) {
		rng := rand.New(rand.NewPCG(seed, 8))
		type at struct {
			term uint64
			size int
		}
		start, plain := uint64(rng.IntN(10)), []at{}
		var ts terms
		sz := startAt(start)
		term := uint64(1)
		for range 2000 {
			last := start + uint64(len(plain))
			switch k := rng.IntN(50); {
			case k == 0 && len(plain) > 0: // truncate
				n := 1 + rng.IntN(len(plain))
				start += uint64(n)
				plain = plain[n:]
				ts, sz = ts.dropTo(start), sz.dropTo(start)
			case k == 1 && len(plain) > 1: // overwrite, not from the first on
				n := 1 + rng.IntN(len(plain)-1)
				plain = plain[:n]
				term++
				ts, sz = ts.keepBelow(start+uint64(n)+1), sz.keepBelow(start+uint64(n)+1)
			default:
				term += uint64(rng.IntN(20) / 19)
				size := 1 + rng.IntN(3000)
				plain = append(plain, at{term, size})
				ts, sz = ts.push(last+1, term), sz.push(last+1, size)
			}
			total := 0
			for i, p := range plain {
				total += p.size
				if got := ts.at(start + uint64(i) + 1); got != p.term {
					t.Fatalf("term of %d is %d, want %d", start+uint64(i)+1, got, p.term)
				}
			}
			if got := int(sz.after(start)); got < total-markEveryBytes || got > total+markEveryBytes {
				t.Fatalf("%d bytes, want about %d", got, total)
			}
			if len(plain) == 0 && sz.after(start) != 0 {
				t.Fatalf("an empty log has %d bytes", sz.after(start))
			}
		}
	})
}

// TestEvictionSparesSlowLogs: the newest entries of a log with little traffic outlive older ones of a busy one.
func TestEvictionSparesSlowLogs(t *testing.T) {
	var c cache
	c.init(256 << 10)
	slow, busy := &Log{}, &Log{}
	for i := range uint64(400) {
		if i%20 == 0 {
			c.append(slow, []*raftpb.Entry{entry(i/20+1, 1, "slow")})
		}
		c.append(busy, []*raftpb.Entry{entry(i+1, 1, string(make([]byte, 3000)))})
		c.evict()
		if c.bytes > c.limit {
			t.Fatalf("%d bytes, the limit is %d", c.bytes, c.limit)
		}
	}
	if first, ok := slow.tail.first(); !ok || first != 1 {
		t.Fatalf("slow log is held from %d, %v", first, ok)
	}
	if first, ok := busy.tail.first(); !ok || first < 300 || first > 340 {
		t.Fatalf("busy log is held from %d, %v", first, ok)
	}
	c.dropAll(slow)
	c.dropAll(busy)
	if c.bytes != 0 || c.chunks != 0 || c.ends.next != &c.ends {
		t.Fatalf("%d bytes, %d chunks are left", c.bytes, c.chunks)
	}
}

// A chunk may end anywhere within the first operation of its batch.
func TestBatchHeadThatIsCutOff(t *testing.T) {
	whole := append(make([]byte, 12), byte(pebble.InternalKeyKindSet), byte(len(batchKey)))
	whole = append(append(whole, batchKey...), 16)
	for n := range len(whole) + 1 {
		if _, err := batchHead(whole[:n]); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%d bytes: %v", n, err)
		}
	}
}

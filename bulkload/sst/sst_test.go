package sst

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/zeebo/xxh3"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// newTable has 400 rows in several blocks.
func newTable(t testing.TB) []byte {
	t.Helper()
	var out bytes.Buffer
	w := engine.StreamTable(&out, "test")
	for i := range 400 {
		if err := w.Add(keys.Encode(fmt.Appendf(nil, "user%04d", i), []byte("s")), mutation.Value{Data: bytes.Repeat([]byte{byte(i)}, 100)}); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// count goes through a table.
func count(data []byte) (rows int, err error) {
	t, err := Open(bytes.NewReader(data), int64(len(data)))
	if err != nil {
		return 0, err
	}
	it, err := t.Iter()
	for err == nil {
		if err = it.Next(); err == nil {
			rows++
		}
	}
	if err == io.EOF {
		err = nil
	}
	return rows, err
}

func TestTableOfTheEngine(t *testing.T) {
	if rows, err := count(newTable(t)); rows != 400 || err != nil {
		t.Errorf("%d rows, %v", rows, err)
	}
}

// Whatever byte is another, reading ends with an error that says so, or with the same rows: some bytes mean nothing to a reader.
func TestDamage(t *testing.T) {
	data := newTable(t)
	for i := range data {
		data[i] ^= 0x55
		rows, err := count(data)
		if err == nil && rows != 400 || err != nil && !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrUnsupported) {
			t.Errorf("byte %d of %d: %d rows, %v", i, len(data), rows, err)
		}
		data[i] ^= 0x55
	}
	for _, n := range []int{0, 10, 52, 53, len(data) / 2, len(data) - 1} {
		if _, err := count(data[:n]); !errors.Is(err, ErrCorrupt) {
			t.Errorf("cut to %d bytes: %v", n, err)
		}
	}
}

// A block that says it holds nothing is refused before a decompressor sees it: one of them does not survive that.
func TestEmptyBlocks(t *testing.T) {
	for kind := range byte(9) {
		for _, data := range [][]byte{nil, {0}, {0, 0}, {4}} {
			_, err := (&Table{version: 5}).decompress(kind, data, handle{}, new(buffers))
			if kind != 0 && !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrUnsupported) {
				t.Errorf("compression %d of %x: %v", kind, data, err)
			}
		}
	}
}

// The published values of XXH3 for 0, 1, 2, ... of several lengths: one for each way in which it takes its input.
func TestXXH3(t *testing.T) {
	data := make([]byte, 300)
	for i := range data {
		data[i] = byte(i)
	}
	for n, want := range map[int]uint64{
		0: 0x2d06800538d394c2, 1: 0xc44bdff4074eecdb, 6: 0xa6584d1d9a6ae704, 12: 0x5ace6a511c10894b, 24: 0xeb173b2aa3b5397a,
		80: 0xabb472edd4e038cf, 195: 0x40437244a90b7535, 300: 0xd44052f5a3485425,
	} {
		if got := xxh3.Hash(data[:n]); got != want {
			t.Errorf("%d bytes: %x, want %x", n, got, want)
		}
	}
}

// FuzzTable takes the checksums away, so that the parsers see what they would not get past them.
func FuzzTable(f *testing.F) {
	f.Add(newTable(f))
	f.Fuzz(func(t *testing.T, data []byte) {
		table, err := Open(bytes.NewReader(data), int64(len(data)))
		if err != nil {
			return
		}
		table.checksum = 0
		it, err := table.Iter()
		for n := 0; err == nil && n < 100_000; n++ {
			err = it.Next()
		}
	})
}

func FuzzBlock(f *testing.F) {
	f.Add([]byte("\x00\x01\x01ab\x00\x00\x00\x00\x01\x00\x00\x00"), true, false)
	f.Fuzz(func(t *testing.T, data []byte, handles, withKey bool) {
		e, err := newEntries(data)
		if err != nil {
			return
		}
		e.handles, e.withKey = handles, withKey
		for ok := true; ok && err == nil; {
			ok, err = e.next()
		}
	})
}

func FuzzManifest(f *testing.F) {
	f.Add([]byte{1, 26, 'l'})
	f.Fuzz(func(t *testing.T, edit []byte) {
		v := version{tables: map[uint64]Meta{}, families: map[string]uint32{}}
		if err := v.apply(edit); err != nil && !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrUnsupported) {
			t.Error(err)
		}
	})
}

package main

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"math/rand/v2"

	"github.com/cespare/xxhash/v2"
)

const valueBytes = 4 << 10

// noise is random text. Values are slices of it, so they cost nothing to generate, and the engine's
// block compression cannot shrink them.
var noise = func() []byte {
	random := make([]byte, 12<<20)
	rand.NewChaCha8([32]byte{}).Read(random)
	return base64.StdEncoding.AppendEncode(nil, random)
}()

// version identifies the value of a row. Writers count up from loaded.
type version int

const (
	absent version = iota
	loaded
)

const keyPrefix = "row-"

func keyOf(row int) []byte { return fmt.Appendf(nil, "%s%010d", keyPrefix, row) }

// valueOf returns a value that the caller must not modify, or nil for absent.
func valueOf(key []byte, v version) []byte {
	if v == absent {
		return nil
	}
	return noise[(xxhash.Sum64(key)+uint64(v))%uint64(len(noise)-valueBytes):][:valueBytes]
}

// csvReader generates the input of the bulk load.
type csvReader struct {
	next, rows int
	pending    *bytes.Buffer
}

func newCSVReader(rows int) *csvReader {
	return &csvReader{rows: rows, pending: bytes.NewBufferString("hash_key,value\n")}
}

func (r *csvReader) Read(p []byte) (int, error) {
	for ; r.pending.Len() < len(p) && r.next < r.rows; r.next++ {
		key := keyOf(r.next)
		fmt.Fprintf(r.pending, "%s,%s\n", key, valueOf(key, loaded))
	}
	return r.pending.Read(p)
}

package main

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"strconv"
	"sync/atomic"

	"github.com/pegasuskv/pegasus/core/bench"
)

const (
	datasetValueBytes = 1000
	// datasetRowBytes is the user data of a row: hash key, sort key and value.
	datasetRowBytes = len("user") + 16 + len("s000000") + datasetValueBytes
)

// scramble is the finalizer of SplitMix64. It maps distinct numbers to distinct numbers.
func scramble(n uint64) uint64 {
	n = (n ^ n>>30) * 0xbf58476d1ce4e5b9
	n = (n ^ n>>27) * 0x94d049bb133111eb
	return n ^ n>>31
}

// datasetKey is the hash key of row n. The order of keys is unrelated to n, so a fill arrives in
// random order, and the keys of rows that were never written lie between the others.
func datasetKey(n uint64) []byte {
	var raw [8]byte
	binary.BigEndian.PutUint64(raw[:], scramble(n))
	return hex.AppendEncode(append(make([]byte, 0, 20), "user"...), raw[:])
}

// scattered is a driver that replaces the numbered hash keys of package bench with datasetKey.
type scattered struct {
	bench.Driver
	// zipfRows, if not 0, turns numbers that are uniform below zipfDraws into YCSB's zipfian
	// distribution over this many rows.
	zipfRows uint64
	done     atomic.Int64 // operations that succeeded
}

func (s *scattered) Do(ctx context.Context, op *bench.Op) (int, error) {
	n, err := strconv.ParseUint(string(op.HashKey[len("bench-"):]), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("read the number of key %q: %w", op.HashKey, err)
	}
	if s.zipfRows > 0 {
		n = zipfRow(float64(n)/zipfDraws, s.zipfRows)
	}
	moved := *op
	moved.HashKey = datasetKey(n)
	rows, err := s.Driver.Do(ctx, &moved)
	if err == nil {
		s.done.Add(1)
	}
	return rows, err
}

// YCSB's "zipfian" draws a rank among ten billion with exponent 0.99, and hashes it onto the rows.
const (
	zipfDraws = 1_000_000_000_000
	zipfRanks = 1e10
	zipfTheta = 0.99
	zipfZeta  = 26.46902820178302 // the sum of i^-zipfTheta over all ranks
)

var (
	zipfZeta2 = 1 + math.Pow(0.5, zipfTheta)
	zipfEta   = (1 - math.Pow(2/zipfRanks, 1-zipfTheta)) / (1 - zipfZeta2/zipfZeta)
)

// zipfRow maps u in [0, 1) to a row, by the method of Gray et al. for the rank.
func zipfRow(u float64, rows uint64) uint64 {
	var rank uint64
	switch {
	case u*zipfZeta < 1:
	case u*zipfZeta < zipfZeta2:
		rank = 1
	default:
		rank = uint64(zipfRanks * math.Pow(zipfEta*u-zipfEta+1, 1/(1-zipfTheta)))
	}
	return scramble(rank) % rows
}

// dataset is a table whose row n has the key datasetKey(n).
type dataset struct {
	scattered
	conn driver
	rows int64
}

// openDataset creates the table on a cluster if it is missing. The caller closes the dataset.
func openDataset(ctx context.Context, s *servers, table string, rows int64) (*dataset, error) {
	conn, err := openPegasus(ctx, &loadOrder{
		Endpoints: s.endpoints, Table: table, Parts: parts, Replicas: len(s.procs), Shape: Shape{Connections: 1},
		Bench: bench.Options{Timeout: stallTimeout},
	})
	if err != nil {
		return nil, err
	}
	return &dataset{scattered: scattered{Driver: conn}, conn: conn, rows: rows}, nil
}

func (d *dataset) close() error { return d.conn.Close() }

// filling are the options that write each row once, with single puts.
func (d *dataset) filling() bench.Options {
	return bench.Options{Clients: fillClients, ValueBytes: datasetValueBytes, KeySpace: d.rows, Timeout: stallTimeout, Seed: 1}
}

// fillAll fills the table where a failed write spoils the measurement.
func (d *dataset) fillAll(ctx context.Context) error { return fill(ctx, d, d.filling()) }

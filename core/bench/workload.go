package bench

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
)

// Kind of an operation.
type Kind string

// The kinds of operations.
const (
	Write    Kind = "write"     // one row
	Read     Kind = "read"      // one row
	MultiPut Kind = "multi_put" // several rows of one hash key, atomically
	Incr     Kind = "incr"      // a counter
	Scan     Kind = "scan"      // rows of one hash key, in order
)

// Mixed is the workload of reads and writes in the ratio of Options.ReadPercent. All other workloads have the name of a Kind.
const Mixed = "mixed"

// Workloads lists the names that Options.Workload may have.
func Workloads() []string {
	return []string{string(Write), string(Read), Mixed, string(MultiPut), string(Incr), string(Scan)}
}

// Op is one operation. Its slices belong to the client that made it: a driver must not keep them after Do returned.
type Op struct {
	Kind    Kind
	HashKey []byte
	// SortKeys has one element for Write, Read and Incr, Options.KeysPerOp for MultiPut, none for Scan.
	SortKeys [][]byte
	// Values belong to SortKeys, for Write and MultiPut.
	Values [][]byte
	// Rows is how many rows a Scan asks for at most.
	Rows int
}

// valueBlockBytes of random bytes are made once per run; values are windows into them, so that making one costs nothing.
const valueBlockBytes = 1 << 20

// generator makes the operations of one client.
type generator struct {
	opts   *Options
	rnd    *rand.Rand
	zipf   *rand.Zipf
	values []byte
	hash   []byte
	op     Op
}

func newGenerator(opts *Options, client int, values []byte) *generator {
	rnd := rand.New(rand.NewPCG(opts.Seed, uint64(client)))
	g := &generator{opts: opts, rnd: rnd, values: values}
	if opts.Distribution == Zipf {
		g.zipf = rand.NewZipf(rnd, 1.1, 1, uint64(opts.KeySpace-1))
	}
	g.op.SortKeys = sortKeys(max(opts.KeysPerOp, opts.ScanRows, 1))
	g.op.Values = make([][]byte, opts.KeysPerOp)
	return g
}

// sortKeys are the same for every hash key: "s000000", "s000001" and so on.
func sortKeys(n int) [][]byte {
	all := make([][]byte, n)
	for i := range all {
		all[i] = fmt.Appendf(nil, "s%06d", i)
	}
	return all
}

// makeValues returns the block that values are cut from.
func makeValues(opts *Options) []byte {
	block := make([]byte, valueBlockBytes+opts.ValueBytes)
	rnd := rand.NewChaCha8([32]byte{byte(opts.Seed), 1})
	rnd.Read(block) // never fails
	return block
}

// next makes an operation on a key drawn from the key space. It is valid until the next call.
func (g *generator) next() *Op { return g.build(g.kind(), g.key()) }

func (g *generator) kind() Kind {
	if g.opts.Workload != Mixed {
		return Kind(g.opts.Workload)
	}
	if g.rnd.IntN(100) < g.opts.ReadPercent {
		return Read
	}
	return Write
}

func (g *generator) key() int64 {
	if g.zipf != nil {
		return int64(g.zipf.Uint64())
	}
	return g.rnd.Int64N(g.opts.KeySpace)
}

func (g *generator) build(kind Kind, key int64) *Op {
	op := g.op
	op.Kind = kind
	op.HashKey = g.hashKey(kind, key)
	switch kind {
	case Scan:
		op.SortKeys = nil
		op.Values = nil
		op.Rows = g.opts.ScanRows
	case MultiPut:
		op.SortKeys, op.Values = op.SortKeys[:g.opts.KeysPerOp], g.fill(op.Values)
	case Write:
		op.SortKeys, op.Values = op.SortKeys[:1], g.fill(op.Values[:1])
	default:
		op.SortKeys, op.Values = op.SortKeys[:1], nil
	}
	return &op
}

// hashKey names key; counters have keys of their own, since a value of random bytes is no number.
func (g *generator) hashKey(kind Kind, key int64) []byte {
	prefix := "bench-"
	if kind == Incr {
		prefix = "bench-counter-"
	}
	g.hash = append(g.hash[:0], prefix...)
	digits := strconv.AppendInt(nil, key, 10)
	for range max(0, 12-len(digits)) {
		g.hash = append(g.hash, '0')
	}
	g.hash = append(g.hash, digits...)
	return g.hash
}

func (g *generator) fill(values [][]byte) [][]byte {
	for i := range values {
		at := g.rnd.IntN(valueBlockBytes)
		values[i] = g.values[at : at+g.opts.ValueBytes : at+g.opts.ValueBytes]
	}
	return values
}

// filler makes the operations that give every key of the key space the rows that the workload reads.
type filler struct {
	*generator
	rows int
}

func newFiller(opts *Options, client int, values []byte) *filler {
	f := &filler{generator: newGenerator(opts, client, values), rows: 1}
	if opts.Workload == string(Scan) {
		f.rows = opts.ScanRows
	}
	f.op.Values = make([][]byte, f.rows)
	return f
}

func (f *filler) at(key int64) *Op {
	if f.rows == 1 {
		return f.build(Write, key)
	}
	op := f.op
	op.Kind, op.HashKey = MultiPut, f.hashKey(MultiPut, key)
	op.SortKeys, op.Values = op.SortKeys[:f.rows], f.fill(op.Values[:f.rows])
	return &op
}

func knownWorkload(name string) bool { return slices.Contains(Workloads(), name) }

package export

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/pegasuskv/pegasus/core/engine/digest"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// Addresses on a node's data port. The body of a request is JSON; Rows answers with an export, the others with JSON.
const (
	PathRows    = "/replica/rows"    // RowsQuery
	PathDigests = "/replica/digests" // DigestsQuery -> Digests
	PathApply   = "/replica/apply"   // ?table, partition, source; the body is a mutation entry -> Applied
	PathSeed    = "/replica/seed"    // SeedQuery
	PathHeads   = "/replica/heads"   // HeadsQuery -> Heads
	PathEnd     = "/replica/end"     // EndQuery
	PathRepair  = "/replica/repair"  // RepairQuery -> RepairAnswer
)

// Partition is a partition that rows are wanted of.
type Partition struct {
	Table     int32 `json:"table"`
	Partition int32 `json:"partition"`
	// Count is the partition count that the caller expects. Reads fail with a *SplitError under any
	// other, and positions do not move. 0 = any for reads, and the table's original one for positions.
	// It travels in the URL, which older nodes ignore.
	Count int32 `json:"-"`
}

// ID is the partition's.
func (p Partition) ID() keys.PartitionID { return keys.PartitionID{Table: p.Table, Index: p.Partition} }

// HeadsQuery asks where the partitions of a table stand that a node leads.
type HeadsQuery struct {
	Table int32 `json:"table"`
	// Refresh has the node ask its control plane at once what is new about tables. It does not wait for that.
	Refresh bool `json:"refresh,omitempty"`
}

// Heads are the headers of the partitions that a node leads.
type Heads struct {
	Heads []Header `json:"heads"`
}

// EndQuery has a partition take nothing more of what another cluster's partition has sent, whoever brings it: that cluster was given up. Only a
// seed leads on. To repeat it does no harm.
type EndQuery struct {
	Partition
	Source stream.PartitionOf `json:"source"`
	// Seed is the number of the newest seed that was asked for: up to it they bring nothing any more. 0 = all lead on.
	Seed int64 `json:"seed,omitempty"`
	// Sources, if not 0, also ends the partitions that have split off Source since its table had so
	// many. It travels in the URL.
	Sources int32 `json:"-"`
}

// Filter says which rows of a partition are meant.
type Filter struct {
	// From and To bound the encoded keys to [From, To); nil = open.
	From []byte `json:"from,omitempty"`
	To   []byte `json:"to,omitempty"`
	// Of and Is, when Of is not 0, are the rows that a table of Of partitions has in partition Is.
	Of int32 `json:"of,omitempty"`
	Is int32 `json:"is,omitempty"`
	// Prefixes of hash keys, none = all.
	Prefixes [][]byte `json:"prefixes,omitempty"`
	// UpTo, when not 0, leaves out rows whose timetag is above it.
	UpTo hlc.Timestamp `json:"up_to,omitempty"`
	// Timetag, when not 0, leaves out rows that have another one.
	Timetag hlc.Timetag `json:"timetag,omitempty"`
}

// Takes says whether a row is meant, as far as its key and timetag decide; From and To are not looked at.
func (f *Filter) Takes(key []byte, tag hlc.Timetag) bool {
	return (f.UpTo == 0 || tag.Timestamp() <= f.UpTo) && (f.Timetag == 0 || tag == f.Timetag) && f.TakesKey(key)
}

// TakesKey is Takes without the timetag.
func (f *Filter) TakesKey(key []byte) bool {
	if f.Of != 0 && keys.PartitionOf(keys.RouteHash(key), f.Of) != f.Is {
		return false
	}
	if len(f.Prefixes) == 0 {
		return true
	}
	hashKey, _, err := keys.Split(key)
	if err != nil {
		return false
	}
	return slices.ContainsFunc(f.Prefixes, func(p []byte) bool { return bytes.HasPrefix(hashKey, p) })
}

func (f *Filter) check() error {
	switch {
	case f.Of < 0 || f.Of > 0 && (f.Is < 0 || f.Is >= f.Of):
		return fmt.Errorf("partition %d of %d: there is no such partition", f.Is, f.Of)
	case f.From != nil && f.To != nil && bytes.Compare(f.From, f.To) > 0:
		return fmt.Errorf("from %x is after to %x", f.From, f.To)
	}
	return nil
}

// RowsQuery asks for an export.
type RowsQuery struct {
	Partition
	Filter
	// Numbers: the number of each row (docs/formats/digest.md) in place of its user data.
	Numbers bool `json:"numbers,omitempty"`
	// Keys, when not empty, are the only rows that are looked at. They ascend.
	Keys [][]byte `json:"keys,omitempty"`
	// Within, when not empty, are the ascending bounds of the only ranges whose rows are returned: the
	// start of one, its end, the start of the next, and so on. Releases up to 0.2.0 refuse it.
	Within [][]byte `json:"within,omitempty"`
}

// Includes reports whether a key is in the ranges of Within.
func (q *RowsQuery) Includes(key []byte) bool {
	passed := sort.Search(len(q.Within), func(i int) bool { return bytes.Compare(q.Within[i], key) > 0 })
	return len(q.Within) == 0 || passed%2 == 1
}

// MaxKeys is how many keys a query may have.
const MaxKeys = 16384

// Check says what is wrong with the query.
func (q *RowsQuery) Check() error {
	if len(q.Keys) > MaxKeys {
		return fmt.Errorf("the query has %d keys, and the limit is %d", len(q.Keys), MaxKeys)
	}
	for i := 1; i < len(q.Keys); i++ {
		if bytes.Compare(q.Keys[i-1], q.Keys[i]) >= 0 {
			return fmt.Errorf("key %d, %x, is not greater than the previous key", i, q.Keys[i])
		}
	}
	if !slices.IsSortedFunc(q.Within, bytes.Compare) {
		return errors.New("the bounds of within do not ascend")
	}
	return q.Filter.check()
}

// DigestsQuery asks for digests over ranges of keys.
type DigestsQuery struct {
	Partition
	Filter
	// Bounds, when not empty, are where ranges end: the first begins at From, the last ends at To. They ascend.
	Bounds [][]byte `json:"bounds,omitempty"`
	// RangeRows is after how many rows a range ends where there are no bounds: 65536 by default.
	RangeRows int `json:"range_rows,omitempty"`
	// AtSeconds: rows that are live then count (seconds since keys.EpochUnixSeconds). Stored: every row counts.
	AtSeconds uint32 `json:"at_seconds,omitempty"`
	Stored    bool   `json:"stored,omitempty"`
	// Classes, when not 0, has each range's digest apart for each partition that a table of so many partitions has.
	Classes int32 `json:"classes,omitempty"`
}

// MaxBounds is how many bounds a query may have.
const MaxBounds = 16384

// Check says what is wrong with the query.
func (q *DigestsQuery) Check() error {
	if err := q.Filter.check(); err != nil {
		return err
	}
	if len(q.Bounds) > MaxBounds || q.RangeRows < 0 || q.Classes < 0 {
		return fmt.Errorf("%d bounds, ranges of %d rows, %d classes: at most %d bounds, and nothing negative", len(q.Bounds), q.RangeRows, q.Classes, MaxBounds)
	}
	before := q.From
	for i, b := range q.Bounds {
		if len(b) == 0 || bytes.Compare(b, before) < 0 || q.To != nil && bytes.Compare(b, q.To) > 0 {
			return fmt.Errorf("bound %d, %x, is not between the previous bound and the end", i, b)
		}
		before = b
	}
	return nil
}

// Digests is the answer to a DigestsQuery.
type Digests struct {
	Header Header  `json:"header"`
	Ranges []Range `json:"ranges"` // in key order, without gaps
	// Next is where to go on, out of a newer snapshot: the last range ends there. nil = everything that was asked for is covered.
	Next []byte `json:"next,omitempty"`
}

// Range is the digest of a range of keys.
type Range struct {
	To []byte `json:"to,omitempty"` // it begins where the one before ends; nil = it ends where the query does
	// Sums are by class, or one of class 0. A class without rows is left out.
	Sums []Sum `json:"sums,omitempty"`
}

// Sum is a digest. A digest of nothing is the zero value.
type Sum struct {
	Class int32  `json:"class,omitempty"`
	Rows  uint64 `json:"rows"`
	Bytes uint64 `json:"bytes"`
	Sum   string `json:"sum"` // as digest.Sum.String writes it
}

// Of returns the digest of a class, the zero Sum if it has no rows.
func (r *Range) Of(class int32) Sum {
	for _, s := range r.Sums {
		if s.Class == class {
			s.Class = 0
			return s
		}
	}
	return Sum{}
}

// SumOf is a digest as it travels.
func SumOf(class int32, d digest.Digest) Sum {
	return Sum{Class: class, Rows: d.Rows, Bytes: d.Bytes, Sum: d.Sum.String()}
}

// join puts the next answer behind what there is. A range that an answer breaks off in goes on in the next one.
func (d *Digests) join(next *Digests, bounds [][]byte) error {
	ranges := next.Ranges
	if n := len(d.Ranges); n > 0 && len(ranges) > 0 && len(bounds) > 0 && !atBound(d.Ranges[n-1].To, bounds) {
		merged, err := d.Ranges[n-1].merge(&ranges[0])
		if err != nil {
			return err
		}
		d.Ranges[n-1], ranges = merged, ranges[1:]
	}
	d.Ranges = append(d.Ranges, ranges...)
	return nil
}

func atBound(key []byte, bounds [][]byte) bool {
	return key == nil || slices.ContainsFunc(bounds, func(b []byte) bool { return bytes.Equal(b, key) })
}

// merge is the range of both; next follows on r.
func (r *Range) merge(next *Range) (Range, error) {
	out := Range{To: next.To, Sums: slices.Clone(r.Sums)}
	for _, s := range next.Sums {
		i := slices.IndexFunc(out.Sums, func(o Sum) bool { return o.Class == s.Class })
		if i < 0 {
			out.Sums = append(out.Sums, s)
			continue
		}
		sum, err := out.Sums[i].plus(s)
		if err != nil {
			return out, err
		}
		out.Sums[i] = sum
	}
	return out, nil
}

func (s Sum) plus(t Sum) (Sum, error) {
	a, err := digest.ParseSum(s.Sum)
	if err != nil {
		return Sum{}, err
	}
	b, err := digest.ParseSum(t.Sum)
	return Sum{Class: s.Class, Rows: s.Rows + t.Rows, Bytes: s.Bytes + t.Bytes, Sum: a.Add(b).String()}, err
}

// Applied says what became of rows that were sent to PathApply.
type Applied struct {
	// Lost is how many were older than what is stored.
	Lost int `json:"lost"`
}

// SeedQuery stores the state of a seed. When it is done, the position that it names is stored as well.
type SeedQuery struct {
	Partition
	Seeding stream.Seeding `json:"seeding"`
}

// RepairQuery replaces rows, each only while it is still what it is said to be.
type RepairQuery struct {
	Partition
	Rows []Repair `json:"rows"`
	// Seed, if set, has the rows refused once that seed is over. It is sent in the URL, where nodes of
	// earlier releases ignore it.
	Seed stream.SeedID `json:"-"`
}

// Repair replaces one row.
type Repair struct {
	Key []byte `json:"key"`
	// Was is the number of the row that is there (docs/formats/digest.md), "" = there is none.
	Was string `json:"was,omitempty"`
	// Put says what to store, timetag included, whichever is larger; without it the row is removed.
	Put *Stored `json:"put,omitempty"`
}

// Stored is a stored value.
type Stored struct {
	ExpireTS uint32      `json:"expire_ts,omitempty"`
	Timetag  hlc.Timetag `json:"timetag"`
	Data     []byte      `json:"data,omitempty"`
}

// Value is the value as it is stored.
func (s *Stored) Value() mutation.Value {
	return mutation.Value{ExpireTS: s.ExpireTS, Timetag: s.Timetag, Data: s.Data}
}

// RepairAnswer says what became of a RepairQuery.
type RepairAnswer struct {
	Done    int `json:"done"`
	Changed int `json:"changed"` // not done: they were not what they were said to be
}

// Failure is the body of an answer that is an error.
type Failure struct {
	Error string `json:"error"`
	// Leader is the data port of the node that leads the partition, "" = not known. Status 421 only.
	Leader string `json:"leader,omitempty"`
}

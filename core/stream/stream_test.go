package stream_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

const start = hlc.Timestamp(1_700_000_000_000_000)

var source = stream.Source{Cluster: 1, Table: 7, Partition: 2, Partitions: 8}

func put(hashKey string, cluster uint8, ts hlc.Timestamp, value []byte) mutation.Mutation {
	return mutation.Mutation{Op: mutation.OpPut, Key: keys.Encode([]byte(hashKey), []byte("s")), Timetag: hlc.NewTimetag(ts, cluster, false), Value: value}
}

func entry(kind mutation.Kind, term uint64, closed hlc.Timestamp, batches ...mutation.Batch) []byte {
	var b mutation.Builder
	last := start
	for i := range batches {
		b.Add(&batches[i])
		last = batches[i].TS
	}
	return b.Seal(kind, term, last, closed)
}

// logEntry is one entry of a partition's log as raft gives it out.
type logEntry struct {
	term uint64
	data []byte
}

// randomLog has entries of all sorts. want are the rows of it, in order, that a stream for origin 1 without hash keys that begin with "x" takes.
func randomLog(rng *rand.Rand, n int) (log []logEntry, want []string) {
	ts, term := start, uint64(3)
	for range n {
		if rng.IntN(20) == 0 {
			term++
		}
		evaluated, kind, closed := term, mutation.KindData, hlc.Timestamp(0)
		switch rng.IntN(12) {
		case 0: // raft's own
			log = append(log, logEntry{term, nil})
			continue
		case 1: // dropped by every replica
			evaluated--
		case 2:
			kind = mutation.KindSweep
		case 3:
			closed = ts
		}
		var batches []mutation.Batch
		for range rng.IntN(4) {
			ts += hlc.Timestamp(1 + rng.IntN(5))
			b := mutation.Batch{TS: ts}
			for i := range 1 + rng.IntN(3) {
				key := fmt.Sprintf("%c%d", "ax"[min(1, rng.IntN(5)/4)], len(log)*100+i)
				value := []byte(fmt.Sprintf("v%d", ts))
				if rng.IntN(25) == 0 {
					value = bytes.Repeat([]byte("L"), rng.IntN(stream.PartBytes*3/2))
				}
				m := put(key, uint8(1+rng.IntN(5)/4), ts, value)
				switch rng.IntN(8) {
				case 0:
					m = mutation.Mutation{Op: mutation.OpDelete, Key: m.Key, Timetag: hlc.NewTimetag(ts, m.Timetag.Cluster(), true)}
				case 1:
					m = mutation.Mutation{Op: mutation.OpOwnPut, Key: keys.Own("pos"), Value: []byte("1")}
				}
				if kind == mutation.KindSweep {
					m = mutation.Mutation{Op: mutation.OpSweep, Key: keys.Encode([]byte(key), nil), Timetag: m.Timetag}
				}
				b.Mutations = append(b.Mutations, m)
				if kind == mutation.KindData && evaluated == term && m.Op != mutation.OpOwnPut && m.Timetag.Cluster() == 1 && key[0] != 'x' {
					want = append(want, row(len(log)+1, &m))
				}
			}
			batches = append(batches, b)
		}
		log = append(log, logEntry{term, entry(kind, evaluated, closed, batches...)})
	}
	return log, want
}

func row(index int, m *mutation.Mutation) string {
	return fmt.Sprintf("%d %d %x %d %d", index, m.Op, m.Key, m.Timetag, len(m.Value))
}

var options = stream.Options{Origin: 1, Take: func(hashKey []byte) bool { return len(hashKey) == 0 || hashKey[0] != 'x' }}

var begin = stream.Progress{Sent: stream.Position{Generation: 1, Epoch: 1}}

// cut makes the records of a log from a place on.
func cut(t *testing.T, log []logEntry, p stream.Progress) (records []stream.Record) {
	t.Helper()
	c := stream.NewCutter(source, options, p)
	for c.Next() <= uint64(len(log)) {
		e := log[c.Next()-1]
		r, err := c.Cut(c.Next(), e.term, e.data)
		if err != nil {
			t.Fatal(err)
		}
		records = append(records, r...)
	}
	return records
}

// read sends encoded records through a reader. It returns the rows of those that were taken.
func read(t *testing.T, reader *stream.Reader, records []stream.Record) (rows []string, err error) {
	t.Helper()
	var e mutation.Entry
	for i := range records {
		r, err := stream.Decode(stream.Append(nil, &records[i]))
		if err != nil {
			t.Fatal(err)
		}
		take, err := reader.Accept(&r.Header)
		if err != nil {
			return rows, err
		}
		if !take || r.Kind != stream.KindEntry {
			continue
		}
		if err := r.Entry(&e); err != nil {
			t.Fatal(err)
		}
		for _, b := range e.Batches {
			for j := range b.Mutations {
				rows = append(rows, row(int(r.Index), &b.Mutations[j]))
			}
		}
	}
	return rows, nil
}

// progressAt is what a leader may have stored when records[:n] were confirmed: what was scanned may lie anywhere before the next record.
func progressAt(rng *rand.Rand, records []stream.Record, n, logLen int) stream.Progress {
	p, next := begin, uint64(logLen)+1
	if n > 0 {
		p.Sent = records[n-1].Position
		p.Scanned = records[n-1].Index
		if !records[n-1].Last {
			p.Scanned--
			return p
		}
	}
	if n < len(records) {
		next = records[n].Index
	}
	p.Scanned += rng.Uint64N(next - p.Scanned)
	return p
}

// Whoever leads, from wherever it goes on, and in whatever mixture old and new leaders' records arrive: each row arrives once, in order.
//
//suite:norace
func TestEachRowArrivesOnceWhoeverLeads(t *testing.T) {
	for seed := range uint64(150) {
		rng := rand.New(rand.NewPCG(seed, 0))
		log, want := randomLog(rng, 1+rng.IntN(60))
		all := cut(t, log, begin)
		// Leaders one after the other: each goes on from what was confirmed, which is less than what was sent. Its predecessors go on
		// sending for a while.
		var queues [][]stream.Record
		for at := 0; ; {
			records := cut(t, log, progressAt(rng, all, at, len(log)))
			for i := range records {
				if same := all[at+i]; !bytes.Equal(stream.Append(nil, &same), stream.Append(nil, &records[i])) {
					t.Fatalf("seed %d: a leader that goes on after %d records makes another record %s", seed, at, records[i].Position)
				}
			}
			if len(records) == 0 || rng.IntN(4) == 0 {
				queues = append(queues, records)
				break
			}
			n := 1 + rng.IntN(len(records))
			queues = append(queues, records[:n])
			at += rng.IntN(n + 1)
		}
		var arrived []stream.Record
		for first := 0; first < len(queues); { // a leader has sent something before its successor begins
			i := first + rng.IntN(min(2, len(queues)-first))
			if i > first && len(queues[first]) > 0 && len(arrived) == 0 {
				i = first
			}
			// A successor starts from what was confirmed, so what came before it has arrived.
			if i > first && len(queues[i]) > 0 && queues[i][0].Prev.Compare(maxPosition(arrived)) > 0 {
				i = first
			}
			if len(queues[i]) == 0 {
				queues = slices.Delete(queues, i, i+1)
				continue
			}
			arrived = append(arrived, queues[i][0])
			queues[i] = queues[i][1:]
		}
		reader := stream.NewReader(begin.Sent)
		got, err := read(t, &reader, arrived)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("seed %d: %d rows arrived, want %d", seed, len(got), len(want))
		}
		// Replay from the beginning changes nothing.
		if again, err := read(t, &reader, all); err != nil || len(again) != 0 {
			t.Fatalf("seed %d: a replay applied %d rows: %v", seed, len(again), err)
		}
	}
}

func maxPosition(records []stream.Record) stream.Position {
	last := begin.Sent
	for i := range records {
		if records[i].Compare(last) > 0 {
			last = records[i].Position
		}
	}
	return last
}

// A record that is missing is always noticed at the next one.
//
//suite:norace
func TestEveryLossIsAGap(t *testing.T) {
	for seed := range uint64(100) {
		rng := rand.New(rand.NewPCG(seed, 1))
		log, _ := randomLog(rng, 30)
		all := cut(t, log, begin)
		for lost := range len(all) - 1 {
			reader := stream.NewReader(begin.Sent)
			_, err := read(t, &reader, slices.Delete(slices.Clone(all), lost, lost+1))
			var gap *stream.GapError
			if !errors.As(err, &gap) || gap.At != all[lost+1].Position {
				t.Fatalf("seed %d: record %d of %d was lost: %v", seed, lost, len(all), err)
			}
		}
	}
}

func TestReaderAcrossEpochsAndGenerations(t *testing.T) {
	head := func(kind stream.Kind, at, prev stream.Position) *stream.Header {
		return &stream.Header{Kind: kind, Source: source, Position: at, Prev: prev, Last: true}
	}
	pos := func(generation, epoch uint32, index uint64) stream.Position {
		return stream.Position{Generation: generation, Epoch: epoch, Index: index}
	}
	r := stream.NewReader(pos(2, 5, 100))
	for _, step := range []struct {
		name string
		h    *stream.Header
		take bool
		gap  string
	}{
		{"older generation", head(stream.KindEntry, pos(1, 9, 500), pos(1, 9, 499)), false, ""},
		{"older epoch", head(stream.KindEntry, pos(2, 4, 500), pos(2, 4, 499)), false, ""},
		{"newer epoch without a hand-over", head(stream.KindEntry, pos(2, 6, 101), pos(2, 6, 0)), false, "discontinuity"},
		{"hand-over that names more than was seen", head(stream.KindHandOver, pos(2, 6, 103), pos(2, 5, 101)), false, "missing"},
		{"newer generation", head(stream.KindEntry, pos(3, 5, 101), pos(3, 5, 100)), false, "recreated"},
		{"hand-over", head(stream.KindHandOver, pos(2, 6, 101), pos(2, 5, 100)), true, ""},
		{"the old leader goes on", head(stream.KindEntry, pos(2, 5, 101), pos(2, 5, 100)), false, ""},
		{"first of the new epoch", head(stream.KindEntry, pos(2, 6, 102), pos(2, 6, 101)), true, ""},
		{"again", head(stream.KindEntry, pos(2, 6, 102), pos(2, 6, 101)), false, ""},
		{"predecessor long ago", head(stream.KindEntry, pos(2, 6, 110), pos(2, 6, 50)), true, ""},
	} {
		take, err := r.Accept(step.h)
		if take != step.take || (err != nil) != (step.gap != "") || err != nil && !strings.Contains(err.Error(), step.gap) {
			t.Errorf("%s: %v %v", step.name, take, err)
		}
	}
	if r.Last() != pos(2, 6, 110) {
		t.Error(r.Last())
	}
}

func TestCutterHandsOver(t *testing.T) {
	c := stream.NewCutter(source, options, begin)
	data := entry(mutation.KindData, 3, 0, mutation.Batch{TS: start, Mutations: []mutation.Mutation{put("a", 1, start, nil)}})
	first, err := c.Cut(1, 3, data)
	if err != nil || len(first) != 1 {
		t.Fatal(first, err)
	}
	if _, err := c.HandOver(1, 2); err == nil {
		t.Error("a hand-over to the same epoch")
	}
	if _, err := c.HandOver(2, 1); err == nil {
		t.Error("a hand-over at an index that was cut")
	}
	over, err := c.HandOver(2, 4)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Cut(4, 3, data); err == nil {
		t.Error("an entry out of turn")
	}
	second, err := c.Cut(5, 3, data)
	if err != nil || len(second) != 1 {
		t.Fatal(second, err)
	}
	reader := stream.NewReader(begin.Sent)
	rows, err := read(t, &reader, []stream.Record{first[0], over, second[0]})
	if err != nil || len(rows) != 2 {
		t.Error(rows, err)
	}
}

func TestCutterStopsAtWhatItCantRead(t *testing.T) {
	c := stream.NewCutter(source, options, begin)
	if _, err := c.Cut(1, 3, []byte("nonsense")); !errors.Is(err, mutation.ErrCorrupt) || !strings.Contains(err.Error(), "entry 1") {
		t.Error(err)
	}
	if c.Next() != 1 {
		t.Error("the entry was skipped")
	}
}

// A closed timestamp promises about all parts of its entry, so only the last one carries it.
func TestClosedTravelsInTheLastPart(t *testing.T) {
	large := bytes.Repeat([]byte("v"), stream.PartBytes)
	data := entry(mutation.KindData, 3, start-1, mutation.Batch{TS: start, Mutations: []mutation.Mutation{put("a", 1, start, large), put("b", 1, start, large)}})
	records, err := stream.NewCutter(source, options, begin).Cut(1, 3, data)
	if err != nil || len(records) != 2 {
		t.Fatal(len(records), err)
	}
	var e mutation.Entry
	for i, want := range []hlc.Timestamp{0, start - 1} {
		if err := records[i].Entry(&e); err != nil || e.Closed != want || records[i].Last != (i == 1) {
			t.Errorf("part %d: closed %d, last %v: %v", i, e.Closed, records[i].Last, err)
		}
	}
}

// The bytes that docs/formats/stream.md shows.
func TestGoldenRecords(t *testing.T) {
	data := entry(mutation.KindData, 3, 0, mutation.Batch{TS: start, Mutations: []mutation.Mutation{put("user1", 1, start, []byte("Ada"))}})
	r := stream.Record{Body: data, Header: stream.Header{
		Kind: stream.KindEntry, Last: true, Source: source,
		Position: stream.Position{Generation: 1, Epoch: 2, Index: 300}, Prev: stream.Position{Generation: 1, Epoch: 2, Index: 298, Part: 1},
	}}
	over := stream.Record{Header: stream.Header{
		Kind: stream.KindHandOver, Last: true, Source: source,
		Position: stream.Position{Generation: 1, Epoch: 3, Index: 301}, Prev: stream.Position{Generation: 1, Epoch: 2, Index: 300},
	}}
	for name, g := range map[string]struct {
		r    stream.Record
		want string
	}{"entry": {r, goldenEntry}, "hand-over": {over, goldenHandOver}} {
		got := stream.Append(nil, &g.r)
		if hex.EncodeToString(got) != g.want {
			t.Errorf("%s: %x", name, got)
		}
		g.r.Version = stream.Version
		back, err := stream.Decode(got)
		if err != nil || back.Header != g.r.Header || !bytes.Equal(back.Body, g.r.Body) {
			t.Errorf("%s: %+v %v", name, back, err)
		}
	}
}

const (
	goldenEntry = "9d010101010000000000000700000002000000080000000100000002000000000000012c0000000000000002000000000000012a000000015c0ea211" +
		"9e010100000000000000000300060a24181e400000000000000000000000000100060a24181e4000000000010100000000060a24181e4000020803000575736572" +
		"31734164619fb8dfb7"
	goldenHandOver = "9d010201010000000000000700000002000000080000000100000003000000000000012d0000000000000002000000000000012c00000000dbe52dc9"
)

func TestDecodeNamesWhatIsWrong(t *testing.T) {
	good := stream.Record{Header: stream.Header{Kind: stream.KindEntry, Last: true, Source: source, Position: stream.Position{Generation: 1, Epoch: 1, Index: 2}, Prev: stream.Position{Generation: 1, Epoch: 1, Index: 1}}}
	for want, change := range map[string]func(r *stream.Record){
		"unknown kind 9":        func(r *stream.Record) { r.Kind = 9 },
		"source cluster 0":      func(r *stream.Record) { r.Cluster = 0 },
		"source cluster 200":    func(r *stream.Record) { r.Cluster = 200 },
		"partition 8 of 8":      func(r *stream.Record) { r.Partition = 8 },
		"is not before it":      func(r *stream.Record) { r.Prev = r.Position },
		"is of another epoch":   func(r *stream.Record) { r.Prev.Epoch = 0 },
		"neither body nor part": func(r *stream.Record) { r.Kind, r.Body = stream.KindHandOver, []byte("x") },
		"hand-over from epoch":  func(r *stream.Record) { r.Kind = stream.KindHandOver },
	} {
		r := good
		change(&r)
		if _, err := stream.Decode(stream.Append(nil, &r)); !errors.Is(err, stream.ErrCorrupt) || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q: %v", want, err)
		}
	}
	data := stream.Append(nil, &good)
	for i := range data {
		bad := bytes.Clone(data)
		bad[i] ^= 0x10
		if _, err := stream.Decode(bad); !errors.Is(err, stream.ErrCorrupt) {
			t.Errorf("byte %d changed: %v", i, err)
		}
		if _, err := stream.Decode(data[:i]); !errors.Is(err, stream.ErrCorrupt) {
			t.Errorf("cut at %d: %v", i, err)
		}
	}
}

func FuzzDecode(f *testing.F) {
	for _, s := range []string{goldenEntry, goldenHandOver, goldenCut} {
		data, err := hex.DecodeString(s)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		r, err := stream.Decode(data)
		if err != nil {
			if !errors.Is(err, stream.ErrCorrupt) {
				t.Errorf("untyped: %v", err)
			}
			return
		}
		if back := stream.Append(nil, &r); r.Version == stream.Version && !bytes.Equal(back, data) && data[5]|data[6]|data[7] == 0 {
			t.Errorf("%x became %x", data, back)
		}
		var e mutation.Entry
		_ = r.Entry(&e)
		reader := stream.NewReader(r.Prev)
		_, _ = reader.Accept(&r.Header)
	})
}

// A row that a seed brings back to the cluster that wrote it is no write of its clients.
func TestOwnRowsThatComeBackAreNotPublished(t *testing.T) {
	data := entry(mutation.KindData, 3, 0,
		mutation.Batch{TS: start, Mutations: []mutation.Mutation{put("a", 1, start, nil)}},
		mutation.Batch{TS: start + 5, Mutations: []mutation.Mutation{put("b", 1, start-100, nil), put("c", 2, start+5, nil)}})
	for origin, want := range map[uint8]int{0: 3, 1: 1} {
		c := stream.NewCutter(stream.Source{Cluster: 1, Table: 1, Partitions: 1}, stream.Options{Origin: origin}, stream.Progress{})
		records, err := c.Cut(1, 3, data)
		if err != nil || len(records) != 1 {
			t.Fatalf("%d records, %v", len(records), err)
		}
		var e mutation.Entry
		if err := records[0].Entry(&e); err != nil {
			t.Fatal(err)
		}
		got := 0
		for _, b := range e.Batches {
			got += len(b.Mutations)
		}
		if got != want {
			t.Errorf("origin %d: %d mutations, want %d", origin, got, want)
		}
	}
}

func TestRemovalsAreTakenWhereTheyAreWanted(t *testing.T) {
	data := entry(mutation.KindSweep, 1, 0, mutation.Batch{TS: 5, Mutations: []mutation.Mutation{
		{Op: mutation.OpSweep, Key: keys.Encode([]byte("a"), nil), Timetag: 7},
		{Op: mutation.OpOwnPut, Key: keys.Own("swept"), Value: []byte("1")},
	}})
	for _, wanted := range []bool{false, true} {
		records, err := stream.NewCutter(source, stream.Options{Removals: wanted}, begin).Cut(1, 1, data)
		if err != nil || (len(records) == 1) != wanted {
			t.Fatalf("wanted %v: %d records, %v", wanted, len(records), err)
		}
		var e mutation.Entry
		if wanted && (records[0].Entry(&e) != nil || e.Kind != mutation.KindSweep || len(e.Batches[0].Mutations) != 1) {
			t.Errorf("%+v", e)
		}
	}
}

// Rows that came by an ingest are in no record: a reader finds a gap there, also if the publisher has not seen yet that there is one.
func TestAnIngestIsAGap(t *testing.T) {
	c := stream.NewCutter(source, stream.Options{Origin: 1}, begin)
	reader := stream.NewReader(begin.Sent)
	log := [][]byte{
		entry(mutation.KindData, 1, 0, mutation.Batch{TS: start, Mutations: []mutation.Mutation{put("a", 1, start, nil)}}),
		entry(mutation.KindIngest, 1, 0, mutation.Batch{TS: start + 1, Mutations: []mutation.Mutation{{Op: mutation.OpOwnPut, Key: keys.Own("load.x"), Value: []byte(`{"id":"x"}`)}}}),
		entry(mutation.KindData, 1, 0, mutation.Batch{TS: start + 2, Mutations: []mutation.Mutation{put("a", 1, start+2, nil)}}),
	}
	var err error
	for i, data := range log {
		records, cutErr := c.Cut(uint64(i+1), 1, data)
		if cutErr != nil {
			t.Fatal(cutErr)
		}
		if _, err = read(t, &reader, records); err != nil && i < 2 {
			t.Fatal(err)
		}
	}
	var gap *stream.GapError
	if !errors.As(err, &gap) || gap.Last.Index != 1 || gap.Prev.Index != 2 {
		t.Errorf("%v", err)
	}
}

// A load whose set others can read is a record in the streams of this cluster's own rows, and one that came from another cluster is none. Where all rows
// are wanted either is one with the files, if they are known, and else a gap.
func TestALoadIsARecord(t *testing.T) {
	tag := hlc.NewTimetag(start, 1, false)
	ingest := func(text string) []byte {
		return entry(mutation.KindIngest, 1, 0, mutation.Batch{TS: start + 1, Mutations: []mutation.Mutation{
			{Op: mutation.OpOwnPut, Key: keys.Own("load/x"), Value: []byte(text)},
		}})
	}
	own := fmt.Sprintf(`{"id":"x","phase":"ingested","timetag":%d,"from":"hdfs://n/set"}`, tag)
	made := own[:len(own)-1] + `,"made":true,"files":[{"xxh64":"ab","bytes":7}]}`
	for _, test := range []struct {
		text    string
		origin  uint8
		records int
		gap     bool
		want    stream.Load
	}{
		{own, 1, 1, false, stream.Load{ID: "x", Timetag: tag, From: "hdfs://n/set"}},
		{own, 0, 0, true, stream.Load{}},
		{made, 0, 1, false, stream.Load{ID: "x", Timetag: tag, From: "hdfs://n/set", At: start + 1, Files: []stream.LoadedFile{{XXH64: "ab", Bytes: 7}}}},
		{`{"id":"x","by_reference":true,"timetag":77}`, 1, 0, false, stream.Load{}},
		{`{"id":"x","by_reference":true,"timetag":77}`, 0, 0, true, stream.Load{}},
		{`{"id":"x","by_reference":true,"timetag":77,"made":true}`, 0, 1, false, stream.Load{ID: "x", Timetag: 77, At: start + 1, ByReference: true}},
		{`{"id":"x"}`, 1, 0, true, stream.Load{}},
		{`{"id":"x","made":true}`, 0, 0, true, stream.Load{}},
	} {
		c := stream.NewCutter(source, stream.Options{Origin: test.origin}, begin)
		records, err := c.Cut(1, 1, ingest(test.text))
		if err != nil || len(records) != test.records {
			t.Fatalf("%s: %d records, %v", test.text, len(records), err)
		}
		for i := range records {
			back, err := stream.Decode(stream.Append(nil, &records[i]))
			if err != nil {
				t.Fatal(err)
			}
			if l, err := back.Load(); err != nil || !reflect.DeepEqual(l, test.want) {
				t.Errorf("%+v %v", l, err)
			}
		}
		reader := stream.NewReader(begin.Sent)
		next, err := c.Cut(2, 1, entry(mutation.KindData, 1, 0, mutation.Batch{TS: start + 2, Mutations: []mutation.Mutation{put("a", 1, start+2, nil)}}))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := read(t, &reader, append(records, next...)); (err != nil) != test.gap {
			t.Errorf("%s for origin %d: %v, want a gap: %v", test.text, test.origin, err, test.gap)
		}
	}
}

package stream_test

import (
	"encoding/hex"
	"errors"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// goldenCut is drawn in docs/formats/stream.md.
const goldenCut = "9d01030101000000000000070000000200000008000000010000000100000000000000030000000000000001000000000000000200000000756541a0" +
	"9e010100000000000000000300060a24181e400300000000000000000000000100060a24181e40030000000103000000000000000000000000052affff6375747b226964223a226331222c2272656c6561736564223a747275652c22636f756e746564223a747275657dbfb7b5df"

func cutEntry(ts hlc.Timestamp, text string) []byte {
	return entry(mutation.KindData, 3, 0, mutation.Batch{TS: ts, Mutations: []mutation.Mutation{{Op: mutation.OpOwnPut, Key: keys.Own(stream.CutRecord), Value: []byte(text)}}})
}

// Cuts are in the streams that want them, and others go on as if there were none.
func TestCutsInAStream(t *testing.T) {
	log := [][]byte{
		entry(mutation.KindData, 3, 0, mutation.Batch{TS: start, Mutations: []mutation.Mutation{put("a", 1, start, nil)}}),
		cutEntry(start+2, `{"id":"c1","time":1700000000000001,"checkpoint":true,"keep_until":1800000000000000}`),
		cutEntry(start+3, `{"id":"c1","released":true,"counted":true}`),
		entry(mutation.KindData, 2, 0, mutation.Batch{TS: start + 4}), // of no effect
		entry(mutation.KindData, 3, 0, mutation.Batch{TS: start + 5, Mutations: []mutation.Mutation{put("a", 1, start+5, nil)}}),
	}
	var all []stream.Record
	for _, wanted := range []bool{false, true} {
		opts := options
		opts.Cuts = wanted
		c, reader := stream.NewCutter(source, opts, begin), stream.NewReader(begin.Sent)
		var kinds []stream.Kind
		for i, data := range log {
			records, err := c.Cut(uint64(i+1), 3, data)
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range records {
				if r, err = stream.Decode(stream.Append(nil, &r)); err != nil {
					t.Fatal(err)
				}
				if take, err := reader.Accept(&r.Header); !take || err != nil {
					t.Errorf("record %s: %v, %v", r.Position, take, err)
				}
				kinds, all = append(kinds, r.Kind), append(all, r)
			}
		}
		if want := map[bool]int{false: 2, true: 4}[wanted]; len(kinds) != want {
			t.Fatalf("cuts wanted %v: kinds %v", wanted, kinds)
		}
	}
	barrier, err := all[3].Cut()
	if want := (stream.Cut{ID: "c1", Time: start + 1, At: start + 2}); err != nil || barrier != want {
		t.Errorf("%+v, %v", barrier, err)
	}
	release, err := all[4].Cut()
	if want := (stream.Cut{ID: "c1", Released: true, Counted: true, At: start + 3}); err != nil || release != want {
		t.Errorf("%+v, %v", release, err)
	}
	if text := hex.EncodeToString(stream.Append(nil, &all[4])); text != goldenCut {
		t.Errorf("it is %s", text)
	}
	if _, err := all[0].Cut(); err == nil || !strings.Contains(err.Error(), "is not a cut") {
		t.Error(err)
	}
	for _, bad := range []string{`{}`, `[`} {
		r := all[4]
		r.Body = cutEntry(start, bad)
		if _, err := r.Cut(); err == nil {
			t.Errorf("%s is read", bad)
		}
	}
	r := all[4]
	if r.Body = log[0]; !errors.Is(second(r.Cut()), stream.ErrCorrupt) {
		t.Error("the entry of a row is read as a cut")
	}
}

func second[T any](_ T, err error) error { return err }

// A publisher that knows of cuts and one that does not may follow each other in one generation: readers see neither a gap nor a record twice.
func TestCutsMayBeginWithinAGeneration(t *testing.T) {
	var log [][]byte
	for i := range 12 {
		ts := start + hlc.Timestamp(i)
		log = append(log, entry(mutation.KindData, 3, 0, mutation.Batch{TS: ts, Mutations: []mutation.Mutation{put("a", 1, ts, nil)}}))
		if i%3 != 0 {
			log[i] = cutEntry(ts, `{"id":"c1"}`)
		}
	}
	for change := range len(log) {
		reader, rows := stream.NewReader(begin.Sent), 0
		p := begin
		for round := range 2 { // the second one repeats what the first had not confirmed
			opts := options
			opts.Cuts = (round+change)%2 == 0
			c := stream.NewCutter(source, opts, p)
			for c.Next() <= uint64(len(log)) && (round == 1 || c.Next() <= uint64(change)) {
				if c.Next() <= uint64(change)/2 {
					p = c.Progress()
				}
				records, err := c.Cut(c.Next(), 3, log[c.Next()-1])
				if err != nil {
					t.Fatal(err)
				}
				for i := range records {
					take, err := reader.Accept(&records[i].Header)
					if err != nil {
						t.Fatalf("change at %d: %v", change, err)
					}
					if take && records[i].Kind == stream.KindEntry {
						rows++
					}
				}
			}
		}
		if rows != 4 {
			t.Errorf("change at %d: %d rows, want 4", change, rows)
		}
	}
}

package kv

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
)

// multiGetRows is the partition of the table below: h has a1 a2 b1 b2 b3 c1, with neighbours on both sides.
func multiGetRows() *memory {
	m := &memory{}
	for _, s := range []string{"a1", "a2", "b1", "b2", "b3", "c1"} {
		m.put("h", s, "v"+s, 0)
	}
	m.put("g", "a1", "x", 0)
	m.put("i", "a1", "x", 0)
	return m
}

func multiGet(t *testing.T, m *memory, at Reading, req wire.MultiGetRequest) (string, int32) {
	t.Helper()
	if req.HashKey == nil {
		req.HashKey = []byte("h")
	}
	var resp wire.MultiGetResponse
	must(t, MultiGet(m, m, at, &req, &resp))
	var got []string
	for _, kv := range resp.KVs {
		got = append(got, fmt.Sprintf("%s=%s", kv.Key, kv.Value))
	}
	return strings.ReplaceAll(strings.Join(got, " "), "=v", "="), resp.Error
}

func TestMultiGetRange(t *testing.T) {
	b := func(s string) []byte { return []byte(s) }
	all := "a1=a1 a2=a2 b1=b1 b2=b2 b3=b3 c1=c1"
	for _, c := range []struct {
		rule   string
		req    wire.MultiGetRequest
		rows   string
		status int32
	}{
		{"stop empty = to the end of the hash key", wire.MultiGetRequest{StartInclusive: true}, all, 0},
		{"stop_inclusive ignored when stop is empty", wire.MultiGetRequest{StartInclusive: true, StopInclusive: true}, all, 0},
		{"start exclusive", wire.MultiGetRequest{StartSortKey: b("a1")}, "a2=a2 b1=b1 b2=b2 b3=b3 c1=c1", 0},
		{"start inclusive, stop exclusive", wire.MultiGetRequest{StartSortKey: b("a2"), StartInclusive: true, StopSortKey: b("b2")}, "a2=a2 b1=b1", 0},
		{"stop inclusive", wire.MultiGetRequest{StartSortKey: b("a2"), StopSortKey: b("b2"), StopInclusive: true}, "b1=b1 b2=b2", 0},
		{"boundaries need not exist", wire.MultiGetRequest{StartSortKey: b("a"), StopSortKey: b("b")}, "a1=a1 a2=a2", 0},
		{"start > stop: error 0, no kvs", wire.MultiGetRequest{StartSortKey: b("b"), StopSortKey: b("a"), StartInclusive: true, StopInclusive: true}, "", 0},
		{"equal with either side exclusive: error 0, no kvs", wire.MultiGetRequest{StartSortKey: b("a1"), StopSortKey: b("a1"), StartInclusive: true}, "", 0},
		{"equal with either side exclusive: error 0, no kvs", wire.MultiGetRequest{StartSortKey: b("a1"), StopSortKey: b("a1"), StopInclusive: true}, "", 0},
		{"equal, both inclusive", wire.MultiGetRequest{StartSortKey: b("a1"), StopSortKey: b("a1"), StartInclusive: true, StopInclusive: true}, "a1=a1", 0},
		{"no_value: values returned as empty blobs", wire.MultiGetRequest{StartInclusive: true, NoValue: true, StopSortKey: b("b")}, "a1= a2=", 0},

		{"bad filter type => 4", wire.MultiGetRequest{SortKeyFilterType: 4}, "", wire.StatusInvalidArgument},
		{"bad filter type => 4, in the point form too", wire.MultiGetRequest{SortKeyFilterType: -1, SortKeys: [][]byte{b("a1")}}, "", wire.StatusInvalidArgument},
		{"filter anywhere", wire.MultiGetRequest{StartInclusive: true, SortKeyFilterType: wire.FilterMatchAnywhere, SortKeyFilterPattern: b("2")}, "a2=a2 b2=b2", 0},
		{"filter postfix", wire.MultiGetRequest{StartInclusive: true, SortKeyFilterType: wire.FilterMatchPostfix, SortKeyFilterPattern: b("1")}, "a1=a1 b1=b1 c1=c1", 0},
		{"prefix raises start (inclusive) and lowers stop", wire.MultiGetRequest{SortKeyFilterType: wire.FilterMatchPrefix, SortKeyFilterPattern: b("b")}, "b1=b1 b2=b2 b3=b3", 0},
		{"prefix equal to an exclusive start leaves it exclusive", wire.MultiGetRequest{StartSortKey: b("b1"), SortKeyFilterType: wire.FilterMatchPrefix, SortKeyFilterPattern: b("b1")}, "", 0},
		{"a tighter start stays", wire.MultiGetRequest{StartSortKey: b("b2"), SortKeyFilterType: wire.FilterMatchPrefix, SortKeyFilterPattern: b("b")}, "b3=b3", 0},
		{"a tighter stop stays", wire.MultiGetRequest{StopSortKey: b("b2"), StopInclusive: true, SortKeyFilterType: wire.FilterMatchPrefix, SortKeyFilterPattern: b("b")}, "b1=b1 b2=b2", 0},
		{"empty pattern matches everything", wire.MultiGetRequest{StartInclusive: true, SortKeyFilterType: wire.FilterMatchPrefix}, all, 0},

		{"a limit with a further record => 7", wire.MultiGetRequest{StartInclusive: true, MaxKVCount: 2}, "a1=a1 a2=a2", wire.StatusIncomplete},
		{"... even if it is beyond the stop key", wire.MultiGetRequest{StartInclusive: true, StopSortKey: b("b"), MaxKVCount: 2}, "a1=a1 a2=a2", wire.StatusIncomplete},
		{"... or filtered", wire.MultiGetRequest{StartInclusive: true, MaxKVCount: 2, SortKeyFilterType: wire.FilterMatchAnywhere, SortKeyFilterPattern: b("a")}, "a1=a1 a2=a2", wire.StatusIncomplete},
		{"the limit hits exactly on the last record of the hash key => 0", wire.MultiGetRequest{StartInclusive: true, MaxKVCount: 6}, all, 0},
		{"exact inclusive end reached with the limit => 0", wire.MultiGetRequest{StartInclusive: true, StopSortKey: b("a2"), StopInclusive: true, MaxKVCount: 2}, "a1=a1 a2=a2", 0},
		{"out of range seen before the limit => 0", wire.MultiGetRequest{StartInclusive: true, StopSortKey: b("b"), MaxKVCount: 3}, "a1=a1 a2=a2", 0},
		{"the size budget is tested before taking the next record", wire.MultiGetRequest{StartInclusive: true, MaxKVSize: 6}, "a1=a1 a2=a2", wire.StatusIncomplete},
		{"the size budget counts sort key + value bytes", wire.MultiGetRequest{StartInclusive: true, MaxKVSize: 5}, "a1=a1", wire.StatusIncomplete},

		{"reverse keeps the last n, ascending", wire.MultiGetRequest{StartInclusive: true, Reverse: true, MaxKVCount: 2}, "b3=b3 c1=c1", wire.StatusIncomplete},
		{"reverse, exclusive stop", wire.MultiGetRequest{StartInclusive: true, Reverse: true, StopSortKey: b("b3"), MaxKVCount: 2}, "b1=b1 b2=b2", wire.StatusIncomplete},
		{"reverse, inclusive stop", wire.MultiGetRequest{StartInclusive: true, Reverse: true, StopSortKey: b("b3"), StopInclusive: true, MaxKVCount: 2}, "b2=b2 b3=b3", wire.StatusIncomplete},
		{"reverse => 7 iff any earlier record exists anywhere in the partition", wire.MultiGetRequest{StartInclusive: true, Reverse: true, MaxKVCount: 6}, all, wire.StatusIncomplete},
		{"... unless the start boundary itself was reached", wire.MultiGetRequest{StartSortKey: b("b3"), StartInclusive: true, Reverse: true, MaxKVCount: 2}, "b3=b3 c1=c1", 0},
		{"... an exclusive start is not reached", wire.MultiGetRequest{StartSortKey: b("b2"), Reverse: true, MaxKVCount: 2}, "b3=b3 c1=c1", wire.StatusIncomplete},
		{"reverse, everything in range", wire.MultiGetRequest{StartSortKey: b("b2"), Reverse: true}, "b3=b3 c1=c1", 0},
		{"reverse with a prefix", wire.MultiGetRequest{Reverse: true, SortKeyFilterType: wire.FilterMatchPrefix, SortKeyFilterPattern: b("b"), MaxKVCount: 1}, "b3=b3", wire.StatusIncomplete},
	} {
		rows, status := multiGet(t, multiGetRows(), reading(), c.req)
		if rows != c.rows || status != c.status {
			t.Errorf("%s: got %q status %d, want %q status %d", c.rule, rows, status, c.rows, c.status)
		}
	}
}

// In the first partition of a table nothing comes before the first hash key.
func TestMultiGetReverseAtTheStartOfThePartition(t *testing.T) {
	rows, status := multiGet(t, filled("h", 2), reading(), wire.MultiGetRequest{Reverse: true, MaxKVCount: 2})
	if rows != "s000=000 s001=001" || status != 0 {
		t.Errorf("got %q status %d", rows, status)
	}
}

// "7 iff another physical record of the same hash key follows, even if it is [...] expired". (K1) A tombstone is no record.
func TestMultiGetIncompleteLooksAtTheNextPhysicalRecord(t *testing.T) {
	for _, c := range []struct {
		rule   string
		change func(*memory)
		status int32
	}{
		{"an expired record follows", func(m *memory) { m.put("h", "s002", "", testNow) }, wire.StatusIncomplete},
		{"a tombstone follows", func(m *memory) { m.delete("h", "s002") }, 0},
		{"a tombstone, then a record", func(m *memory) { m.delete("h", "s002"); m.put("h", "s003", "v", 0) }, wire.StatusIncomplete},
		{"a record of the next hash key follows", func(m *memory) { m.delete("h", "s002"); m.put("i", "s", "v", 0) }, 0},
	} {
		m := filled("h", 3)
		c.change(m)
		rows, status := multiGet(t, m, reading(), wire.MultiGetRequest{MaxKVCount: 2})
		if rows != "s000=000 s001=001" || status != c.status {
			t.Errorf("%s: got %q status %d, want status %d", c.rule, rows, status, c.status)
		}
	}
}

// "Records touched includes expired and filtered-out ones." Tombstones are not records (K1).
func TestMultiGetTouchedRows(t *testing.T) {
	m := filled("h", 20)
	for i := range 10 {
		m.put("h", fmt.Sprintf("s%03d", i), "", testNow)
	}
	at := reading()
	at.Limits.MultiGetRows = 12
	if rows, status := multiGet(t, m, at, wire.MultiGetRequest{}); rows != "s010=010 s011=011" || status != wire.StatusIncomplete {
		t.Errorf("10 expired rows in front: got %q status %d", rows, status)
	}
	for i := range 10 {
		m.delete("h", fmt.Sprintf("s%03d", i))
	}
	if rows, status := multiGet(t, m, at, wire.MultiGetRequest{}); len(strings.Fields(rows)) != 10 || status != 0 {
		t.Errorf("10 tombstones in front: got %q status %d", rows, status)
	}
}

// "touched cap = 3000", and "checked about ten times per request (every max_count/10 records)"
func TestMultiGetDefaultLimits(t *testing.T) {
	m := filled("h", 3001)
	if rows, status := multiGet(t, m, reading(), wire.MultiGetRequest{NoValue: true, MaxKVCount: 5000}); len(strings.Fields(rows)) != 3000 || status != wire.StatusIncomplete {
		t.Errorf("%d rows, status %d", len(strings.Fields(rows)), status)
	}
	if rows, status := multiGet(t, m, slowReading(2), wire.MultiGetRequest{}); len(strings.Fields(rows)) != 599 || status != wire.StatusIncomplete {
		t.Errorf("out of time: %d rows, status %d", len(strings.Fields(rows)), status)
	}
}

// Only the time limit covers tombstones (K5).
func TestMultiGetTimeLimitCoversTombstones(t *testing.T) {
	m := filled("h", 1000)
	for i := range 1000 {
		m.delete("h", fmt.Sprintf("s%03d", i))
	}
	if rows, status := multiGet(t, m, slowReading(2), wire.MultiGetRequest{}); rows != "" || status != wire.StatusIncomplete || m.moves > 700 {
		t.Errorf("got %q status %d after %d moves", rows, status, m.moves)
	}
}

func TestMultiGetPoints(t *testing.T) {
	m := multiGetRows()
	m.put("h", "a2", "v", testNow)
	m.delete("h", "b3")
	list := func(names string) (out [][]byte) {
		for _, n := range strings.Fields(names) {
			out = append(out, []byte(n))
		}
		return out
	}
	for _, c := range []struct {
		rule   string
		req    wire.MultiGetRequest
		rows   string
		status int32
	}{
		{"request order, duplicates repeated, missing and expired skipped", wire.MultiGetRequest{SortKeys: list("c1 a1 a2 b3 zz c1")}, "c1=c1 a1=a1 c1=c1", 0},
		{"range, filter and reverse fields are ignored", wire.MultiGetRequest{SortKeys: list("a1 c1"), StartSortKey: []byte("b"), StopSortKey: []byte("a"), Reverse: true, SortKeyFilterType: wire.FilterMatchPrefix, SortKeyFilterPattern: []byte("x")}, "a1=a1 c1=c1", 0},
		{"no_value", wire.MultiGetRequest{SortKeys: list("a1"), NoValue: true}, "a1=", 0},
		{"count >= cap before adding a found record => 7", wire.MultiGetRequest{SortKeys: list("a1 b1 c1"), MaxKVCount: 2}, "a1=a1 b1=b1", wire.StatusIncomplete},
		{"... but not before a missing one", wire.MultiGetRequest{SortKeys: list("a1 b1 zz a2"), MaxKVCount: 2}, "a1=a1 b1=b1", 0},
		{"size >= max_kv_size before adding => 7", wire.MultiGetRequest{SortKeys: list("a1 b1 c1"), MaxKVSize: 6}, "a1=a1 b1=b1", wire.StatusIncomplete},
		{"size counts keys and values", wire.MultiGetRequest{SortKeys: list("a1 b1 c1"), MaxKVSize: 5}, "a1=a1", wire.StatusIncomplete},
	} {
		rows, status := multiGet(t, m, reading(), c.req)
		if rows != c.rows || status != c.status {
			t.Errorf("%s: got %q status %d, want %q status %d", c.rule, rows, status, c.rows, c.status)
		}
	}
}

// "All-0xFF hash keys carry into the length bytes"
func TestMultiGetOfAHashKeyOfFFs(t *testing.T) {
	m := &memory{}
	m.put("\xff", "\xff\xff", "v1", 0)
	m.put("\xff\xff", "", "v2", 0)
	for hashKey, want := range map[string]string{"\xff": "\xff\xff=1", "\xff\xff": "=2"} {
		rows, status := multiGet(t, m, reading(), wire.MultiGetRequest{HashKey: []byte(hashKey), StartInclusive: true})
		if rows != want || status != 0 {
			t.Errorf("hash key %x: got %q status %d", hashKey, rows, status)
		}
	}
}

// What FuzzMultiGetSpan finds is a request whose span leaves its hash key: take() would slice outside of the key.
func FuzzMultiGetSpan(f *testing.F) {
	f.Add([]byte("h"), []byte("a"), []byte("b"), []byte("aa"), true, false, true)
	f.Add([]byte(""), []byte(""), []byte(""), []byte("\xff"), false, false, true)
	f.Add([]byte("\xff\xff"), []byte("\xff"), []byte(""), []byte("\xff\xff"), true, true, true)
	f.Fuzz(func(t *testing.T, hashKey, start, stop, pattern []byte, startIn, stopIn, prefix bool) {
		if keys.CheckHashKey(hashKey) != nil {
			return
		}
		req := &wire.MultiGetRequest{HashKey: hashKey, StartSortKey: start, StopSortKey: stop, StartInclusive: startIn, StopInclusive: stopIn}
		sortFilter := filter{pattern: pattern}
		if prefix {
			sortFilter.typ = wire.FilterMatchPrefix
		}
		s := multiGetSpan(req, sortFilter)
		lower, upper := keys.HashKeyBounds(hashKey)
		if s.empty() {
			return
		}
		if string(s.first()) < string(lower) || string(s.end()) > string(upper) && string(s.stop) != string(upper) {
			t.Fatalf("span [%x, %x) leaves [%x, %x)", s.first(), s.end(), lower, upper)
		}
	})
}

// K7
func TestMultiGetSaysWhereItFoundNothing(t *testing.T) {
	m := filled("h", 1000)
	for i := range 999 {
		m.put("h", fmt.Sprintf("s%03d", i), "", testNow)
	}
	at := reading()
	at.Limits.MultiGetRows = 10
	if rows, status := multiGet(t, m, at, wire.MultiGetRequest{}); rows != "s999=999" || status != 0 {
		t.Errorf("got %q status %d", rows, status)
	}
	clock := time.Now()
	at.Limits.Time, at.Clock = 0, func() time.Time { clock = clock.Add(scanTime / 2); return clock }
	var resp wire.MultiGetResponse
	if err := MultiGet(m, m, at, &wire.MultiGetRequest{HashKey: []byte("h")}, &resp); err != nil ||
		resp.Error != wire.StatusIncomplete || resp.Resume != "\x00\x01hs020" {
		t.Errorf("%+v, %v", resp, err)
	}
}

package kv

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/wire"
)

const selectedAt = 100

var selectable = []string{"", "a", "b"}

// hashKeyIn has the rows of selectable in these states: none, deleted, expired, 1, 2, or expiring.
func hashKeyIn(states string) *memory {
	m := new(memory)
	m.put("g", "a", "before", 0)
	m.put("i", "", "behind", 0)
	for i, sortKey := range selectable {
		m.tags = uint64(10 * i)
		switch state := states[i : i+1]; state {
		case "d":
			m.delete("h", sortKey)
		case "x":
			m.put("h", sortKey, "1", selectedAt)
		case "e":
			m.put("h", sortKey, "1", selectedAt+1)
		case "1", "2":
			m.put("h", sortKey, state, 0)
		}
	}
	return m
}

// expected describes the answer to a request, without the code under test.
func expected(states string, req *wire.SelectRequest) string {
	var rows []string
	named := func(sortKey string) bool {
		return slices.ContainsFunc(req.SortKeys, func(k []byte) bool { return string(k) == sortKey })
	}
	left := req.First
	for i, sortKey := range selectable {
		if req.UntilPermanent && named(sortKey) && strings.Contains("12", states[i:i+1]) {
			left = 0
		}
	}
	more := left == 0
	for i, sortKey := range selectable {
		value := map[byte]string{'1': "1", '2': "2", 'e': "1"}[states[i]]
		if value == "" {
			continue
		}
		if left > 0 {
			left--
		} else if more = true; !named(sortKey) {
			continue
		}
		if req.UntilPermanent && states[i] != 'e' {
			left, more = 0, true
		}
		if !named(sortKey) && req.NoValues {
			value = "?"
		}
		rows = append(rows, fmt.Sprint(sortKey, "=", value, states[i] == 'e'))
	}
	return fmt.Sprint(rows, more)
}

func described(resp *wire.SelectResponse) string {
	var rows []string
	for _, r := range resp.Rows {
		if !r.HasValue {
			r.Value = append(r.Value, '?')
		}
		rows = append(rows, fmt.Sprint(string(r.SortKey), "=", string(r.Value), r.ExpireTSSeconds != 0))
	}
	return fmt.Sprint(rows, resp.More)
}

// For every state of three rows and every request, a swap succeeds exactly if the answer is the same.
func TestEverySelection(t *testing.T) {
	const kinds = "-dx12e"
	for n := range 8 * 4 * 2 * 2 {
		req := wire.SelectRequest{HashKey: []byte("h"), First: int32(n / 8 % 4), NoValues: n/32%2 == 1, UntilPermanent: n >= 64}
		for i, sortKey := range slices.Backward(selectable) {
			if n>>i&1 == 1 {
				req.SortKeys = append(req.SortKeys, []byte(sortKey), []byte(sortKey))
			}
		}
		versions, answers := map[string]int64{}, map[int64]string{}
		for s := range 6 * 6 * 6 {
			states := string([]byte{kinds[s%6], kinds[s/6%6], kinds[s/36]})
			m, want := hashKeyIn(states), expected(states, &req)
			var resp wire.SelectResponse
			if err := (Reading{Now: selectedAt}).Select(m, m, &req, &resp); err != nil || described(&resp) != want {
				t.Fatalf("%s, %+v: %s, %v; want %s", states, req, described(&resp), err, want)
			}
			if v, seen := versions[want]; seen && v != resp.Version || !seen && answers[resp.Version] != "" {
				t.Fatalf("%s, %+v: the version of %s is that of %q", states, req, want, answers[resp.Version])
			}
			versions[want], answers[resp.Version] = resp.Version, want
			for version, status := range map[int64]int32{resp.Version: wire.StatusOK, resp.Version + 1: wire.StatusTryAgain} {
				swap := wire.SwapRowsRequest{Select: req, Version: version, Changes: []wire.Mutate{{SortKey: []byte("z")}, {SortKey: []byte("z")}}}
				var swapped wire.VersionResponse
				muts, err := Writing{Now: selectedAt}.SwapRows(nil, m, m, &swap, &swapped)
				if err != nil || swapped.Error != status || (len(muts) == 1) != (status == wire.StatusOK) || len(muts) > 1 {
					t.Fatalf("%s, %+v: status %d and %d mutations, %v", states, req, swapped.Error, len(muts), err)
				}
			}
		}
	}
}

func TestSelectionLimits(t *testing.T) {
	filled := func(rows int, v mutation.Value) *memory {
		m := new(memory)
		for i := range rows {
			m.rows = append(m.rows, memoryRow{keys.Encode([]byte("h"), fmt.Appendf(nil, "%07d", i)), v})
		}
		return m
	}
	large := filled(20, mutation.Value{Data: make([]byte, 1<<20)})
	var all [][]byte
	for _, r := range large.rows {
		all = append(all, r.key[3:])
	}
	for name, c := range map[string]struct {
		m    *memory
		req  wire.SelectRequest
		want string // status, rows, more
	}{
		"rows":        {filled(wire.MaxSelectedRows+1, mutation.Value{}), wire.SelectRequest{First: 1 << 30}, "0 65536 true"},
		"bytes":       {large, wire.SelectRequest{First: 20}, "0 16 true"},
		"named bytes": {large, wire.SelectRequest{SortKeys: all}, "7 0 false"},
		"tombstones":  {filled(maxSkipped+1, mutation.Value{Timetag: hlc.NewTimetag(1, 1, true)}), wire.SelectRequest{First: 1}, "0 0 false"},
		"negative":    {large, wire.SelectRequest{First: -1}, "4 0 false"},
		"broken":      {&memory{broken: errors.New("disk")}, wire.SelectRequest{First: 1}, "5 0 false"},
	} {
		var resp wire.SelectResponse
		c.req.HashKey = []byte("h")
		err := (Reading{}).Select(c.m, c.m, &c.req, &resp)
		if got := fmt.Sprint(resp.Error, len(resp.Rows), resp.More); got != c.want || (err != nil) != strings.HasPrefix(name, "broken") {
			t.Errorf("%s: %s, %v; want %s", name, got, err, c.want)
		}
	}
}

func TestRenewals(t *testing.T) {
	m := new(memory)
	m.put("h", "old", "1", 0)
	m.tags = 10
	m.put("h", "new", "2", 0)
	m.put("h", "large", "12345678", 0)
	m.put("h", "expired", "3", selectedAt)
	load := hlc.NewTimetag(5, 1, false)
	for _, c := range []struct {
		sortKey string
		expires int32
		w       Writing
		want    string // status, then each written value and expiry
	}{
		{"old", 500, Writing{}, "0 1 500"},
		{"old", 0, Writing{DefaultTTLSeconds: 7}, "0 1 107"},
		{"old", 500, Writing{Loading: load}, "11"},
		{"old", 0, Writing{Loading: load, DefaultTTLSeconds: 7}, "11"},
		{"old", 0, Writing{Loading: load}, "0"},
		{"new", 500, Writing{Loading: load}, "0 2 500"},
		{"none", 500, Writing{Loading: load}, "0"},
		{"expired", 500, Writing{}, "0"},
		{"large", 500, Writing{}, "7"},
	} {
		req := wire.SwapRowsRequest{
			Select: wire.SelectRequest{HashKey: []byte("h")}, Renewals: []wire.Mutate{{SortKey: []byte(c.sortKey), SetExpireTSSeconds: c.expires}},
		}
		var read wire.SelectResponse
		var resp wire.VersionResponse
		err := (Reading{}).Select(m, m, &req.Select, &read)
		req.Version, c.w.Now, c.w.MaxRenewedBytes = read.Version, selectedAt, 10
		muts, other := c.w.SwapRows(nil, m, m, &req, &resp)
		got := fmt.Sprint(resp.Error)
		for _, m := range muts {
			got += fmt.Sprintf(" %s %d", m.Value, m.ExpireTS)
		}
		if got != c.want || errors.Join(err, other) != nil {
			t.Errorf("%+v: %s, %v, %v", c, got, err, other)
		}
	}
}

func TestSelectionEndsWithItsTime(t *testing.T) {
	m, now := new(memory), time.Now()
	var names [][]byte
	for i := range 5000 {
		names = append(names, fmt.Appendf(nil, "%05d", i))
		m.put("h", string(names[i]), "", 0)
	}
	at := Reading{Limits: DefaultLimits(), Clock: func() time.Time { now = now.Add(time.Minute); return now }}
	for _, req := range []wire.SelectRequest{{HashKey: []byte("h"), SortKeys: names}, {HashKey: []byte("h"), First: 5000}} {
		var resp wire.SelectResponse
		if err := at.Select(m, m, &req, &resp); err != nil || resp.Error != wire.StatusIncomplete || len(resp.Rows) > 0 {
			t.Errorf("status %d and %d rows, %v", resp.Error, len(resp.Rows), err)
		}
	}
}

package refill

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

func key(i int) []byte { return keys.Encode(fmt.Appendf(nil, "%08d", i), nil) }

// filter has lost all keys. Its replicas have applied the time 20, and that at "down" does not answer.
func filter(t *testing.T, read func(addr string, p *salvage.Page), merges ...[]admin.MergedReplica) *Filter {
	lost := []admin.LostRanges{{Partitions: 1, Ranges: salvage.Ranges{salvage.AllRows}, Merges: merges}}
	return New(t.Context(), lost, func(_ context.Context, addr string, q *salvage.Query) (*salvage.Answer, error) {
		if addr == "down" {
			return nil, errors.New("refused")
		}
		a := &salvage.Answer{State: salvage.State{Applied: salvage.Applied{Index: 1, HLC: 20}, LastIndex: 1}}
		if q.Rows != nil {
			if a.Page.Range = *q.Rows; !keys.IsOwn(q.Rows.From) {
				read(addr, &a.Page)
			}
		}
		return a, nil
	})
}

func TestOnlyLostRowsAreRefilled(t *testing.T) {
	value := func(at hlc.Timestamp, deleted bool) []byte {
		return mutation.AppendValue(nil, mutation.Value{Timetag: hlc.NewTimetag(at, 2, deleted)})
	}
	rows := map[string]salvage.Row{
		"deleted": {Deleted: true}, "deleted once": {Deleted: true, Unsure: true}, "readable again": {Value: value(15, false)},
		"newer": {Value: value(15, false)}, "older": {Value: value(5, false), Unsure: true},
		"newer tombstone": {Value: value(15, true), Unsure: true}, "older tombstone": {Value: value(5, true), Unsure: true},
	}
	read := func(addr string, p *salvage.Page) {
		if row, has := rows[addr]; has {
			row.Key = key(0)
			p.Rows = []salvage.Row{row}
		}
		if addr != "absent" && addr != "readable again" {
			p.Holes = salvage.Ranges{p.Range}
		}
	}
	for _, c := range []struct {
		merges        [][]string
		written, asOf hlc.Timestamp
		lost          bool
	}{
		{[][]string{{"hole"}}, 10, 10, true},
		{[][]string{{"hole", "deleted"}}, 10, 10, false},
		{[][]string{{"hole", "absent"}}, 10, 30, false},
		{[][]string{{"absent"}}, 25, 30, true},
		{[][]string{{"deleted once"}}, 10, 10, true},
		{[][]string{{"newer"}}, 10, 10, false},
		{[][]string{{"older"}}, 10, 10, true},
		{[][]string{{"newer tombstone"}}, 10, 10, false},
		{[][]string{{"older tombstone"}}, 10, 10, true},
		{[][]string{{"readable again"}}, 10, 10, true},
		{[][]string{{"hole"}, {"absent"}}, 10, 10, true},
		{[][]string{{"down"}}, 10, 10, true},
		{[][]string{{"down", "deleted"}}, 10, 10, false},
		{[][]string{{"down", "deleted"}}, 10, 30, true},
	} {
		merges := make([][]admin.MergedReplica, len(c.merges))
		for i, addrs := range c.merges {
			for _, addr := range addrs {
				merges[i] = append(merges[i], admin.MergedReplica{Addr: addr})
			}
		}
		f := filter(t, read, merges...)
		lost, err := f.Lost(t.Context(), salvage.Saved{Key: key(0), Timetag: hlc.NewTimetag(c.written, 1, false), AsOf: c.asOf})
		if lost != c.lost || err != nil || (f.Unread != nil) != (c.merges[0][0] == "down") {
			t.Errorf("%+v: lost is %v: %v, %v", c, lost, err, f.Unread)
		}
	}
}

func TestDeletesAreReadAPageAtATime(t *testing.T) {
	const rows, perPage = 20_000, 1000
	pages := 0
	f := filter(t, func(_ string, p *salvage.Page) {
		for i := 0; i < perPage; i += 2 {
			p.Rows = append(p.Rows, salvage.Row{Key: key(pages*perPage + i), Deleted: true})
		}
		pages++
		p.To = key(pages * perPage)
		p.Holes = salvage.Ranges{p.Range}
	}, []admin.MergedReplica{{}})
	for i := range rows {
		if lost, err := f.Lost(t.Context(), salvage.Saved{Key: key(i)}); lost != (i%2 == 1) || err != nil {
			t.Fatalf("row %d: lost is %v: %v", i, lost, err)
		}
	}
	if pages != rows/perPage || f.Skipped != rows/2 {
		t.Errorf("%d pages, %d rows skipped", pages, f.Skipped)
	}
}

package geo_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/client/geo"
	"github.com/pegasuskv/pegasus/core/wire"
)

var paris, rome = geo.Point{Lat: 48.86, Lng: 2.35}, geo.Point{Lat: 41.9, Lng: 12.5}

// checkFound fails unless searches find the row "a" exactly where the data table has it (G1, G2).
func (f *fixture) checkFound(when string) {
	f.t.Helper()
	w := world{}
	if p, err := f.Position(f.t.Context(), key("a")); !errors.Is(err, client.ErrNotFound) {
		must(f.t, err)
		w["a"] = p
	}
	for _, q := range []geo.Query{
		{Center: paris, RadiusMeters: 100}, {Center: rome, RadiusMeters: 100}, {RadiusMeters: 1e7},
	} {
		if _, err := w.check(f, q); err != nil {
			f.t.Errorf("%s: %v", when, err)
		}
	}
}

// checkSettled also fails unless the index has exactly the rows of the data table (G3).
func (f *fixture) checkSettled(when string) {
	f.t.Helper()
	f.checkFound(when)
	describe := func(t *client.Table) (rows []string) {
		for row, err := range t.ScanAll(f.t.Context(), client.ScanOptions{WithTTL: true}) {
			must(f.t, err)
			rows = append(rows, fmt.Sprintf("%s until %s", row.Value, row.Expires))
		}
		slices.Sort(rows)
		return rows
	}
	if data, index := describe(f.data), describe(f.index); !slices.Equal(data, index) {
		f.t.Errorf("%s: data %q, index %q", when, data, index)
	}
}

// changes are writes of a row that begins in Paris.
var changes = map[string]func(f *fixture) error{
	"move":   func(f *fixture) error { return f.place("a", rome, geo.SetOptions{}) },
	"return": func(f *fixture) error { return f.place("a", paris, geo.SetOptions{}) },
	"expire": func(f *fixture) error { return f.place("a", paris, geo.SetOptions{TTL: time.Hour}) },
	"delete": func(f *fixture) error { _, err := f.Delete(f.t.Context(), key("a")); return err },
	"add": func(f *fixture) error {
		err := f.place("a", rome, geo.SetOptions{If: client.CheckAbsent})
		if !errors.Is(err, client.ErrConditionFailed) {
			return err
		}
		return nil
	},
	"repair": func(f *fixture) error { _, err := f.Repair(f.t.Context(), geo.RepairOptions{}); return err },
}

// One writer runs whole before each request of the other.
func TestConcurrentWriters(t *testing.T) {
	f := start(t, geo.Options{})
	other := connect(t, f.cluster, geo.Options{})
	for name, change := range changes {
		for otherName, otherChange := range changes {
			for step, reached := int32(1), true; reached; step++ {
				must(t, changes["return"](f))
				var requests atomic.Int32
				f.cluster.SetFault(func(r clienttest.Request) clienttest.Action {
					if !r.Meta && requests.Add(1) == step {
						if err := otherChange(other); err != nil {
							t.Error(err)
						}
					}
					return clienttest.Action{}
				})
				must(t, change(f))
				f.cluster.SetFault(nil)
				reached = requests.Load() >= step
				f.checkSettled(fmt.Sprintf("%s before request %d of %s", otherName, step, name))
			}
		}
	}
}

// The writer reaches the cluster no more from one of its requests on.
//
//suite:norace
func TestWriterThatCrashes(t *testing.T) {
	f := start(t, geo.Options{})
	var repaired int64
	for name, change := range changes {
		for step, reached := int32(1), true; reached; step++ {
			must(t, changes["return"](f))
			var requests atomic.Int32
			f.cluster.SetFault(func(r clienttest.Request) clienttest.Action {
				if !r.Meta && requests.Add(1) >= step {
					return clienttest.Answer(wire.ErrOperationDisabled)
				}
				return clienttest.Action{}
			})
			failure := change(f)
			f.cluster.SetFault(nil)
			reached = requests.Load() >= step
			when := fmt.Sprintf("crash at request %d of %s", step, name)
			p, _ := f.Position(t.Context(), key("a"))
			if p != paris && failure != nil && !errors.Is(failure, client.ErrOutcomeUnknown) {
				t.Errorf("%s: the row changed, but the error says it did not: %v", when, failure)
			}
			f.checkFound(when)
			counted, err := f.Repair(t.Context(), geo.RepairOptions{DryRun: true})
			must(t, err)
			n, err := f.Repair(t.Context(), geo.RepairOptions{})
			if repaired += n.Wrong(); err != nil || n != counted {
				t.Errorf("%s: %+v repaired, %+v in the dry run: %v", when, n, counted, err)
			}
			f.checkSettled(when + ", repaired")
		}
	}
	if repaired == 0 {
		t.Error("no crash left anything to repair")
	}
}

func TestSetReturnsThePreviousValue(t *testing.T) {
	f := start(t, geo.Options{})
	for _, c := range []struct {
		value, previous string
		check           client.CheckType
		err             error
	}{
		{"||||1|1", "", client.CheckPresent, client.ErrConditionFailed},
		{"||||2|2", "", client.CheckAbsent, nil},
		{"||||3|3", "||||2|2", client.CheckAbsent, client.ErrConditionFailed},
		{"||||2|2|note", "||||2|2", client.CheckPresent, nil},
	} {
		previous, err := f.Set(t.Context(), key("a"), []byte(c.value), geo.SetOptions{If: c.check})
		if string(previous) != c.previous || !errors.Is(err, c.err) {
			t.Errorf("%+v: got %q, %v", c, previous, err)
		}
		f.checkSettled(c.value)
	}
}

func TestRepairIndexesAnExistingTable(t *testing.T) {
	f := start(t, geo.Options{})
	must(t, f.data.Set(t.Context(), []byte("a"), nil, []byte("||||2.35|48.86")))
	must(t, f.data.Set(t.Context(), []byte("plain"), nil, []byte("no position")))
	for _, opts := range []geo.RepairOptions{{DryRun: true}, {}} {
		if n, err := f.Repair(t.Context(), opts); n != (geo.Repairs{Added: 1}) || err != nil {
			t.Errorf("%+v: %+v, %v", opts, n, err)
		}
	}
	f.checkFound("after the repair")

	swapped, err := geo.New(f.index, f.data, geo.Options{})
	must(t, err)
	_, err = swapped.Repair(t.Context(), geo.RepairOptions{})
	if err == nil || !strings.Contains(err.Error(), "table index is a geo index") || f.cluster.Rows("data") != 2 {
		t.Errorf("with the tables swapped: %v, %d rows", err, f.cluster.Rows("data"))
	}
}

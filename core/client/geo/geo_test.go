package geo_test

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/client/geo"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var must = testenv.Must

// fixture is an index in a fake cluster.
type fixture struct {
	*geo.Index
	t           *testing.T
	cluster     *clienttest.Cluster
	data, index *client.Table
}

func start(t *testing.T, opts geo.Options) *fixture {
	cluster, err := clienttest.Start(clienttest.Options{})
	must(t, err)
	t.Cleanup(cluster.Close)
	must(t, errors.Join(cluster.CreateTable("data", 4), cluster.CreateTable("index", 4)))
	return connect(t, cluster, opts)
}

// connect returns a fixture with connections of its own.
func connect(t *testing.T, cluster *clienttest.Cluster, opts geo.Options) *fixture {
	c, err := client.Open(t.Context(), client.Options{Metas: cluster.Metas(), Timeout: time.Minute})
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	f := &fixture{t: t, cluster: cluster}
	f.data, err = c.Table(t.Context(), "data")
	must(t, err)
	f.index, err = c.Table(t.Context(), "index")
	must(t, err)
	f.Index, err = geo.New(f.data, f.index, opts)
	must(t, err)
	return f
}

func key(name string) client.Key { return client.Key{HashKey: []byte(name)} }

func (f *fixture) place(name string, p geo.Point, opts geo.SetOptions) error {
	value, err := f.Encode(p)
	if err == nil {
		_, err = f.Set(f.t.Context(), key(name), value, opts)
	}
	return err
}

// names returns the hash keys that a search finds.
func (f *fixture) names(q geo.Query) (names []string) {
	f.t.Helper()
	results, err := f.Search(f.t.Context(), q)
	must(f.t, err)
	for _, r := range results {
		names = append(names, string(r.HashKey))
	}
	return names
}

func (f *fixture) indexRows() (rows []client.Row) {
	f.t.Helper()
	for row, err := range f.index.ScanAll(f.t.Context(), client.ScanOptions{WithTTL: true}) {
		must(f.t, err)
		rows = append(rows, row)
	}
	return rows
}

// The example of docs/formats/geo.md. The Python library s2sphere computes the same cell.
func TestLayout(t *testing.T) {
	f := start(t, geo.Options{})
	value, err := f.Encode(geo.Point{Lat: 40.039752, Lng: 116.332557})
	must(t, err)
	_, err = f.Set(t.Context(), client.Key{HashKey: []byte("cafe"), SortKey: []byte("shops")}, value, geo.SetOptions{})
	must(t, err)
	rows := f.indexRows()
	const want = `"1/223320022232" "323021313211100032:\x00\x04cafeshops" "||||116.332557|40.039752"`
	if got := fmt.Sprintf("%q %q %q", rows[0].HashKey, rows[0].SortKey, rows[0].Value); len(rows) != 1 || got != want {
		t.Errorf("%d rows, the first:\n%s, want\n%s", len(rows), got, want)
	}
}

func TestValues(t *testing.T) {
	f := start(t, geo.Options{})
	p, err := f.Decode([]byte("id|2018|-|x|-180.000000|90.000000|more|fields"))
	if err != nil || p != (geo.Point{Lat: 90, Lng: -180}) {
		t.Errorf("%v, %v", p, err)
	}
	for _, value := range []string{"", "1|2", "||||1", "||||1|", "||||x|1", "||||181|0", "||||0|-91", "||||NaN|0"} {
		if _, err := f.Set(t.Context(), key("a"), []byte(value), geo.SetOptions{}); !errors.Is(err, geo.ErrNoPosition) {
			t.Errorf("%q: %v", value, err)
		}
	}
	f = connect(t, f.cluster, geo.Options{LatField: 0, LngField: 2})
	if value, err := f.Encode(geo.Point{Lat: 1.5, Lng: -2}); err != nil || string(value) != "1.5||-2" {
		t.Errorf("%q, %v", value, err)
	}
}

func TestInvalidArguments(t *testing.T) {
	f := start(t, geo.Options{})
	errs := []error{
		f.place("", geo.Point{}, geo.SetOptions{}),
		f.place(strings.Repeat("k", 1<<16), geo.Point{}, geo.SetOptions{}),
		f.place("a", geo.Point{Lat: 91}, geo.SetOptions{}),
		f.place("a", geo.Point{}, geo.SetOptions{If: client.CheckPrefix}),
		f.place("a", geo.Point{}, geo.SetOptions{TTL: -1}),
	}
	for _, opts := range []geo.Options{
		{Level: 30}, {Level: -1}, {LatField: 1, LngField: 1}, {LatField: -1}, {LngField: 1 << 30},
		{EarthRadiusMeters: math.NaN()}, {MaxResults: -1},
	} {
		_, err := geo.New(f.data, f.index, opts)
		errs = append(errs, err)
	}
	for _, q := range []geo.Query{
		{RadiusMeters: -1}, {RadiusMeters: math.NaN()}, {Limit: -1}, {Order: 7}, {Center: geo.Point{Lng: 200}},
	} {
		_, err := f.Search(t.Context(), q)
		errs = append(errs, err)
	}
	_, err := geo.New(f.data, f.data, geo.Options{})
	for i, err := range append(errs, err) {
		if !errors.Is(err, client.ErrInvalid) {
			t.Errorf("case %d: %v", i, err)
		}
	}
	if rows := f.indexRows(); len(rows) > 0 {
		t.Errorf("refused writes left the index rows %q", rows)
	}
}

func TestSortKeySelectsRows(t *testing.T) {
	f := start(t, geo.Options{})
	for _, sortKey := range []string{"", "bars", "sandbars"} {
		_, err := f.Set(t.Context(), client.Key{HashKey: []byte("of " + sortKey), SortKey: []byte(sortKey)},
			[]byte("||||0|0"), geo.SetOptions{})
		must(t, err)
	}
	for _, radius := range []float64{0, math.Inf(1)} {
		for _, c := range []struct {
			sortKey []byte
			want    []string
		}{
			{nil, []string{"of ", "of bars", "of sandbars"}},
			{[]byte{}, []string{"of "}},
			{[]byte("bars"), []string{"of bars"}},
		} {
			if got := f.names(geo.Query{RadiusMeters: radius, SortKey: c.sortKey}); !slices.Equal(got, c.want) {
				t.Errorf("radius %v, sort key %q: got %q, want %q", radius, c.sortKey, got, c.want)
			}
		}
	}
}

func TestResultsAreBounded(t *testing.T) {
	f := start(t, geo.Options{MaxResults: 3})
	for i := range 4 {
		must(t, f.place(fmt.Sprint(i), geo.Point{Lat: float64(i)}, geo.SetOptions{}))
	}
	for limit, want := range map[int]error{0: geo.ErrTooManyResults, 3: nil, 4: geo.ErrTooManyResults} {
		if _, err := f.Search(t.Context(), geo.Query{RadiusMeters: 1e6, Limit: limit}); !errors.Is(err, want) {
			t.Errorf("limit %d: %v", limit, err)
		}
	}
}

package mutation

import (
	"encoding/hex"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

const goldenTS = hlc.Timestamp(1700000000000000)

// golden entries are those of docs/formats/mutation.md. They were encoded by another program.
var golden = []struct {
	name    string
	header  Header
	batches []Batch
	hex     string
}{
	{
		"no batch",
		Header{Version: 1, Kind: KindData, Term: 3, HLC: goldenTS},
		nil,
		"9e010100000000000000000300060a24181e4000000000000000000000000000756662c9",
	},
	{
		"one put",
		Header{Version: 1, Kind: KindData, Term: 3, HLC: goldenTS + 5, Closed: goldenTS, Batches: 1},
		[]Batch{{TS: goldenTS + 1, Mutations: []Mutation{
			{Op: OpPut, ExpireTS: 500000000, Timetag: hlc.NewTimetag(goldenTS+1, 1, false), Key: goldenKey("user1", "name"), Value: []byte("Ada")},
		}}},
		"9e010100000000000000000300060a24181e400500060a24181e40000000000100060a24181e400100000001011dcd6500060a24181e4001020b030005757365" +
			"72316e616d654164617a77cb57",
	},
	{
		"two batches, every operation but a sweep's",
		Header{Version: 1, Kind: KindData, Term: 7, HLC: goldenTS + 9, Batches: 2},
		[]Batch{
			{TS: goldenTS + 6, ClientID: 300, ClientSeq: 1, Mutations: []Mutation{
				{Op: OpPut, Timetag: hlc.NewTimetag(goldenTS+6, 1, false), Key: goldenKey("", "s"), Value: []byte{}},
				{Op: OpDelete, Timetag: hlc.NewTimetag(goldenTS+6, 1, true), Key: goldenKey("user1", "name"), Value: []byte{}},
			}},
			{TS: goldenTS + 7, KeyID: 5, Mutations: []Mutation{
				{Op: OpOwnPut, Key: keys.Own("pos/1"), Value: []byte{1, 2}},
				{Op: OpOwnDelete, Key: keys.Own("old"), Value: []byte{}},
			}},
		},
		"9e010100000000000000000700060a24181e400900000000000000000000000200060a24181e4006ac020100020100000000060a24181e4006020300000073" +
			"0200000000060a24181e4006030b00000575736572316e616d6500060a24181e40070000050203000000000000000000000000" +
			"0702ffff706f732f310102040000000000000000000000000500ffff6f6c649d6d32a4",
	},
	{
		"sweep",
		Header{Version: 1, Kind: KindSweep, Term: 7, HLC: goldenTS + 10, Batches: 1},
		[]Batch{{TS: goldenTS + 10, Mutations: []Mutation{
			{Op: OpSweep, Timetag: hlc.NewTimetag(goldenTS+1, 1, false), Key: goldenKey("user1", "name"), Value: []byte{}},
		}}},
		"9e010200000000000000000700060a24181e400a00000000000000000000000100060a24181e400a000000010500000000060a24181e4001020b00000575736572" +
			"316e616d652cd6ab10",
	},
	{
		"ingest",
		Header{Version: 2, Kind: KindIngest, Term: 7, HLC: goldenTS + 11, Batches: 1},
		[]Batch{{TS: goldenTS + 11, Mutations: []Mutation{{Op: OpOwnPut, Key: keys.Own("load/x"), Value: []byte("{}")}}}},
		"9e020300000000000000000700060a24181e400b00000000000000000000000100060a24181e400b00000001030000000000000000000000000802ffff6c6f61" +
			"642f787b7d10785c5b",
	},
}

func goldenKey(hashKey, sortKey string) []byte { return keys.Encode([]byte(hashKey), []byte(sortKey)) }

func TestGoldenEntries(t *testing.T) {
	page := goldenPage(t)
	for _, g := range golden {
		var b Builder
		for i := range g.batches {
			b.Add(&g.batches[i])
		}
		if got := hex.EncodeToString(b.Seal(g.header.Kind, g.header.Term, g.header.HLC, g.header.Closed)); got != g.hex {
			t.Errorf("%s: encoded\n%s, want\n%s", g.name, got, g.hex)
		}
		raw, err := hex.DecodeString(g.hex)
		if err != nil {
			t.Fatal(err)
		}
		var e Entry
		if err := Decode(raw, &e); err != nil || e.Header != g.header || !equalBatches(e.Batches, g.batches) {
			t.Errorf("%s: decoded %+v, error %v", g.name, e, err)
		}
		if !strings.Contains(page, g.hex) {
			t.Errorf("docs/formats/mutation.md lacks %q: %s", g.name, g.hex)
		}
	}
}

func equalBatches(a, b []Batch) bool { return len(a) == 0 && len(b) == 0 || reflect.DeepEqual(a, b) }

func TestGoldenValues(t *testing.T) {
	page := goldenPage(t)
	for want, v := range map[string]Value{
		"1dcd6500060a24181e400102416461": {ExpireTS: 500000000, Timetag: hlc.NewTimetag(goldenTS+1, 1, false), Data: []byte("Ada")},
		"00000000060a24181e400603":       {Timetag: hlc.NewTimetag(goldenTS+6, 1, true)},
	} {
		if got := hex.EncodeToString(AppendValue(nil, v)); got != want || !strings.Contains(page, want) {
			t.Errorf("%+v became %s, want %s, on the page: %v", v, got, want, strings.Contains(page, want))
		}
	}
}

// goldenPage is the drawn format without the line breaks inside its vectors.
func goldenPage(t *testing.T) string {
	t.Helper()
	page := testenv.ReadFile(t, filepath.Join("..", "..", "docs", "formats", "mutation.md"))
	return strings.ReplaceAll(page, "\n", "")
}

package rowfile

import (
	"bytes"
	"encoding/json"
	"maps"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestColumns(t *testing.T) {
	const oneRow = "hash_key,value\na,x\n"
	named := func(field Field, name string) (o Options) {
		o.Columns[field].Name = name
		return o
	}
	for name, c := range map[string]struct {
		file, content string
		opts          Options
		want          want
	}{
		"unused":                  {"day=1/a.csv", "hash_key,sortkey2,value\na,1,x\n", Options{}, rows("a||x").warns(`"day", "sortkey2"`)},
		"ignored":                 {"day=1/a.csv", "hash_key,ttl,value\na,1,x\n", Options{Ignore: []string{"day", "ttl"}}, rows("a||x")},
		"hash key in a folder":    {"Hash%20Key=a%3D100%/a.csv", "value\nx\n\"\"\n", Options{}, rows("a=100%||x", "a=100%||")},
		"null hash key":           {"hash_key=" + nullPartition + "/a.csv", "value\nx\n", Options{}, fails("hash_key is null")},
		"mapped folders":          {"ttl=1m/day=1/a.csv", oneRow, named(SortKey, "day"), rows("a|1|x|1060")},
		"folder and column":       {"hash_key=a/a.csv", oneRow, Options{}, rows("a||x")},
		"folder differs":          {"hash_key=b/a.csv", oneRow, Options{}, rows("a||x").warns("differs from the folder")},
		"folder NULL":             {"sort_key=NULL/a.csv", oneRow, Options{}, fails("--null NULL")},
		"folder of nulls":         {"sort_key=NULL/a.csv", oneRow, Options{Nulls: []string{"NULL"}}, rows("a||x")},
		"folder further up":       {"ttl=60/job/sort_key=1/a.csv", oneRow, Options{}, rows("a|1|x").warns("ttl=60 was not read as a column")},
		"other folder further up": {"run=7/job/a.csv", oneRow, Options{}, rows("a||x")},
		"pandas index":            {"a.csv", ",hash_key,value\n0,a,x\n", Options{}, rows("a||x").warns("index=False")},
		"single quotes":           {"a.csv", "'hash_key','value'\n'a','x'\n", Options{}, fails(`--quote "'"`)},
		"required and ignored":    {"a.csv", oneRow, Options{Ignore: []string{"value"}}, fails("omit --ignore-column value")},
		"file name":               {"sort_key=1.csv", oneRow, Options{}, rows("a||x")},

		"both expiry names": {"a.csv", "hash_key,value,expire_ts,expires_at\na,x,1451606401,1451606402\n", Options{},
			rows("a||x|2").warns(`"expire_ts"`)},
		"ttl and expire_ts": {"a.csv", "hash_key,value,expire_ts,ttl\na,x,1451606401,5\nb,x,1451606401,\n", Options{},
			rows("a||x|1005", "b||x|1").warns("the ttl was used")},
		"ttl and expires_at":   {"a.csv", "hash_key,value,expires_at,ttl\na,x,1451606401,5\n", Options{}, fails("both")},
		"expire_ts as a value": {"a.csv", "hash_key,expire_ts\na,x\n", named(Value, "expire_ts"), rows("a||x")},

		"JSON names": {"a.json", `{"Hash Key":"a","sortKey":"1","v\u0061lue":"x","TTL":60}`, Options{}, rows("a|1|x|1060")},
		"JSON, exact name": {"a.json", `{"hash_key":"a","value":"x","Value":"y"}`, Options{},
			rows("a||x").warns(`"Value"`)},
		"JSON, name twice": {"a.json", `{"hash_key":"a","value":"x","value":"y"}`, Options{}, rows("a||y").warns("the last")},
		"JSON, later member": {"a.json", `{"hash_key":"a","value":1}` + "\n\ufeff" + `{"hash_key":"b","value":2,"z":{"ttl":1}}`,
			Options{}, rows("a||1", "b||2").warns(`"z"`)},
		"JSON, omitted null": {"a.json", `{"hash_key":"a","value":1}` + "\n" + `{"hash_key":"b","value":2,"t":1}`,
			named(TTL, "t"), rows("a||1", "b||2|1001")},
		"JSON, misspelled": {"a.json", `{"hash_key":"a","value":1}`, named(TTL, "t"), fails(`no row has the column "t"`)},
		"JSON, indented":   {"a.json", "{\n  \"hash_key\": 1\n}", Options{}, fails("jq -c")},
		"JSON, detected":   {Stdin, ` {"hash_key":"a","value":1}`, Options{}, rows("a||1")},
	} {
		c.opts.Open = func(string) (File, error) { return textFile{strings.NewReader(c.content)}, nil }
		t.Run(name, func(t *testing.T) { c.want.check(t, load(c.opts, c.file)) })
	}
}

func TestWarningsAreNotRepeated(t *testing.T) {
	name := testenv.TempFile(t, "a.csv", "hash_key,value,z\na,x,1\n")
	rows("a||x", "a||x").warns(`"z"`).check(t, load(Options{}, name, name))
}

// fastparquet writes durations as TIME, also those of more than a day.
func TestTimeAsTTL(t *testing.T) {
	var opts Options
	opts.Columns[TTL].Name = "value"
	got := load(opts, writeValue(t, parquet.Time(parquet.Microsecond), int64(93_600_000_000)))
	if got.err != nil || len(got.rows) != 1 || !strings.HasSuffix(got.rows[0], "|94600") {
		t.Errorf("got %+v", got)
	}
}

// FuzzMembers compares members with package encoding/json.
func FuzzMembers(f *testing.F) {
	for _, seed := range []string{`{}`, `{"":""}`, `{ "a\\" : [1,{"b":"}"}] , "c\"":null}`, `{"a":1,"a":{"a":"\\\""}}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var want map[string]json.RawMessage
		if text = bytes.TrimSpace(text); json.Unmarshal(text, &want) != nil || want == nil {
			return
		}
		got := map[string]json.RawMessage{}
		for quoted, value := range members(text) {
			var name string
			if err := json.Unmarshal(quoted, &name); err != nil {
				t.Fatal(err)
			}
			got[name] = value
		}
		if !maps.EqualFunc(got, want, func(a, b json.RawMessage) bool { return bytes.Equal(a, b) }) {
			t.Fatalf("got %q, want %q", got, want)
		}
	})
}

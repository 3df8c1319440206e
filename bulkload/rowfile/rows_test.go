package rowfile

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/deprecated"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// at is a moment of tests: 1000 seconds after the epoch of expiry times.
var at = time.Unix(keys.EpochUnixSeconds+1000, 0)

// readAll returns the rows as text, and the bad ones behind them.
func readAll(t *testing.T, opts Options, names ...string) (string, error) {
	t.Helper()
	var bad strings.Builder
	opts.Now = at
	opts.Bad = func(b BadRow) error {
		fmt.Fprintf(&bad, "%d! ", b.Line)
		return nil
	}
	f, err := Open(names, opts)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var all strings.Builder
	for {
		row, err := f.Next()
		if err == io.EOF {
			return strings.TrimSpace(all.String() + bad.String()), nil
		}
		if err != nil {
			return "", err
		}
		_, line, _ := strings.Cut(f.Where(row.Origin), ":")
		fmt.Fprintf(&all, "%s:%s/%s=%s", line, row.HashKey, row.SortKey, row.Value)
		if row.ExpireTS > 0 {
			fmt.Fprintf(&all, "@%d", row.ExpireTS)
		}
		all.WriteByte(' ')
	}
}

func zipped(text string) string {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	z.Write([]byte(text))
	z.Close()
	return b.String()
}

func inUTF16(text string) string {
	var b bytes.Buffer
	for _, unit := range append([]uint16{0xfeff}, utf16.Encode([]rune(text))...) {
		b.Write([]byte{byte(unit), byte(unit >> 8)})
	}
	return b.String()
}

const plain = "hash_key,sort_key,value\nu1,a,é\nu2,,\"x,\n\"\"y\"\"\"\n"

func TestText(t *testing.T) {
	const want = "2:u1/a=é 3:u2/=x,\n\"y\""
	for name, c := range map[string]struct {
		file, content string
		opts          Options
		want          string
	}{
		"plain":            {"a.csv", plain, Options{}, want},
		"compressed":       {"a.csv.gz", zipped(plain), Options{}, want},
		"carriage returns": {"a.csv", strings.ReplaceAll(plain, "\n", "\r\n"), Options{}, strings.ReplaceAll(want, "\n", "\r\n")},
		"mixed line ends":  {"a.csv", "hash_key,\"x\r\n\",value\r\n\r\n\n\"a\nb\",\"\r\n\",\"\n\r\r\n\"\"\r\"\r\nb\"ad\r\nc,,\"\r\nd\"", Options{}, "5:a\nb/=\n\r\r\n\"\r 11:c/=\r\nd 10!"},
		"mark of UTF-8":    {"a.csv", "\ufeff" + plain, Options{}, want},
		"UTF-16":           {"a.csv", inUTF16(plain), Options{}, want},
		"upper case":       {"A.CSV", "VALUE,Hash Key,SORT-KEY\n1,2,3\n", Options{}, "2:2/3=1"},
		"spaces":           {"a.csv", "hash_key, value\nu1, a\n  \n", Options{Spaces: Trim}, "2:u1/=a"},
		"spaces kept":      {"a.csv", "hash_key, value\nu1, a\n", Options{Spaces: Keep}, "2:u1/= a"},
		"semicolons":       {"a.csv", "hash_key;value\nu1;a,b\n", Options{}, "2:u1/=a,b"},
		"sep=":             {"a.csv", "sep=;\nhash_key;value\nu1;a,b\n", Options{}, "3:u1/=a,b"},
		"tabs":             {"a.tsv", "hash_key\tvalue\nu1\ta,b\n", Options{}, "2:u1/=a,b"},
		"no line at all":   {"a.csv", "", Options{}, ""},
		"only a header":    {"a.csv", "hash_key,value\n", Options{}, ""},
		"no last newline":  {"a.csv", "hash_key,value\nu1,a", Options{}, "2:u1/=a"},
		"empty rows":       {"a.csv", "hash_key,value\n,\n\nu1,a\n,\n", Options{}, "4:u1/=a"},
		"other columns":    {"a.csv", "id,x,y\nu1,a,b\n", columns("id", "", "y"), "2:u1/=b"},
		"no header":        {"a.csv", "u1,a\nu2,b\n", func() Options { o := columns("1", "", "2"); o.NoHeader = true; return o }(), "1:u1/=a 2:u2/=b"},
		"too many columns": {"a.csv", "hash_key,value\nu1,a,b\nu2,c\n", Options{}, "3:u2/=c 2!"},
		"stray quote":      {"a.csv", "hash_key,value\nu1,a\"b\nu2,c\n", Options{}, "3:u2/=c 2!"},
		"not UTF-8":        {"a.csv", "hash_key,value\nu1,\xe9\nu2,c\n", Options{}, "3:u2/=c 2!"},
		"ttl":              {"a.csv", "hash_key,value,ttl\na,,10\nb,,0\nc,,\nd,,1h\ne,,5.0\nf,,5.5\ng,,-1\n", Options{}, "2:a/=@1010 3:b/= 4:c/= 5:d/=@4600 6:e/=@1005 7! 8!"},
		"expires": {"a.csv", "hash_key,value,expires_at\na,,2016-01-01T00:00:09Z\nb,,2016-01-01 01:00:09+01:00\nc,,1451606409\nd,,1451606409000\ne,,1/2/2027\n", Options{},
			"2:a/=@9 3:b/=@9 4:c/=@9 5:d/=@9 6!"},
		"JSON": {"a.jsonl", `{"hash_key":"u\u00e9","value":{"a": 1}}` + "\r\n\n" + `{"hash_key":7,"sort_key":null,"value":"x\ny","ttl":3}`, Options{},
			"1:ué/={\"a\": 1} 3:7/=x\ny@1003"},
		"bad JSON": {"a.ndjson", "{\n" + `{"value":"a"}` + "\n" + `{"hash_key":null,"value":"a"}` + "\n" + `{"hash_key":"\ud800","value":"a"}` + "\n" + `{"hash_key":"a"}`, Options{},
			"1! 2! 3! 4! 5!"},
	} {
		got, err := readAll(t, c.opts, testenv.TempFile(t, c.file, c.content))
		if err != nil || got != c.want {
			t.Errorf("%s: got %q, %v, want %q", name, got, err, c.want)
		}
	}
}

func columns(hashKey, sortKey, value string) (o Options) {
	o.Columns[HashKey].Name, o.Columns[SortKey].Name, o.Columns[Value].Name = hashKey, sortKey, value
	return o
}

// What puts more than a row in doubt ends the reading, and says what to do.
func TestRefused(t *testing.T) {
	for name, c := range map[string]struct{ file, content, want string }{
		"no such column":         {"a.csv", "id,value\na,b\n", `no column "hash_key"`},
		"spaces":                 {"a.csv", "hash_key, value\na, b\n", "--spaces"},
		"carriage returns alone": {"a.csv", strings.ReplaceAll(plain, "\n", "\r"), "carriage returns"},
		"column twice":           {"a.csv", "hash_key,value,value\na,b,c\n", "two columns"},
		"quote never closed":     {"a.csv", "hash_key,value\na,\"b\nc,d\ne,f\n", "line 2"},
		"UTF-16 without a mark":  {"a.csv", inUTF16(plain)[2:], "UTF-16"},
		"not compressed":         {"a.csv.gz", plain, "gzip"},
		"cut short":              {"a.csv.gz", zipped(plain)[:30], "EOF"},
		"JSON array":             {"a.jsonl", `[{"hash_key":"a"}]`, "jq"},
		"not Parquet":            {"a.parquet", plain, "Parquet"},
	} {
		if got, err := readAll(t, Options{}, testenv.TempFile(t, c.file, c.content)); err == nil || !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), c.file) {
			t.Errorf("%s: got %q, %v, want %q", name, got, err, c.want)
		}
	}
	if _, err := Open([]string{"a.xlsx"}, Options{}); err == nil || !strings.Contains(err.Error(), "csv") {
		t.Errorf("an unknown ending: %v", err)
	}
}

func TestEncodings(t *testing.T) {
	path := testenv.TempFile(t, "a.csv", "hash_key,sort_key,value\n0xff00,/+8=,\xff\nzz,AA==,b\n")
	var opts Options
	opts.Columns[HashKey].Encoding, opts.Columns[SortKey].Encoding, opts.Columns[Value].Encoding = Hex, Base64, Raw
	if got, err := readAll(t, opts, path); err != nil || got != "2:\xff\x00/\xff\xef=\xff 3!" {
		t.Errorf("got %q, %v", got, err)
	}
	opts.Columns[Value].Encoding = "ebcdic"
	if _, err := Open([]string{path}, opts); err == nil {
		t.Error("an unknown encoding is taken")
	}
}

// The first bad row ends the reading if nobody collects them. Rows of several files come one after the other.
func TestSeveralFiles(t *testing.T) {
	a, b := testenv.TempFile(t, "a.csv", "hash_key,value\na,1\n"), testenv.TempFile(t, "b.jsonl", `{"hash_key":"b","value":"2"}`)
	if got, err := readAll(t, Options{}, a, b); err != nil || got != "2:a/=1 1:b/=2" {
		t.Errorf("got %q, %v", got, err)
	}
	f, err := Open([]string{testenv.TempFile(t, "c.csv", "hash_key,value\na\n")}, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var bad *BadRow
	if _, err := f.Next(); !errors.As(err, &bad) || bad.Line != 2 {
		t.Errorf("got %v", err)
	}
}

type parquetRow struct {
	Hash    string     `parquet:"hash_key,dict"`
	Sort    int64      `parquet:"sort_key"`
	Other   []string   `parquet:"other"`
	Value   []byte     `parquet:"value"`
	Expires *time.Time `parquet:"expires_at,timestamp(microsecond)"`
}

func TestParquet(t *testing.T) {
	soon := at.UTC()
	var all []parquetRow
	var want strings.Builder
	for i := range 1000 {
		row := parquetRow{Hash: fmt.Sprint("u", i%7), Sort: int64(i), Value: []byte{'v', byte(i)}, Other: make([]string, i%3)}
		fmt.Fprintf(&want, "%d:%s/%d=%s", i+1, row.Hash, row.Sort, row.Value)
		if i%2 == 0 {
			row.Expires = &soon
			want.WriteString("@1000")
		}
		all = append(all, row)
		want.WriteByte(' ')
	}
	path := filepath.Join(t.TempDir(), "a.parquet")
	if err := parquet.WriteFile(path, all, parquet.MaxRowsPerRowGroup(300), parquet.Compression(&parquet.Snappy)); err != nil {
		t.Fatal(err)
	}
	var opts Options
	opts.Columns[Value].Encoding = Raw
	got, err := readAll(t, opts, path)
	if err != nil || got != strings.TrimSpace(want.String()) {
		t.Errorf("%v, got %.300q, want %.300q", err, got, want.String())
	}
	opts.Columns[Value].Name = "other"
	if _, err := readAll(t, opts, path); err == nil || !strings.Contains(err.Error(), "one value in each row") {
		t.Errorf("a list: %v", err)
	}
}

// writeValue makes a Parquet file of one row, whose value has a type.
func writeValue(t *testing.T, typed parquet.Node, v any) string {
	t.Helper()
	schema := parquet.NewSchema("rows", parquet.Group{"hash_key": parquet.String(), "value": typed})
	var b bytes.Buffer
	w := parquet.NewWriter(&b, schema)
	if _, err := w.WriteRows([]parquet.Row{{parquet.ValueOf("k").Level(0, 0, 0), parquet.ValueOf(v).Level(0, 0, 1)}}); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return testenv.TempFile(t, "a.parquet", b.String())
}

// A value is written as what its type says it is, not as it is stored.
func TestParquetTypes(t *testing.T) {
	large, small := make([]byte, 16), bytes.Repeat([]byte{0xff}, 16)
	large[1], small[15] = 1, 0xfb
	for _, c := range []struct {
		typed parquet.Node
		value any
		want  string
	}{
		{parquet.Timestamp(parquet.Millisecond), int64(1_500), "1970-01-01T00:00:01.500000000Z"},
		{parquet.Timestamp(parquet.Microsecond), int64(-1), "1969-12-31T23:59:59.999999000Z"},
		{parquet.Timestamp(parquet.Nanosecond), int64(1_000_000_001), "1970-01-01T00:00:01.000000001Z"},
		{parquet.TimestampAdjusted(parquet.Millisecond, false), int64(0), "1970-01-01T00:00:00.000000000"},
		{parquet.Leaf(parquet.Int96Type), deprecated.Int96{7, 0, 2440589}, "1970-01-02T00:00:00.000000007Z"},
		{parquet.Date(), int32(20_850), "2027-02-01"},
		{parquet.Time(parquet.Millisecond), int32(3_600_001), "01:00:00.001000000"},
		{parquet.Time(parquet.Microsecond), int64(86_399_999_999), "23:59:59.999999000"},
		{parquet.Decimal(2, 9, parquet.Int32Type), int32(1234), "12.34"},
		{parquet.Decimal(2, 9, parquet.Int32Type), int32(-5), "-0.05"},
		{parquet.Decimal(0, 18, parquet.Int64Type), int64(1234), "1234"},
		{parquet.Decimal(3, 38, parquet.FixedLenByteArrayType(16)), large, "5192296858534827628530496329220.096"},
		{parquet.Decimal(3, 38, parquet.FixedLenByteArrayType(16)), small, "-0.005"},
		{parquet.Decimal(1, 20, parquet.ByteArrayType), []byte{0x01, 0x00}, "25.6"},
		{parquet.Uint(32), int32(-1), "4294967295"},
		{parquet.Uint(64), int64(-1), "18446744073709551615"},
		{parquet.Int(8), int32(-1), "-1"},
		{parquet.Leaf(parquet.DoubleType), 2_592_000.0, "2592000"},
		{parquet.Leaf(parquet.FloatType), float32(0.1), "0.1"},
		{parquet.Leaf(parquet.BooleanType), true, "true"},
		{parquet.JSON(), []byte(`{"a": 1}`), `{"a": 1}`},
	} {
		got, err := readAll(t, Options{}, writeValue(t, c.typed, c.value))
		if err != nil || got != "1:k/="+c.want {
			t.Errorf("%s %v: got %q, %v, want %q", c.typed, c.value, got, err, c.want)
		}
	}
	for want, typed := range map[string]parquet.Node{
		"INTERVAL": parquet.IntervalNode(), "DECIMAL(200,101)": parquet.Decimal(101, 200, parquet.FixedLenByteArrayType(12)),
	} {
		if got, err := readAll(t, Options{}, writeValue(t, typed, make([]byte, 12))); err == nil || !strings.Contains(err.Error(), `"value"`) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %q, %v", want, got, err)
		}
	}
	var opts Options
	opts.Columns[TTL].Name = "value"
	if got, err := readAll(t, opts, writeValue(t, parquet.Decimal(2, 18, parquet.Int64Type), int64(360_000))); err != nil || got != "1:k/=3600.00@4600" {
		t.Errorf("a ttl: got %q, %v", got, err)
	}
}

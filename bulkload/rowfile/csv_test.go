package rowfile

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestDialects(t *testing.T) {
	const commas, tabs = "hash_key,value\n", "hash_key\tvalue\n"
	const swallows = tabs + "a\t\"Heroes\nb\tplain\nc\tvinyl 12\"\n"
	noHeader := columns("1", "", "2")
	noHeader.NoHeader = true
	for name, c := range map[string]struct {
		content string
		opts    Options
		want    want
	}{
		"quote swallows rows":       {swallows, Options{}, fails("--quote none")},
		"quotes are characters":     {swallows, Options{Quote: NoQuote}, rows(`a||"Heroes`, "b||plain", `c||vinyl 12"`)},
		"quotes are quotes":         {swallows, Options{Quote: '"'}, rows("a||Heroes\nb\tplain\nc\tvinyl 12")},
		"a later bare quote":        {swallows + "d\t7\"\n", Options{}, rows(`a||"Heroes`, "b||plain", `c||vinyl 12"`, `d||7"`)},
		"a later doubled quote":     {swallows + "d\t\"7\"\"\"\n", Options{}, rows("a||Heroes\nb\tplain\nc\tvinyl 12", `d||7"`)},
		"JSON in TSV":               {tabs + "a\t{\"n\":1}\n", Options{}, rows(`a||{"n":1}`)},
		"open quote in TSV":         {tabs + "a\t\"x\nb\ty\n", Options{}, rows(`a||"x`, "b||y")},
		"line break in TSV":         {tabs + "a\t\"x\ny\"\n", Options{}, rows("a||x\ny")},
		"needless quotes":           {tabs + "a\t\"x\"\n", Options{}, rows("a||x").warns("--quote none")},
		"quoted header":             {"\"hash_key\"\t\"value\"\na\t\"x\"\n", Options{}, rows("a||x")},
		"empty string":              {tabs + "a\t\"\"\n", Options{}, rows("a||")},
		"bare, then doubled quotes": {tabs + "a\t7\"\nb\t\"7\"\"\"\n", Options{}, fails("line 3 has a quoted field")},
		"bare quote in CSV":         {commas + "a,7\"\n", Options{}, fails("--quote none")},
		"single quotes":             {commas + "a,'x,''y'\n", Options{Quote: '\''}, rows("a||x,'y")},
		"wide separator":            {"hash_key§value\n\"a§\"§x\n", Options{Separator: '§'}, rows("a§||x")},

		"ambiguous backslashes":    {commas + `a,"x\\y"`, Options{}, fails("line 2, `a,\"x\\\\y\"`, is ambiguous")},
		"no escapes":               {commas + `a,"x\\y"`, Options{Escape: NoEscape}, rows(`a||x\\y`)},
		"a lone backslash decides": {commas + `a,"x\\y"` + "\n" + `b,"C:\dir"`, Options{}, rows(`a||x\\y`, `b||C:\dir`)},
		"backslash before the end": {commas + `a,"x\"` + "\n" + `b,"y"`, Options{}, rows(`a||x\`, "b||y")},
		"in an unused column":      {"hash_key,value,z\n" + `a,x,"\\"`, Options{Ignore: []string{"z"}}, rows("a||x")},
		"both kinds of escapes":    {commas + `a,"x""y"` + "\n" + `b,"x\"y"`, Options{}, fails("a.csv:3")},
		"text escapes": {tabs + "a\t" + `x\ty\n\\N"` + "\r\nb\tx\\\ny\\\tz\nc\t\\\\N", Options{Quote: NoQuote, Escape: Backslash},
			rows("a||x\ty\n\\N\"", "b||x\ny\tz", `c||\N`)},
		"null in escaped text":  {"hash_key\tsort_key\tvalue\na\t\\N\tx\n", Options{Quote: NoQuote, Escape: Backslash}, rows("a||x")},
		"possible text escapes": {tabs + "a\tx\\ty\n", Options{}, rows(`a||x\ty`).warns("--escape backslash")},
		"Windows paths":         {tabs + "a\tC:\\temp\nb\tC:\\dir\n", Options{}, rows(`a||C:\temp`, `b||C:\dir`)},

		"ambiguous null": {commas + `a,\N`, Options{}, fails("--null none")},
		"null is text":   {commas + `a,\N`, Options{Nulls: []string{}}, rows(`a||\N`)},
		"null value":     {commas + `a,\N`, Options{Nulls: []string{`\N`}}, fails("value is null")},
		"quoted null":    {commas + `a,"\N"`, Options{}, rows(`a||\N`)},
		"other null":     {"hash_key,value,ttl\na,x,NULL", Options{}, fails("--null NULL")},

		"repeated header":         {commas + "a,1\n\ufeffHash_Key,value\nb,2\n", Options{}, rows("a||1", "b||2").warns("line 3 repeats")},
		"repeated, with quotes":   {commas + "a,1\n\ufeff\"hash_key\",\"value\"\n", Options{RepeatedHeader: SkipHeader}, rows("a||1")},
		"repeated, and kept":      {commas + commas, Options{RepeatedHeader: KeepHeader}, rows("hash_key||value")},
		"repeated, other order":   {commas + "a,1\nvalue,hash_key\n2,b\n", Options{}, fails("another order")},
		"names as values":         {commas + "value,value\n", Options{}, rows("value||value")},
		"title":                   {"Users \"2026\"\n,\n\nhash_key;value\na;b\n", Options{}, rows("a||b").warns("--skip-lines 3")},
		"empty title":             {",\n" + commas + "a,b\n", Options{}, rows("a||b")},
		"rows above the header":   {"a,b\n" + commas + "c,d\n", Options{}, fails("--skip-lines 1")},
		"skipped lines":           {"a,b\n" + commas + "c,d\n", Options{SkipLines: 1}, rows("c||d")},
		"too few lines to skip":   {commas, Options{SkipLines: 2}, fails("skip 2 lines")},
		"header as a row":         {commas, noHeader, rows("hash_key||value").warns("--no-header")},
		"long first row":          {"a," + strings.Repeat("x", 3*peekBytes), noHeader, rows("a||" + strings.Repeat("x", 3*peekBytes))},
		"two separators":          {"a;1,5\n", noHeader, rows("a;1||5").warns("--separator")},
		"unknown separator":       {"hash_key:value\n", Options{}, fails("--separator")},
		"carriage returns, mixed": {"hash_key,value,z\ra,b,\"c\nd\"\r", Options{}, fails("carriage returns")},
		"UTF-32":                  {"\xff\xfe\x00\x00h\x00\x00\x00", Options{}, fails("UTF-32")},
		"quote as separator":      {commas, Options{Separator: '"'}, fails("separator")},

		"repeated local time": {"hash_key,value,expires_at\na,x,2027-10-31 02:30\n", Options{Zone: berlin(t)}, fails("+02:00")},
		"days":                {"hash_key,value,ttl\na,x,7d\n", Options{}, rows("a||x|605800")},
		"epoch as ttl":        {"hash_key,value,ttl\na,x,900000000\n", Options{}, rows("a||x|900001000").warns("20 years")},
	} {
		t.Run(name, func(t *testing.T) { c.want.check(t, load(c.opts, testenv.TempFile(t, "a.csv", c.content))) })
	}
}

func berlin(t *testing.T) *time.Location {
	t.Helper()
	zone, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatalf("%v: install the package tzdata", err)
	}
	return zone
}

// The row that decides may come long after the ambiguous one has been returned.
func TestLateEvidence(t *testing.T) {
	long := strings.Repeat("y", 4*peekBytes)
	start := "hash_key,value\n" + `a,"x\\y"` + "\nb," + long + "\n"
	rows(`a||x\\y`, "b||"+long, `c||"`).check(t, load(Options{}, testenv.TempFile(t, "a.csv", start+`c,""""`)))
	fails("line 2, `a,\"x\\\\y\"`, was read before").check(t, load(Options{}, testenv.TempFile(t, "a.csv", start+`c,"\""`)))

	start = "hash_key,value\nb," + long + "\n" + `a,"x\\y"` + "\n"
	rows("b||"+long, `a||x\y`, `c||"`).check(t, load(Options{}, testenv.TempFile(t, "a.csv", start+`c,"\""`)))
}

// endless is a file whose last part repeats forever.
type endless struct {
	File
	text, repeat string
}

func (e *endless) Read(p []byte) (int, error) {
	if e.text == "" {
		e.text = e.repeat
	}
	n := copy(p, e.text)
	e.text = e.text[n:]
	return n, nil
}

func (e *endless) Close() error { return nil }

func TestEndlessRow(t *testing.T) {
	for _, c := range []struct{ start, repeat, want string }{
		{"hash_key,value\na,\"open\n", "b,x\n", "line 2: a quote is not closed within 32 MiB"},
		{"hash_key,value\na,", "x,", "line 2: the row is longer than 32 MiB"},
		{"hash_key,value,", "x", "does not end within"},
		{`{"hash_key":"`, "x", "line 1 is longer than 50 MiB"},
	} {
		open := func(string) (File, error) {
			return &endless{text: c.start, repeat: strings.Repeat(c.repeat, 1<<16)}, nil
		}
		fails(c.want).check(t, load(Options{Open: open}, Stdin))
	}
}

// Whatever a writer makes of awkward values is read correctly, or else with a warning or an error.
func TestNoSilentMisread(t *testing.T) {
	quoting := func(escape *strings.Replacer) func(value, separator string) string {
		return func(value, separator string) string {
			if !strings.ContainsAny(value, separator+"\"\n") {
				return value
			}
			return `"` + escape.Replace(value) + `"`
		}
	}
	writers := map[string]func(value, separator string) string{
		"RFC 4180": quoting(strings.NewReplacer(`"`, `""`)),
		"Spark":    quoting(strings.NewReplacer(`"`, `\"`, `\`, `\\`)),
	}
	random := rand.New(rand.NewPCG(1, 2))
	for name, writer := range writers {
		const files = 500
		clean := 0
		for i := range files {
			separator := []string{",", "\t"}[i%2]
			text, want := "hash_key"+separator+"value\n", []string(nil)
			for range 1 + random.IntN(4) {
				var pair [2]string
				for j := range pair {
					for range 1 + random.IntN(4) {
						pair[j] += []string{"x", "x", `"`, `\`, ",", "\t", "\n"}[random.IntN(7)]
					}
				}
				text += writer(pair[0], separator) + separator + writer(pair[1], separator) + "\n"
				want = append(want, pair[0]+"||"+pair[1])
			}
			open := func(string) (File, error) { return textFile{Reader: strings.NewReader(text)}, nil }
			got := load(Options{Open: open}, "a.csv")
			if got.err != nil && !strings.Contains(got.err.Error(), "is ambiguous") {
				t.Errorf("%s: %q: %v", name, text, got.err)
			}
			if got.err == nil && !slices.Equal(got.rows, want) {
				t.Errorf("%s: %q: got %q, want %q", name, text, got.rows, want)
			}
			if got.err == nil {
				clean++
			}
		}
		if clean < files*9/10 {
			t.Errorf("%s: only %d of %d files were read", name, clean, files)
		}
	}
}

type textFile struct{ *strings.Reader }

func (f textFile) Size() (int64, error) { return f.Reader.Size(), nil }
func (f textFile) Close() error         { return nil }

// FuzzScan compares RFC 4180 with package encoding/csv, and checks for each dialect that the end of
// the buffered text does not change a record.
func FuzzScan(f *testing.F) {
	for _, seed := range []string{"a,b\n", "\"a\"\"\",\"\r\n\"\r\nb", `"a\"b\\",\N,c\`, "a\"b\n", "\"a\"b", "a\\\n,\"\"\r"} {
		f.Add([]byte(seed))
	}
	comma := []byte(",")
	f.Fuzz(func(t *testing.T, text []byte) {
		var whole, part record
		for _, d := range []dialect{{comma, '"', true}, {comma, 0, false}, {comma, 0, true}, {comma, '"', false}} {
			err := d.scan(text, true, &whole)
			for n := range min(len(text), 64) {
				partErr := d.scan(text[:n], false, &part)
				if partErr != errShort && (partErr != err || part.size != whole.size || !slices.Equal(part.strings(), whole.strings())) {
					t.Fatalf("%v: the first %d bytes give %q, %v, and all give %q, %v", d, n, part.strings(), partErr, whole.strings(), err)
				}
			}
		}
		if first, _, _ := bytes.Cut(text, []byte("\n")); len(bytes.TrimSuffix(first, []byte("\r"))) == 0 {
			return // the reader skips empty lines before it scans
		}
		err := dialect{comma, '"', false}.scan(text, true, &whole)
		reference := csv.NewReader(bytes.NewReader(text))
		want, wantErr := reference.Read()
		got := whole.strings()
		for i := range got {
			got[i] = strings.ReplaceAll(got[i], "\r\n", "\n")
		}
		if (err != nil) != (wantErr != nil) || err == nil && !slices.Equal(got, want) || int64(whole.size) != reference.InputOffset() {
			t.Fatalf("got %q, %v, %d bytes, want %q, %v, %d", got, err, whole.size, want, wantErr, reference.InputOffset())
		}
	})
}

func BenchmarkRead(b *testing.B) {
	for _, c := range []struct{ file, header, row string }{
		{"plain.csv", "hash_key,sort_key,value\n", "user%09d,profile,%076[1]x\n"},
		{"quoted.csv", "hash_key,sort_key,value\n", `"user%09d","profile","%070[1]x"` + "\n"},
		{"times.csv", "hash_key,value,expires_at\n", "user%09d,%060[1]x,2030-01-01 00:00:00+00\n"},
		{"rows.jsonl", "", `{"hash_key":"user%09d","sort_key":"profile","value":"%040[1]x"}` + "\n"},
	} {
		text := []byte(c.header)
		for i := range 100_000 {
			text = fmt.Appendf(text, c.row, i)
		}
		content := string(text)
		b.Run(c.file, func(b *testing.B) {
			b.SetBytes(int64(len(content)))
			for b.Loop() {
				open := func(string) (File, error) { return textFile{strings.NewReader(content)}, nil }
				f, err := Open([]string{c.file}, Options{Open: open})
				for err == nil {
					_, err = f.Next()
				}
				if err != io.EOF {
					b.Fatal(err)
				}
			}
		})
	}
}

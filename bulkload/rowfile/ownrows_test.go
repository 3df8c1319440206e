package rowfile

import (
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// The lines are as releases 0.1.0 and 0.2.0 wrote them, or as other programs do.
func TestOwnRows(t *testing.T) {
	const (
		written = `,"written":"2026-12-17T09:00:00.5Z"`
		expires = `,"expires":"2016-01-01T01:00:00Z"`
		removed = `,"removed":"2026-12-18T00:28:14.123456Z"`
		end     = "}\n"

		text    = `{"hash_key":"a","sort_key":"s","value":"x"`
		binary  = `{"hash_key":{"base64":"a/8="},"sort_key":"","value":{"base64":"/w=="}`
		wrapped = `{"hash_key":"a","sort_key":"s","value":{"base64":"/w=="}`
		encoded = `{"hash_key":"a/8=","sort_key":"","value":"dg=="`
		empty   = `{"hash_key":"YQ==","sort_key":"cw=="`

		lost = "lost/users.20261218T002814Z.3.jsonl"
	)
	all := func(e Encoding) (o Options) {
		o.Columns[HashKey].Encoding, o.Columns[SortKey].Encoding, o.Columns[Value].Encoding = e, e, e
		return o
	}
	column := func(field Field, c Column) (o Options) {
		o.Columns[field] = c
		return o
	}
	beyondLookAhead := strings.Repeat("\n", 2*peekBytes)
	for name, c := range map[string]struct {
		file, content string
		opts          Options
		want          want
	}{
		"backup cat":        {"a.json", binary + written + expires + end + text + written + end, Options{}, rows("k\xff||\xff|3600", "a|s|x")},
		"one binary row":    {"a.json", binary + written + end, all(Raw), rows("k\xff||\xff")},
		"text like objects": {"a.json", `{"hash_key":"{\"0\":1}","sort_key":"","value":"{\"0\":2}"}`, Options{}, rows(`{"0":1}||{"0":2}`)},
		"reformatted": {"a.json", `{"written": "2026-12-17T09:00:00Z", "value": { "base64": "\/w==" }, "sort_key": "", "hash_key": "a"}`,
			Options{}, rows("a||\xff")},
		"expiry ignored":    {"a.json", text + written + expires + end, Options{Ignore: []string{"expires"}}, rows("a|s|x")},
		"expiry mapped":     {"a.json", text + written + expires + end, column(Expires, Column{Name: "expires"}), rows("a|s|x|3600")},
		"expiry as a value": {"a.json", text + written + expires + end, column(Value, Column{Name: "expires"}), rows("a|s|2016-01-01T01:00:00Z").warns(`"value"`)},
		"expiry replaced":   {"ttl=5/a.json", text + written + expires + end, Options{}, rows("a|s|x|1005").warns("the ttl was used")},
		"binary is not hex": {"a.json", wrapped + written + end, column(Value, Column{Encoding: Hex}), fails("is not hex")},

		"kv scan":            {"a.json", binary + end, Options{}, rows("k\xff||\xff").warns("value=text-or-base64")},
		"kv scan, confirmed": {"a.json", binary + end, column(Value, Column{Encoding: TextOrBase64}), rows("k\xff||\xff")},
		"kv scan, denied":    {"a.json", wrapped + end, column(Value, Column{Encoding: UTF8}), rows(`a|s|{"base64":"/w=="}`)},

		"unapplied":          {Stdin, empty + written + removed + `,"replaces":{"1":7}` + end, Options{}, rows("a|s|")},
		"removed":            {Stdin, encoded + written + expires + removed + end + empty + written + removed + end, Options{}, rows("k\xff||v|3600", "a|s|")},
		"removed, told":      {Stdin, encoded + written + removed + end, all(Base64), rows("k\xff||v")},
		"removed, respelled": {Stdin, encoded + `,"written":"2026-12-17 10:00:00+0100"` + removed + end, Options{}, rows("k\xff||v")},
		"removed, after jq":  {Stdin, encoded + written + removed + end + text + written + removed + end, Options{}, rows("a/8=||dg==", "a|s|x")},
		"lost, by its name":  {lost, encoded + written + expires + end, Options{}, rows("k\xff||v|3600")},
		"lost, by a line":    {Stdin, encoded + written + end + empty + written + end, Options{}, rows("k\xff||v", "a|s|")},
		"lost, told":         {Stdin, encoded + written + end + beyondLookAhead + empty + written + end, all(Base64), rows("k\xff||v", "a|s|")},
		"lost, after jq":     {lost, encoded + written + end + text + written + end, Options{}, rows("a/8=||dg==", "a|s|x")},
		"lost delete":        {lost, empty + `,"deleted":true` + written + end, Options{}, fails("rolled-back delete")},

		"ambiguous":           {Stdin, encoded + written + end, Options{}, rows("a/8=||dg==").warns("FIELD=base64")},
		"ambiguous, told":     {Stdin, encoded + written + end, all(UTF8), rows("a/8=||dg==")},
		"text, found late":    {Stdin, encoded + written + end + beyondLookAhead + text + written + end, Options{}, rows("a/8=||dg==", "a|s|x")},
		"saved, found late":   {Stdin, encoded + written + end + beyondLookAhead + empty + written + end, Options{}, fails("seems to mix")},
		"text and saved rows": {Stdin, text + written + end + encoded + written + removed + end, Options{}, fails("seems to mix")},
		"saved rows and text": {Stdin, encoded + written + removed + end + beyondLookAhead + text + written + end, Options{}, fails("seems to mix")},

		"foreign document":       {"a.json", `{"hash_key":"a","sort_key":"s","value":{"base64":"dg=="}}`, Options{}, rows(`a|s|{"base64":"dg=="}`)},
		"foreign, two members":   {"a.json", `{"hash_key":"a","sort_key":"s","value":{"base64":"/w==","n":""}}`, Options{}, rows(`a|s|{"base64":"/w==","n":""}`)},
		"foreign, binary":        {"a.json", wrapped + `,"ttl":5` + end, Options{}, rows(`a|s|{"base64":"/w=="}|1005`).warns("loaded as that JSON")},
		"foreign, told":          {"a.json", `{"hash_key":"a","value":{"base64":"dg=="}}`, all(TextOrBase64), rows("a||v")},
		"foreign expires":        {"a.json", text + expires + end, Options{}, rows("a|s|x").warns(`"expires"`)},
		"foreign written":        {lost, encoded + `,"written":"by me"` + expires + end, Options{}, rows("a/8=||dg==").warns(`"written", "expires"`)},
		"foreign, after our own": {"a.json", text + written + expires + end + text + expires + end, Options{}, rows("a|s|x|3600", "a|s|x").warns(`"expires"`)},
		"flat feed":              {"a.json", encoded + `,"expire_at":null,"ts_us":1,"generation":1` + end, Options{}, fails("records of a change feed")},
		"change feed":            {"a.json", `{"before":null,"after":` + encoded + `},"op":"c"}`, Options{}, fails(`no "hash_key"`)},
	} {
		c.opts.Open = func(string) (File, error) { return textFile{strings.NewReader(c.content)}, nil }
		t.Run(name, func(t *testing.T) { c.want.check(t, load(c.opts, c.file)) })
	}
}

func TestEachFileHasItsOwnEncoding(t *testing.T) {
	saved := testenv.TempFile(t, "a.jsonl", `{"hash_key":"YQ==","sort_key":"","written":"2026-12-17T09:00:00Z"}`)
	rows("a||", "user||name").check(t, load(Options{}, saved, testenv.TempFile(t, "b.csv", "hash_key,value\nuser,name\n")))
}

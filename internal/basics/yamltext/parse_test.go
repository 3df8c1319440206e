package yamltext

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strconv"
	"strings"
	"testing"

	goccy "github.com/goccy/go-yaml"
	other "go.yaml.in/yaml/v3"
)

// read returns our reading of a document as JSON with sorted keys.
func read(text string) (string, error) {
	file, err := Parse([]byte(text))
	if err != nil || len(file.Docs) == 0 {
		return "null", err
	}
	var value any
	if err := goccy.NodeToValue(file.Docs[0].Body, &value); err != nil {
		return "", err
	}
	raw, err := json.Marshal(value)
	return string(raw), err
}

// compare checks our reading against the other library's, and reports whether that accepts the text.
func compare(t *testing.T, text string) bool {
	t.Helper()
	var value any
	if d := other.NewDecoder(strings.NewReader(text)); d.Decode(&value) != nil || d.Decode(new(any)) != io.EOF {
		return false
	}
	want, err := json.Marshal(value)
	if err != nil {
		return false // a key that is not text
	}
	if got, err := read(text); err != nil || got != string(want) {
		t.Errorf("%q\n got %s, %v\nwant %s", text, got, err, want)
	}
	return true
}

var sampleTexts = []string{
	"a", "host:34601", "10.0.0.1:34601", "[::1]:34601", "fe80::1", "hdfs://nn:8020/a", "s3://b/k?x=1&y=2", `C:\data`,
	"a b", "a  b", "a\tb", "a#b", "a #b", "a: b", "a,b", "a[0]", "a{b}", "a]", "a}", "it's", `a"b`, `a 'b' c`, `a "b" c`,
	"-a", "a - b", "--- a", "a ...", "...a", "a|b", "a > b", "a*", "a &b", "a !b", "a%", "a@b", "a<<", "<<a", "a?", "a ? b",
	"a=b:c", "é😀", "1", "-1", "1.5", "true", "null", "~", "", " a ", "a\nb", "a\n\n b\n",
}

func TestSameAsAnotherLibraryOnFlowStyleAndQuoting(t *testing.T) {
	layouts := []string{
		"k: @", "k: @\nz: 1", "k: @ # c\n", "k:\t@\n", "k:\n  @\nz: 1", "- @\n- @", "k:\n- @\n", "- k: @\n  z: @\n",
		"[@]", "[@,@]", "[ @ , @, ]", "k: [@, @]", "{k: @}", "{k: @, z: @}", "{ k: @ , }", `{"k":@}`, "{k: [@]}", "{k: [@, @], z: @}",
		"{k: {j: [[@], {i: @}]}}", "[{k: @}, @]", "[k: @]", "- {k: [@]} # c\n- @", "k: {j: [\n  @, # c\n  @\n], i: @}",
		"k: {\n  j: @,\n  i: @\n}", "k: &x @\nz: *x", "{k: &x @, z: [*x, *x]}", "{k: &x [@], z: *x}", "k: !!str @", "{k: [!!str @]}",
		"---\nk: @\n...\n", "k: @\r\nz: [@]\r\n", "k: |\n  @\nz: 1", "k: >-\n  @\n  @\n\n  @\n", "k: |+\n  @\n\n", "k: @\n  more\n",
	}
	valid := 0
	for _, text := range sampleTexts {
		for _, spelled := range []string{text, strconv.Quote(text), "'" + strings.ReplaceAll(text, "'", "''") + "'"} {
			for _, layout := range layouts {
				doc := strings.ReplaceAll(layout, "@", spelled)
				if layout == `{"k":@}` && spelled == text {
					continue // JSON has no plain text
				}
				if compare(t, doc) {
					valid++
				}
			}
		}
	}
	if valid < 4000 {
		t.Errorf("only %d documents were valid", valid)
	}
}

func TestSameAsAnotherLibraryOnAnchorsAndMerges(t *testing.T) {
	const anchors = "a: &a {x: 1, y: [h:1]}\nb: &b\n  x: 2\n  z: 2\nc: &c {<<: *a, y: 3}\nn: &n x\nr: &r 1\ns: &r 2\n"
	entries := []string{"<<: *a", "<<: [*a, *b]", "<<: [*b, *a]", "<<: *c", "<<: {x: 4}", "x: 5", "x: null", "y: *b", "z: *r", "*n : 6", "w: [*a, *n]"}
	valid := 0
	for _, first := range entries {
		for _, second := range entries {
			for _, layout := range []string{"k: {%s, %s}", "k:\n  %s\n  %s\n", "k:\n- %s\n  %s\n", "k: &k {%s}\nl: {<<: *k, %s}"} {
				if first == "*n : 6" && strings.HasPrefix(second, "x") || second == "*n : 6" && strings.HasPrefix(first, "x") {
					continue // a repeated key that the other library overlooks
				}
				if compare(t, anchors+fmt.Sprintf(layout, first, second)) {
					valid++
				}
			}
		}
	}
	if valid < 300 {
		t.Errorf("only %d documents were valid", valid)
	}
}

func TestOtherLibraryAndParseReadWhatMarshalWrites(t *testing.T) {
	for _, s := range sampleTexts {
		want := map[string]any{"value": s, "list": []any{s}}
		text, err := Marshal(want)
		var got map[string]any
		if err = errors.Join(err, other.Unmarshal(text, &got)); err != nil || !reflect.DeepEqual(got, want) || !compare(t, string(text)) {
			t.Errorf("%q was written as\n%sand read as %q, %v", s, text, got, err)
		}
	}
}

// The standard parser refuses these, or reads them otherwise than released versions did.
func TestLenientSpellingsKeepTheirMeaning(t *testing.T) {
	for text, want := range map[string]string{
		"{id:1, name:a}":                 `{"id":1,"name":"a"}`,
		`{name:"a, b"}`:                  `{"name":"a, b"}`,
		`{name:"a: b"}`:                  `{"name":"a: b"}`,
		"{meta:[a], k:{j: 1}}":           `{"k":{"j":1},"meta":["a"]}`,
		"{k: [user:, a:b:], j: [{a: }]}": `{"j":[{"a":null}],"k":["user:","a:b:"]}`,
		"{prefix: user:, k: a: b}":       `{"k":"a: b","prefix":"user:"}`,
		"j: {a:1}\nk: | # c\n  a b: c\n": `{"j":{"a":1},"k":"a b: c\n"}`,
		"{id:1, m: [h:1, 10.0.0.1:2, hdfs://n:1/a, a: 1, \"b\":2]}": `{"id":1,"m":["h:1","10.0.0.1:2","hdfs://n:1/a",{"a":1},{"b":2}]}`,
		"{a:, b: 1}":                         `{"a":null,"b":1}`,
		`k: "\ud83d\ude00"`:                  `{"k":"😀"}`,
		"k: \"a\u0085b\"":                    "{\"k\":\"a\u0085b\"}",
		"%YAML 1.2\n---\n{k: [h:1]}":         `{"k":["h:1"]}`,
		"a: &a {x:1}\nb: {x: 2, <<: *a}\n":   `{"a":{"x":1},"b":{"x":2}}`,
		"# caf\xe9\n{meta: [host:34601]}":    `{"meta":["host:34601"]}`,
		"\uFEFF{meta: [host:34601]}\n---\n#": `{"meta":["host:34601"]}`,
	} {
		if got, err := read(text); err != nil || got != want {
			t.Errorf("%q: got %s, %v; want %s", text, got, err, want)
		}
	}
}

func TestParseErrorsHaveLineAndColumn(t *testing.T) {
	bomb := "a0: &a0 [x, x]\n"
	for i := range 40 {
		bomb += fmt.Sprintf("a%d: &a%[1]d [*a%d, *a%[2]d]\n", i+1, i)
	}
	for text, want := range map[string]string{
		"a: 1\nb: 2\na: 3":              `3:1: mapping key "a" already defined at [1:1]`,
		"a: {m: [h:1]}\nb: 1\n  c: 2\n": "3:3: c: the key is indented",
		"a: {m: [h:1]}\nb: *x\n":        "2:4: ",
		"a: 1\nb: *x\n":                 "2:4: b: alias *x has no anchor",
		"a: &x [*x]":                    "1:8: a[0][0]: alias *x is inside its own anchor",
		"a: {<<: 1}":                    "1:9: a: << takes keys and values",
		"a: {[b]: 1}":                   "1:5: a: want a name as the key",
		"a: caf\xe9":                    "1:4: a: invalid UTF-8",
		"a: {\n  m: [h:1],\n  n: 1\n}\nb: c: d\n": "5:4: ",
		"a: {m: [h:1]}\nb: [c\n":                  "2:4: b: ",
		"{prefix: a table: b}":                    "1:10: prefix: the value contains another key",
		"a: {m: [h:1] n: 2}":                      "1:14: ",
		"- {m: [h:1]}\n\t- b":                     "2:1: m: ",
		bomb:                                      "aliases repeat more than",
	} {
		_, err := Parse([]byte(text))
		if _, ok := errors.AsType[*Error](err); !ok || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40q: got %v, want %q", text, err, want)
		}
	}
}

func TestUnmarshalKeepsText(t *testing.T) {
	type entry struct {
		Meta []string `yaml:"meta"`
		Name string   `yaml:"name"`
		TLS  bool     `yaml:"tls"`
	}
	var got struct {
		All map[string]entry `yaml:"all"`
	}
	err := Unmarshal([]byte("all: {007: &a {meta: [h:1], name: 1.10, tls: true}, b: {tls: false, <<: *a}}"), &got, "tls")
	want := map[string]entry{"007": {[]string{"h:1"}, "1.10", true}, "b": {[]string{"h:1"}, "1.10", false}}
	if err != nil || !reflect.DeepEqual(got.All, want) {
		t.Errorf("got %v, %v; want %v", got.All, err, want)
	}
}

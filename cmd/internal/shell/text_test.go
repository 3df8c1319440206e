package shell

import (
	"reflect"
	"testing"
)

func TestSplit(t *testing.T) {
	for line, want := range map[string][]string{
		"":                               nil,
		"  get  a b ":                    {"get", "a", "b"},
		`set a b "two words"`:            {"set", "a", "b", "two words"},
		`set a b 'C:\new "x"'`:           {"set", "a", "b", `C:\new "x"`},
		`set a \x00\xff "q\"q" it\'s`:    {"set", "a", "\x00\xff", `q"q`, "it's"},
		`get "" ''`:                      {"get", "", ""},
		`glued" to"'gether'`:             {"glued together"},
		`get a # and a comment`:          {"get", "a"},
		`get a#b`:                        {"get", "a#b"},
		`json '{"a":1}'`:                 {"json", `{"a":1}`},
		`tab\tand\\backslash two\ words`: nil, // an escaped space is no escape: quotes are for that
	} {
		got, err := Split(line)
		if want == nil && line != "" {
			if err == nil {
				t.Errorf("Split(%q) = %q, want an error", line, got)
			}
			continue
		}
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("Split(%q) = %q, %v, want %q", line, got, err, want)
		}
	}
}

func TestSplitRefuses(t *testing.T) {
	for _, line := range []string{`get "a`, `get 'a`, `get a\`, `get \xZZ`, `get \x0`, `get \q`} {
		if got, err := Split(line); err == nil {
			t.Errorf("Split(%q) = %q, want an error", line, got)
		}
	}
}

// Whatever bytes a row has, what is shown can be typed again.
func FuzzQuote(f *testing.F) {
	for _, seed := range []string{"", "plain", "two words", "\x00\xff", `back\slash`, "ü\n\t", `"'#`, "\u200b"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		words, err := Split(Quote(raw))
		if err != nil || len(words) != 1 || words[0] != string(raw) {
			t.Fatalf("%q is shown as %s, which reads as %q, %v", raw, Quote(raw), words, err)
		}
		back, err := Unescape(Escape(raw))
		if err != nil || string(back) != string(raw) {
			t.Fatalf("%q escapes to %s, which reads as %q, %v", raw, Escape(raw), back, err)
		}
	})
}

// Split takes whatever somebody types.
func FuzzSplit(f *testing.F) {
	f.Add(`get "a\x00" 'b' # c`)
	f.Fuzz(func(_ *testing.T, line string) { _, _ = Split(line) })
}

func TestEscape(t *testing.T) {
	const raw, want = "\x1f ~\x7f\xc3\\\n\té\u200b\ufffd", `\x1f ~\x7f\xc3\\\n\té\xe2\x80\x8b` + "\ufffd"
	if got := Escape([]byte(raw)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

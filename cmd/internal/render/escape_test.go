package render

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestTextStaysInItsCell(t *testing.T) {
	var out strings.Builder
	table := Table{Rows: [][]string{{"a\r", "x\nforged  row", "z"}, {"b", "é\u202e"}}, Note: "\x1b[2J"}
	const want = `a\u000d  x            z
         forged  row
b        é\u202e
\u001b[2J
`
	if err := table.Write(Escaping(&out)); err != nil || out.String() != want {
		t.Errorf("%v\n%s", err, &out)
	}
}

func TestEscapedJSONMeansTheSame(t *testing.T) {
	var text, out strings.Builder
	for r := range rune(0x2100) {
		text.WriteString(`\` + string(r))
	}
	var got string
	err := Printer{Out: Escaping(&out), Form: FormJSON}.Line(text.String(), "")
	if err != nil || json.Unmarshal([]byte(out.String()), &got) != nil || got != text.String() || strings.ContainsAny(out.String(), "\x7f\u009b\u202e") {
		t.Errorf("%v: %q", err, &out)
	}
}

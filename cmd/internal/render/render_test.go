package render

import (
	"bytes"
	"testing"

	"github.com/pegasuskv/pegasus/internal/basics/units"
)

type fruit struct {
	Name  string `json:"name"`
	Count int    `json:"count"`
}

type fruits []fruit

func (f fruits) Table() Table {
	t := Table{Columns: []string{"NAME", "COUNT"}, Right: []int{1}, Empty: "no fruits"}
	for _, one := range f {
		t.Rows = append(t.Rows, []string{one.Name, units.Count(int64(one.Count))})
	}
	return t
}

func TestPrint(t *testing.T) {
	basket := fruits{{"Äpfel", 1200}, {"figs", 3}}
	for form, want := range map[string]string{
		FormTable: "NAME   COUNT\nÄpfel  1 200\nfigs       3\n",
		FormJSON:  "[\n  {\n    \"name\": \"Äpfel\",\n    \"count\": 1200\n  },\n  {\n    \"name\": \"figs\",\n    \"count\": 3\n  }\n]\n",
		FormYAML:  "- name: Äpfel\n  count: 1200\n- name: figs\n  count: 3\n",
	} {
		var out bytes.Buffer
		if err := (Printer{Out: &out, Form: form}).Print(basket); err != nil {
			t.Fatal(err)
		}
		if out.String() != want {
			t.Errorf("%s:\n%s\nwant:\n%s", form, &out, want)
		}
	}
}

func TestPrintNothing(t *testing.T) {
	for form, want := range map[string]string{FormTable: "no fruits\n", FormJSON: "[]\n", FormYAML: "[]\n"} {
		var out bytes.Buffer
		if err := (Printer{Out: &out, Form: form}).Print(fruits{}); err != nil {
			t.Fatal(err)
		}
		if out.String() != want {
			t.Errorf("%s: %q, want %q", form, &out, want)
		}
	}
}

func TestLine(t *testing.T) {
	for form, want := range map[string]string{
		FormTable: "3 figs\n3 figs\n",
		FormJSON:  "{\"name\":\"figs\",\"count\":3}\n{\"name\":\"figs\",\"count\":3}\n",
		FormYAML:  "- name: figs\n  count: 3\n- name: figs\n  count: 3\n",
	} {
		var out bytes.Buffer
		p := Printer{Out: &out, Form: form}
		for range 2 {
			if err := p.Line(fruit{"figs", 3}, "3 figs"); err != nil {
				t.Fatal(err)
			}
		}
		if out.String() != want {
			t.Errorf("%s: %q, want %q", form, &out, want)
		}
	}
}

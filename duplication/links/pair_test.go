package links

import (
	"strings"
	"testing"
)

func TestPairIsChecked(t *testing.T) {
	const head = `clusters: [{name: a, id: 1, meta: ["a:1"]}, {name: b, id: 2, meta: ["b:1"]}, {name: c, id: 3, meta: ["c:1"]}]
kafka: [{name: k, brokers: ["k:1"]}]
pairs:
  - {name: p, from: a, to: b, kafka: k, `
	const third = "}\nlinks:\n  - {name: x, table: t, from: a, to: c, kafka: k}"
	for rest, want := range map[string]string{
		"direction: one-way}":                        "pairs[0].direction",
		"on_existing: replace}":                      "not one of refuse, merge",
		"direction: both, fence: strict}":            "pairs[0].fence",
		"witness: w}":                                `no witness "w"`,
		"exclude: ['*x']}":                           "pairs[0].exclude[0]",
		"backup_to: 's3://b'}":                       "pairs[0].backup_to: want keys and values",
		"backup_to: {c: 'file:///b'}}":               `"c" is not in the pair`,
		"backup_to: {a: 's3://bbb', b: 's3://bbb'}}": "one each",
		"}\n  - {name: q, from: c, to: b, kafka: k}": "already in pair p",
		strings.Replace(third, "to: c", "to: b", 1):  "pair p covers this table",
		third:                  "Add a link from b to c",
		"exclude: [t]" + third: "",
		third + "\n  - {name: y, table: t, from: b, to: c, kafka: k}": "",
	} {
		if _, err := Parse("f", []byte(head+rest)); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", rest, err, want)
		}
	}
}

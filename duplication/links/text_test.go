package links_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/pegasuskv/pegasus/duplication/links"
)

func TestTextFieldsKeepTheirText(t *testing.T) {
	f, err := parse(t, `
clusters:
  - {name: &first 01, id: 0x10, meta: ["a:1"]}
  - {name: 1.0, id: 2, meta: ["b:1"]}
kafka:
  - {name: True, brokers: ["k:1"], sasl: {mechanism: SCRAM-SHA-256, user: 0042, password: {env: P}}}
links:
  - name: 1_000
    table: 2024.10
    from: *first
    to: 1.0
    kafka: True
    batch_bytes: 2048
    hash_key_prefixes: [007, 0042, 1.10, 0x1F, +49, 1e3, .inf, FALSE, !!str 010, "\t\x01"]
`)
	if err != nil {
		t.Fatal(err)
	}
	l := f.Links[0]
	got := []string{l.Name, l.Table, l.From, l.To, l.Kafka, f.Kafka[0].SASL.User}
	if want := []string{"1_000", "2024.10", "01", "1.0", "True", "0042"}; !slices.Equal(got, want) {
		t.Errorf("names are %q, want %q", got, want)
	}
	if f.Clusters[0].ID != 16 || l.BatchBytes != 2048 {
		t.Errorf("id %d, batch_bytes %d", f.Clusters[0].ID, l.BatchBytes)
	}
	want := []string{"007", "0042", "1.10", "0x1F", "+49", "1e3", ".inf", "FALSE", "010", "\t\x01"}
	if !slices.Equal(l.HashKeyPrefixes, want) {
		t.Errorf("prefixes are %q, want %q", l.HashKeyPrefixes, want)
	}

	spec, err := l.Spec()
	if err != nil {
		t.Fatal(err)
	}
	var stored struct {
		Prefixes []string `json:"hash_key_prefixes"`
	}
	if err := json.Unmarshal(spec, &stored); err != nil || !slices.Equal(stored.Prefixes, want) {
		t.Errorf("stored as %s: %v", spec, err)
	}
}

func TestEncodings(t *testing.T) {
	const text = clusters + kafka + `# a comment
links:
  - {name: l, table: t, from: paris, to: rome, kafka: main, hash_key_prefixes: [zürich]}
`
	utf16, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	for name, variant := range map[string]string{
		"byte order mark": "\ufeff" + text,
		"UTF-16":          utf16,
		"CRLF":            strings.ReplaceAll(text, "\n", "\r\n"),
		"document marks":  "%YAML 1.2\n---\n" + text + "...\n",
	} {
		if f, err := parse(t, variant); err != nil || f.Links[0].HashKeyPrefixes[0] != "zürich" {
			t.Errorf("%s: %+v, %v", name, f, err)
		}
	}
	_, err := parse(t, strings.ReplaceAll(text, "ü", "\xfc"))
	if err == nil || !strings.Contains(err.Error(), "links.yaml:12:") || !strings.Contains(err.Error(), "UTF-8") {
		t.Errorf("Latin-1 in a value: %v", err)
	}
	for from, to := range map[string]string{"name: main": "name:\u00a0main", "[zürich]": "[a,\u00a0b]"} {
		if _, err := parse(t, strings.Replace(text, from, to, 1)); err == nil || !strings.Contains(err.Error(), "no-break") {
			t.Errorf("%q: %v", to, err)
		}
	}
	if _, err := parse(t, "# z\xfcrich\n"+text); err != nil {
		t.Errorf("Latin-1 in a comment: %v", err)
	}
}

func TestAddressesInBraces(t *testing.T) {
	f, err := links.Parse("links.yaml", []byte(`clusters:
  - &first {name: a, id: 1, meta: [a:34601, 10.0.0.1:34601]}
  - {name: b, id: 2, meta: [b:34601], <<: *first}
kafka: [{name: k, brokers: [kafka:9092]}]
links: [{name: l, table: t, from: a, to: b, kafka: k}]`))
	if err != nil {
		t.Fatal(err)
	}
	got := strings.Join(slices.Concat(f.Clusters[0].Meta, f.Clusters[1].Meta, f.Kafka[0].Brokers), " ")
	if want := "a:34601 10.0.0.1:34601 b:34601 kafka:9092"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

package links_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

const clusters = `clusters:
  - {name: paris, id: 1, meta: ["10.1.0.1:34601", "10.1.0.2:34601"]}
  - {name: rome, id: 2, meta: ["10.2.0.1:34601"], token: {file: /etc/rome.token}}
  - {name: oslo, id: 3, meta: ["10.3.0.1:34601"]}
`

const kafka = `kafka:
  - name: main
    brokers: ["k1:9093", "k2:9093"]
    tls: {ca_file: /etc/ca.pem}
    sasl: {mechanism: SCRAM-SHA-512, user: pegasus, password: {env: KAFKA_PASSWORD}}
`

func parse(t *testing.T, text string) (*links.File, error) {
	t.Helper()
	return links.Parse("links.yaml", []byte(text))
}

func TestParse(t *testing.T) {
	f, err := parse(t, clusters+kafka+`
# the first is as short as it gets
links:
  - {name: users, table: users, from: paris, to: rome, kafka: main}
  - name: events
    table: events
    remote_table: events_rome
    from: paris
    to: rome
    direction: both
    kafka: main
    compression: lz4
    batch_bytes: 256KiB
    linger: 30ms
    retain_bytes: 50GiB
    retain_time: 72h
    hash_key_prefixes: [eu-, us-]
`)
	if err != nil {
		t.Fatal(err)
	}
	want := links.Link{
		Name: "users", Table: "users", RemoteTable: "users", From: "paris", To: "rome", Direction: links.OneWay, Mode: links.Fresh,
		OnExisting: links.Refuse, Fence: links.BestEffort, FenceTimeout: 10 * time.Second, Kafka: "main", Topic: "pegasus.paris.users",
		ReplicationFactor: 3, MinInSync: 2, BatchBytes: 1 << 20, Linger: 20 * time.Millisecond, Compression: "zstd",
		RetainBytes: 10 << 30, RetainTime: 24 * time.Hour,
	}
	got := f.Links[0]
	got.HashKeyPrefixes = nil
	if len(f.Links) != 2 || !equal(got, want) {
		t.Errorf("%+v", f.Links[0])
	}
	second := f.Links[1]
	if second.Topic != "pegasus.paris.events" || second.ReverseTopic != "pegasus.rome.events_rome" || second.ReverseKafka != "main" ||
		second.BatchBytes != 256<<10 || second.Linger != 30*time.Millisecond || second.RetainTime != 72*time.Hour || len(second.HashKeyPrefixes) != 2 {
		t.Errorf("%+v", second)
	}
	if c := f.Clusters[1]; c.ID != 2 || c.Token.File != "/etc/rome.token" || f.Kafka[0].SASL.Mechanism != "SCRAM-SHA-512" || !f.Kafka[0].TLS.On() {
		t.Errorf("%+v %+v", c, f.Kafka[0])
	}
}

func equal(a, b links.Link) bool {
	a.HashKeyPrefixes, b.HashKeyPrefixes = nil, nil
	return fmt.Sprintf("%#v", a) == fmt.Sprintf("%#v", b)
}

// Every complaint names the place, the field and what to do.
func TestComplaints(t *testing.T) {
	link := func(more string) string {
		return clusters + kafka + "links:\n  - {name: users, table: users, from: paris, to: rome, kafka: main" + more + "}\n"
	}
	second := func(fields string) string { return link("") + "  - {" + fields + "}\n" }
	beside := func(text string) string {
		return strings.Replace(text, "- name: main", "- name: main\n    at: rome", 1)
	}
	for name, c := range map[string]struct{ text, want string }{
		"syntax":            {"clusters: [", "links.yaml:1:"},
		"tab":               {"clusters:\n\t- x", "links.yaml:2:"},
		"two documents":     {clusters + "---\nlinks: []\n", "2 YAML documents"},
		"unknown key":       {link(", colour: red"), `links.yaml:11:69: unknown field "colour"`},
		"key twice":         {link(", table: more"), `links.yaml:11:69: mapping key "table" already defined`},
		"not a word":        {link(", mode: fast"), `"fast" is not one of fresh, consistent`},
		"not a size":        {link(", batch_bytes: 1MB"), `"1MB" is not a size`},
		"not a number":      {link(", min_in_sync: two"), "links.yaml:11:"},
		"not a duration":    {link(", linger: 5"), "links.yaml:11:"},
		"id of no cluster":  {strings.Replace(link(""), "id: 2", "id: 128", 1), "links.yaml:3:22: clusters[1].id: 128, want 1 to 127"},
		"id twice":          {strings.Replace(link(""), "id: 2", "id: 1", 1), "links.yaml:3:22: clusters[1].id: 1 is already the id of clusters[0]"},
		"name twice":        {strings.Replace(link(""), "oslo", "rome", 1), `clusters[2].name: "rome" is already the name of clusters[1]`},
		"name of no letter": {strings.Replace(link(""), "name: users", `name: "a b"`, 1), `links[0].name: "a b": use letters`},
		"address":           {strings.Replace(link(""), "10.2.0.1:34601", "10.2.0.1", 1), `links.yaml:3:32: clusters[1].meta[0]: "10.2.0.1" is not HOST:PORT`},
		"not a storage URL": {strings.Replace(link(""), `["10.2.0.1:34601"]`, "[]", 1), "clusters[1].meta: is required"},
		"two secrets":       {strings.Replace(link(""), "{env: KAFKA_PASSWORD}", "{env: A, file: b}", 1), "kafka[0].sasl.password: file and env are both set"},
		"no password":       {strings.Replace(link(""), ", password: {env: KAFKA_PASSWORD}", "", 1), "kafka[0].sasl: user and password are required"},
		"plain text":        {strings.Replace(strings.Replace(link(""), "    tls: {ca_file: /etc/ca.pem}\n", "", 1), "SCRAM-SHA-512", "PLAIN", 1), "PLAIN sends the password unencrypted"},
		"half a pair":       {strings.Replace(link(""), "ca_file: /etc/ca.pem", "ca_file: a, cert_file: b", 1), "kafka[0].tls: set both cert_file and key_file"},
		"no authority":      {strings.Replace(link(""), "ca_file: /etc/ca.pem", "server_name: k", 1), "kafka[0].tls: ca_file is required"},
		"no table":          {strings.Replace(link(""), "table: users, ", "", 1), "links.yaml:11:5: links[0].table: is required"},
		"unknown cluster":   {strings.Replace(link(""), "to: rome", "to: roma", 1), `links.yaml:11:50: links[0].to: there is no cluster "roma" in this file`},
		"unknown kafka":     {strings.Replace(link(""), "kafka: main", "kafka: side", 1), `there is no kafka "side"`},
		"to itself":         {strings.Replace(link(""), "to: rome", "to: paris", 1), `links[0].to: "paris" is also the source`},
		"range":             {link(", min_in_sync: 4"), "links[0].min_in_sync: 4, want 1 to 3"},
		"topic":             {link(", topic: a/b"), `"a/b" is not a valid topic name`},
		"verify at once":    {link(", verify_every: 1s"), "links[0].verify_every: 1s, want 1m0s to 120h"},
		"seed from a path":  {link(", seed_from: /backups"), `links[0].seed_from: "/backups" is not a storage URL`},
		"cuts for nobody":   {link(", cut_every: 1s"), "links[0].cut_every: needs mode: consistent"},
		"cuts all the time": {link(", mode: consistent, cut_every: 1ms"), "links[0].cut_every: 1ms, want 1s to 1h"},
		"kafka of nowhere":  {strings.Replace(beside(link("")), "at: rome", "at: roma", 1), `kafka[0].at: there is no cluster "roma"`},
		"kafka that drowns": {link(", mode: consistent"), "links[0].mode: consistent needs a Kafka that survives the loss of paris"},
		"of several":        {beside(link(", mode: consistent") + "  - {name: on, table: users, from: oslo, to: paris, kafka: main}\n  - {name: all, table: users, from: oslo, to: rome, kafka: main}\n"), "links[0].mode: consistent needs a source table with no inbound link: users at paris receives the rows of users at oslo by link on"},
		"no way back":       {beside(link(", direction: standby, mode: consistent")), "after a switchover, consistent needs a Kafka that survives the loss of rome"},
		"both, consistent":  {link(", direction: both, mode: consistent"), "consistent needs a one-way link"},
		"both, replace":     {link(", direction: both, on_existing: replace"), "replace needs a one-way link"},
		"reverse, one way":  {link(", reverse_topic: x"), "need direction: both"},
		"empty prefix":      {link(`, hash_key_prefixes: [""]`), "links[0].hash_key_prefixes[0]: is empty"},
		"two into one":      {second("name: again, table: orders, remote_table: users, from: paris, to: rome, kafka: main, topic: other"), "users at paris is already duplicated to users at rome by link users, and a table can have only one"},
		"twice the same":    {second("name: again, table: users, from: paris, to: rome, kafka: main, topic: other"), "is already duplicated to users at rome by link users"},
		"chain":             {second("name: on, table: users, from: rome, to: oslo, kafka: main"), "Add a link from paris to oslo"},
		"back elsewhere":    {second("name: back, table: users, remote_table: copy, from: rome, to: paris, kafka: main"), "would return to the same cluster"},
		"topic of another":  {second("name: more, table: more, from: paris, to: rome, kafka: main, topic: pegasus.paris.users"), "has other rows for link users"},
		"topic, filtered":   {second("name: part, table: users, from: paris, to: oslo, kafka: main, hash_key_prefixes: [a]"), "has other rows for link users"},
		"topic of way back": {link(", direction: both, reverse_topic: pegasus.paris.users"), "has other rows for link users"},
	} {
		f, err := parse(t, c.text)
		if f != nil || err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: want %q:\n%v", name, c.want, err)
		}
		var e *links.Error
		if err != nil && (!errors.As(err, &e) || e.Line == 0 && !strings.Contains(c.want, "documents")) {
			t.Errorf("%s: no place: %v", name, err)
		}
	}
}

// What the file allows: fan-out, fan-in, both ways, a full mesh, and one stream for several targets.
func TestTopologies(t *testing.T) {
	one := func(name, from, to, more string) string {
		return "  - {name: " + name + ", table: users, from: " + from + ", to: " + to + ", kafka: main" + more + "}\n"
	}
	for name, text := range map[string]string{
		"fan-out":   one("a", "paris", "rome", "") + one("b", "paris", "oslo", ""),
		"fan-in":    one("a", "paris", "oslo", "") + one("b", "rome", "oslo", ""),
		"both":      one("a", "paris", "rome", ", direction: both"),
		"full mesh": one("a", "paris", "rome", ", direction: both") + one("b", "rome", "oslo", ", direction: both") + one("c", "oslo", "paris", ", direction: both"),
	} {
		if _, err := parse(t, clusters+kafka+"links:\n"+text); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := parse(t, ""); err != nil {
		t.Errorf("an empty file: %v", err)
	}
}

func TestSecrets(t *testing.T) {
	path := testenv.TempFile(t, "secret", "open sesame\n")
	t.Setenv("LINKS_TEST_SECRET", "from the environment")
	t.Setenv("HOME", filepath.Dir(path))
	for _, c := range []struct {
		secret links.Secret
		want   string
		err    string
	}{
		{links.Secret{File: path}, "open sesame", ""},
		{links.Secret{File: "~/" + filepath.Base(path)}, "open sesame", ""},
		{links.Secret{Env: "LINKS_TEST_SECRET"}, "from the environment", ""},
		{links.Secret{Env: "LINKS_TEST_NO_SECRET"}, "", "LINKS_TEST_NO_SECRET is not set"},
		{links.Secret{File: path + "x"}, "", path + "x"},
		{links.Secret{File: os.DevNull}, "", "is empty"},
	} {
		got, err := c.secret.Read()
		if got != c.want || (err != nil) != (c.err != "") || err != nil && !strings.Contains(err.Error(), c.err) {
			t.Errorf("%+v: %q %v", c.secret, got, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(clusters + kafka + "links:\n  - {name: users, table: users, from: paris, to: rome, kafka: main, direction: both}\n"))
	f.Add([]byte("links:\n- name: &a b\n  table: *a\n"))
	for _, entry := range newEntries {
		f.Add(kafkaFile(entry))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		file, err := links.Parse("f", data)
		var e *links.Error
		if (file == nil) != (err != nil) || err != nil && !errors.As(err, &e) {
			t.Errorf("%v %v", file, err)
		}
	})
}

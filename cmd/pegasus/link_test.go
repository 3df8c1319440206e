package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/config"
	"github.com/pegasuskv/pegasus/cmd/internal/kv"
	"github.com/pegasuskv/pegasus/cmd/internal/kv/kvtest"
	"github.com/pegasuskv/pegasus/duplication/kafka"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
)

const linksText = `clusters:
  - {name: paris, id: 1, meta: ["10.1.0.1:34601"]}
  - {name: rome, id: 2, meta: ["10.2.0.1:34601"], token: {file: /etc/rome.token}}
kafka:
  - {name: k, brokers: ["127.0.0.1:1"]}
links:
  - {name: u, table: users, from: paris, to: rome, kafka: k}
`

// linked is two clusters in memory, paris and rome, and the command line between them.
type linked struct {
	t           *testing.T
	file        string
	paris, rome *fake
	down        map[string]bool // addresses that do not answer
}

func newLinked(t *testing.T, text string) *linked {
	l := &linked{t: t, file: filepath.Join(t.TempDir(), "links.yaml"), paris: newFake(), rome: newFake(), down: map[string]bool{}}
	l.rome.info = admin.Info{Name: "rome", ID: 2, UUID: "u-2"}
	l.rome.tables[0].Partitions, l.rome.tables[0].ID = 8, 7
	l.write(text)
	return l
}

func (l *linked) write(text string) {
	if err := os.WriteFile(l.file, []byte(text), 0o600); err != nil {
		l.t.Fatal(err)
	}
}

// run carries out a link verb at a cluster; FILE stands for the file.
func (l *linked) run(at, line string) result {
	l.t.Helper()
	var stdout, stderr bytes.Buffer
	a := newApp(strings.NewReader(""), &stdout, &stderr)
	a.connect = func(keys config.ClientKeys) (cluster, error) {
		switch {
		case l.down[keys.Meta[0]]:
			return nil, errors.New("connection refused")
		case keys.Meta[0] == "10.1.0.1:34601":
			return l.paris, nil
		}
		return l.rome, nil
	}
	meta := map[string]string{"paris": "10.1.0.1:34601", "rome": "10.2.0.1:34601"}[at]
	code := a.run(context.Background(), strings.Fields("link "+strings.ReplaceAll(line, "FILE", l.file)+" --meta "+meta))
	return result{code, stdout.String(), stderr.String()}
}

// want runs a verb that ends with code and says all of the texts.
func (l *linked) want(at, line string, code int, texts ...string) string {
	l.t.Helper()
	got := l.run(at, line)
	if got.code != code {
		l.t.Errorf("%s: code %d, want %d\n%s%s", line, got.code, code, got.stdout, got.stderr)
	}
	for _, text := range texts {
		if !strings.Contains(got.stdout+got.stderr, text) {
			l.t.Errorf("%s: no %q in\n%s%s", line, text, got.stdout, got.stderr)
		}
	}
	return got.stdout
}

// A file is looked at, planned, applied at each cluster, and differs no more.
func TestLinkApply(t *testing.T) {
	l := newLinked(t, linksText)
	l.want("paris", "lint -f FILE", 0, "well-formed: 2 clusters, 1 Kafka clusters, 1 links")
	l.want("paris", "diff -f FILE", 10, "paris    add     link    u", "paris    add     remote  rome")
	l.want("paris", "apply -f FILE --no-kafka-check --dry-run", 0, "add")
	if len(l.paris.calls) != 0 {
		t.Errorf("a dry run did %v", l.paris.calls)
	}
	l.want("paris", "apply -f FILE --no-kafka-check", 0, "add")
	if len(l.paris.links) != 1 || len(l.rome.links) != 0 {
		t.Fatalf("applied at paris alone: %+v %+v", l.paris.links, l.rome.links)
	}
	if k := l.paris.links[0]; k.Stream == nil || k.Inbound != nil || k.Remote != "rome" || k.Stream.RetainSeconds != 86400 {
		t.Errorf("%+v", k)
	}
	if raw, err := json.Marshal(l.paris.remotes); err != nil || !strings.Contains(string(raw), "/etc/rome.token") {
		t.Errorf("%s %v", raw, err)
	}
	l.want("rome", "diff -f FILE --all", 10, "rome     add     link    u")
	l.want("rome", "apply -f FILE --no-kafka-check --all", 0)
	in, err := links.ParseInboundConfig(l.rome.links[0].Inbound.Config)
	if err != nil || in.SourceTableID != 2 || in.SourcePartitions != 4 || in.Source.Name != "paris" {
		t.Errorf("what rome knows of paris: %+v %v", in, err)
	}
	l.want("rome", "diff -f FILE --all", 0, "nothing to change")

	// A changed setting is shown by its name.
	l.write(strings.Replace(linksText, "kafka: k}", "kafka: k, retain_time: 48h}", 1))
	l.want("paris", "diff -f FILE", 10, "change  link", "retain_time: 24h0m0s -> 48h0m0s")
	// What the target knows of a source that is away stays.
	l.down["10.1.0.1:34601"] = true
	l.want("rome", "apply -f FILE --no-kafka-check", 0, "what is known of its table is kept")
	if kept, err := links.ParseInboundConfig(l.rome.links[0].Inbound.Config); err != nil || kept.SourceTableID != 2 {
		t.Errorf("%+v %v", kept, err)
	}
	l.rome.links = nil
	l.want("rome", "apply -f FILE --no-kafka-check", 3, "what the target has to know of its table is not known")
	l.want("rome", "apply -f FILE --no-kafka-check --all", 1, "cluster paris at 10.1.0.1:34601 does not answer")
}

// What stands against a plan is said, and nothing is done anywhere.
func TestLinkPlanRefuses(t *testing.T) {
	row := func(f *fake) {
		if err := f.store.Set(context.Background(), kv.Key{Hash: []byte("a")}, []byte("b"), 0); err != nil {
			t.Fatal(err)
		}
	}
	both := strings.Replace(linksText, "kafka: k}", "kafka: k, direction: both}", 1)
	consistent := strings.Replace(linksText, "kafka: k}", "kafka: k, mode: consistent}", 1)
	existing := func(word string) string { return strings.Replace(both, "both}", "both, on_existing: "+word+"}", 1) }
	restored := func(l *linked) { // in place of a table whose mistake is at rome as well
		at := time.Unix(1_700_000_000, 0)
		l.paris.tables[0].Restored = &at
		row(l.rome)
		row(l.paris)
	}
	for name, c := range map[string]struct {
		text    string
		prepare func(l *linked)
		code    int
		want    string
	}{
		"nothing against it": {linksText, func(*linked) {}, 0, "add"},
		"rows at the source": {linksText, func(l *linked) { row(l.paris) }, 0, "add"},
		"rows at the target": {linksText, func(l *linked) { row(l.rome) }, 3, "table users has rows at rome: on_existing: replace"},
		"rows at the target, merged": {strings.Replace(linksText, "kafka: k}", "kafka: k, on_existing: merge}", 1),
			func(l *linked) { row(l.rome) }, 0, "add"},
		"both ways, rows at one":     {both, func(l *linked) { row(l.rome) }, 0, "add"},
		"both ways, rows at both":    {both, func(l *linked) { row(l.rome); row(l.paris) }, 3, "users has rows at paris as well as at rome"},
		"one was restored":           {both, restored, 3, "users at paris was restored to an older state at 2023-11-14T22:13:20Z, and both sides have rows: on_existing: restored"},
		"restored, merged":           {existing("merge"), restored, 3, "on_existing: restored has it decide"},
		"restored, and it counts":    {existing("restored"), restored, 0, "add"},
		"neither was restored":       {existing("restored"), func(*linked) {}, 3, "for a table that was restored, and neither was"},
		"consistent, Kafka anywhere": {consistent, func(*linked) {}, 3, "consistent needs a Kafka that is there when paris is lost"},
		"consistent, Kafka there":    {strings.Replace(consistent, "{name: k,", "{name: k, at: rome,", 1), func(*linked) {}, 0, "add"},
		"strict":                     {strings.Replace(linksText, "kafka: k}", "kafka: k, fence: strict}", 1), func(*linked) {}, 0, "add"},
		"no table here":              {linksText, func(l *linked) { l.paris.tables = nil }, 3, "table users does not exist at paris"},
		"no table there":             {linksText, func(l *linked) { l.rome.tables = nil }, 3, "table users does not exist at rome"},
		"another cluster": {linksText, func(l *linked) { l.rome.info.ID = 3 }, 1,
			"the cluster at 10.2.0.1:34601 has id 3, and the file says that rome has id 2"},
		"the same cluster twice": {linksText, func(l *linked) { l.rome.info.UUID = "u-1" }, 1, "are the same cluster"},
		"a file with a mistake":  {strings.Replace(linksText, "to: rome", "to: roma", 1), func(*linked) {}, 3, `no cluster "roma"`},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLinked(t, c.text)
			l.rome.store = &kvtest.Store{TableName: "users"}
			c.prepare(l)
			l.want("paris", "apply -f FILE --no-kafka-check --all", c.code, c.want)
			if done := len(l.paris.calls) + len(l.rome.calls); (done > 0) != (c.code == 0) {
				t.Errorf("%v %v", l.paris.calls, l.rome.calls)
			}
		})
	}
	l := newLinked(t, linksText)
	l.paris.info.ID = 9
	l.want("paris", "plan -f FILE", 3, "the cluster of --meta has id 9 (test), and the file has no cluster with it")
	l.want("paris", "plan -f /no/file", 3, "read the file of links")
	l.want("paris", "plan", 2, "which file? -f FILE")
}

// The lag is wanted most while Kafka is away, also where the leader has changed since.
func TestLagOfASourceThatGetsNothingOut(t *testing.T) {
	waits := &admin.LinkSide{State: "failing", LagMS: 8600}
	for _, row := range []struct {
		side   *admin.LinkSide
		source bool
		want   string
	}{
		{waits, true, "8.6 s"}, {waits, false, "-"}, {&admin.LinkSide{}, true, "-"}, {&admin.LinkSide{Reached: time.Unix(1, 0)}, true, "0.0 s"},
	} {
		if got := lagText(row.side, row.source); got != row.want {
			t.Errorf("%+v, source %v: %s, want %s", row.side, row.source, got, row.want)
		}
	}
}

// Each line does this to the cluster, prints that, and ends so.
func TestLinkVerbs(t *testing.T) {
	side := func(state string, lag int64) *admin.LinkSide {
		bytes, seconds := int64(5<<30), int64(3600*20)
		r := admin.LinkReport{Partition: 3, Node: 2, State: state, LagMS: lag, Why: "the broker is away", LastError: "no route", LastErrorUnixMS: 1_700_000_000_000}
		return &admin.LinkSide{
			Name: "kafka/k/t", State: state, States: map[string]int{state: 1, "running": 3}, Partitions: 4, LagMS: lag, Reached: time.Unix(1_700_000_000, 0),
			Bytes: 3 << 20, Records: 1234, Conflicts: 5, Worst: &r, LastError: &r, Retention: &admin.Retention{BytesLeft: &bytes, SecondsLeft: &seconds},
			Reports: []admin.LinkReport{r},
		}
	}
	for _, row := range []struct {
		line string
		code int
		out  string
		call string
	}{
		{"status", 10, "u     users  to rome    waiting (1 of 4)  7.5 s  3.00 MiB    1 234          5  5.00 GiB, 20h", ""},
		{"status", 10, "no route (partition 3,", ""},
		{"status u", 10, "partition 3   waiting, node 2", ""},
		{"status b", 0, "ann@here (", ""},
		{"status", 10, "b     users  to rome    pausing ", ""},
		{"status x", 3, "there is no link x", ""},
		{"status u -o json", 10, `"lag_ms": 7500`, ""},
		{"status --every 0s --watch", 2, "--every", ""},
		{"pause u --why new", 0, "done: pause link u", "pause u: new"},
		{"pause u --dry-run", 0, "would: pause link u", ""},
		{"pause x", 3, "there is no link x", ""},
		{"resume u", 0, "done: resume link u", "resume u"},
		{"seed u --why lost", 0, "done: resync link u, which can delete rows", "seed link u: lost"},
		{"rm u --yes", 0, "done: remove link u", "remove link u"},
		{"rm u", 3, "add --yes", ""},
		{"rm u --dry-run", 0, "would: remove", ""},
		{"unlink users --yes", 0, "done: unlink table users", "unlink users"},
		{"unlink nothing --yes", 3, "does not exist", ""},
		{"forget rome --yes", 0, "done: forget cluster rome", "forget rome"},
		{"forget rome", 3, "add --yes", ""},
	} {
		l := newLinked(t, linksText)
		paused := side("paused", 0)
		paused.States = map[string]int{"paused": 4}
		l.paris.links = []admin.Link{
			{LinkPart: admin.LinkPart{Name: "u", Table: "users", Remote: "rome"}, Out: side("waiting", 7500)},
			{LinkPart: admin.LinkPart{Name: "b", Table: "users", Remote: "rome"}, Out: side("running", 0), In: paused, Paused: "ann@here", PausedAt: time.Unix(1_700_000_000, 0)},
		}
		l.want("paris", row.line, row.code, row.out)
		if calls := strings.Join(l.paris.calls, "; "); calls != row.call {
			t.Errorf("%s: the cluster was told %q, want %q", row.line, calls, row.call)
		}
	}
}

// Kafka is looked at from here: a topic that would lose records stands against a plan, and so does one that cannot be made. One that is not
// there yet does not.
func TestLinkPlanLooksAtKafka(t *testing.T) {
	k, err := embedded.Start(embedded.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	narrow, err := kafka.Open(links.Kafka{Name: "k", Brokers: k.Addresses}, "narrow")
	if err != nil {
		t.Fatal(err)
	}
	defer narrow.Close()
	if _, err := narrow.EnsureTopic(t.Context(), kafka.TopicSpec{Partitions: 3, ReplicationFactor: 1, MinInSync: 1}); err != nil {
		t.Fatal(err)
	}
	text := strings.Replace(linksText, `["127.0.0.1:1"]`, `["`+k.Addresses[0]+`"]`, 1)
	l := newLinked(t, text)
	l.want("paris", "plan -f FILE --all", 3, "topic pegasus.paris.users: it is to be made with a replication factor of 3, and the number of brokers is 1",
		"set replication_factor of the link to 1", "1 things stand against it")
	text = strings.Replace(text, "kafka: k}", "kafka: k, replication_factor: 1}", 1)
	l.write(text)
	l.want("paris", "plan -f FILE --all", 0, "add")
	l.write(strings.Replace(text, "kafka: k,", "kafka: k, topic: narrow,", 1))
	l.want("paris", "plan -f FILE --all", 3, "topic narrow: ", "3 partitions", "1 things stand against it")
	l.write(strings.Replace(text, "brokers:", `tls: {ca_file: /no/such/file}, brokers:`, 1))
	l.want("paris", "plan -f FILE --all", 0, "Kafka k was not looked at")
	l.write(linksText)
	l.want("paris", "plan -f FILE", 3, "topic pegasus.paris.users of Kafka k", "--no-kafka-check")
}

// --meta has a default, and most clusters have id 1: --all is about the clusters that the file names.
func TestLinkApplyAllBesideAnotherCluster(t *testing.T) {
	l, stranger := newLinked(t, linksText), newFake()
	var out bytes.Buffer
	a := newApp(strings.NewReader(""), &out, &out)
	a.connect = func(keys config.ClientKeys) (cluster, error) {
		if f := map[string]*fake{"10.1.0.1:34601": l.paris, "10.2.0.1:34601": l.rome}[keys.Meta[0]]; f != nil {
			return f, nil
		}
		return stranger, nil
	}
	code := a.run(t.Context(), strings.Fields("link apply --all --no-kafka-check -f "+l.file))
	if code != exitOK || len(stranger.links) != 0 || len(l.paris.links) != 1 {
		t.Errorf("code %d, %d links at the cluster of --meta, %d at paris\n%s", code, len(stranger.links), len(l.paris.links), &out)
	}
}

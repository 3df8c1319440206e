package cli_test

import (
	"bytes"
	"context"
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/duplication/kafka"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// A file is looked at, planned, applied at each cluster, and differs no more.
func TestLinkApply(t *testing.T) {
	l := clitest.NewLinked(t, clitest.LinksText)
	l.Want("paris", "lint -f FILE", 0, "is valid: 2 clusters, 1 Kafka cluster, 1 link")
	l.Want("paris", "diff -f FILE", 10, "paris    add     link    u", "paris    add     remote  rome")
	l.Want("paris", "apply -f FILE --no-kafka-check --dry-run", 0, "add")
	if len(l.Paris.Calls) != 0 {
		t.Errorf("a dry run did %v", l.Paris.Calls)
	}
	l.Want("paris", "apply -f FILE --no-kafka-check", 0, "add")
	if len(l.Paris.LinkList) != 1 || len(l.Rome.LinkList) != 0 {
		t.Fatalf("applied at paris alone: %+v %+v", l.Paris.LinkList, l.Rome.LinkList)
	}
	if k := l.Paris.LinkList[0]; k.Stream == nil || k.Inbound != nil || k.Remote != "rome" || k.Stream.RetainSeconds != 86400 {
		t.Errorf("%+v", k)
	}
	if raw, err := json.Marshal(l.Paris.RemoteList); err != nil || !strings.Contains(string(raw), "/etc/rome.token") {
		t.Errorf("%s %v", raw, err)
	}
	l.Want("rome", "diff -f FILE --all", 10, "rome     add     link    u")
	l.Want("rome", "apply -f FILE --no-kafka-check --all", 0)
	in, err := links.ParseInboundConfig(l.Rome.LinkList[0].Inbound.Config)
	if err != nil || in.SourceTableID != 2 || in.SourcePartitions != 4 || in.Source.Name != "paris" {
		t.Errorf("what rome knows of paris: %+v %v", in, err)
	}
	l.Want("rome", "diff -f FILE --all", 0, "nothing to change")

	// A changed setting is shown by its name.
	l.Write(strings.Replace(clitest.LinksText, "kafka: k}", "kafka: k, retain_time: 48h}", 1))
	l.Want("paris", "diff -f FILE", 10, "change  link", "retain_time: 24h0m0s -> 48h0m0s")
	// What the target knows of a source that is away stays.
	l.Down["10.1.0.1:34601"] = true
	l.Want("rome", "apply -f FILE --no-kafka-check", 0, "keeping the last known ID and partition count")
	if kept, err := links.ParseInboundConfig(l.Rome.LinkList[0].Inbound.Config); err != nil || kept.SourceTableID != 2 {
		t.Errorf("%+v %v", kept, err)
	}
	l.Rome.LinkList = nil
	l.Want("rome", "apply -f FILE --no-kafka-check", 3, "the target needs the ID and partition count of the source table")
	l.Want("rome", "apply -f FILE --no-kafka-check --all", 1, "cluster paris at 10.1.0.1:34601 does not answer")
}

// What stands against a plan is said, and nothing is done anywhere.
func TestLinkPlanRefuses(t *testing.T) {
	row := func(f *clitest.Fake) {
		f.Rows = []client.Row{{HashKey: []byte("a"), Value: []byte("b")}}
	}
	both := strings.Replace(clitest.LinksText, "kafka: k}", "kafka: k, direction: both}", 1)
	consistent := strings.Replace(clitest.LinksText, "kafka: k}", "kafka: k, mode: consistent}", 1)
	existing := func(word string) string { return strings.Replace(both, "both}", "both, on_existing: "+word+"}", 1) }
	restored := func(l *clitest.Linked) { // in place of a table whose mistake is at rome as well
		at := time.Unix(1_700_000_000, 0)
		l.Paris.TableList[0].Restored = &at
		row(l.Rome)
		row(l.Paris)
	}
	for name, c := range map[string]struct {
		text    string
		prepare func(l *clitest.Linked)
		code    int
		want    string
	}{
		"nothing against it": {clitest.LinksText, func(*clitest.Linked) {}, 0, "add"},
		"rows at the source": {clitest.LinksText, func(l *clitest.Linked) { row(l.Paris) }, 0, "add"},
		"rows at the target": {clitest.LinksText, func(l *clitest.Linked) { row(l.Rome) }, 3, "table users has rows at rome: on_existing: replace"},
		"rows at the target, merged": {strings.Replace(clitest.LinksText, "kafka: k}", "kafka: k, on_existing: merge}", 1),
			func(l *clitest.Linked) { row(l.Rome) }, 0, "add"},
		"both ways, rows at one":     {both, func(l *clitest.Linked) { row(l.Rome) }, 0, "add"},
		"both ways, rows at both":    {both, func(l *clitest.Linked) { row(l.Rome); row(l.Paris) }, 3, "users has rows at paris as well as at rome"},
		"one was restored":           {both, restored, 3, "users at paris was restored to an older state at 2023-11-14T22:13:20Z, and both sides have rows. With on_existing: restored"},
		"restored, merged":           {existing("merge"), restored, 3, "With on_existing: restored, it overwrites"},
		"restored, and it counts":    {existing("restored"), restored, 0, "add"},
		"neither was restored":       {existing("restored"), func(*clitest.Linked) {}, 3, "needs a restored table, and neither side has one"},
		"consistent, Kafka anywhere": {consistent, func(*clitest.Linked) {}, 3, "consistent needs a Kafka that survives the loss of paris"},
		"consistent, Kafka there":    {strings.Replace(consistent, "{name: k,", "{name: k, at: rome,", 1), func(*clitest.Linked) {}, 0, "add"},
		"strict":                     {strings.Replace(clitest.LinksText, "kafka: k}", "kafka: k, fence: strict}", 1), func(*clitest.Linked) {}, 0, "add"},
		"no table here":              {clitest.LinksText, func(l *clitest.Linked) { l.Paris.TableList = nil }, 3, "table users does not exist at paris"},
		"no table there":             {clitest.LinksText, func(l *clitest.Linked) { l.Rome.TableList = nil }, 3, "table users does not exist at rome"},
		"another cluster": {clitest.LinksText, func(l *clitest.Linked) { l.Rome.ClusterInfo.ID = 3 }, 1,
			"the cluster at 10.2.0.1:34601 has id 3, but the file says that rome has id 2"},
		"the same cluster twice": {clitest.LinksText, func(l *clitest.Linked) { l.Rome.ClusterInfo.UUID = "u-1" }, 1, "are the same cluster"},
		"a file with a mistake":  {strings.Replace(clitest.LinksText, "to: rome", "to: roma", 1), func(*clitest.Linked) {}, 3, `no cluster "roma"`},
	} {
		t.Run(name, func(t *testing.T) {
			l := clitest.NewLinked(t, c.text)
			c.prepare(l)
			l.Want("paris", "apply -f FILE --no-kafka-check --all", c.code, c.want)
			if done := len(l.Paris.Calls) + len(l.Rome.Calls); (done > 0) != (c.code == 0) {
				t.Errorf("%v %v", l.Paris.Calls, l.Rome.Calls)
			}
		})
	}
	l := clitest.NewLinked(t, clitest.LinksText)
	l.Paris.ClusterInfo.ID = 9
	l.Want("paris", "plan -f FILE", 3, "the cluster at --meta has id 9 (test), which is not in the links file")
	l.Want("paris", "plan -f /no/file", 3, "read the links file")
	l.Want("paris", "plan", 2, "specify the links file: -f FILE")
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
		{"status x", 3, `there is no link "x"`, ""},
		{"status u -o json", 10, `"lag_ms": 7500`, ""},
		{"status --every 0s --watch", 2, "--every", ""},
		{"pause u --why new", 0, "done: pause link u", `POST links/u/pause {"by":"USER@HOST","why":"new"}`},
		{"pause u --dry-run", 0, "would: pause link u", ""},
		{"pause x", 3, `there is no link "x"`, ""},
		{"resume u", 0, "done: resume link u", "POST links/u/resume"},
		{"seed u --why lost", 0, "done: resync link u, which can delete rows", `POST links/u/seed {"by":"USER@HOST","why":"lost"}`},
		{"rm u --yes", 0, "done: remove link u", "DELETE links/u"},
		{"rm u", 3, "add --yes", ""},
		{"rm u --dry-run", 0, "would: remove", ""},
		{"unlink users --yes", 0, "done: unlink table users", "DELETE tables/users/linked"},
		{"unlink nothing --yes", 3, "does not exist", ""},
		{"forget rome --yes", 0, "done: forget cluster rome", "DELETE remotes/rome"},
		{"forget rome", 3, "add --yes", ""},
	} {
		l := clitest.NewLinked(t, clitest.LinksText)
		paused := side("paused", 0)
		paused.States = map[string]int{"paused": 4}
		l.Paris.LinkList = []admin.Link{
			{LinkPart: admin.LinkPart{Name: "u", Table: "users", Remote: "rome"}, Out: side("waiting", 7500)},
			{LinkPart: admin.LinkPart{Name: "b", Table: "users", Remote: "rome"}, Out: side("running", 0), In: paused, Paused: "ann@here", PausedAt: time.Unix(1_700_000_000, 0)},
		}
		l.Want("paris", row.line, row.code, row.out)
		if calls := strings.Join(l.Paris.Calls, "; "); calls != row.call {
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
	text := strings.Replace(clitest.LinksText, `["127.0.0.1:1"]`, `["`+k.Addresses[0]+`"]`, 1)
	l := clitest.NewLinked(t, text)
	l.Want("paris", "plan -f FILE --all", 3, "topic pegasus.paris.users: it would be created with a replication factor of 3, but the number of brokers is 1",
		"set the link's replication_factor to 1", "the plan has 1 error,")
	text = strings.Replace(text, "kafka: k}", "kafka: k, replication_factor: 1}", 1)
	l.Write(text)
	l.Want("paris", "plan -f FILE --all", 0, "add")
	l.Write(strings.Replace(text, "kafka: k,", "kafka: k, topic: narrow,", 1))
	l.Want("paris", "plan -f FILE --all", 3, "topic narrow: ", "3 partitions", "the plan has 1 error,")
	l.Write(strings.Replace(text, "brokers:", `tls: {ca_file: /no/such/file}, brokers:`, 1))
	l.Want("paris", "plan -f FILE --all", 0, "Kafka k was not checked")
	l.Write(clitest.LinksText)
	l.Want("paris", "plan -f FILE", 3, "topic pegasus.paris.users of Kafka k", "--no-kafka-check")
}

// --meta has a default, and most clusters have id 1: --all is about the clusters that the file names.
func TestLinkApplyAllBesideAnotherCluster(t *testing.T) {
	l, stranger := clitest.NewLinked(t, clitest.LinksText), clitest.NewFake()
	var out bytes.Buffer
	a := cli.New(strings.NewReader(""), &out, &out)
	a.Connect = func(keys config.ClientKeys) (app.Cluster, error) {
		if f := map[string]*clitest.Fake{"10.1.0.1:34601": l.Paris, "10.2.0.1:34601": l.Rome}[keys.Meta[0]]; f != nil {
			return f, nil
		}
		return stranger, nil
	}
	code := a.Run(t.Context(), strings.Fields("link apply --all --no-kafka-check -f "+l.File))
	if code != app.ExitOK || len(stranger.LinkList) != 0 || len(l.Paris.LinkList) != 1 {
		t.Errorf("code %d, %d links at the cluster of --meta, %d at paris\n%s", code, len(stranger.LinkList), len(l.Paris.LinkList), &out)
	}
}

func TestLinkVerifyIsToldWhatToCompare(t *testing.T) {
	file := filepath.Join(t.TempDir(), "links.yaml")
	text := `
clusters:
  - {name: paris, id: 1, meta: ["127.0.0.1:1"]}
  - {name: rome, id: 2, meta: ["127.0.0.1:2"]}
kafka:
  - {name: main, brokers: ["127.0.0.1:3"]}
links:
  - {name: users-to-rome, table: users, from: paris, to: rome, kafka: main}
`
	testenv.WriteFile(t, file, text)
	for _, row := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{"link", "verify"}, app.ExitUsage, "specify a LINK"},
		{[]string{"link", "verify", "other", "-f", file}, app.ExitPrecondition, `no such link: "other"`},
		{[]string{"link", "verify", "-f", filepath.Join(filepath.Dir(file), "none")}, app.ExitPrecondition, "read the links file"},
	} {
		var stdout, stderr bytes.Buffer
		code := cli.New(strings.NewReader(""), &stdout, &stderr).Run(context.Background(), row.args)
		if said := stdout.String() + stderr.String(); code != row.code || !strings.Contains(said, row.want) {
			t.Errorf("%v: code %d, want %d with %q:\n%s", row.args, code, row.code, row.want, said)
		}
	}
}

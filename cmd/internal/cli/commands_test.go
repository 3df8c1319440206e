package cli_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/goccy/go-yaml"
	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/cmd/internal/kv"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Each line does this to the cluster, prints that, and ends so.
func TestVerbs(t *testing.T) {
	for _, row := range []struct {
		line string
		code int
		out  string // in stdout, or in stderr when the code is not 0
		call string // what the cluster was told, "" for nothing
	}{
		{"table ls", 0, "users  available           4         3", ""},
		{"job ls", 0, "b1   backup   running    upload", ""},
		{"job show r1", 0, "a file is missing", ""},
		{"job show x", 3, "no such job", ""},
		{"job watch b1", 0, "all is written", ""},
		{"job watch c1", 1, "backup job c1: cancelled: enough", ""},
		{"job watch", 1, "restore job r1: failed", ""}, // the newest
		{"job watch r1", 1, "restore job r1: failed: a file is missing", ""},
		{"job cancel b1 --reason late", 0, "done: cancel backup job b1", `POST jobs/b1/cancel {"reason":"late"}`},
		{"job cancel b1 --wait", 3, "completed before it could be cancelled", `POST jobs/b1/cancel {"reason":""}`},
		{"job cancel b1 --dry-run", 0, "would: cancel", ""},
		{"backup create --tables users --to file:///b", 0, "backup-1", `POST jobs {"id":"","kind":"backup","spec":{"to":"file:///b","tables":["users"]}}`},
		{"backup create --cluster --to file:///b --dry-run", 0, "would: back up all tables to file:///b", ""},
		{"backup create --tables nothing --to file:///b", 3, "table nothing does not exist", ""},
		{"backup create --to file:///b", 2, "--tables NAME,... or --cluster", ""},
		{"backup schedule set nightly --cron 0␣2␣*␣*␣* --cluster --to file:///b --keep 7 --keep-for 48h", 0, `at "0 2 * * *" back up all tables to file:///b`,
			`PUT schedules/nightly?paused= {"kind":"backup","cron":"0 2 * * *","spec":{"to":"file:///b","all":true,"schedule":"nightly","keep_last":7,"keep_seconds":172800}}`},
		{"backup schedule set proof --cron 0␣6␣*␣*␣0 --cluster --rehearse --to file:///b", 0, `at "0 6 * * 0" rehearse the restore of all tables from file:///b`,
			`PUT schedules/proof?paused= {"kind":"rehearsal","cron":"0 6 * * 0","spec":{"from":"file:///b"}}`},
		{"backup schedule set proof --cron 0␣6␣*␣*␣0 --cluster --rehearse --keep 3 --to file:///b", 2, "do not apply to --rehearse", ""},
		{"backup schedule ls", 0, "all tables  file:///b  7", ""},
		{"backup schedule pause nightly --reason move", 0, "done: pause schedule nightly", `PUT schedules/nightly/paused {"reason":"move"}`},
		{"backup schedule resume nightly", 0, "done: resume schedule nightly", `PUT schedules/nightly/paused {"reason":""}`},
		{"backup schedule rm nightly", 0, "done: rm schedule nightly", "DELETE schedules/nightly"},
		{"backup schedule rm other", 3, "there is no schedule other", ""},
		{"backup create --cluster --to /b", 2, "is not a storage URL", ""},
		{"archive start users --to file:///b --retain-time 1h", 0, "done: archive the log of table users to file:///b",
			`PUT tables/users/streams {"name":"archive/file:///b","retain_bytes":10737418240,"retain_seconds":3600,"cut_every_ms":5000,` +
				`"config":{"to":"file:///b","owner":{"uuid":"u-1","id":1,"name":"test"}}}`},
		{"archive start nothing --to file:///b", 3, "table nothing does not exist", ""},
		{"archive start users --to /b", 2, "is not a storage URL", ""},
		{"archive status", 0, "no table is archived", ""},
		{"archive status users", 3, "table users is not archived", ""},
		{"archive stop users", 3, "table users has no such archive", ""},
		{"bulkload start file:///s --table users", 0, "bulkload-1", `POST jobs {"id":"","kind":"bulkload","spec":{"from":"file:///s","table":"users"}}`},
		{"bulkload start file:///s --table users --dry-run", 0, "would: load file:///s into table users", ""},
		{"bulkload start file:///s --table nothing", 3, "table nothing does not exist", ""},
		{"bulkload start /s --table users", 2, "is not a storage URL", ""},
		{"bulkload check file:///nowhere --table nothing", 3, "the dataset cannot be loaded now", ""},
		{"bulkload watch", 3, "there is no bulk load to watch", ""},
		{"bulkload status", 0, "no jobs", ""},
		{"table create orders -p 8 -e default_ttl=5", 0, "table orders has id 9", `POST tables {"name":"orders","partitions":8,"replicas":0,"envs":{"default_ttl":"5"},"if_not_exists":false}`},
		{"table create orders --dry-run", 0, "dry run, would: create table orders with 8 partitions", ""},
		{"table create users --dry-run", 3, "table users already exists", ""},
		{"table create orders -p 7", 2, "--partitions 7 is not a power of two", ""},
		{"table create orders -p 1", 2, "--partitions 1", ""},
		{"table create orders -r 9", 2, "--replicas 9", ""},
		{"table create orders -e nonsense", 2, "is not NAME=VALUE", ""},
		{"table create", 2, "table create needs the arguments NAME, but got 0", ""},
		{"table describe users", 0, "env default_ttl         60", ""},
		{"table describe nothing", 3, "table nothing does not exist", ""},
		{"table drop users --yes --hold 1h", 0, "done: drop table users", "DELETE tables/users?hold_seconds=3600"},
		{"table drop users --yes --hold 1500ms", 0, "done: drop table users", "DELETE tables/users?hold_seconds=2"},
		{"table drop users --yes", 0, "done: drop table users", "DELETE tables/users"},
		{"table drop users", 3, "drop table users (id 2, 4 partitions) of cluster test: add --yes", ""},
		{"table drop users --dry-run", 0, "would: drop table users", ""},
		{"table drop nothing --yes", 3, "does not exist", ""},
		{"table recall 5 --as back", 0, "recall table 5 as back", `POST tables/recall {"id":5,"name":"back"}`},
		{"table recall 5 --dry-run", 0, "would: recall table 5 as old", ""},
		{"table recall 2", 3, "is not dropped, it is available", ""},
		{"table recall 99", 3, "there is no retained dropped table", ""},
		{"table recall old", 0, "recall table 5 as old", `POST tables/recall {"id":5,"name":""}`},
		{"table recall users", 3, "there is no retained dropped table users", ""},
		{"table swap users nothing --yes", 3, "table nothing does not exist", ""},
		{"table swap users users", 2, "swapped with itself", ""},
		{"table rename users people", 0, "done: rename", `PUT tables/users/name {"name":"people"}`},
		{"table rename users people --dry-run", 0, "would: rename table users to people", ""},
		{"table rename users users", 3, "table users already exists", ""},
		{"table replicas users 5", 0, "from 3 to 5", `PUT tables/users/replicas {"replicas":5}`},
		{"table replicas users 5 --dry-run", 0, "would: change", ""},
		{"table replicas users six", 2, "from 1 to 5", ""},
		{"table env get users", 0, "default_ttl  60", ""},
		{"table env get users default_ttl", 0, "default_ttl  60", ""},
		{"table env get users nothing", 1, "nothing is not set", ""},
		{"table env set users a=b c=d", 0, "set a=b c=d", `POST tables/users/envs {"set":{"a":"b","c":"d"}}`},
		{"table env set users a=b --dry-run", 0, "would: set a=b", ""},
		{"table env set users a", 2, "is not NAME=VALUE", ""},
		{"table env unset users a", 0, "unset a", `POST tables/users/envs {"unset":["a"]}`},
		{"table env unset users a --dry-run", 0, "would: unset a", ""},

		{"partition ls", 0, "users  2.0        healthy  1       2, 3", ""},
		{"partition ls --down", 0, "no matching partitions", ""},

		{"node ls", 0, "alive        1         4  60.0 GiB  100 GiB  rack=r1", ""},
		{"node drain 3", 0, "move 1 leader and 0 replicas; 4 replicas will stay until", `PUT nodes/3/draining {"draining":true}`},
		{"node drain 3 --wait", 3, "node 3 would never be empty: no other node can host 4 of its replicas", ""},
		{"node drain 3 --dry-run", 0, "would: drain node 3", ""},
		{"node drain 9", 3, "there is no node 9", ""},
		{"node drain three", 2, "is not a node id", ""},
		{"node undrain 3", 3, "is not drained", ""},
		{"node remove 3 --yes", 3, "has 4 replicas", ""},

		{"cluster info", 0, "10.0.0.1:34601, leader", ""},
		{"cluster member ls", 0, "leader", ""},
		{"cluster member add 4", 0, "node 4", "PUT cluster/members/4"},
		{"cluster member add 4 --dry-run", 0, "would: add node 4", ""},
		{"cluster member remove 3", app.ExitPrecondition, "--yes", ""},
		{"cluster member remove 3 --yes", 0, "node 3", "DELETE cluster/members/3"},
		{"node safe-to-stop 1", 0, "safe to stop", ""},
		{"node safe-to-stop 9", app.ExitPrecondition, "there is no node 9", ""},
		{"cluster health", 0, "verdict        healthy", ""},

		{"kv set users alice name Alice", 0, "", ""},
		{"kv set users alice name Alice --dry-run", 0, "would set alice name in partition", ""},
		{"kv get users bob name", 0, "Bob", ""},
		{"kv get users no row", 3, "not found", ""},
		{"kv get users bob", 2, "get needs the arguments TABLE HASH SORT, but got 2", ""},
		{"kv get", 2, "get needs the arguments TABLE HASH SORT", ""},
		{"kv get nothing a b", 3, "table not found", ""},
		{"kv cas users bob name x --if not_exist", 3, "the condition does not hold", ""},
		{"kv count users", 0, "1", ""},
		{"kv scan users --nonsense", 2, "unknown flag", ""},
	} {
		f := clitest.NewFake()
		f.TableList = append(f.TableList, admin.Table{ID: 5, Name: "old", Status: "dropped"})
		f.Rows = []client.Row{{HashKey: []byte("bob"), SortKey: []byte("name"), Value: []byte("Bob")}}
		got := clitest.Run(t, f, "", row.line)
		said := got.Stdout
		if row.code != 0 {
			said = got.Stderr
		}
		if got.Code != row.code || !strings.Contains(said, row.out) {
			t.Errorf("%s: code %d, want %d with %q\nstdout: %s\nstderr: %s", row.line, got.Code, row.code, row.out, got.Stdout, got.Stderr)
		}
		if calls := strings.Join(f.Calls, "; "); calls != row.call {
			t.Errorf("%s: the cluster was told %q, want %q", row.line, calls, row.call)
		}
	}
}

func TestDrainWithANodeToSpare(t *testing.T) {
	for _, row := range []struct{ line, out string }{
		{"node drain 3 --dry-run", "would: drain node 3 (10.0.0.3:34801): move 1 leader and 4 replicas\n"},
		{"node drain 3 --wait", "done: drain node 3"},
	} {
		f := clitest.NewFake()
		f.NodeList = append(f.NodeList, admin.Node{ID: 4, Addr: "10.0.0.4:34801", State: "alive"})
		if got := clitest.Run(t, f, "", row.line); got.Code != 0 || !strings.Contains(got.Stdout, row.out) {
			t.Errorf("%s: code %d, stdout %q, stderr %q", row.line, got.Code, got.Stdout, got.Stderr)
		}
	}
}

func TestDrainSaysWhyItWaits(t *testing.T) {
	f := clitest.NewFake()
	f.NodeList = append(f.NodeList, admin.Node{ID: 4, Addr: "10.0.0.4:34801", State: "alive"})
	f.NodeList[2].DrainWaits = "no other live node"
	if got := clitest.Run(t, f, "", "node drain 3 --wait"); !strings.Contains(got.Stderr, "the drain of node 3 waits: no other live node") {
		t.Errorf("code %d, stderr %q", got.Code, got.Stderr)
	}
	if got := clitest.Run(t, f, "", "node ls"); !strings.Contains(got.Stdout, "draining (no other live node)") {
		t.Errorf("got:\n%s", got.Stdout)
	}
}

func TestUnhealthy(t *testing.T) {
	f := clitest.NewFake()
	f.NodeList[2].State, f.NodeList[2].Reason = "dead", "not heard for 12s"
	for i := range f.PartitionList {
		f.PartitionList[i].Replicas[2].Alive = false
	}
	f.PartitionList[1].Serving = false
	f.PartitionList[2].Replicas[1].Behind = true
	got := clitest.Run(t, f, "", "cluster health")
	if got.Code != app.ExitUnhealthy {
		t.Errorf("code %d, want %d", got.Code, app.ExitUnhealthy)
	}
	for _, want := range []string{
		"unhealthy", "2 of 3 alive", "0 of 4 healthy", "node 3 (10.0.0.3:34801) is dead: not heard for 12s",
		"partition 1 of users is unavailable: no serving leader, node 3 is dead or unreachable, 2 of 3 replicas",
	} {
		if !strings.Contains(got.Stdout, want) {
			t.Errorf("no %q in:\n%s", want, got.Stdout)
		}
	}
	if got.Stderr != "" {
		t.Errorf("the verdict is no error: %q", got.Stderr)
	}
	down := clitest.Run(t, f, "", "partition ls --down")
	if n := strings.Count(down.Stdout, "users"); n != 4 {
		t.Errorf("%d partitions down, want 4:\n%s", n, down.Stdout)
	}
	slow := clitest.Run(t, f, "", "partition ls --slow")
	if !strings.Contains(slow.Stdout, "2 behind, 3 dead") || strings.Count(slow.Stdout, "users") != 1 {
		t.Errorf("slow:\n%s", slow.Stdout)
	}
}

func TestRemoveDeadNode(t *testing.T) {
	f := clitest.NewFake()
	f.NodeList[2].State = "dead"
	for line, want := range map[string]int{"node remove 3": app.ExitPrecondition, "node remove 3 --dry-run": app.ExitOK, "node remove 3 --yes": app.ExitOK, "node remove 3 --force --yes": app.ExitOK} {
		f.Calls = nil
		got := clitest.Run(t, f, "", line)
		if got.Code != want {
			t.Errorf("%s: code %d, want %d: %s", line, got.Code, want, got.Stderr)
		}
		if told := len(f.Calls) > 0; told != strings.HasSuffix(line, "--yes") {
			t.Errorf("%s: the cluster was told %q", line, f.Calls)
		}
	}
}

// Every command that prints prints what parses, in both forms for scripts.
func TestFormsParse(t *testing.T) {
	for _, line := range []string{
		"table ls", "table describe users", "table create x", "table drop users --dry-run", "table env get users", "partition ls", "node ls",
		"cluster info", "cluster health", "kv count users", "kv mget users a b", "kv incr users a b", "version", "config print", "config explain node.id",
	} {
		var value any
		got := clitest.Run(t, clitest.NewFake(), "", line+" -o json")
		if err := json.Unmarshal([]byte(got.Stdout), &value); err != nil || got.Code != 0 {
			t.Errorf("%s -o json: code %d, %v:\n%s%s", line, got.Code, err, got.Stdout, got.Stderr)
		}
		got = clitest.Run(t, clitest.NewFake(), "", line+" -o yaml")
		if err := yaml.Unmarshal([]byte(got.Stdout), &value); err != nil || got.Code != 0 {
			t.Errorf("%s -o yaml: code %d, %v:\n%s", line, got.Code, err, got.Stdout)
		}
	}
}

// The fields are an interface: they may grow, but none may go.
func TestJSONFields(t *testing.T) {
	var tables []map[string]any
	got := clitest.Run(t, clitest.NewFake(), "", "table ls -o json")
	if err := json.Unmarshal([]byte(got.Stdout), &tables); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"id", "name", "status", "partitions", "replicas", "envs", "created"} {
		if _, ok := tables[0][name]; !ok {
			t.Errorf("table ls lacks the field %s", name)
		}
	}
}

func TestNoCluster(t *testing.T) {
	for _, line := range []string{"table ls", "kv get users a b", "cluster health", "node ls"} {
		if got := clitest.Run(t, nil, "", line); got.Code != app.ExitFailed || !strings.Contains(got.Stderr, "control plane") {
			t.Errorf("%s: code %d, %q", line, got.Code, got.Stderr)
		}
	}
}

func TestErrorsHaveCodes(t *testing.T) {
	for err, want := range map[error]int{
		&client.Error{Outcome: client.ErrTableExists}:   app.ExitPrecondition,
		&client.Error{Outcome: client.ErrTableNotFound}: app.ExitPrecondition,
		&client.Error{Outcome: client.ErrUnavailable}:   app.ExitFailed,
		&client.Error{Outcome: client.ErrDiskFull}:      app.ExitPrecondition,
		&kv.UsageError{Message: "x"}:                    app.ExitUsage,
		client.ErrNotFound:                              app.ExitPrecondition,
		errors.New("anything"):                          app.ExitFailed,
		app.Usagef("x"):                                 app.ExitUsage,
	} {
		if got := app.ExitCode(app.Classify(err)); got != want {
			t.Errorf("%v: code %d, want %d", err, got, want)
		}
	}
}

func TestShell(t *testing.T) {
	f := clitest.NewFake()
	got := clitest.Run(t, f, "set alice name Alice\nget alice name\ntables\n", "kv shell users")
	if got.Code != 0 || got.Stdout != "OK\nAlice\nusers\n" {
		t.Errorf("code %d, stdout %q, stderr %q", got.Code, got.Stdout, got.Stderr)
	}
	got = clitest.Run(t, f, "set alice name Alice\nnonsense\nget alice name\n", "kv shell users")
	if got.Code != app.ExitUsage || !strings.Contains(got.Stderr, "line 2: unknown command nonsense") {
		t.Errorf("code %d, stderr %q", got.Code, got.Stderr)
	}
}

func TestTableThatNeverServes(t *testing.T) {
	f := clitest.NewFake()
	f.Leaderless = true
	got := clitest.Run(t, f, "", "table create orders --wait 20ms")
	if got.Code != app.ExitFailed || !strings.Contains(got.Stderr, "stopped waiting after 20ms: creation of table orders continues, with 0 of 8 partitions serving") {
		t.Errorf("code %d: %s", got.Code, got.Stderr)
	}
	if got := clitest.Run(t, f, "", "table create invoices --wait 0s"); got.Code != app.ExitOK {
		t.Errorf("code %d: %s", got.Code, got.Stderr)
	}
}

func TestUnsafeRecover(t *testing.T) {
	f := clitest.NewFake()
	if r := clitest.Run(t, f, "", "unsafe recover --yes"); r.Code != app.ExitPrecondition || !strings.Contains(r.Stderr, "no partition has lost its quorum") {
		t.Errorf("%+v", r)
	}
	f.TableList = append(f.TableList, admin.Table{Name: "nothing", Status: "available"})
	f.RecoveryList = []admin.Recovery{
		{Partition: "2.0", Table: "users", Why: "no node that is heard has a copy", Lost: []admin.Gone{{Node: 1, Why: "node silent for 5m0s"}}},
		{Partition: "2.1", Table: "users", Index: 1, Node: 3, Member: 7, LastIndex: 99, MissingEntries: 4, Newest: time.UnixMilli(1_700_000_000_123), Lost: []admin.Gone{{Node: 1}}},
	}
	for line, want := range map[string]string{
		"unsafe recover --dry-run":         "2023-11-14 22:13:20.123 (entry 99)   4 entries",
		"unsafe recover users --dry-run":   "node 1: node silent for 5m0s",
		"unsafe recover nothing --dry-run": "no partition has lost its quorum",
		"unsafe recover --dry-run -o json": `"missing_entries": 4`,
	} {
		code := app.ExitFailed // one partition stays down
		if strings.Contains(line, "nothing") {
			code = app.ExitPrecondition
		}
		if r := clitest.Run(t, f, "", line); r.Code != code || !strings.Contains(r.Stdout, want) {
			t.Errorf("%s: %+v", line, r)
		}
	}
	for _, line := range []string{"unsafe recover ∅ --yes", "archive stop ∅"} { // in a script, a variable that is not set
		if r := clitest.Run(t, f, "", line); r.Code == app.ExitOK || len(f.Calls) != 0 {
			t.Errorf("%s: %+v %v", line, r, f.Calls)
		}
	}
	if r := clitest.Run(t, f, "", "unsafe recover"); r.Code != app.ExitPrecondition || len(f.Calls) != 0 || !strings.Contains(r.Stderr, "recover 1 of 2 partitions of cluster test") {
		t.Errorf("without --yes: %+v %v", r, f.Calls)
	}
	if r := clitest.Run(t, f, "", "unsafe recover --yes"); r.Code != app.ExitFailed || !slices.Equal(f.Calls, []string{`POST unsafe/recover {"partitions":[{"partition":"2.1","member":7}]}`}) || !strings.Contains(r.Stdout, "1 of 2") ||
		!strings.Contains(r.Stderr, "1 partition without a usable replica") {
		t.Errorf("%+v %v", r, f.Calls)
	}
}

func TestUnsafeRebuildMeta(t *testing.T) {
	f := clitest.NewFake()
	f.Rebuild = admin.Rebuild{Node: 1, Addr: "10.0.0.1:34601", Leader: 2, Refused: "node 2 leads the control plane"}
	if r := clitest.Run(t, f, "", "unsafe rebuild-meta --yes"); r.Code != app.ExitPrecondition || !strings.Contains(r.Stderr, "node 2 leads") || strings.Contains(r.Stderr, "begins at") || len(f.Calls) != 0 {
		t.Errorf("%+v %v", r, f.Calls)
	}
	f.Rebuild = admin.Rebuild{
		Node: 1, Addr: "10.0.0.1:34601", UUID: "u", Nodes: []admin.RebuiltNode{{ID: 3, Addr: "10.0.0.3:34801", Replicas: 9}},
		Tables: []admin.RebuiltTable{{ID: 2, Name: "users", Status: "available", Partitions: 8, Found: 7}}, Problems: []string{"partition 2.5: no node has a replica of it"},
	}
	if r := clitest.Run(t, f, "", "unsafe rebuild-meta --dry-run"); r.Code != app.ExitOK || len(f.Calls) != 0 ||
		!strings.Contains(r.Stdout, "2 users (available), replicas of 7 of 8 partitions") || !strings.Contains(r.Stdout, "partition 2.5") {
		t.Errorf("%+v %v", r, f.Calls)
	}
	if r := clitest.Run(t, f, "", "unsafe rebuild-meta"); r.Code != app.ExitPrecondition || len(f.Calls) != 0 {
		t.Errorf("%+v %v", r, f.Calls)
	}
	if r := clitest.Run(t, f, "", "unsafe rebuild-meta --yes"); r.Code != app.ExitOK || !slices.Equal(f.Calls, []string{`POST unsafe/rebuild-meta {"tables":[2]}`}) {
		t.Errorf("%+v %v", r, f.Calls)
	}
}

func TestWaitForHealth(t *testing.T) {
	f := clitest.NewFake()
	f.PartitionList[0].Serving = false
	start := time.Now()
	if got := clitest.Run(t, f, "", "cluster health --wait 50ms"); got.Code != app.ExitUnhealthy {
		t.Errorf("code %d", got.Code)
	}
	if waited := time.Since(start); waited < 50*time.Millisecond {
		t.Errorf("gave up after %s", waited)
	}
}

// Verbs that print take -o, commands that change something take --dry-run, and every command says how to use it.
func TestEveryVerb(t *testing.T) { checkVerbs(cli.Root(cli.New(nil, nil, nil)), t.Errorf) }

func TestPlantedVerb(t *testing.T) {
	var got string
	planted := &cobra.Command{Use: "planted", Long: strings.Repeat("x", 131), Args: cobra.ArbitraryArgs, Run: func(*cobra.Command, []string) {}}
	checkVerbs(planted, func(format string, args ...any) { got += fmt.Sprintf(format+"\n", args...) })
	for _, want := range []string{"needs a Short", "set its Args", "has no -o", "131 long", "needs app.DryRunFlag"} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
}

func checkVerbs(root *cobra.Command, errorf func(string, ...any)) {
	reading := strings.Fields(`cat check count describe diff doctor engine explain get health hotspots info lint log ls mget plan print safe-to-stop scan shell show
		spark status trace ttl verify version watch why grants whoami protection keys top events access bundle save-aside`)
	var walk func(cmd *cobra.Command)
	walk = func(cmd *cobra.Command) {
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
		if cmd.HasSubCommands() || !cmd.Runnable() || cmd.Name() == "docs" || cmd.Name() == "help" {
			return
		}
		path := cmd.CommandPath()
		if cmd.Short == "" || cmd.Example == "" || strings.HasSuffix(cmd.Short, ".") {
			errorf("%s needs a Short without a final period, and an Example", path)
		}
		if !strings.Contains(cmd.Use, "...") && cmd.Args(cmd, make([]string, 20)) == nil {
			errorf("%s takes any number of arguments: set its Args, or show that with ... in its Use", path)
		}
		if cmd.Flag("output") == nil {
			errorf("%s has no -o", path)
		}
		for _, line := range strings.Split(cmd.Example+"\n"+cmd.Long, "\n") {
			if len(line) > 130 {
				errorf("%s: a line of its help is %d long: %s", path, len(line), line)
			}
		}
		if cmd.Flag("dry-run") == nil && !slices.Contains(reading, cmd.Name()) {
			errorf("%s needs app.DryRunFlag; if it changes nothing, add %q to the list in this test", path, cmd.Name())
		}
	}
	walk(root)
}

func TestDryRunsKnowOfLinks(t *testing.T) {
	f := clitest.NewFake()
	f.TableList = append(f.TableList, admin.Table{ID: 3, Name: "back", Status: "available"})
	f.LinkList = []admin.Link{{LinkPart: admin.LinkPart{Name: "rome"}, TableID: 2}}
	for _, line := range []string{"drop users", "rename users people", "swap users back", "swap back users"} {
		if got := clitest.Run(t, f, "", "table "+line+" --dry-run"); got.Code != app.ExitPrecondition || !strings.Contains(got.Stderr, "duplicated by link rome") {
			t.Errorf("%s: code %d\n%s%s", line, got.Code, got.Stdout, got.Stderr)
		}
	}
}

// Who swaps a table that is archived learns what its points in time need now.
func TestSwapOfAnArchivedTable(t *testing.T) {
	f := clitest.NewFake()
	f.TableList = append(f.TableList, admin.Table{ID: 3, Name: "back", Status: "available"})
	if err := f.PutStream(t.Context(), "users", admin.LinkStream{Name: "archive/file:///b"}); err != nil {
		t.Fatal(err)
	}
	if got := clitest.Run(t, f, "", "table swap users back --yes"); got.Code != app.ExitOK || !strings.Contains(got.Stdout, "needs a new backup") {
		t.Errorf("code %d\n%s%s", got.Code, got.Stdout, got.Stderr)
	}
}

// A job that stands still says why, to those who wait for it.
func TestWatchAJobThatStandsStill(t *testing.T) {
	f := clitest.NewFake()
	f.JobList = nil
	for range 2 * app.StillFor {
		f.JobList = append(f.JobList, admin.Job{ID: "b", Phase: "running", Why: "waiting for the remote files"})
	}
	f.JobList = append(f.JobList, admin.Job{ID: "b", Phase: "done"})
	if got := clitest.Run(t, f, "", "job watch b"); got.Code != app.ExitOK || strings.Count(got.Stderr, "b: waiting for the remote files\n") != 1 {
		t.Errorf("code %d\n%s%s", got.Code, got.Stdout, got.Stderr)
	}
}

// A control plane that elects a leader does not end a watch.
func TestWatchAJobThroughAnElection(t *testing.T) {
	f := clitest.NewFake()
	f.Elections = 3
	if got := clitest.Run(t, f, "", "job watch b1"); got.Code != app.ExitOK || strings.Count(got.Stderr, "b1: the control plane has no leader; ") != 1 {
		t.Errorf("code %d\n%s%s", got.Code, got.Stdout, got.Stderr)
	}
}

package cli_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/services/linker/linkplan"
)

func TestRestoreVerbs(t *testing.T) {
	dir, first, _ := clitest.NewBackups(t)
	url := "file://" + dir
	for _, row := range []struct {
		line string
		code int
		out  string // in stdout, or in stderr when the code is not 0
		call string
	}{
		{"start --table back --source users --from URL", 0, "restore", `"table":"back"`},
		{"start --table back --source users --from URL --backup 2026x", 3, "there is no backup 2026x", ""},
		{"start --table back --source users --from URL --backup " + string(first.ID)[:25], 0, "restore", `"backup":"` + string(first.ID)},
		{"start --table back --source users --from URL --dry-run --partitions 4", 0, "back, 4 partitions with 3 replicas", ""},
		{"start --table back --from URL --dry-run", 3, "no backup has the table back; the backups have users, visits: choose one with --source", ""},
		{"start --table back --from nowhere", 2, "--from: ", ""},
		{"start --table users --from URL", 3, "table users already exists: restore under another name", ""},
		{"start --table back --from URL --partitions 7", 2, "--partitions 7 is not a power of two", ""},
		{"start --table back", 2, "--from: ", ""},
		{"cluster --from URL --dry-run", 3, "the cluster already has table users: drop or rename it, or add --missing", ""},
		{"cluster --from URL --missing --dry-run", 0, "would: restore visits of", ""},
		{"cluster --from URL --missing", 0, "restore", `"source":"visits","table":"visits"`},
		{"cluster --from URL --missing --replicas 1", 0, "restore", `"table":"visits","replicas":1`},
		{"cluster --from URL --missing --replicas 4", 3, "visits needs 4 replicas, but the cluster has only 3 live nodes", ""},
		{"cluster --from URL --missing --replicas -1", 2, "--replicas -1 is not between 0 and 5", ""},
		{"start --table back --source users --from URL --dry-run --replicas 4", 3, "specify --replicas N", ""},
		{"rows --prefix user0000 --into users --from URL --dry-run", 0, "would write 29 rows", ""},
		{"rows --prefix user0000 --into users --from URL", 0, "wrote 29 rows", ""},
		{"rows --prefix nobody --into users --from URL", 0, "choose an older one: --backup ID", ""},
		{"rows --into users --from URL", 2, "--prefix P", ""},
		{"rows --prefix user0000 --into nothing --from URL", 3, "", ""},
	} {
		f := clitest.NewFake()
		got := clitest.Run(t, f, "", "restore "+strings.Replace(row.line, "URL", url, 1))
		text := got.Stdout
		if row.code != app.ExitOK {
			text = got.Stderr
		}
		if calls := strings.Join(f.Calls, "\n"); got.Code != row.code || !strings.Contains(text, row.out) || !strings.Contains(calls, row.call) || row.call == "" && calls != "" {
			t.Errorf("%s: code %d, want %d with %q and the call %s\n%s%s%s", row.line, got.Code, row.code, row.out, row.call, got.Stdout, got.Stderr, calls)
		}
	}
}

// Nobody removes a backup whose rows are being written back.
func TestRestoreRowsPinsItsBackup(t *testing.T) {
	dir, _, second := clitest.NewBackups(t)
	var stdout, stderr bytes.Buffer
	a := cli.New(strings.NewReader(""), &stdout, &stderr)
	put := sync.OnceFunc(func() {
		if got := clitest.Run(t, nil, "", "backup rm --yes file://"+dir+" "+string(second.ID)); got.Code != app.ExitPrecondition || !strings.Contains(got.Stderr, "write rows back") {
			t.Errorf("removed meanwhile: code %d\n%s%s", got.Code, got.Stdout, got.Stderr)
		}
	})
	fake := clitest.NewFake()
	fake.OnRequest = func(r clienttest.Request) {
		if !r.Meta {
			put()
		}
	}
	a.Connect = func(config.ClientKeys) (app.Cluster, error) { return fake, nil }
	code := a.Run(t.Context(), strings.Fields("restore rows --prefix user0000 --into users --from file://"+dir))
	if code != app.ExitOK || !strings.Contains(stdout.String(), "wrote 29 rows") {
		t.Errorf("code %d\n%s%s", code, stdout.String(), stderr.String())
	}
	if left, err := filepath.Glob(filepath.Join(dir, "pins", "*")); err != nil || len(left) > 0 {
		t.Errorf("pins are left: %v %v", left, err)
	}
}

// Where tables are backed up one by one, the only table of the newest backup is not taken for the one that is wanted.
func TestRestoreTakesNoOtherTable(t *testing.T) {
	dir, _, second := clitest.NewBackups(t)
	backuptest.Make(t, backuptest.Open(t, dir), backuptest.Table{Name: "visits", Partitions: 1, Rows: backuptest.Rows(2, 5, 10)})
	for _, line := range []string{"rows --prefix user --into users", "start --table back --source users --dry-run"} {
		if got := clitest.Run(t, clitest.NewFake(), "", "restore "+line+" --from file://"+dir); got.Code != app.ExitOK || !strings.Contains(got.Stdout, string(second.ID)) {
			t.Errorf("%s: code %d, want backup %s\n%s%s", line, got.Code, second.ID, got.Stdout, got.Stderr)
		}
	}
}

// The newest backup may be one of some tables only: it is not taken for the whole cluster.
func TestRestoreClusterOfSomeTables(t *testing.T) {
	dir, _, second := clitest.NewBackups(t)
	line := "restore cluster --missing --dry-run --from file://" + dir
	backuptest.Make(t, backuptest.Open(t, dir), backuptest.Table{Name: "visits", Partitions: 1})
	if got := clitest.Run(t, clitest.NewFake(), "", line); got.Code != app.ExitPrecondition || !strings.Contains(got.Stderr, "users (last in "+string(second.ID)) {
		t.Errorf("code %d\n%s%s", got.Code, got.Stdout, got.Stderr)
	}
	if got := clitest.Run(t, clitest.NewFake(), "", line+" --backup latest"); got.Code != app.ExitOK || !strings.Contains(got.Stdout, "would: restore visits of") {
		t.Errorf("code %d\n%s%s", got.Code, got.Stdout, got.Stderr)
	}
}

// What a backup of a whole cluster has beside tables comes back as a file of links that can be applied again, and as schedules that are paused.
func TestRestoreLinksAndSchedules(t *testing.T) {
	dir, _, second := clitest.NewBackups(t)
	text := strings.Replace(clitest.LinksText, "kafka: k}", "kafka: k, direction: both, retain_time: 48h}", 1)
	text = strings.Replace(text, `["127.0.0.1:1"]`, `["127.0.0.1:1"], sasl: {mechanism: PLAIN, user: p, password: {env: KAFKA_PASSWORD}}, tls: {ca_file: /ca.pem}`, 1)
	l := clitest.NewLinked(t, text)
	l.Paris.ClusterInfo.Metas = []admin.Meta{{Client: "10.1.0.1:34601"}}
	l.Want("paris", "apply -f FILE --no-kafka-check", 0)
	raw, err := linkplan.FileOf(l.Paris.ClusterInfo, nil, l.Paris.LinkList, l.Paris.RemoteList)
	if err != nil {
		t.Fatal(err)
	}
	second.Links = raw
	for _, name := range []string{"hourly", "nightly"} { // the cluster has the second one
		second.Schedules = append(second.Schedules, manifest.Schedule{Name: name, Kind: "backup", Cron: "0 * * * *", Spec: []byte(`{"to":"file:///old","all":true}`)})
	}
	sealed, err := manifest.Encode(second)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "backups", string(second.ID)+".json"), sealed, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	f, file := clitest.NewFake(), filepath.Join(t.TempDir(), "links.yaml")
	line := "restore cluster --missing --from file://" + dir
	if got := clitest.Run(t, f, "", line+" --dry-run"); got.Code != app.ExitOK || !strings.Contains(got.Stdout, "--links FILE") || !strings.Contains(got.Stdout, "also has 2 schedules") {
		t.Errorf("code %d\n%s%s", got.Code, got.Stdout, got.Stderr)
	}
	if got := clitest.Run(t, f, "", line+" --schedules --links "+file); got.Code != app.ExitOK {
		t.Fatalf("code %d\n%s%s", got.Code, got.Stdout, got.Stderr)
	}
	calls := strings.Join(f.Calls, "\n")
	if !strings.Contains(calls, `{"kind":"backup","cron":"0 * * * *","spec":{"to":"file:///old","all":true}}`) || !strings.Contains(calls, `PUT schedules/hourly/paused {"reason":"restored from`) ||
		strings.Contains(calls, "schedules/nightly") {
		t.Error(calls)
	}
	written, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	back, err := links.Parse(file, written)
	if err != nil {
		t.Fatalf("%v\n%s", err, written)
	}
	want, err := links.Parse("before", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	if fmt.Sprintf("%+v", back) != fmt.Sprintf("%+v", want) {
		t.Errorf("%+v\nwant %+v\n%s", back, want, written)
	}
	if got := clitest.Run(t, f, "", line+" --links "+file); got.Code != app.ExitPrecondition {
		t.Errorf("a file is written over: code %d", got.Code)
	}
}

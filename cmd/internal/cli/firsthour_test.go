package cli_test

import (
	"context"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/inprocess"
)

// newHome gives the test an empty home directory, which it returns, and another working directory.
func newHome(t *testing.T) string {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("XDG_CONFIG_HOME", home)
	t.Chdir(t.TempDir())
	return home
}

// mustSay runs a command line on the fake cluster, and checks its exit status and output.
func mustSay(t *testing.T, line string, code int, want string) {
	t.Helper()
	if got := clitest.Run(t, clitest.NewFake(), "", line); got.Code != code || !strings.Contains(got.Stdout+got.Stderr, want) {
		t.Errorf("%s: want exit status %d with %q: %+v", line, code, want, got)
	}
}

func TestChangedOutputInAPipeIsReportedOnce(t *testing.T) {
	f := clitest.NewFake()
	for sort, value := range map[string]string{"dir": `C:\temp`, "json": `{"a":1}`, "lines": "a\nb", "name": "Zoë A.", "padded": "a "} {
		f.Rows = append(f.Rows, client.Row{HashKey: []byte("k"), SortKey: []byte(sort), Value: []byte(value)})
	}
	for _, c := range []struct{ line, input, stdout, remedy string }{
		{"get users k dir", "", `C:\\temp` + "\n", "--raw"},
		{"get users k lines", "", `a\nb` + "\n", "--raw"},
		{"get users k padded", "", "a\n", "--raw"},
		{"get users k json", "", `{"a":1}` + "\n", ""},
		{"get users k name", "", "Zoë A.\n", ""},
		{"get users k dir --raw", "", `C:\temp`, ""},
		{"get users k dir -o json", "", `"C:\\temp"`, ""},
		{"shell users", "get k dir\nget k lines\n", `C:\\temp`, "--raw"},
		{"mget users k json name", "", `"{\"a\":1}"`, "-o json"},
		{"mget users k name", "", "Zoë", ""},
		{"cas users k dir new --if exist", "", `C:\\temp`, "-o json"},
		{"scan users k", "", `C:\\temp`, "-o json"},
		{"scan users k --keys-only", "", "k  dir", ""},
		{"scan users k -o json", "", `C:\\temp`, ""},
	} {
		got := clitest.Run(t, f, c.input, "kv "+c.line)
		if got.Code != app.ExitOK || !strings.Contains(got.Stdout, c.stdout) || !strings.Contains(got.Stderr, c.remedy) ||
			strings.Count(got.Stderr, "\n") != min(len(c.remedy), 1) {
			t.Errorf("%s: want %q and the remedy %q: %+v", c.line, c.stdout, c.remedy, got)
		}
	}
}

func TestInitSaysThatBackupsNeedStorage(t *testing.T) {
	newHome(t)
	testenv.WriteFile(t, "node.yaml", oneNode+"node: {id: 1, data_dir: data}\nsecurity: {storage_urls: ['file:///b']}\n")
	for line, warns := range map[string]bool{
		"a": true, "b -o json": true, "c --dry-run": true, "d --storage file:///b": false, "e --config node.yaml": false,
	} {
		got := clitest.Run(t, nil, "", "security init "+line)
		if said := strings.Contains(got.Stderr, "--storage") && strings.Contains(got.Stderr, "security.storage_urls"); got.Code != app.ExitOK || said != warns {
			t.Errorf("%s: %+v", line, got)
		}
	}
}

func TestGuideAndInitAgreeOnTheDataDirectory(t *testing.T) {
	dataDir := func(file string) string {
		return regexp.MustCompile(`data_dir: "?([\w/]+)`).FindStringSubmatch(testenv.ReadFile(t, file))[1]
	}
	out := filepath.Join(t.TempDir(), "secure")
	mustSay(t, "security init "+out+" --install-dir /etc/pegasus", app.ExitOK, "")
	dir := dataDir(out + "/node1/node.yaml")
	if guide := testenv.ReadFile(t, "../../../docs/guides/deploy.md"); !strings.Contains(guide, "`"+dir+"`") {
		t.Errorf("the guide does not name %s, which security init writes", dir)
	}
	for file, want := range map[string]string{
		"systemd/pegasus.service": "StateDirectory=" + strings.TrimPrefix(dir, "/var/lib/") + "\n",
		"dist/debian/postinst":    `"$root` + dir + `"`,
	} {
		if !strings.Contains(testenv.ReadFile(t, "../../../deploy/"+file), want) {
			t.Errorf("%s lacks %q", file, want)
		}
	}
}

const oneNode = `cluster: {name: test}
meta: {replicas: 1, members: [{id: 1, client: "127.0.0.1:34601", peer: "127.0.0.1:34701"}]}
`

func TestTildeIsTheHomeDirectory(t *testing.T) {
	home := newHome(t)
	testenv.WriteFile(t, home+"/node.yaml", oneNode+"node: {id: 1, data_dir: ~/data}\nsecurity: {secret_files: [~/links]}\n")
	mustSay(t, "security init secure --install-dir ~/etc", app.ExitUsage, "want an absolute path") // of other machines
	mustSay(t, "config lint ~/node.yaml", app.ExitOK, "no problems")
	mustSay(t, "config print --config=~/node.yaml", app.ExitOK, home+"/data")
	mustSay(t, "witness --dry-run --listen "+testenv.FreeAddr(t)+" --data-dir=~/witness", app.ExitOK, home+"/witness")
	mustSay(t, "kv set users k s --file=~/node.yaml", app.ExitOK, "")
	mustSay(t, "kv set users ~ ~/s v --dry-run", app.ExitOK, "~ ~/s") // keys are no paths

	// The node may run as another user.
	mustSay(t, "security init ~/secure --config=~/node.yaml", app.ExitOK, home+"/secure")
	if text := testenv.ReadFile(t, home+"/secure/node1/node.yaml"); !strings.Contains(text, `"~/data"`) {
		t.Errorf("security init has moved the data:\n%s", text)
	}
	mustSay(t, "context set a --meta 127.0.0.1:1 --ca=~/secure/admin/ca.crt", app.ExitOK, "")
	mustSay(t, "context ls -o json", app.ExitOK, home+"/secure/admin/ca.crt")

	t.Setenv("PEGASUS_CONFIG", "~/node.yaml")
	mustSay(t, "server --dry-run", app.ExitOK, home+"/data")
	testenv.WriteFile(t, home+"/client.yaml", "client: {output: json}\n")
	t.Setenv("PEGASUS_CLIENT_CONFIG", "~/client.yaml")
	mustSay(t, "version", app.ExitOK, "{")

	// Earlier releases kept this node's data below the working directory.
	testenv.WriteFile(t, "~/data/identity.json", "{}")
	mustSay(t, "config print", app.ExitOK, `"~/data"`)
}

func TestEveryPathFlagExpandsTilde(t *testing.T) {
	home, tried := newHome(t), 0
	isPath := regexp.MustCompile(`(^|-)(file|dir|cert|ca|key|config|scratch|input|out)$`)
	cli.Walk(cli.Root(cli.New(nil, io.Discard, io.Discard)), func(cmd *cobra.Command) {
		cmd.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
			if !isPath.MatchString(f.Name) || !strings.HasPrefix(f.Value.Type(), "string") || cmd.Parent().Name() == "kv" {
				return // kv expands --file itself, also in its shell
			}
			if f.Name == "install-dir" { // a path on other machines
				return
			}
			tried++
			testenv.Must(t, cmd.Flags().Set(f.Name, "~/x"))
			_ = cmd.ValidateArgs(nil) // the arguments are missing
			if got := strings.Trim(f.Value.String(), "[]"); got != home+"/x" {
				t.Errorf("%s --%s: %s", cmd.CommandPath(), f.Name, got)
			}
		})
	})
	if tried < 20 {
		t.Errorf("only %d flags were tried", tried)
	}
}

func TestVariablesOfOtherPrograms(t *testing.T) {
	newHome(t)
	t.Setenv("PEGASUS_VERSION", "0.4.0")
	for _, line := range []string{"version", "table ls", "server --dev --dry-run"} {
		if got := clitest.Run(t, clitest.NewFake(), "", line); got.Code != app.ExitOK || got.Stderr != "" {
			t.Errorf("%s: %+v", line, got)
		}
	}
	t.Setenv("PEGASUS_DATA_DIR", "data")
	mustSay(t, "table ls", app.ExitOK, "did you mean PEGASUS_NODE_DATA_DIR?")
	mustSay(t, "server --dev --dry-run", app.ExitOK, "did you mean PEGASUS_NODE_DATA_DIR?")
}

func TestMistypedEnvGetsASuggestion(t *testing.T) {
	pegasus, _ := clitest.OnANode(t)
	const meant = "did you mean default_ttl?"
	pegasus("table create t -p 2 --env default_tll=5", app.ExitPrecondition, meant)
	pegasus("table create t -p 2 --env default_ttl=5", app.ExitOK, "")
	pegasus("table env set t ttl=5", app.ExitPrecondition, meant)
	pegasus("table env set t DEFAULT_TTL=5", app.ExitPrecondition, meant)
	pegasus("table env get t default-ttl", app.ExitFailed, meant)
	pegasus("table env unset t defaultttl", app.ExitOK, meant)
	if said := pegasus("table env unset t default_ttl replica.write_throttling", app.ExitOK, ""); strings.Contains(said, "warning") {
		t.Error(said)
	}
}

func TestBrowserFindsTheConsoleOfASecuredNode(t *testing.T) {
	cfg := inprocess.Configure(t, "secured", "127.0.0.1")[0]
	dir := t.TempDir()
	testenv.WriteFile(t, dir+"/node.yaml", string(config.Marshal(cfg, config.DefaultServer())))
	mustSay(t, "security init "+dir+"/s --config "+dir+"/node.yaml", app.ExitOK, "")
	_, err := config.Load(&cfg, dir+"/s/node1/node.yaml", nil)
	testenv.Must(t, err)
	inprocess.Start(t, cfg)
	trust, err := client.TLSFiles(cfg.TLS.CAFile, "", "")()
	testenv.Must(t, err)
	browser := &http.Client{Transport: &http.Transport{TLSClientConfig: trust, DisableKeepAlives: true}}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+cfg.Listen.Meta, nil)
	testenv.Must(t, err)
	r.Header.Set("Accept", "text/html")
	var page *http.Response
	testenv.Eventually(t, "the node answers", func(context.Context) (err error) {
		if page, err = browser.Do(r); err != nil {
			return err
		}
		return page.Body.Close()
	})
	if page.StatusCode != http.StatusOK || page.Request.URL.Path != "/ui/" {
		t.Errorf("%s at %s", page.Status, page.Request.URL)
	}
}

func TestDevNodeInsideAnotherCreatesNothing(t *testing.T) {
	newHome(t)
	testenv.WriteFile(t, "identity.json", `{"version":1,"cluster":"dev","node":1,"incarnation":"x"}`)
	kafka := testenv.FreeAddr(t)
	// With this port the command fails, instead of running on, if it does not refuse the directory.
	line := "server --dev --listen.meta " + kafka + " --dev-kafka " + kafka[strings.LastIndex(kafka, ":")+1:]
	mustSay(t, line, app.ExitFailed, "is inside")
	if _, err := os.Stat("pegasus-data"); err == nil {
		t.Error("the directory was created")
	}
}

func TestDoctorWarnsOfAnExistingNodeAroundAnother(t *testing.T) {
	newHome(t)
	const identity = `{"version":1,"cluster":"dev","node":1,"incarnation":"x"}`
	testenv.WriteFile(t, "pegasus-data/identity.json", identity)
	warns := func() bool { return strings.Contains(clitest.Run(t, nil, "", "doctor --dev").Stdout, "contains /") }
	if warns() {
		t.Error("doctor takes the node's own directory for that of another")
	}
	if testenv.WriteFile(t, "pegasus-data/node1/identity.json", identity); !warns() {
		t.Error("doctor does not mention the other node")
	}
}

//go:build release

package redis

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

// generatedClient generates a Python client from a description in docs/reference, and runs a script of
// testdata with it. The script fails unless it calls every operation.
func generatedClient(t *testing.T, description, script string, args ...string) {
	python, dir := pythonWith(t, "generated"), t.TempDir()
	description = absolute(t, "../../docs/reference/"+description)
	config := filepath.Join(dir, "config.yaml")
	testenv.Must(t, os.WriteFile(config, []byte("post_hooks: []\n"), 0o600)) // they only format
	run := func(args ...string) string {
		cmd := exec.CommandContext(t.Context(), python, append([]string{"-B"}, args...)...)
		cmd.Env = append(os.Environ(), "PYTHONPATH="+dir, "NO_PROXY=127.0.0.1")
		return output(t, cmd)
	}
	run("-m", "openapi_python_client", "generate", "--fail-on-warning", "--meta", "none",
		"--config", config, "--path", description, "--output-path", filepath.Join(dir, "generated"))
	t.Logf("report: %s", strings.TrimSpace(run(append([]string{"testdata/" + script, description}, args...)...)))
}

//suite:norace
func TestGeneratedClientOfRows(t *testing.T) {
	t.Parallel()
	addr, password := testenv.FreeAddr(t), filepath.Join(t.TempDir(), "password")
	testenv.Must(t, os.WriteFile(password, []byte("sesame\n"), 0o600))
	startGateway(t, startSite(t, false), "users", "--rows-listen", addr, "--password-file", password)
	generatedClient(t, "rows-openapi.yaml", "generated_rows.py", "http://"+addr, "sesame")
}

//suite:norace
func TestGeneratedClientOfTheAdminAPI(t *testing.T) {
	t.Parallel()
	kafka, err := embedded.Start(embedded.Options{})
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, kafka.Close()) })
	start := func(name string, id int) *harness.Cluster {
		s, err := harness.OneNode(rig.Binary(t), t.TempDir(), name, id)
		testenv.Must(t, err)
		t.Cleanup(s.Kill)
		testenv.Must(t, s.Start(t.Context()))
		pegasus(t, s, "table", "create", "linked", "--partitions", "2")
		return s
	}
	apply := func(s *harness.Cluster, file *linksfile.File) {
		path := filepath.Join(t.TempDir(), "links.yaml")
		testenv.Must(t, file.Write(path))
		pegasus(t, s, "link", "apply", "--all", "-f", path)
	}
	east, west := start("east", 1), start("west", 2)
	north, south := start("north", 3), start("south", 4)
	apply(east, linksfile.New(kafka.Addresses[0], east.Entry(), west.Entry()).
		Link(linksfile.Link{Table: "linked"}).Feed(linksfile.Feed{Name: "changes", Table: "linked"}))
	apply(north, linksfile.New(kafka.Addresses[0], north.Entry(), south.Entry()).Pair(linksfile.Pair{}))
	url := func(s *harness.Cluster) string { return "http://" + s.Metas()[0] }
	generatedClient(t, "openapi.yaml", "generated_admin.py", url(east), url(west), url(north), "file://"+t.TempDir())
}

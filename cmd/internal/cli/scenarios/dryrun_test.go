package scenarios

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/inprocess"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
)

const dryRunScript = "testdata/dryrun.txt"

type scriptLine struct{ status, command string }

func readDryRunScript(t *testing.T) (lines []scriptLine) {
	text := testenv.ReadFile(t, dryRunScript)
	for line := range strings.Lines(text) {
		if status, command, ok := strings.Cut(strings.TrimSpace(line), " "); ok && status != "#" {
			lines = append(lines, scriptLine{status, command})
		}
	}
	return lines
}

// unrefused returns the commands with --dry-run that no line shows to be refused.
func unrefused(root *cobra.Command, lines []scriptLine) (paths []string) {
	refused := map[*cobra.Command]bool{}
	for _, line := range lines {
		if cmd, _, err := root.Find(strings.Fields(line.command)); err == nil && line.status != "0" && line.status != "do" {
			refused[cmd] = true
		}
	}
	for queue := []*cobra.Command{root}; len(queue) > 0; queue = append(queue[1:], queue[0].Commands()...) {
		if queue[0].Flag("dry-run") != nil && !refused[queue[0]] {
			paths = append(paths, queue[0].CommandPath())
		}
	}
	return paths
}

func TestEveryDryRunIsInTheScript(t *testing.T) {
	root, planted := cli.Root(cli.New(nil, nil, nil)), &cobra.Command{Use: "planted"}
	app.DryRunFlag(planted)
	root.AddCommand(planted)
	// A healthy node refuses neither of the last two.
	want := []string{"pegasus planted", "pegasus cluster balance", "pegasus cluster upgrade finalize"}
	if got := unrefused(root, readDryRunScript(t)); !slices.Equal(got, want) {
		t.Errorf("%s has no refused line for %q, want only %q", dryRunScript, got, want)
	}
}

// dryRunWorld is two clusters, a broker and a directory.
type dryRunWorld struct {
	*testing.T
	dir        string
	east, west *admin.HTTP
}

func newDryRunWorld(t *testing.T) *dryRunWorld {
	broker, err := embedded.Start(embedded.Options{})
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, broker.Close()) })
	w := &dryRunWorld{T: t, dir: t.TempDir()}
	t.Setenv("PEGASUS_CLIENT_CONTEXTS_FILE", filepath.Join(w.dir, "contexts.yaml"))
	east, west := inprocess.Configure(t, "east", "127.0.0.1")[0], inprocess.Configure(t, "west", "127.0.0.1")[0]
	east.Cluster.ID, west.Cluster.ID = 1, 2
	inprocess.Start(t, east)
	inprocess.Start(t, west)
	_, w.east = clitest.On(t, east.Listen.Meta)
	_, w.west = clitest.On(t, west.Listen.Meta)
	for name, text := range map[string]string{
		"large":      strings.Repeat("x", 2<<20),
		"rows.csv":   "hash_key,value\na,1\na,2\n",
		"links.yaml": usersLink(broker, east, west).Feed(linksfile.Feed{Name: "changes", Table: "index"}).String(),
	} {
		testenv.Must(t, os.WriteFile(filepath.Join(w.dir, name), []byte(text), 0o600))
	}
	return w
}

func (w *dryRunWorld) run(line string) (status, output string) {
	at, newestJob := w.east, ""
	if strings.Contains(line, "$WEST") {
		at = w.west
	}
	if jobs, _ := at.Jobs(w.Context()); len(jobs) > 0 {
		newestJob = jobs[0].ID
	}
	args := []string{"--meta", at.Members[0], "--timeout", testenv.Patience.String()}
	for arg := range strings.FieldsSeq(strings.ReplaceAll(line, "$WEST", "")) {
		args = append(args, strings.NewReplacer("$DIR", w.dir, "$JOB", newestJob, "␣", " ", "∅", "").Replace(arg))
	}
	ctx, cancel := context.WithTimeout(w.Context(), testenv.Patience)
	defer cancel()
	var stdout, stderr bytes.Buffer
	return fmt.Sprint(cli.New(strings.NewReader(""), &stdout, &stderr).Run(ctx, args)), stdout.String() + stderr.String()
}

func described[T any](w *dryRunWorld, read func(context.Context) ([]T, error), fields func(T) []any) (list []any) {
	all, err := read(w.Context())
	testenv.Must(w, err)
	for _, one := range all {
		list = append(list, fields(one))
	}
	return list
}

// state describes what only commands change, at east and in the directory.
func (w *dryRunWorld) state() string {
	files, err1 := filepath.Glob(filepath.Join(w.dir, "*"))
	files = slices.DeleteFunc(files, func(name string) bool { return filepath.Ext(name) == ".members" }) // any command may note addresses
	policy, err2 := w.east.Policy(w.Context())
	testenv.Must(w, errors.Join(err1, err2))
	_, rows := w.run("kv mget users bob")
	tables := func(ctx context.Context) ([]admin.Table, error) { return w.east.Tables(ctx, false) }
	return fmt.Sprint(files, policy, rows,
		described(w, tables, func(t admin.Table) []any { return []any{t.ID, t.Name, t.Envs} }),
		described(w, w.east.Nodes, func(n admin.Node) []any { return []any{n.Draining} }),
		described(w, w.east.Jobs, func(j admin.Job) []any { return []any{j.ID, j.Ended()} }),
		described(w, w.east.Schedules, func(s admin.Schedule) []any { return []any{s.Name, s.Paused} }),
		described(w, w.east.Streams, func(s admin.Stream) []any { return []any{s.Name} }),
		described(w, w.east.Links, func(k admin.Link) []any { return []any{k.Name, k.Paused} }),
		described(w, w.east.Feeds, func(f admin.Feed) []any { return []any{f.Name, f.Paused} }))
}

func TestDryRunsExitAsTheirCommands(t *testing.T) {
	testenv.Slow(t)
	w := newDryRunWorld(t)
	for _, line := range readDryRunScript(t) {
		if line.status == "do" {
			testenv.Eventually(t, line.command, func(context.Context) error {
				if status, output := w.run(line.command); status != "0" {
					return errors.New(output)
				}
				return nil
			})
			continue
		}
		before := w.state()
		dry, planned := w.run(line.command + " --dry-run")
		if after := w.state(); after != before {
			t.Errorf("the dry run of %s has changed\n%s\nto\n%s", line.command, before, after)
		}
		if status, output := w.run(line.command); dry != line.status || status != line.status || strings.Contains(planned, admin.ErrNoDryRun.Error()) {
			t.Errorf("%s: the dry run exits with %s and the command with %s, want %s:\n%s%s", line.command, dry, status, line.status, planned, output)
		}
	}
}

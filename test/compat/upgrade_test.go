//go:build release

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

// patience bounds each wait. It is generous, for a busy machine.
const patience = 2 * time.Minute

// commits are those of the releases. The newest cluster version of each is its position, from 1.
var commits = []string{harness.FirstRelease, harness.SecondRelease, harness.ThirdRelease, harness.FourthRelease}

var releases = map[string]func() (string, error){}

func init() {
	for _, commit := range commits {
		releases[commit] = sync.OnceValues(func() (string, error) { return harness.BuildRelease(context.Background(), commit) })
	}
}

// released returns the pegasus command of a release.
func released(t *testing.T, commit string) string {
	old, err := releases[commit]()
	must(t, err)
	return old
}

// fleet is a cluster whose nodes change their binary. The current CLI operates it.
type fleet struct {
	*harness.Cluster
	t *testing.T
}

// newFleet starts a node for each binary. The first three are the control plane, and the third has no
// data role. Four nodes span three sites.
func newFleet(t *testing.T, name string, id int, binaries ...string) *fleet {
	c := rig.New(t, name)
	c.ID = id
	f := &fleet{c.Cluster, t}
	if len(binaries) < 4 {
		f.MetaSettings = []string{"replicas: 1"}
	}
	for i, b := range binaries {
		n, err := f.Add()
		must(t, err)
		n.Binary, n.MetaOnly = b, i == 2
		if len(binaries) == 4 {
			n.Label = "site=" + []string{"a", "b", "c", "c"}[i]
		}
	}
	f.Members = f.Nodes[:min(3, len(f.Nodes))]
	for _, n := range f.Nodes {
		must(t, f.Configure(n))
		must(t, n.Start())
	}
	for _, n := range f.Nodes {
		if !n.MetaOnly {
			must(t, n.AwaitReady(t.Context()))
		}
	}
	f.eventually("", "cluster health")
	return f
}

// try runs a command line, and returns all that it printed with its exit status.
func (f *fleet) try(line string) (string, int) {
	ctx, cancel := context.WithTimeout(f.t.Context(), patience)
	defer cancel()
	cmd := f.Command(ctx, strings.Fields(line)...)
	out, _ := cmd.CombinedOutput() // the status says the same
	return string(out), cmd.ProcessState.ExitCode()
}

func (f *fleet) expect(status int, text, line string) string {
	f.t.Helper()
	out, got := f.try(line)
	if got != status || !strings.Contains(out, text) {
		f.t.Fatalf("%s: pegasus %s: status %d, want %d with %q:\n%s", f.Name, line, got, status, text, out)
	}
	return out
}

func (f *fleet) await(try func(context.Context) error) {
	f.t.Helper()
	must(f.t, testenv.Retry(f.t.Context(), patience, try))
}

// eventually repeats a command until it succeeds and prints the text.
func (f *fleet) eventually(text, line string) {
	f.t.Helper()
	f.await(func(ctx context.Context) error {
		out, status := f.try(line)
		if status == 0 && strings.Contains(out, text) {
			return nil
		}
		_ = retry.Sleep(ctx, 200*time.Millisecond) // each attempt costs a process
		return fmt.Errorf("%s: pegasus %s: status %d, want %q:\n%s", f.Name, line, status, text, out)
	})
}

// restart restarts nodes with a binary, one at a time, as the upgrade runbook does.
func (f *fleet) restart(with string, ids ...int) {
	f.t.Helper()
	for _, id := range ids {
		n := f.Nodes[id-1]
		if len(f.Nodes) > 1 {
			f.expect(0, "", fmt.Sprint("node safe-to-stop --wait 2m ", id))
		}
		<-n.Stop(syscall.SIGTERM)
		n.Binary = with
		must(f.t, n.Start())
		f.expect(0, "", "cluster health --wait 2m")
	}
}

func (f *fleet) upgrade() (status admin.Upgrade) {
	must(f.t, json.Unmarshal([]byte(f.expect(0, "", "cluster upgrade status -o json")), &status))
	return status
}

// awaitReleases waits until the data nodes report a number of different releases.
func (f *fleet) awaitReleases(want int) {
	f.t.Helper()
	f.await(func(context.Context) error {
		found := map[string]bool{}
		for _, n := range f.upgrade().Nodes {
			found[n.Release] = true
		}
		if delete(found, ""); len(found) != want {
			return fmt.Errorf("the nodes report the releases %v, want %d", found, want)
		}
		return nil
	})
}

// expectRefused starts a node with a binary, and expects it to exit with a message.
func (f *fleet) expectRefused(n *harness.Node, with, message string) {
	f.t.Helper()
	n.Kill()
	ctx, cancel := context.WithTimeout(f.t.Context(), patience)
	defer cancel()
	_, err := harness.Output(exec.CommandContext(ctx, with, "server", "--config", n.Config))
	if err == nil || ctx.Err() != nil || !strings.Contains(err.Error(), message) {
		f.t.Fatalf("node %d with the old release: %v, want an exit with %q", n.ID, err, message)
	}
}

// expectAllRefused expects a release of a lower cluster version to exit, with or without data.
func (f *fleet) expectAllRefused(old string, version int) {
	f.t.Helper()
	refusal := "upgrade this node"
	if version < 3 {
		refusal = "format version 2 is not known" // of the raft log store, which a node opens first
	}
	for _, n := range f.Nodes[2:] {
		f.expectRefused(n, old, refusal)
		must(f.t, n.Start())
		f.expect(0, "", "cluster health --wait 2m")
	}
	empty, err := f.Add()
	must(f.t, err)
	must(f.t, f.Configure(empty))
	f.expectRefused(empty, old, fmt.Sprint("the cluster is at version ", metaapi.NewestVersion))
}

// missing returns an error that names a key which the table lacks.
func (f *fleet) missing(ctx context.Context, table string, want []string) error {
	c, err := client.Open(ctx, client.Options{Metas: f.Metas()})
	if err != nil {
		return err
	}
	defer c.Close()
	t, err := c.Table(ctx, table)
	if err != nil {
		return err
	}
	have := map[string]bool{}
	for row, err := range t.ScanAll(ctx, client.ScanOptions{}) {
		if err != nil {
			return err
		}
		have[string(row.HashKey)] = string(row.Value) == string(row.HashKey)
	}
	if i := slices.IndexFunc(want, func(key string) bool { return !have[key] }); i >= 0 {
		return fmt.Errorf("table %s of %s lacks the acknowledged row %s; it has %d of %d", table, f.Name, want[i], len(have), len(want))
	}
	return nil
}

// writer writes new rows at a steady rate.
type writer struct {
	stop func()

	mu     sync.Mutex // guards what follows
	acked  []string
	failed int
}

func startWriter(f *fleet) *writer {
	ctx, cancel := context.WithCancel(f.t.Context())
	c, err := client.Open(ctx, client.Options{Metas: f.Metas()})
	must(f.t, err)
	t, err := c.Table(ctx, table)
	must(f.t, err)
	var wg sync.WaitGroup
	w := &writer{stop: sync.OnceFunc(func() { cancel(); wg.Wait(); c.Close() })}
	f.t.Cleanup(w.stop)
	wg.Go(func() {
		for i := 0; retry.Sleep(ctx, 10*time.Millisecond) == nil; i++ {
			key := fmt.Sprint("row", i)
			err := t.Set(ctx, []byte(key), nil, []byte(key))
			w.mu.Lock()
			if err == nil {
				w.acked = append(w.acked, key)
			} else if ctx.Err() == nil {
				w.failed++
				f.t.Logf("the write of %s failed: %v", key, err)
			}
			w.mu.Unlock()
		}
	})
	return w
}

func (w *writer) rows() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.acked)
}

// sites is the cluster east, which is upgraded under writes, with a log archive and a link to west.
type sites struct {
	east, west *fleet
	writer     *writer
	folder     string
	restores   int
}

func newSites(t *testing.T, old string) *sites {
	broker, err := embedded.Start(embedded.Options{})
	must(t, err)
	t.Cleanup(func() { must(t, broker.Close()) })
	s := &sites{east: newFleet(t, "east", 1, old, old, old, old), west: newFleet(t, "west", 2, old), folder: "file://" + t.TempDir()}
	for _, f := range []*fleet{s.east, s.west} {
		f.expect(0, "", "table create users --partitions 2")
	}
	file, link := filepath.Join(t.TempDir(), "links.yaml"), linksfile.Link{Table: "users", Direction: "standby"}
	must(t, linksfile.New(broker.Addresses[0], s.east.Entry(), s.west.Entry()).Link(link).Write(file))
	s.east.expect(0, "", "link apply --all -f "+file)
	s.east.expect(0, "", "archive start users --cut-every 1s --to "+s.folder)
	s.east.expect(0, "", "backup create --cluster --wait --to "+s.folder)
	s.writer = startWriter(s.east)
	return s
}

// check waits for more writes, and finds all acknowledged ones at both sites.
func (s *sites) check(stage string) {
	s.east.t.Helper()
	before := len(s.writer.rows())
	s.east.await(func(context.Context) error {
		if len(s.writer.rows()) < before+20 {
			return fmt.Errorf("%s: writes fail", stage)
		}
		return nil
	})
	rows := s.writer.rows()
	must(s.east.t, s.east.missing(s.east.t.Context(), table, rows))
	s.west.await(func(ctx context.Context) error { return s.west.missing(ctx, table, rows) })
	s.east.t.Logf("%s: %d rows at both sites", stage, len(rows))
}

// switchOverAndBack moves the writes to west and back. Both commands go to east and print how.
func (s *sites) switchOverAndBack(how string) {
	s.east.t.Helper()
	for _, to := range []string{"west", "east"} {
		s.east.eventually("", "link status")
		s.west.eventually("", "link status")
		s.east.expect(0, how, "link switchover users --to "+to)
	}
}

// restore restores the archive to the present, from the first backup or a later one.
func (s *sites) restore() {
	s.east.t.Helper()
	s.restores++
	rows, name := s.writer.rows(), fmt.Sprint("restored", s.restores)
	line := fmt.Sprintf("restore start --table %s --source users --from %s --exact %s", name, s.folder, time.Now().UTC().Format(time.RFC3339Nano))
	s.east.eventually("", line+" --dry-run")
	s.east.expect(0, "", line+" --wait")
	must(s.east.t, s.east.missing(s.east.t.Context(), name, rows))
}

// fromReleases runs a subtest from the previous release, and in a soak run from each. It passes the
// release's binary and its newest cluster version.
func fromReleases(t *testing.T, test func(t *testing.T, old string, version int)) {
	t.Parallel()
	for version := testenv.Soak(len(commits), 1); version <= len(commits); version++ {
		commit := commits[version-1]
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			test(t, released(t, commit), version)
		})
	}
}

// isNewest reports whether a cluster version leaves nothing to finalize. A release with that version must
// be able to run on whatever the current build has written.
func isNewest(version int) bool { return metaapi.ClusterVersion(version) == metaapi.NewestVersion }

func TestRollingUpgrade(t *testing.T) { fromReleases(t, rollingUpgrade) }

func rollingUpgrade(t *testing.T, old string, version int) {
	const inProcess, asJob = "runs in this process", "runs on cluster east"
	s := newSites(t, old)
	east, before, upgraded := s.east, asJob, admin.UpgradeReady
	if isNewest(version) {
		upgraded = admin.UpgradeFinalized
	}
	if version == 1 {
		before = inProcess // that release could not resume a job
		east.expect(0, "mixed", "cluster upgrade status")
	} else {
		east.eventually("finalized", "cluster upgrade status")
	}
	s.switchOverAndBack(before)
	s.check("released")

	east.restart(rig.Binary(t), 1)
	east.awaitReleases(2)
	if version >= 4 {
		east.eventually("", "table verify users") // both releases compute the same digests
	}
	east.restart(rig.Binary(t), 2, 4)
	east.awaitReleases(1)
	// Node 3 has only the meta role, and may lead.
	out, status := east.try("cluster upgrade finalize --yes")
	refused := status == 3 && strings.Contains(out, fmt.Sprint("supports only version ", version))
	if isNewest(version) && status != 0 || !isNewest(version) && !refused || int(east.upgrade().Version) != version {
		t.Fatalf("finalize with a node of the old release: status %d:\n%s", status, out)
	}
	s.check("mixed")
	east.restart(rig.Binary(t), 3)
	east.eventually(upgraded, "cluster upgrade status")
	east.expect(0, "", "cluster upgrade finalize --dry-run")
	s.switchOverAndBack(before)
	east.expect(0, "", "backup create --cluster --wait --to "+s.folder)
	s.check("upgraded")

	// Node 3 is last, so that it does not lead: the jobs of the old releases find no data-only node from
	// a member without the data role.
	east.restart(old, 4, 2, 1, 3)
	s.check("rolled back")
	s.restore() // the old release reads the backup and the archive of the new one

	east.restart(rig.Binary(t), 1, 2, 3, 4)
	east.eventually(upgraded, "cluster upgrade status")
	east.expect(0, "", "cluster upgrade finalize --yes")
	u := east.upgrade()
	if u.State != admin.UpgradeFinalized || u.Version != u.Newest || len(u.Nodes) != 4 {
		t.Fatalf("after finalize: %+v", u)
	}
	s.switchOverAndBack(asJob)
	s.check("finalized, beside a released site")

	if isNewest(version) {
		east.restart(old, 3, 4)
		east.awaitReleases(2)
		s.check("finalized, and partly rolled back")
	} else {
		east.expectAllRefused(old, version)
	}

	s.west.restart(rig.Binary(t), 1)
	s.west.eventually("", "cluster upgrade finalize --yes")
	s.check("both finalized")
	s.restore()
	s.writer.stop()
	must(t, east.missing(t.Context(), table, s.writer.acked))
	t.Logf("report: %d writes acknowledged and found, %d failed", len(s.writer.acked), s.writer.failed)
}

func TestVersionOfNewCluster(t *testing.T) { fromReleases(t, versionOfNewCluster) }

func versionOfNewCluster(t *testing.T, old string, version int) {
	f := newFleet(t, "new", 1, rig.Binary(t), rig.Binary(t), rig.Binary(t))
	f.eventually("finalized", "cluster upgrade status")

	// A member that has lost its disk can come back with the old release only if that has the newest version.
	n := f.Nodes[2]
	n.Kill()
	must(t, os.RemoveAll(n.DataDir))
	n.Binary = old
	must(t, n.Start())
	state := admin.UpgradeMixed
	if isNewest(version) {
		state = admin.UpgradeFinalized
		f.eventually("", "node safe-to-stop 1") // the majority without node 1 needs the old member
	} else {
		f.await(func(context.Context) error {
			if !strings.Contains(n.Tail(), fmt.Sprintf("node 3 supports only version %d: upgrade that node", version)) {
				return errors.New("the old member was not told why it cannot join")
			}
			return nil
		})
	}
	f.Kill()

	if u := newFleet(t, "mixed", 1, rig.Binary(t), rig.Binary(t), old).upgrade(); int(u.Version) != version || u.State != state {
		t.Errorf("a new cluster with an old member: %+v", u)
	}
}

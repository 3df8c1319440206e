package process

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// fleet is up to five real nodes whose configuration files a test edits as an operator would.
type fleet struct {
	t       *testing.T
	nodes   map[int]*proc
	meta    map[int]string
	cluster *harness.Cluster
}

// newFleet starts a healthy cluster of the given members.
func newFleet(t *testing.T, members ...int) *fleet {
	f := &fleet{t: t, nodes: map[int]*proc{}, meta: map[int]string{}, cluster: newCluster(t, "fleet")}
	for id := 1; id <= 5; id++ {
		f.nodes[id] = addNode(t, f.cluster)
		f.meta[id] = f.nodes[id].Meta
	}
	for _, id := range members {
		f.configure(id, members...).start()
	}
	f.awaitVoters(len(members))
	return f
}

// configure writes the file of a node, which has the meta role if members names it.
func (f *fleet) configure(id int, members ...int) *proc {
	f.cluster.Members = nil
	for _, m := range members {
		f.cluster.Members = append(f.cluster.Members, f.nodes[m].Node)
	}
	if err := f.cluster.Configure(f.nodes[id].Node); err != nil {
		f.t.Fatal(err)
	}
	return f.nodes[id]
}

func (p *proc) editConfig(old, with string) *proc {
	text, err := os.ReadFile(p.Config)
	if err == nil {
		err = os.WriteFile(p.Config, []byte(strings.Replace(string(text), old, with, 1)), 0o600)
	}
	if err != nil {
		p.t.Fatal(err)
	}
	return p
}

func (p *proc) awaitLog(text string) {
	p.t.Helper()
	testenv.Eventually(p.t, "a log line", func(context.Context) error {
		if !strings.Contains(p.logged(), text) {
			return fmt.Errorf("node %d has not logged %q", p.ID, text)
		}
		return nil
	})
}

func (f *fleet) metas() []string {
	var list []string
	for id := range len(f.meta) {
		list = append(list, f.meta[id+1])
	}
	return list
}

func (f *fleet) run(line string) (code int, output string) {
	var out strings.Builder
	code = run(f.t.Context(), append(strings.Fields(line), "--meta", strings.Join(f.metas(), ",")), &out, &out)
	return code, out.String()
}

func (f *fleet) check(line string, code int, text string) error {
	if got, out := f.run(line); got != code || !strings.Contains(out, text) {
		return fmt.Errorf("pegasus %s: status %d, want %d and %q:\n%s", line, got, code, text, out)
	}
	return nil
}

// expect runs a command once; await repeats it until it gives the result.
func (f *fleet) expect(line string, code int, text string) {
	f.t.Helper()
	if err := f.check(line, code, text); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fleet) await(line string, code int, text string) {
	f.t.Helper()
	testenv.Eventually(f.t, line, func(context.Context) error { return f.check(line, code, text) })
}

func (f *fleet) awaitVoters(n int) {
	f.t.Helper()
	f.await("cluster health", exitOK, fmt.Sprintf("control plane  %d of %[1]d alive", n))
}

func (f *fleet) rows() *rows {
	c, table := openTable(f.t, f.metas(), "t", 2)
	f.t.Cleanup(func() { c.Close() })
	data := &rows{t: f.t, tbl: table}
	data.write(10)
	return data
}

func TestRollingRestart(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, 2, 3)
	data := f.rows()
	for i, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL, syscall.SIGTERM} {
		p := f.nodes[i+1]
		f.await(fmt.Sprint("node safe-to-stop ", p.ID), exitOK, "")
		p.Signal(signal)
		<-p.Exited()
		f.expect("cluster health", exitUnhealthy, fmt.Sprintf("node %d (%s) is", p.ID, p.Data))
		f.expect(fmt.Sprint("node safe-to-stop ", p.ID%3+1), exitUnhealthy, "the control plane would keep")
		data.write(5)
		p.start()
	}
	f.awaitVoters(3)
	data.check()
}

func TestControlPlaneGrowsFromOneToThree(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	f := newFleet(t, 1)
	f.expect("cluster member remove 1 --yes", exitPrecondition, "last voter")
	f.expect("cluster member add 2", exitPrecondition, "node 2 does not answer")
	f.configure(2, 1, 2, 3).start()
	f.configure(3, 1, 2, 3).start()
	f.await("cluster health", exitUnhealthy, "pegasus cluster member add 2")
	f.await("cluster member add 2", exitOK, "")
	f.await("cluster member add 3", exitOK, "")
	f.awaitVoters(3)
	f.nodes[1].Kill()
	f.await("table ls", exitOK, "")
	f.nodes[1].start() // its file still names only itself
	f.await("cluster health", exitOK, "meta.members on nodes [1] differs")
}

// Editing meta.members removes no voter, and health says so until the operator has removed them.
func TestControlPlaneShrinksFromFiveToThree(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	f := newFleet(t, 1, 2, 3, 4, 5)
	for _, p := range f.nodes {
		p.Kill()
	}
	for id := 1; id <= 3; id++ {
		f.configure(id, 1, 2, 3).start()
	}
	f.await("cluster health", exitUnhealthy, "control plane  3 of 5 alive")
	f.expect("node safe-to-stop 1", exitUnhealthy, "of 5 voters and needs 3")
	f.expect("cluster member remove 1 --yes", exitPrecondition, "no quorum")
	for _, id := range []string{"4", "5"} {
		f.await("cluster member remove --yes "+id, exitOK, "")
		f.run("node remove --yes " + id) // fails if the node was killed before its first heartbeat
	}
	f.awaitVoters(3)
	f.nodes[1].Kill()
	f.await("table ls", exitOK, "")
}

// The procedure of docs/runbooks/node-replacement.md, applied to the leader.
func TestReplaceAMemberOfThree(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	f := newFleet(t, 1, 2, 3)
	data := f.rows()
	var listed []admin.Meta
	if _, out := f.run("cluster member ls -o json"); json.Unmarshal([]byte(out), &listed) != nil {
		t.Fatal(out)
	}
	old := int(listed[slices.IndexFunc(listed, func(m admin.Meta) bool { return m.Leader })].Node)
	members := slices.DeleteFunc([]int{1, 2, 3, 4}, func(id int) bool { return id == old })

	f.configure(4, members...).start()
	f.await("cluster member add 4", exitOK, "")
	f.await(fmt.Sprint("node drain --wait ", old), exitOK, "")
	f.await(fmt.Sprint("cluster member remove --yes ", old), exitOK, "")
	f.nodes[old].awaitLog("this node was removed from the control plane")
	f.nodes[old].Kill()
	f.await(fmt.Sprint("node remove --yes ", old), exitOK, "")
	for _, id := range members {
		f.configure(id, members...).Signal(syscall.SIGHUP)
		f.nodes[id].awaitLog("configuration reloaded")
	}
	f.awaitVoters(3)
	if _, out := f.run("cluster health"); strings.Contains(out, "warning") {
		t.Error(out)
	}
	f.nodes[members[0]].Kill()
	f.await("table ls", exitOK, "")
	data.write(5)
	data.check()
}

func TestAnotherClusterIDIsRefused(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	f := newFleet(t, 1)
	p := f.configure(2, 1).editConfig("fleet, id: 1", "fleet, id: 9")
	p.start()
	p.awaitLog("this cluster has id 1, the node is configured for 9")
	<-p.Exited()
	f.configure(2, 1).start() // the typo has not spoiled the data directory
	f.await("cluster health", exitOK, "2 of 2 alive")
	for id := 1; id <= 2; id++ {
		p := f.nodes[id]
		p.Kill()
		p.editConfig("fleet, id: 1", "fleet, id: 9").start()
		p.awaitLog("to the cluster with id 1, not 9")
		<-p.Exited()
	}
}

func TestSIGHUPReloads(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1)
	p := f.nodes[1]
	p.editConfig(steadyLeaders, "log: {level: loud}\nsnapshot: {bytes_per_second: 77MiB}").Signal(syscall.SIGHUP)
	p.awaitLog("configuration not reloaded")
	p.editConfig("loud", "debug").Signal(syscall.SIGHUP)
	p.awaitLog(`changed="[snapshot.bytes_per_second log.level]"`)
	p.awaitLog(`restart the node to apply them" keys=[raft.election_ticks]`)
	f.await("table create t --partitions 2 --replicas 1 --if-not-exists", exitOK, "")
	p.awaitLog("level=DEBUG")
	resp, err := http.Get("http://" + p.Data + "/configs")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if page, err := io.ReadAll(resp.Body); !strings.Contains(string(page), "77MiB") {
		t.Errorf("/configs lacks the new rate: %s, error %v", page, err)
	}
}

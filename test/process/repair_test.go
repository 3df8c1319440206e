package process

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/shared/health"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// wipe deletes what a node that is down has on disk.
func (p *proc) wipe() {
	p.t.Helper()
	if err := os.RemoveAll(p.DataDir); err != nil {
		p.t.Fatal(err)
	}
}

// copyDisk copies the directory of a node that is down.
func (p *proc) copyDisk(to string) {
	p.t.Helper()
	if out, err := exec.Command("cp", "-a", p.DataDir, to).CombinedOutput(); err != nil {
		p.t.Fatalf("copy %s: %v\n%s", p.DataDir, err, out)
	}
}

// putBack replaces the directory of a node that is down.
func (p *proc) putBack(from string) {
	p.t.Helper()
	p.wipe()
	if out, err := exec.Command("cp", "-a", from, p.DataDir).CombinedOutput(); err != nil {
		p.t.Fatalf("put back %s: %v\n%s", from, err, out)
	}
}

// remembered is what a node has on disk about how far the log store of another member of the control plane has come.
func (p *proc) remembered(member int) uint64 {
	var roll struct {
		Members map[string]struct {
			LogSequence uint64 `json:"log_sequence"`
		} `json:"members"`
	}
	data, err := os.ReadFile(filepath.Join(p.DataDir, "members.json"))
	if err == nil {
		err = json.Unmarshal(data, &roll)
	}
	if err != nil {
		p.t.Fatal(err)
	}
	return roll.Members[strconv.Itoa(member)].LogSequence
}

// logSequence is how far the log store in a data directory has come. What others remember of it may be seconds older.
func logSequence(t *testing.T, dir string) uint64 {
	store, err := logstore.Open(filepath.Join(dir, "log"), logstore.Options{ReadOnly: true})
	testenv.Must(t, err)
	defer store.Close()
	return store.Sequence()
}

// logged is all that the node has logged.
func (p *proc) logged() string {
	data, err := os.ReadFile(p.Log)
	if err != nil {
		p.t.Fatal(err)
	}
	return string(data)
}

// readyz asks a node whether it is ready: "" when it is, else the reason.
func readyz(ctx context.Context, addr string) string {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/readyz", nil)
	if err != nil {
		return err.Error()
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	switch {
	case err != nil:
		return err.Error()
	case resp.StatusCode == http.StatusOK:
		return ""
	}
	return strings.TrimSpace(string(body))
}

// healthy waits until the cluster says that everything is well.
func healthy(t *testing.T, metas []string) {
	t.Helper()
	control := &admin.HTTP{Members: metas, Timeout: patience}
	testenv.Eventually(t, "a healthy cluster", func(ctx context.Context) error {
		info, err := control.Info(ctx)
		if err != nil {
			return err
		}
		nodes, err := control.Nodes(ctx)
		if err != nil {
			return err
		}
		partitions, err := control.Partitions(ctx, "")
		if err != nil {
			return err
		}
		if h := health.Judge(info, nodes, partitions); !h.Healthy {
			return errors.New(strings.Join(h.Problems, "; "))
		}
		return nil
	})
}

// rows writes and reads rows that must never be lost.
type rows struct {
	t    *testing.T
	tbl  *client.Table
	from int
}

func (r *rows) write(n int) {
	r.t.Helper()
	for range n {
		key := fmt.Sprintf("row%d", r.from)
		testenv.Eventually(r.t, "write "+key, func(ctx context.Context) error { return r.tbl.Set(ctx, []byte(key), []byte("s"), []byte("v"+key)) })
		r.from++
	}
}

func (r *rows) check() {
	r.t.Helper()
	for i := range r.from {
		key := fmt.Sprintf("row%d", i)
		testenv.Eventually(r.t, "read "+key, func(ctx context.Context) error {
			v, err := r.tbl.Get(ctx, []byte(key), []byte("s"))
			if err != nil {
				return err
			}
			if string(v) != "v"+key {
				r.t.Errorf("%s is %q", key, v)
			}
			return nil
		})
	}
}

// A node whose disk was lost, and one whose disk was set back, come back without anybody doing anything: as a data node and as a member of
// the control plane. What was acknowledged stays, also when the other two are all that knows it.
func TestWipedAndOldDisks(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	nodes, metas := processes(t)
	c, tbl := openTable(t, metas, "disks", 8)
	defer c.Close()
	data := &rows{t: t, tbl: tbl}
	data.write(50)
	healthy(t, metas)

	nodes[1].Kill()
	old := filepath.Join(t.TempDir(), "old")
	nodes[1].copyDisk(old)
	before := logSequence(t, old)
	nodes[1].start()
	healthy(t, metas)
	data.write(50)
	testenv.Eventually(t, "others to hear how far node 2 has come", func(context.Context) error {
		data.write(5)
		for _, p := range []*proc{nodes[0], nodes[2]} {
			if n := p.remembered(2); n <= before {
				return fmt.Errorf("node %d remembers %d, and the copy is at %d", p.ID, n, before)
			}
		}
		return nil
	})

	for _, what := range []struct {
		name string
		do   func()
		says string
	}{
		{"old copy", func() { nodes[1].putBack(old) }, "old copy"},
		{"wiped", func() { nodes[1].wipe() }, "disk was lost"},
	} {
		nodes[1].Kill()
		what.do()
		logged := len(nodes[1].logged())
		nodes[1].start()
		testenv.Eventually(t, what.name+": the reason why it waits", func(context.Context) error {
			for line := range strings.Lines(nodes[1].logged()[logged:]) {
				if strings.Contains(line, "this member of the control plane is waiting") && strings.Contains(line, what.says) {
					return nil
				}
			}
			return errors.New("it does not say so")
		})
		data.write(20)
		began := time.Now()
		testenv.Eventually(t, what.name+": ready again", func(ctx context.Context) error {
			if why := readyz(ctx, nodes[1].Data); why != "" {
				return errors.New(why)
			}
			return nil
		})
		healthy(t, metas)
		t.Logf("report: %s: healthy %v after the reason was shown", what.name, time.Since(began).Round(100*time.Millisecond))
		data.check()
	}

	// Now the repaired member counts: without another one the cluster still serves, and restarts as a whole.
	nodes[0].Kill()
	data.write(10)
	data.check()
	nodes[0].start()
	healthy(t, metas)
	for _, p := range nodes {
		p.Kill()
	}
	began := time.Now()
	for _, p := range nodes {
		p.start()
	}
	data.write(1)
	t.Logf("report: all three restarted: the first write after %v", time.Since(began).Round(100*time.Millisecond))
	data.check()
	healthy(t, metas)
}

// Two of three members of the control plane without disks do not make a control plane of their own: the cluster waits for the third one, and
// what it held is there then.
func TestTwoWipedMembersElectNobody(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	nodes, metas := processes(t)
	c, tbl := openTable(t, metas, "kept", 4)
	defer c.Close()
	data := &rows{t: t, tbl: tbl}
	data.write(20)
	healthy(t, metas)
	for _, p := range nodes {
		p.Kill()
	}
	kept := make([]string, 2)
	for i := range kept {
		kept[i] = filepath.Join(t.TempDir(), fmt.Sprint(i))
		nodes[i].copyDisk(kept[i])
		nodes[i].wipe()
		nodes[i].start()
	}
	for i := range kept {
		testenv.Eventually(t, "the reason on /readyz", func(ctx context.Context) error {
			if why := readyz(ctx, metas[i]); !strings.Contains(why, "missing: nodes [3]") {
				return fmt.Errorf("node %d says %q", i+1, why)
			}
			return nil
		})
	}
	nodes[2].start()
	for i := range kept {
		testenv.Eventually(t, "the reason on /readyz", func(ctx context.Context) error {
			if why := readyz(ctx, metas[i]); !strings.Contains(why, "pegasus unsafe rebuild-meta") {
				return fmt.Errorf("node %d says %q", i+1, why)
			}
			return nil
		})
	}
	if !slices.ContainsFunc(nodes, func(p *proc) bool { return readyz(t.Context(), p.Data) == "" }) {
		for i := range kept { // the right disks are found again
			nodes[i].Kill()
			nodes[i].putBack(kept[i])
			nodes[i].start()
		}
		data.check()
		healthy(t, metas)
		return
	}
	t.Fatal("a node is ready although two of three disks are gone")
}

// dataNodes starts a cluster of one member of the control plane and so many data nodes, each in a rack of its own unless racks says otherwise,
// that is gone when the test ends. Data nodes are numbered from 2. All of them have joined: a table made now is spread over all.
func dataNodes(t *testing.T, size int, repairDelay time.Duration, racks ...string) (c *dataCluster) {
	t.Helper()
	c = &dataCluster{t: t, repairDelay: repairDelay, Cluster: newCluster(t, "repair", fmt.Sprint("repair_delay: ", repairDelay))}
	c.Settings = ""
	c.meta = addNode(t, c.Cluster)
	c.meta.MetaOnly, c.Members, c.metas = true, c.Nodes, []string{c.meta.Meta}
	c.start(c.meta)
	for i := range size {
		rack := fmt.Sprintf("r%d", i)
		if i < len(racks) {
			rack = racks[i]
		}
		c.addData(rack)
	}
	control := &admin.HTTP{Members: c.metas, Timeout: patience}
	testenv.Eventually(t, "all nodes to join", func(ctx context.Context) error {
		nodes, err := control.Nodes(ctx)
		if err == nil && len(nodes) < size {
			err = fmt.Errorf("%d of %d have", len(nodes), size)
		}
		return err
	})
	return c
}

// Jobs run on the control plane's leader, which has no data role here.
func TestBackupAndRestoreWithADedicatedControlPlane(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c, folder := dataNodes(t, 1, time.Hour), "file://"+t.TempDir()
	c.run("table", "create", "users", "--partitions", "2", "--replicas", "1")
	c.run("kv", "set", "users", "bob", "name", "Bob")
	c.run("backup", "create", "--tables", "users", "--to", folder, "--wait", "--wait-timeout", patience.String())
	c.run("restore", "start", "--table", "copy", "--source", "users", "--from", folder, "--wait", "--wait-timeout", patience.String())
	if got := c.run("kv", "get", "copy", "bob", "name"); !strings.Contains(got, "Bob") {
		t.Errorf("the restored row is %q", got)
	}
}

type dataCluster struct {
	t *testing.T
	*harness.Cluster
	repairDelay time.Duration
	metas       []string
	meta        *proc
	nodes       []*proc
}

func (c *dataCluster) start(p *proc) {
	c.t.Helper()
	if err := c.Configure(p.Node); err != nil {
		c.t.Fatal(err)
	}
	p.start()
}

// addData starts another data node.
func (c *dataCluster) addData(rack string) *proc {
	c.t.Helper()
	p := addNode(c.t, c.Cluster)
	p.Label = "rack=" + rack
	c.start(p)
	c.nodes = append(c.nodes, p)
	return p
}

// run carries a verb out.
func (c *dataCluster) run(args ...string) string {
	c.t.Helper()
	cmd := exec.Command(c.Binary, append(args, "--meta", c.metas[0])...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		c.t.Fatalf("pegasus %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

func (c *dataCluster) partitions() []admin.Partition {
	c.t.Helper()
	control := &admin.HTTP{Members: c.metas, Timeout: patience}
	list, err := control.Partitions(c.t.Context(), "")
	if err != nil {
		c.t.Fatal(err)
	}
	return list
}

// heard is when the control plane has heard a node for the last time.
func (c *dataCluster) heard(id uint32) time.Time {
	c.t.Helper()
	control := &admin.HTTP{Members: c.metas, Timeout: patience}
	nodes, err := control.Nodes(c.t.Context())
	i := slices.IndexFunc(nodes, func(n admin.Node) bool { return n.ID == id })
	if err != nil || i < 0 {
		c.t.Fatalf("node %d: %v", id, err)
	}
	return nodes[i].LastHeard
}

// Two of three replicas are lost for good: what is left says what would be lost, carries on when it is told to, and is filled up. Other partitions
// never notice.
func TestUnsafeRecoverWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := dataNodes(t, 4, 10*time.Minute)
	cl, tbl := openTable(t, c.metas, "recovered", 4)
	defer cl.Close()
	data := &rows{t: t, tbl: tbl}
	data.write(100)
	healthy(t, c.metas)
	plan := func() (int, string) {
		var out strings.Builder
		return run(t.Context(), []string{"unsafe", "recover", "--dry-run", "--meta", c.metas[0]}, &out, &out), out.String()
	}
	if code, out := plan(); code != exitPrecondition || !strings.Contains(out, "no partition has lost its quorum") {
		t.Fatalf("of a healthy cluster: %s", out)
	}
	// Without nodes 2 and 3 the partitions that have both of them are down, the others serve.
	var both int
	testenv.Eventually(t, "some of the partitions to be on both nodes", func(context.Context) error { // one that is slow to join gets its share later
		both = 0
		for _, p := range c.partitions() {
			n := 0
			for _, r := range p.Replicas {
				if r.Node == 2 || r.Node == 3 {
					n++
				}
			}
			if n == 2 {
				both++
			}
		}
		if both == 0 || both == 4 {
			return fmt.Errorf("%d of 4 are", both)
		}
		return nil
	})
	for _, p := range c.nodes[:2] {
		p.Kill()
		p.wipe()
	}
	testenv.Eventually(t, "the loss to be told", func(context.Context) error {
		if code, out := plan(); code != exitOK || strings.Count(out, "node silent") != 2*both {
			return errors.New(out)
		}
		return nil
	})
	t.Logf("%s", c.run("unsafe", "recover", "--dry-run"))
	c.run("unsafe", "recover", "--yes")
	data.check() // nobody was writing, so nothing is lost
	data.write(20)
	for _, p := range c.nodes[:2] { // come back with empty disks
		p.start()
	}
	healthy(t, c.metas)
	data.check()
	// The copies that were made are good ones.
	c.nodes[2].Kill()
	data.check()
}

// Two of three members of the control plane are lost for good, and the third one is shut out with them: it is rebuilt from the replicas that the
// nodes hold, and rows, tables and settings are there again. The data of the wiped nodes comes from the third one's copies.
func TestRebuildMetaWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	nodes, metas := processes(t)
	verb := func(args ...string) (string, error) {
		cmd := exec.Command(nodes[0].Binary, append(args, "--meta", strings.Join(metas, ","))...)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	must := func(args ...string) string {
		t.Helper()
		out, err := verb(args...)
		if err != nil {
			t.Fatalf("pegasus %s: %v\n%s", strings.Join(args, " "), err, out)
		}
		return out
	}
	testenv.Eventually(t, "make the table", func(context.Context) error {
		out, err := verb("table", "create", "rebuilt", "-p", "4", "-e", "default_ttl=86400", "--if-not-exists")
		if err != nil {
			return errors.New(out)
		}
		return nil
	})
	c, err := client.Open(t.Context(), client.Options{Metas: metas, Timeout: patience})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	tbl, err := c.Table(t.Context(), "rebuilt")
	if err != nil {
		t.Fatal(err)
	}
	data := &rows{t: t, tbl: tbl}
	data.write(50)
	healthy(t, metas)
	testenv.Eventually(t, "a rebuild to be refused beside a leader", func(context.Context) error {
		out, err := verb("unsafe", "rebuild-meta", "--yes")
		if err == nil {
			t.Fatalf("it is done: %s", out)
		}
		if !strings.Contains(out, "there is nothing to rebuild") {
			return errors.New(out)
		}
		return nil
	})
	for _, p := range nodes {
		p.Kill()
	}
	for _, p := range nodes[:2] {
		p.wipe()
	}
	for _, p := range nodes {
		p.start()
	}
	testenv.Eventually(t, "the nodes to be heard", func(context.Context) error {
		out, err := verb("unsafe", "rebuild-meta", "--dry-run")
		if err != nil || !strings.Contains(out, "replicas of 4 of 4 partitions") || strings.Count(out, "replicas\n") != 3 {
			return fmt.Errorf("%v %s", err, out)
		}
		return nil
	})
	t.Logf("%s", must("unsafe", "rebuild-meta", "--dry-run"))
	must("unsafe", "rebuild-meta", "--yes")
	testenv.Eventually(t, "the lost quorums to be told", func(context.Context) error {
		out, err := verb("unsafe", "recover", "--dry-run")
		if err != nil || strings.Count(out, "(entry") != 4 {
			return fmt.Errorf("%v %s", err, out)
		}
		return nil
	})
	must("unsafe", "recover", "--yes")
	data.check()
	if out := must("table", "env", "get", "rebuilt"); !strings.Contains(out, "86400") {
		t.Errorf("the table's settings: %s", out)
	}
	healthy(t, metas)
	data.write(10)
	// The control plane is one of three again.
	nodes[2].Kill()
	data.write(5)
	data.check()
	testenv.Eventually(t, "the dead member to be noticed", func(context.Context) error {
		if out, err := verb("cluster", "info"); err != nil || strings.Count(out, "dead") != 1 {
			return fmt.Errorf("%v %s", err, out)
		}
		return nil
	})
}

// load writes all the time, and keeps how long each write took.
type load struct {
	mu    sync.Mutex // guards what follows
	took  []time.Duration
	fails int
}

// run writes with so many clients until ctx ends.
func (l *load) run(ctx context.Context, tbl *client.Table, clients int) {
	var wg sync.WaitGroup
	for id := range clients {
		wg.Go(func() {
			for n := 0; retry.Sleep(ctx, 20*time.Millisecond) == nil; n++ {
				began := time.Now()
				err := tbl.Set(context.WithoutCancel(ctx), fmt.Appendf(nil, "load%d-%d", id, n%1000), []byte("s"), make([]byte, 256))
				l.mu.Lock()
				if l.took = append(l.took, time.Since(began)); err != nil {
					l.fails++
				}
				l.mu.Unlock()
			}
		})
	}
	wg.Wait()
}

// phase returns how many writes there were since the last call, how many failed, and the 99th percentile.
func (l *load) phase() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	slices.Sort(l.took)
	n, fails, p99 := len(l.took), l.fails, time.Duration(0)
	if n > 0 {
		p99 = l.took[n*99/100]
	}
	l.took, l.fails = nil, 0
	return fmt.Sprintf("%d writes, %d failed, p99 %v", n, fails, p99.Round(100*time.Microsecond))
}

// whole says that each partition is as it should be: three replicas in three racks, none on the given nodes.
func (c *dataCluster) whole(racks map[uint32]string, without ...uint32) error {
	for _, p := range c.partitions() {
		seen := map[string]bool{}
		for _, r := range p.Replicas {
			if slices.Contains(without, r.Node) || r.Role == "learner" {
				return fmt.Errorf("partition %d has a %s on node %d", p.Index, r.Role, r.Node)
			}
			seen[racks[r.Node]] = true
		}
		if len(p.Replicas) != 3 || len(seen) != 3 || !p.Serving {
			return fmt.Errorf("partition %d: %+v", p.Index, p.Replicas)
		}
	}
	return nil
}

// A node that stays away is replaced after the delay, within its rack; a drained one is emptied and can be removed; a new one gets its share. All
// that while clients write.
func TestRepairUnderLoad(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := dataNodes(t, 4, 8*time.Second, "a", "b", "c", "c") // nodes 2, 3, 4, 5
	racks := map[uint32]string{2: "a", 3: "b", 4: "c", 5: "c", 6: "c"}
	cl, tbl := openTable(t, c.metas, "loaded", 8)
	defer cl.Close()
	data := &rows{t: t, tbl: tbl}
	data.write(50)
	healthy(t, c.metas)

	var l load
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var running sync.WaitGroup
	running.Go(func() { l.run(ctx, tbl, 8) })
	defer running.Wait()
	defer stop()
	enough := func(context.Context) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.took) < testenv.Soak(1000, 2000) {
			return fmt.Errorf("%d writes", len(l.took))
		}
		return nil
	}
	testenv.Eventually(t, "load", enough)
	t.Logf("report: at rest: %s", l.phase())

	c.nodes[3].Kill() // node 5
	began := time.Now()
	testenv.Eventually(t, "node 5 to be replaced", func(context.Context) error { return c.whole(racks, 5) })
	if silent := time.Since(c.heard(5)); silent < c.repairDelay {
		t.Errorf("replaced after a silence of %v, the delay is %v", silent, c.repairDelay)
	}
	t.Logf("report: node 5 replaced after %v: %s", time.Since(began).Round(100*time.Millisecond), l.phase())
	c.nodes[3].start()

	c.addData("c") // node 6
	began = time.Now()
	testenv.Eventually(t, "node 6 to have its share", func(context.Context) error {
		n := 0
		for _, p := range c.partitions() {
			for _, r := range p.Replicas {
				if r.Node == 6 && r.Role != "learner" {
					n++
				}
			}
		}
		if n < 2 {
			return fmt.Errorf("it has %d replicas", n)
		}
		return nil
	})
	t.Logf("report: node 6 has its share after %v: %s", time.Since(began).Round(100*time.Millisecond), l.phase())

	began = time.Now()
	c.run("node", "drain", "4", "--wait")
	t.Logf("report: node 4 drained after %v: %s", time.Since(began).Round(100*time.Millisecond), l.phase())
	testenv.Eventually(t, "all to be whole without node 4", func(context.Context) error { return c.whole(racks, 4) })
	c.nodes[2].Kill()
	c.run("node", "remove", "4", "--yes")
	stop()
	running.Wait()
	data.check()
	healthy(t, c.metas)
}

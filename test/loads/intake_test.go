package loads

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/seal"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/jobtest"
)

func openLocal(_ context.Context, url string) (blob.Store, error) { return local.Open(url) }

// control is a control plane that knows nothing but jobs.
type control struct {
	c     *cluster
	nodes load.Nodes
	ahead atomic.Int64 // how far its clock is, in nanoseconds

	mu      sync.Mutex // guards what follows
	renamed bool       // the table is not "users" any more
	swapped bool       // another table is
	gone    bool       // another cluster has its clients
	stored  map[string]job.Job
	board   *jobtest.Board
	stop    func()
}

func (c *cluster) newControl(nodes load.Nodes) *control {
	p := &control{c: c, nodes: nodes, stored: map[string]job.Job{}}
	p.lead()
	c.t.Cleanup(func() { p.stop() })
	return p
}

// PutJob implements job.Store.
func (p *control) PutJob(j *job.Job, done func(error)) {
	p.mu.Lock()
	p.stored[j.ID] = *j
	p.mu.Unlock()
	done(nil)
}

// DeleteJob implements job.Store.
func (p *control) DeleteJob(_ string, done func(error)) { done(errors.New("not now")) }

// Identity implements intake.Cluster.
func (p *control) Identity() (string, uint8, error) { return "this-cluster", p.c.id, nil }

// Table implements intake.Cluster.
func (p *control) Table(name string) (intake.Table, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if name != "users" || p.renamed {
		return intake.Table{}, intake.ErrNoTable
	}
	if p.swapped {
		return intake.Table{ID: tableID + 1, Partitions: p.c.partitions}, nil
	}
	return intake.Table{ID: tableID, Partitions: p.c.partitions}, nil
}

// Has implements intake.Cluster.
func (p *control) Has(id int32) (bool, error) { return id == tableID, nil }

// Jobs implements intake.Cluster.
func (p *control) Jobs() []*job.Job {
	p.mu.Lock()
	board := p.board
	p.mu.Unlock()
	return board.List()
}

// Elsewhere implements intake.Cluster.
func (p *control) Elsewhere(int32) (string, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.gone {
		return "another cluster has taken over its writes", nil
	}
	return "", nil
}

func (p *control) takeOver() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.gone = true
}

func (p *control) rename() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.renamed = true
}

// lead has another member of the control plane go on with what is stored.
func (p *control) lead() {
	w := &intake.Worker{
		Cluster: p, Nodes: p.nodes, Open: openLocal, Logger: slog.New(slog.DiscardHandler),
		Driver: func(d *load.Driver) { d.Pause, d.Patience = 10*time.Millisecond, 2*time.Second },
	}
	p.mu.Lock()
	var jobs []*job.Job
	for _, j := range p.stored {
		jobs = append(jobs, &j)
	}
	p.mu.Unlock()
	board := jobtest.NewBoard(p, jobtest.Workers{intake.Kind: w, intake.FollowKind: w}, jobs...)
	p.mu.Lock()
	p.board = board
	p.mu.Unlock()
	ctx, cancel := context.WithCancel(context.Background())
	var stepping sync.WaitGroup
	stepping.Go(func() {
		for ctx.Err() == nil {
			board.Step(time.Now().Add(time.Duration(p.ahead.Load())))
			time.Sleep(2 * time.Millisecond)
		}
	})
	p.stop = func() {
		cancel()
		stepping.Wait()
		board.Resign()
	}
}

func (p *control) create(id, from string) {
	p.c.t.Helper()
	p.board.Submit(p.c.t, id, intake.Kind, intake.Spec{From: from, Table: "users"})
}

func (p *control) look(id string) job.Job {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stored[id]
}

func (p *control) end(id string) job.Job {
	p.c.t.Helper()
	var j job.Job
	defer func() {
		if !j.Ended() {
			p.c.t.Logf("job %s is %s, %s, %d of %d %s: %s\n%s", id, j.Phase, j.State, j.Completed, j.Total, j.Unit, j.Why, p.c.state())
		}
	}()
	p.c.eventually("the end of job "+id, func() bool { j = p.look(id); return j.Ended() })
	return j
}

// writeSet makes a set of rows 0 to n-1 and returns its address.
func writeSet(t *testing.T, id string, partitions int32, n int) (url string, m *set.Manifest) {
	t.Helper()
	url = "file://" + filepath.Join(t.TempDir(), "set")
	store, err := local.Open(url)
	must(t, err)
	defer store.Close()
	m, err = set.Write(t.Context(), store, set.Options{
		LoadID: id, Table: set.Table{Name: "users", PartitionCount: partitions}, TableBytes: 2 << 10, Scratch: t.TempDir(),
	}, func(_ context.Context, w *set.Writer) error {
		var all [][]byte
		for i := range n {
			all = append(all, rowKey(i))
		}
		slices.SortFunc(all, slices.Compare)
		for p := range partitions {
			part := w.Partition(p)
			for _, key := range all {
				if keys.PartitionOf(keys.RouteHash(key), partitions) == p {
					if err := part.Add(key, 0, fmt.Appendf(nil, "loaded %x", key)); err != nil {
						return err
					}
				}
			}
			if err := part.Close(); err != nil {
				return err
			}
		}
		return nil
	})
	must(t, err)
	return url, m
}

func loadedRows(n int) map[string]string {
	out := map[string]string{}
	for i := range n {
		out[string(rowKey(i))] = fmt.Sprintf("loaded %x", rowKey(i))
	}
	return out
}

func newTableCluster(t *testing.T, partitions int32) *cluster {
	return newCluster(t, partitions, map[string]load.Maker{intake.Kind: intake.Maker(intake.MakerOptions{Open: openLocal})})
}

// A set gets into a table whatever its number of partitions, once.
func TestSetsOfAnyShape(t *testing.T) {
	c := newTableCluster(t, 4)
	p := c.newControl(c.control())
	for _, partitions := range []int32{4, 8, 2, 3} {
		n := 500 + int(partitions)*100
		url, _ := writeSet(t, fmt.Sprint("shape ", partitions), partitions, n)
		id := fmt.Sprint("j", partitions)
		p.create(id, url)
		if j := p.end(id); j.Phase != job.Done {
			t.Fatalf("%s: %s", j.Phase, j.Why)
		}
		want := loadedRows(max(n, 1300))
		if partitions == 4 {
			want = loadedRows(n)
		}
		if got := c.rows(); !maps.Equal(got, want) {
			t.Errorf("set of %d partitions: %d rows, want %d", partitions, len(got), len(want))
		}
		c.write(1, "after")
		p.create(id+"again", url)
		if j := p.end(id + "again"); j.Phase != job.Done || !strings.Contains(j.Why, "already ingested") {
			t.Errorf("a second time: %s: %s", j.Phase, j.Why)
		}
		if got := c.rows()[string(rowKey(1))]; got != "after" {
			t.Errorf("after a second load of the same set row 1 is %q", got)
		}
	}
	c.equalReplicas()
}

// A wrong set is refused with the name of the file, and leaves nothing.
func TestBadSetsAreRefused(t *testing.T) {
	c := newTableCluster(t, 2)
	p := c.newControl(c.control())
	c.write(3, "before")
	for name, spoil := range map[string]func(path string, m *set.Manifest) (want string){
		"truncated": func(path string, m *set.Manifest) string {
			f := m.Partitions[1].Files[0]
			must(t, os.Truncate(filepath.Join(path, f.Name), f.Bytes-10))
			return f.Name
		},
		"changed": func(path string, m *set.Manifest) string {
			f := m.Partitions[0].Files[0]
			data, err := os.ReadFile(filepath.Join(path, f.Name))
			must(t, err)
			data[len(data)/2] ^= 1
			must(t, os.WriteFile(filepath.Join(path, f.Name), data, 0o644))
			return f.Name
		},
		"missing": func(path string, m *set.Manifest) string {
			f := m.Partitions[0].Files[1]
			must(t, os.Remove(filepath.Join(path, f.Name)))
			return f.Name
		},
		"another cluster's": func(path string, m *set.Manifest) string {
			m.ClusterUUID = "other"
			saveManifest(t, path, m)
			return set.ManifestName
		},
		"newer format": func(path string, m *set.Manifest) string {
			m.Format = 99
			saveManifest(t, path, m)
			return "upgrade"
		},
		"fewer rows than it says": func(path string, m *set.Manifest) string {
			m.Partitions[0].Files[0].Rows++
			m.Rows++
			saveManifest(t, path, m)
			return m.Partitions[0].Files[0].Name
		},
		"files of two partitions swapped": func(path string, m *set.Manifest) string {
			a, b := &m.Partitions[0].Files[0], &m.Partitions[1].Files[0]
			a.Name, a.SHA256, a.Bytes, b.Name, b.SHA256, b.Bytes = b.Name, b.SHA256, b.Bytes, a.Name, a.SHA256, a.Bytes
			saveManifest(t, path, m)
			return ".sst"
		},
	} {
		url, m := writeSet(t, strings.Map(letter, name), 2, 500)
		want := spoil(strings.TrimPrefix(url, "file://"), m)
		p.create(name, url)
		if j := p.end(name); j.Phase != job.Failed || !strings.Contains(j.Why, want) {
			t.Errorf("%s: %s: %s, want a failure that names %s", name, j.Phase, j.Why, want)
		}
	}
	if got := c.rows(); len(got) != 1 {
		t.Errorf("%d rows after loads that failed, want 1", len(got))
	}
	c.clean()
}

func letter(r rune) rune {
	if r >= 'a' && r <= 'z' {
		return r
	}
	return '-'
}

func saveManifest(t *testing.T, path string, m *set.Manifest) {
	t.Helper()
	data, err := json.Marshal(m)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(path, set.ManifestName), seal.Add(data), 0o644))
}

// clean waits until nothing is left of loads that were not ingested.
func (c *cluster) clean() {
	c.t.Helper()
	c.eventually("staged files to go", func() bool {
		for _, m := range c.machines {
			for i := range c.partitions {
				g := m.group(i)
				names, _ := m.disk.List(filepath.Join("node/replicas", fmt.Sprintf("%s.%d", g.ID().Partition, g.ID().Member), "loads"))
				if s, active := g.ActiveLoad(); active || len(names) > 0 || g.TouchedBytes() > 0 {
					_ = s
					return false
				}
			}
		}
		return true
	})
}

// newStagingLoad is a cluster whose job j1 has made files of a load, and does not get to its decision.
func newStagingLoad(t *testing.T) (*cluster, *control) {
	c := newTableCluster(t, 2)
	p := c.newControl(&stalling{Nodes: c.control(), step: load.Seal})
	url, _ := writeSet(t, "l1", 2, 500)
	p.create("j1", url)
	c.eventually("files to be made", func() bool { j := p.look("j1"); return j.State == "staging" && j.Completed > 0 })
	return c, p
}

func TestCancelLeavesNothing(t *testing.T) {
	c, p := newStagingLoad(t)
	c.write(3, "during")
	p.board.Cancel("j1", "enough", func(error) {})
	if j := p.end("j1"); j.Phase != job.Cancelled {
		t.Errorf("%s: %s", j.Phase, j.Why)
	}
	if got := c.rows(); len(got) != 1 || got[string(rowKey(3))] != "during" {
		t.Errorf("%v", got)
	}
	c.clean()
}

// (I4) The same set is loaded by two jobs that begin before the partitions know of either: one of them goes on, and the other one
// fails without a trace.
func TestSetIsLoadedByOneJobAtATime(t *testing.T) {
	c := newTableCluster(t, 2)
	url, _ := writeSet(t, "l1", 2, 500)
	p := c.with(func(p *control, nodes load.Nodes) load.Nodes {
		return &calling{Nodes: nodes, step: load.Start, call: sync.OnceFunc(func() {
			p.create("j2", url)
			c.eventually("the other job to begin", func() bool { j := p.look("j2"); return j.State == "starting load" || j.Ended() })
		})}
	})
	p.create("j1", url)
	if j := p.end("j2"); j.Phase != job.Failed || !strings.Contains(j.Why, "job j1 ") {
		t.Errorf("j2: %s: %s", j.Phase, j.Why)
	}
	if j := p.end("j1"); j.Phase != job.Done || !maps.Equal(c.rows(), loadedRows(500)) {
		t.Errorf("j1: %s: %s", j.Phase, j.Why)
	}
}

// A load is cancelled while its partitions are out of reach, for longer than other clean-ups may take: they are free of it once they are back.
func TestPartitionIsBackLongAfterACancel(t *testing.T) {
	c, p := newStagingLoad(t)
	c.machines[2].halt()
	c.machines[3].halt()
	p.board.Cancel("j1", "enough", func(error) {})
	c.eventually("the clean-up", func() bool { return p.look("j1").State == "undo" })
	began := p.look("j1").DeadlineUnix
	p.ahead.Store(int64(3 * time.Hour))
	c.eventually("the clean-up to be overdue", func() bool { j := p.look("j1"); return j.DeadlineUnix > began || j.Ended() })
	c.machines[2].start()
	c.machines[3].start()
	if j := p.end("j1"); j.Phase != job.Cancelled {
		t.Fatalf("%s: %s", j.Phase, j.Why)
	}
	c.clean()
}

// A table that gets another name, or takes the place of another one, is still the one that the load is for.
func TestTableIsRenamedDuringALoad(t *testing.T) {
	c := newTableCluster(t, 2)
	url, _ := writeSet(t, "l1", 2, 500)
	p := c.newControl(&stalling{Nodes: c.control(), step: load.Seal})
	p.create("j1", url)
	c.eventually("the load to have begun", func() bool { j := p.look("j1"); return j.State == "staging" })
	p.rename()
	p.board.Cancel("j1", "enough", func(error) {})
	p.end("j1")
	c.clean()

	p = c.with(func(p *control, nodes load.Nodes) load.Nodes {
		return &calling{Nodes: nodes, step: load.Seal, call: p.rename}
	})
	p.create("j2", url)
	if j := p.end("j2"); j.Phase != job.Done || len(c.rows()) != 500 {
		t.Errorf("%s: %s, and there are %d rows", j.Phase, j.Why, len(c.rows()))
	}
}

// with is control with nodes that tell it something.
func (c *cluster) with(wrap func(p *control, nodes load.Nodes) load.Nodes) *control {
	p := c.newControl(nil)
	p.stop()
	p.nodes = wrap(p, c.control())
	p.lead()
	return p
}

// A load that is not decided yet when another cluster takes the table over leaves nothing.
func TestNoLoadIsDecidedWhereClientsAreGone(t *testing.T) {
	c := newTableCluster(t, 2)
	c.write(3, "before")
	for _, step := range []load.Step{load.Make, load.Seal} {
		p := c.with(func(p *control, nodes load.Nodes) load.Nodes {
			return &calling{Nodes: nodes, step: step, call: p.takeOver}
		})
		url, _ := writeSet(t, "l-"+string(step), 2, 500)
		p.create("j", url)
		if j := p.end("j"); j.Phase != job.Failed || !strings.Contains(j.Why, "another cluster has taken over its writes") {
			t.Errorf("taken over at %s: %s: %s", step, j.Phase, j.Why)
		}
		if got := c.rows(); len(got) != 1 {
			t.Errorf("taken over at %s: %d rows, want 1", step, len(got))
		}
		c.clean()
	}
}

// recoverAt makes partition 1 anew, when a step is asked for, from a node that was stopped by then.
func (c *cluster) recoverAt(step load.Step, stopped *machine) func(*control, load.Nodes) load.Nodes {
	return func(_ *control, nodes load.Nodes) load.Nodes {
		return &calling{Nodes: nodes, step: step, call: sync.OnceFunc(func() {
			for _, m := range c.machines {
				if m != stopped {
					must(c.t, m.host.Remove(m.group(1).ID()))
				}
			}
			stopped.start()
			must(c.t, stopped.host.Recover(stopped.group(1).ID(), 1))
		})}
	}
}

// A partition that is recovered by force, once the load was decided, from a replica that had not heard of it: the load ends, and says so. One that
// had heard of the start gets the rest.
//
//suite:norace
func TestPartitionIsRecoveredDuringALoad(t *testing.T) {
	testenv.Slow(t)
	for _, step := range []load.Step{load.Start, load.Seal} {
		c := newTableCluster(t, 2)
		last := c.machines[3]
		p := c.with(func(p *control, nodes load.Nodes) load.Nodes {
			return &calling{Nodes: c.recoverAt(load.Ingest, last)(p, nodes), step: step, call: sync.OnceFunc(last.halt)}
		})
		url, m := writeSet(t, "l1", 2, 500)
		p.create("j", url)
		j := p.end("j")
		want, phase := 500, job.Done
		if step == load.Start {
			want, phase = 0, job.Failed
			for _, f := range m.Partitions[0].Files {
				want += int(f.Rows)
			}
			if !strings.Contains(j.Why, "partition 1: ") || !strings.Contains(j.Why, "rebuild the dataset") {
				t.Error(j.Why)
			}
		}
		if got := c.rows(); len(got) != want || j.Phase != phase {
			t.Errorf("stopped at %s: %s: %s, and there are %d rows, want %d", step, j.Phase, j.Why, len(got), want)
		}
		url, _ = writeSet(t, "l2", 2, 500)
		p.create("again", url)
		if j := p.end("again"); j.Phase != job.Done || len(c.rows()) != 500 {
			t.Errorf("stopped at %s, another load: %s: %s", step, j.Phase, j.Why)
		}
	}
}

// Once a load is decided nobody reads the set any more: a member that was away meanwhile gets the files from the others.
func TestSetGoesOnceTheLoadIsDecided(t *testing.T) {
	testenv.Slow(t)
	c := newTableCluster(t, 2)
	url, _ := writeSet(t, "l1", 2, 500)
	last := c.machines[3]
	last.halt()
	p := c.with(func(_ *control, nodes load.Nodes) load.Nodes {
		return &calling{Nodes: nodes, step: load.Ingest, call: sync.OnceFunc(func() {
			must(t, os.RemoveAll(strings.TrimPrefix(url, "file://")))
			last.start()
		})}
	})
	p.create("j", url)
	if j := p.end("j"); j.Phase != job.Done || !maps.Equal(c.rows(), loadedRows(500)) {
		t.Errorf("%s: %s", j.Phase, j.Why)
	}
	c.equalReplicas()
}

// become has all partitions take in a status of the table.
func (c *cluster) become(status metaapi.TableStatus) {
	raw := c.describe(status)
	for p := range c.partitions {
		c.eventually("the table to be "+string(status), func() bool {
			g, done := c.leading(p), make(chan error, 1)
			if g == nil {
				return false
			}
			g.SetTable(raw, func(err error) { done <- err })
			return <-done == nil
		})
	}
}

// A table that is dropped between the decision and the ingest, or in the middle of that, and recalled later has the whole load, also where nodes
// have lost their power meanwhile.
func TestTableIsDroppedAndRecalledDuringALoad(t *testing.T) {
	testenv.Slow(t)
	c := newTableCluster(t, 2)
	for n, asked := range []int{1, 2} { // partitions that are asked to ingest before the table is dropped
		count, mu := 0, sync.Mutex{}
		p := c.with(func(_ *control, nodes load.Nodes) load.Nodes {
			return &calling{Nodes: nodes, step: load.Ingest, call: func() {
				mu.Lock()
				defer mu.Unlock()
				if count++; count == asked {
					c.become(metaapi.TableDropped)
					c.machines[keys.NodeID(n+1)].powerCut()
				}
			}}
		})
		url, _ := writeSet(t, fmt.Sprint("l", n), 2, 500+n)
		p.create("j", url)
		c.eventually("the table to be dropped", func() bool { mu.Lock(); defer mu.Unlock(); return count >= asked })
		p.stop() // the control plane has another leader by the time that the table is recalled
		c.become(metaapi.TableAvailable)
		p.lead()
		if j := p.end("j"); j.Phase != job.Done || !maps.Equal(c.rows(), loadedRows(500+n)) {
			t.Errorf("%s: %s, and there are %d rows, want %d", j.Phase, j.Why, len(c.rows()), 500+n)
		}
		c.equalReplicas()
	}
}

// stalling never gets an answer for one step.
type stalling struct {
	load.Nodes
	step load.Step
}

func (n *stalling) Ask(ctx context.Context, node keys.NodeID, q *load.Query) (*load.Reply, error) {
	if q.Step == n.step {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return n.Nodes.Ask(ctx, node, q)
}

// Another member of the control plane takes over at each step, and a node loses its power, while clients write.
func TestControlPlaneFailsOverAtEachStep(t *testing.T) {
	testenv.Slow(t)
	c := newTableCluster(t, 2)
	for n, step := range []load.Step{load.Start, load.Make, load.Made, load.Seal, load.Ingest} {
		for i := range 60 {
			c.write(i, "before")
		}
		reached := make(chan struct{})
		w := c.startWriter(3, 14, 15, 9)
		started := &calling{Nodes: c.control(), step: load.Seal, call: sync.OnceFunc(w.round)}
		nodes := &calling{Nodes: started, step: step, call: sync.OnceFunc(func() { close(reached) })}
		p := c.newControl(nodes)
		url, _ := writeSet(t, fmt.Sprint("l", n), 2, 500)
		p.create("j", url)
		<-reached
		p.stop()
		c.machines[keys.NodeID(n%3+1)].powerCut()
		p.lead()
		c.eventually("the ingest", func() bool { j := p.look("j"); return j.Decided || j.Ended() })
		j := p.end("j")
		written := w.end()
		if j.Phase != job.Done {
			t.Fatalf("taken over at %s: %s: %s", step, j.Phase, j.Why)
		}
		want := loadedRows(500)
		for i, value := range written {
			if want[string(rowKey(i))] = value; value == "" {
				delete(want, string(rowKey(i)))
			}
		}
		if got := c.rows(); !maps.Equal(got, want) {
			t.Errorf("taken over at %s: %d rows, want %d", step, len(got), len(want))
		}
		c.equalReplicas()
	}
}

// calling tells of the first time that a step is asked for.
type calling struct {
	load.Nodes
	step load.Step
	call func()
}

func (n *calling) Ask(ctx context.Context, node keys.NodeID, q *load.Query) (*load.Reply, error) {
	if q.Step == n.step {
		n.call()
	}
	return n.Nodes.Ask(ctx, node, q)
}

// A load does not say that a table has its rows when another one has taken its place.
func TestTableIsSwappedDuringALoad(t *testing.T) {
	c := newTableCluster(t, 2)
	url, _ := writeSet(t, "l1", 2, 50)
	p := c.with(func(p *control, nodes load.Nodes) load.Nodes {
		return &calling{Nodes: nodes, step: load.Seal, call: func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.swapped = true
		}}
	})
	p.create("j1", url)
	if j := p.end("j1"); j.Phase != job.Failed || !strings.Contains(j.Why, "was replaced") || len(c.rows()) != 0 {
		t.Fatalf("%s: %s, and there are %d rows", j.Phase, j.Why, len(c.rows()))
	}
	c.clean()
}

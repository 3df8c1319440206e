package loads

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// numbers makes rows 0 to the number that its spec is, with the value "loaded".
func (c *cluster) numbers(_ context.Context, s load.Stage, o load.Order, progress func(completed, total int64)) (out load.Files, err error) {
	var n int
	if err := json.Unmarshal(o.Spec, &n); err != nil {
		return out, err
	}
	var rows [][]byte
	for i := range n {
		if k := rowKey(i); c.partitionOf(k) == o.Partition.Index {
			rows = append(rows, k)
		}
	}
	slices.SortFunc(rows, bytes.Compare)
	f, err := s.MakeFile(o.Load, func(w *engine.TableWriter) error {
		for _, k := range rows {
			if err := w.Add(k, mutation.Value{Timetag: o.Timetag, Data: []byte("loaded")}); err != nil {
				return err
			}
		}
		return nil
	})
	progress(f.Bytes, f.Bytes)
	return load.Files{Files: []load.File{f}, Rows: uint64(len(rows)), MaxTimetag: o.Timetag}, err
}

func TestDriverBringsALoadIntoAllPartitions(t *testing.T) {
	makers := map[string]load.Maker{}
	c := newCluster(t, 4, makers)
	makers["numbers"] = c.numbers
	for i := range 50 {
		c.write(2*i, "before")
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	d := &load.Driver{Nodes: c.control(), Load: "l1", Table: tableID, Cluster: 1, Pause: 10 * time.Millisecond}
	_, err := d.Start(ctx, false, 1<<20)
	must(t, err)
	rows, err := d.Make(ctx, "numbers", json.RawMessage("60"), func(int64, int64, string) {})
	must(t, err)
	if rows != 60 {
		t.Errorf("%d rows, want 60", rows)
	}
	c.write(10, "during")
	must(t, d.Seal(ctx))
	decided, err := d.Clock(ctx)
	must(t, err)
	must(t, d.Ingest(ctx, decided))
	got := c.rows()
	for i, want := range map[int]string{0: "loaded", 10: "during", 59: "loaded", 61: "", 98: "before"} {
		if got[string(rowKey(i))] != want {
			t.Errorf("row %d is %q, want %q", i, got[string(rowKey(i))], want)
		}
	}
	c.equalReplicas()
}

// (L1) A load is started once more, since one partition could not have its first timetag, or since another driver took over. A member that has not heard of
// that makes no files: their rows would have the timetag of before.
func TestMemberThatMissedAStartMakesNoFiles(t *testing.T) {
	makers := map[string]load.Maker{}
	c := newCluster(t, 1, makers)
	makers["numbers"] = c.numbers
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	heard := &calling{Nodes: c.control(), step: load.Made, call: func() { c.deafen(0) }}
	d := &load.Driver{Nodes: heard, Load: "l1", Table: tableID, Cluster: 1, Pause: 10 * time.Millisecond}
	first, err := d.Start(ctx, false, 1<<20)
	must(t, err)
	for _, m := range c.machines {
		c.eventually("all members to know the first start", func() bool { _, known := m.group(0).Load("l1"); return known })
	}
	var leader *machine
	c.eventually("a leader", func() bool { leader = c.leader(0); return leader != nil })
	for _, id := range []keys.NodeID{1, 2} { // the first that is asked for files
		if id != leader.id {
			c.deafen(id)
			break
		}
	}
	second, err := d.Start(ctx, false, 1<<20)
	must(t, err)
	if second <= first {
		t.Fatalf("started with %s, and then with %s", first, second)
	}
	_, err = d.Make(ctx, "numbers", json.RawMessage("60"), func(int64, int64, string) {})
	must(t, err)
	must(t, d.Seal(ctx))
	must(t, d.Ingest(ctx, 0))
	for key, tag := range c.timetags() {
		if tag != second {
			t.Errorf("row %q has timetag %s, want %s", key, tag, second)
		}
	}
	c.equalReplicas()
}

// A member that has no room for the files is waited for, and named with the reason.
func TestMemberWithoutRoomIsNamed(t *testing.T) {
	testenv.Slow(t)
	makers := map[string]load.Maker{}
	c := newCluster(t, 2, makers)
	makers["numbers"] = c.numbers
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	d := &load.Driver{Nodes: c.control(), Load: "l1", Table: tableID, Cluster: 1, Pause: 10 * time.Millisecond}
	_, err := d.Start(ctx, false, 1<<20)
	must(t, err)
	c.machines[3].host.SetDiskFull(true)
	var trouble atomic.Value
	made := make(chan error, 1)
	go func() {
		_, err := d.Make(ctx, "numbers", json.RawMessage("60"), func(_, _ int64, why string) { trouble.Store(why) })
		made <- err
	}()
	for p := range c.partitions {
		c.eventually("the others to have the files", func() bool {
			for _, id := range []keys.NodeID{1, 2} {
				g := c.machines[id].group(p)
				s, _ := g.Load("l1")
				if missing, err := g.Missing("l1", s.Files); !s.Made || err != nil || len(missing) > 0 {
					return false
				}
			}
			return true
		})
	}
	trouble.Store("")
	c.eventually("the reason", func() bool {
		why, _ := trouble.Load().(string)
		return strings.Contains(why, "node 3 cannot copy the files") && strings.Contains(why, replica.ErrDiskFull.Error())
	})
	c.machines[3].host.SetDiskFull(false)
	must(t, <-made)
	if why := trouble.Load(); why != "" {
		t.Errorf("in the end: %s", why)
	}
	must(t, d.Seal(ctx))
	must(t, d.Ingest(ctx, 0))
	c.equalReplicas()
}

// Many small partitions are copied one behind the other, without a pause.
func TestCopiesFollowEachOther(t *testing.T) {
	testenv.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		makers := map[string]load.Maker{}
		c := newCluster(t, 64, makers)
		makers["numbers"] = c.numbers
		d := &load.Driver{Nodes: c.control(), Load: "l1", Table: tableID, Cluster: 1, Pause: 10 * time.Millisecond, Parallel: 64}
		_, err := d.Start(t.Context(), false, 1<<20)
		must(t, err)
		began := time.Now()
		_, err = d.Make(t.Context(), "numbers", json.RawMessage("640"), func(int64, int64, string) {})
		must(t, err)
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("it took %s", took)
		}
	})
}

// cutting takes the power from the node that is asked for a step, once, before or after it has carried the step out.
type cutting struct {
	load.Nodes
	c     *cluster
	step  load.Step
	after bool
	once  sync.Once
}

func (n *cutting) Ask(ctx context.Context, node keys.NodeID, q *load.Query) (*load.Reply, error) {
	if q.Step != n.step {
		return n.Nodes.Ask(ctx, node, q)
	}
	cut := func() { n.once.Do(n.c.machines[node].powerCut) }
	if n.after {
		defer cut()
		return n.Nodes.Ask(ctx, node, q)
	}
	cut()
	return n.Nodes.Ask(ctx, node, q)
}

// writer writes some rows over and over, and knows what it wrote last.
type writer struct {
	c     *cluster
	rows  []int
	last  map[int]string
	count atomic.Int64 // of writes that have ended
	stop  func()
	done  sync.WaitGroup
}

func (c *cluster) startWriter(rows ...int) *writer {
	w := &writer{c: c, rows: rows, last: map[int]string{}}
	ctx, stop := context.WithCancel(context.Background())
	w.stop = stop
	c.t.Cleanup(func() { w.end() })
	w.done.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			i := rows[n%len(rows)]
			w.last[i] = fmt.Sprint(n)
			if n%5 == 4 {
				w.last[i] = ""
			}
			c.write(i, w.last[i])
			w.count.Add(1)
		}
	})
	return w
}

// round returns once each row was written by a write that began after the call: behind the start of a load these win against its rows, and those before lose.
func (w *writer) round() {
	until := w.count.Load() + int64(len(w.rows)) + 1 // one may be under way
	for deadline := time.Now().Add(patience); w.count.Load() < until; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			w.c.t.Error("nothing can be written")
			return
		}
	}
}

func (w *writer) end() map[int]string {
	w.stop()
	w.done.Wait()
	return w.last
}

// A node loses its power at each step of a load, while clients write and delete: all rows are loaded, and what was written during the load is
// there, deletes too.
//
//suite:norace
func TestPowerCutAtEachStep(t *testing.T) {
	testenv.Slow(t)
	makers := map[string]load.Maker{}
	c := newCluster(t, 2, makers)
	makers["numbers"] = c.numbers
	for n, step := range []load.Step{load.Start, load.Make, load.Made, load.Seal, load.Ingest, load.Look} {
		for i := range 60 {
			c.write(i, "before")
		}
		w := c.startWriter(3, 14, 15, 9)
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		d := &load.Driver{
			Nodes: &cutting{Nodes: c.control(), c: c, step: step, after: n%2 == 0}, Load: fmt.Sprintf("l%d", n), Table: tableID, Cluster: 1,
			Pause: 10 * time.Millisecond,
		}
		_, err := d.Start(ctx, false, 1<<20)
		must(t, err)
		w.round()
		_, err = d.Make(ctx, "numbers", json.RawMessage("60"), func(int64, int64, string) {})
		must(t, err)
		must(t, d.Seal(ctx))
		decided, err := d.Clock(ctx)
		must(t, err)
		must(t, d.Ingest(ctx, decided))
		written := w.end()
		cancel()
		got := c.rows()
		for i := range 60 {
			want, touched := written[i]
			if !touched {
				want = "loaded"
			}
			if got[string(rowKey(i))] != want {
				t.Errorf("power cut at %s: row %d is %q, want %q", step, i, got[string(rowKey(i))], want)
			}
		}
		c.equalReplicas()
	}
}

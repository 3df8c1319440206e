//suite:norace
package sim

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/sim/seeds"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/history"
)

var damageFlag = flag.Bool("sim.damage", false, "a worker runs the seeds of TestDamage")

// coveringDamageSeeds is how many seeds, from 1 on, have every kind of operation between them.
const coveringDamageSeeds = 12

// As long as each row is intact on some replica, no row is lost, whatever the operator does by the runbooks.
func TestDamage(t *testing.T) {
	total, failed, count := report{Faults: map[string]int{}}, 0, cmp.Or(*seedsFlag, testenv.Count(2, testenv.Soak(coveringDamageSeeds, 500)))
	if *traceFlag {
		testenv.Must(t, runDamage(*seedFlag, t.Output()).Err)
		return
	}
	args := []string{"-sim.worker", "-sim.damage", fmt.Sprintf("-sim.tail=%d", *tailFlag)}
	testenv.Must(t, seeds.Run(t.Context(), *seedFlag, count, args, func(seed uint64, r report, died error) (more bool) {
		if total.add(&r); died != nil || r.Failure != "" {
			failed++
			t.Errorf("seed %d: %s %v\n%s\nrepeat it with: make sim-damage SEEDS=1 SEED=%[1]d", seed, r.Failure, died, r.Tail)
		}
		return failed < maxFailures
	}))
	t.Logf("%d seeds: %v", count, total.Faults)
	hasEveryKind := count >= 100 || count >= coveringDamageSeeds && *seedFlag == 1
	for _, what := range []string{"drain", "replace", "refused to stop", "split", "shrink", "rebuild-meta", "renamed log", "recovered", "repaired", "salvaged"} {
		if hasEveryKind && total.Faults[what] == 0 {
			t.Errorf("no seed had %q", what)
		}
	}
}

// In this seed, a split's child loses its newest tables, and shows its parent's owner and higher index.
func TestDamagedChildIsNotTakenForItsParent(t *testing.T) {
	testenv.Slow(t)
	testenv.Must(t, runDamage(81, nil).Err)
}

func TestDamageSparesTheRowsOfAnotherPartition(t *testing.T) {
	InWorld(1, nil, func(w *World) {
		row := input{key: "k", new: strings.Repeat("v", 4200)}
		r := &damageRun{runner: runner{w: w}, table: &Table{Partitions: 2}, rows: []input{row}}
		for _, id := range []keys.PartitionID{{Index: 0}, {Index: 1}} {
			hit := false
			for range 64 {
				hit = hit || r.anywhere(id, []byte(row.new)) >= 0
			}
			if hit != r.belongs(row, id) {
				t.Errorf("partition %s damages the file: %t", id, hit)
			}
		}
	})
}

// damageRun damages the files of several nodes at once, lets an operator work, and checks every row.
type damageRun struct {
	runner
	table *Table
	// rows are written once, and fill a block each. So the run knows which replicas have each of them intact.
	rows   []input
	counts map[string]int
	rotten map[*Node]bool
}

func runDamage(seed uint64, verbose io.Writer) (res *Result) {
	InWorld(seed, verbose, func(w *World) {
		c := NewCluster(w, RandomOptions(w))
		defer c.End()
		r := &damageRun{runner: runner{c: c, w: w}, counts: map[string]int{}, rotten: map[*Node]bool{}}
		r.run()
		res = &Result{Seed: seed, Err: w.Err(), Trace: w.Trace, Faults: r.counts}
	})
	return res
}

func (r *damageRun) run() {
	if r.table = r.createTable("t", 2); r.table == nil {
		return
	}
	r.c.rotting = true
	r.writeRows(24)
	r.load = &Load{Table: r.table, Clients: 3, Think: r.w.Between(30*time.Millisecond, 300*time.Millisecond)}
	r.load.Start(r.c)
	steps := []func(){r.drain, r.replace, r.replace, r.splitTable, r.shrink, r.restart, r.scrubOne}
	for range 2 {
		if r.settle(); r.w.Chance(0.2) {
			r.loseMajority()
			continue
		} else if r.w.Chance(0.2) {
			r.damageLogs()
			continue
		}
		for i := range r.table.Partitions {
			r.damage(keys.PartitionID{Table: r.table.ID, Index: i})
		}
		for range r.w.Rand.IntN(4) {
			if r.w.Err() == nil {
				steps[r.w.Rand.IntN(len(steps))]()
				r.operate(r.w.Between(0, 4*time.Second), func() bool { return false })
			}
		}
	}
	r.settle()
	r.checkRows()
	for _, e := range ask[admin.EventList](r, "/events?table=t").Events {
		r.counts[e.Action]++
	}
	if r.c.rotting = false; r.w.Err() == nil {
		clear(r.c.check.digests)
		r.audit()
	}
}

func (r *damageRun) note(what string) {
	r.counts[what]++
	r.w.Trace.Printf("OPERATOR: %s", what)
}

// do repeats an operation until its outcome is known.
func (r *damageRun) do(cl *Client, in input) (result output) {
	done := false
	var try func()
	try = func() {
		cl.Do(in, opLimit, func(out output, ok bool) {
			if result, done = out, ok && !out.unknown; !done {
				try()
			}
		})
	}
	try()
	r.await(auditLimit, "an operation on row "+in.key, func() (string, bool) { return "no answer", done })
	return result
}

func (r *damageRun) writeRows(count int) {
	cl := r.c.NewClient(0, r.table)
	for range count {
		i := len(r.rows)
		value := make([]byte, 4200)
		_, _ = randomBytes{r.w.Rand}.Read(value)
		r.rows = append(r.rows, input{kind: history.Put, key: fmt.Sprintf("after all rows of the load %02d", i), new: string(value)})
		r.do(cl, r.rows[i])
	}
}

func (r *damageRun) checkRows() {
	cl := r.c.NewClient(0, r.table)
	for _, row := range r.rows {
		if r.do(cl, input{kind: history.Get, key: row.key}).value != row.new {
			r.w.Fail(CheckDurable, "row %q is lost", row.key)
		}
	}
}

// damage leaves each row of a partition intact on one replica, which differs from row to row.
func (r *damageRun) damage(id keys.PartitionID) {
	nodes := slices.DeleteFunc(r.c.All(), func(n *Node) bool { return n.Group(id) == nil })
	if r.w.Err() != nil || r.w.Chance(0.2) {
		return
	}
	r.w.Rand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	keepers := nodes[:1+r.w.Rand.IntN(len(nodes))]
	rows := slices.DeleteFunc(slices.Clone(r.rows), func(row input) bool { return !r.belongs(row, id) })
	for i := 1; i < len(rows); i += 2 { // the index does not say where one block ends and its neighbour begins
		keeper := keepers[r.w.Rand.IntN(len(keepers))]
		for _, n := range nodes {
			if n != keeper && r.w.Chance(0.6) {
				r.rot(n, id, func(data []byte) int { return findRow(data, rows[i]) })
			}
		}
	}
	if len(keepers) < len(nodes) && r.w.Chance(0.3) { // indexes, metadata keys, manifests and the load's rows
		r.rot(nodes[len(nodes)-1], id, func(data []byte) int { return r.anywhere(id, data) })
	}
}

// anywhere chooses a byte in every second file. It spares a file with a row of another partition: after a split
// both halves link to it, and this node may keep that row's last copy.
func (r *damageRun) anywhere(id keys.PartitionID, data []byte) int {
	offset := r.w.Rand.IntN(2*len(data)+1) - len(data) - 1
	if slices.ContainsFunc(r.rows, func(row input) bool { return !r.belongs(row, id) && findRow(data, row) >= 0 }) {
		return -1
	}
	return offset
}

func (r *damageRun) belongs(row input, id keys.PartitionID) bool {
	return keys.PartitionOf(keys.Hash([]byte(row.key)), r.table.Partitions) == id.Index
}

// findRow returns an offset in the middle of a row's block, or -1.
func findRow(data []byte, row input) int { return bytes.Index(data, []byte(row.new[2000:2016])) }

// rot flips a bit in each file of a replica for which at is not negative. Files that are linked to it change too.
func (r *damageRun) rot(n *Node, id keys.PartitionID, at func(data []byte) int) {
	var dir string
	_ = n.Group(id).ReadApplied(func(v replica.View) error { dir = v.Engine().Dir(); return v.Engine().Flush() })
	names, _ := n.Disk.FS.List(dir)
	for _, name := range names {
		if !strings.HasSuffix(name, ".sst") && !strings.HasPrefix(name, "MANIFEST") {
			continue
		}
		path := n.Disk.FS.PathJoin(dir, name)
		data, err := n.Disk.content(path)
		must(err)
		if offset := at(data); offset >= 0 {
			f, err := n.Disk.FS.MemFS.OpenReadWrite(path)
			must(err)
			_, err = f.WriteAt([]byte{data[offset] ^ 1}, int64(offset))
			must(cmp.Or(err, f.Sync(), f.Close()))
			r.counts["flipped bits"]++
			r.rotten[n] = true
			r.w.Trace.Printf("DAMAGE: node %d, byte %d of %s", n.ID, offset, path)
		}
	}
}

// scrub reports whether all replicas of a node are intact.
func scrub(n *Node) (intact bool) {
	if intact = n.Up(); intact {
		n.Process.Do(func() {
			n.Process.host.Each(func(g *replica.Group) { intact = g.Verify(func(int) error { return nil }) == nil && intact })
		})
	}
	return intact
}

// checkSpread fails if a replica is damaged on a node where no bit was flipped.
func (r *damageRun) checkSpread() {
	for _, n := range r.c.All() {
		if n.Up() && !r.rotten[n] {
			n.Process.host.Each(func(g *replica.Group) {
				if why := g.Status().Quarantined; strings.Contains(why, "checksum") {
					r.w.Fail(CheckDurable, "damage has spread to node %d: %s", n.ID, why)
				}
			})
		}
	}
}

func (r *damageRun) scrubOne() {
	if n := r.c.pick(running); n != nil {
		scrub(n)
	}
}

func (r *damageRun) restart() {
	if start, ok := crashOne(r.c); ok {
		r.w.After(r.w.Between(0, 6*time.Second), start)
	}
}

// loseMajority sets two of the control plane's three nodes back, once the third has every write.
func (r *damageRun) loseMajority() {
	if r.w.Err() != nil {
		return
	}
	first, knows := r.w.Rand.IntN(3), r.w.Chance(0.7)
	victims := []*Node{r.c.All()[first], r.c.All()[(first+1)%3]}
	for _, n := range victims {
		n.Stop()
		n.keepCopy()
		n.Start()
	}
	_ = r.w.Run(r.w.Now() + 8*time.Second)
	r.c.quietUntil = r.w.Now() + 4*time.Second
	_ = r.w.Run(r.w.Now() + 3*time.Second)
	for _, n := range victims {
		n.Crash()
		n.Disk, n.lostData = n.old, knows
	}
	if r.w.Chance(0.7) { // else its head start wins most elections
		for _, n := range r.c.All() {
			if n.Up() {
				n.Stop()
			}
		}
	}
	_ = r.w.Run(r.w.Now() + time.Second)
	r.c.Heal()
	r.rebuildMeta()
}

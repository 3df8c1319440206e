package sim

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
)

// Options of a cluster. RandomOptions chooses them from a world's randomness.
type Options struct {
	Name  string
	ID    uint8 // what the cluster's own timetags carry: 1
	Nodes int
	Metas int // the first of the nodes have a member of the control plane

	Tick           time.Duration
	ElectionTicks  int
	HeartbeatTicks int

	LogKeepBytes       uint64
	TruncateEntries    uint64
	EntryCacheBytes    int64
	MaxUnflushed       time.Duration
	MaxInflightEntries int
	OverlapBytes       int
	MaxQueuedWrites    int

	NodeTimeout  time.Duration
	RepairDelay  time.Duration
	BalanceAfter time.Duration

	// ClockDrift is by how much the speed of a node's clocks may differ from that of the world.
	ClockDrift float64
	// ClockOffset is by how much the wall clocks of all nodes are ahead of the world's in the beginning.
	ClockOffset time.Duration

	overSites bool // the racks are sites
}

// RandomOptions are those of some cluster.
func RandomOptions(w *World) Options {
	pick := func(n ...int) int { return n[w.Rand.IntN(len(n))] }
	return Options{
		Name: "simulated", Nodes: pick(3, 3, 4, 5), Metas: 3,
		Tick: 50 * time.Millisecond, ElectionTicks: 10, HeartbeatTicks: 2,
		LogKeepBytes: uint64(pick(1, 4<<10, 64<<10, 1<<20)), TruncateEntries: uint64(pick(4, 32, 256)),
		EntryCacheBytes: int64(pick(-1, 4<<10, 1<<20)), MaxUnflushed: time.Duration(pick(1, 3, 10)) * time.Second,
		MaxInflightEntries: pick(1, 4), OverlapBytes: pick(1, 16<<10), MaxQueuedWrites: pick(4, 16384),
		NodeTimeout: 3 * time.Second, RepairDelay: time.Duration(pick(3, 8, 60)) * time.Second, BalanceAfter: 4 * time.Second,
		ClockDrift: 0.02,
	}
}

// Cluster is nodes, a network between them, and what acts on them.
type Cluster struct {
	W       *World
	Net     *Network
	Options Options
	ended   bool // a restart that was planned earlier must not happen
	Stats   Stats

	nodes map[keys.NodeID]*Node
	ids   []keys.NodeID // in order
	check *checks

	starts      []func(*Process)
	describe    func(*metaapi.Table)
	described   uint64 // grows by more than a version of the control plane's tables ever does
	collectable func(p *Process, id keys.PartitionID, origin uint8) hlc.Timestamp
	tables      int              // that came and went
	dropped     map[int32]string // tables whose data is to be gone in the end
	calm        bool             // no faults any more
	rotting     bool             // files are being damaged: replicas may stop, and no checker may find the damage for them
	lostDisk    bool             // a node has lost its disk, or a part: no other one does before the end of the run

	quietUntil time.Duration // clients begin nothing before

	splits []*splitRun // in progress
}

// Stats count what a run has seen.
type Stats struct {
	Crashes, Starts, Snapshots, Refused int
	Leaders                             int                   // terms of groups with a leader that served
	Digests                             int                   // compared with that of another replica at the same index
	Splits                              int                   // that ended
	SplitCrashes                        [len(splitStages)]int // by stage
}

// NewCluster starts the nodes of a new cluster.
func NewCluster(w *World, o Options) *Cluster {
	c := &Cluster{W: w, Net: newNetwork(w), Options: o, nodes: map[keys.NodeID]*Node{}, check: newChecks(), dropped: map[int32]string{}}
	o.ID = cmp.Or(o.ID, 1)
	c.Options = o
	for i := range o.Nodes {
		n := &Node{
			c: c, ID: keys.NodeID(i + 1), Rack: string(rune('a' + i%3)), Meta: i < o.Metas, Disk: newDisk(),
			rate: 1 + o.ClockDrift*(2*w.Rand.Float64()-1), jumped: o.ClockOffset,
		}
		c.nodes[n.ID] = n
		c.ids = append(c.ids, n.ID)
	}
	for _, n := range c.All() {
		n.Start()
	}
	w.After(checkEvery, c.sample)
	return c
}

// OnStart has fn called for each process that starts from now on: an actor's own code runs beside the product's there, with Process.Loop
// and Process.Later, and ends with the process.
func (c *Cluster) OnStart(fn func(*Process)) { c.starts = append(c.starts, fn) }

// DescribeTables has fn complete what nodes are told of each table: what a feature would have stored in the control plane. Once fn has something
// new to say, Described is to be called.
func (c *Cluster) DescribeTables(fn func(*metaapi.Table)) { c.describe = fn }

// Described has the nodes hear of their tables anew, each with its next heartbeat.
func (c *Cluster) Described() { c.described += 1 << 32 }

// CollectTombstones has fn say up to which timestamp the tombstones of an origin may go in a partition that a process leads; see
// replica.HostOptions. Without it they all stay.
func (c *Cluster) CollectTombstones(fn func(p *Process, id keys.PartitionID, origin uint8) hlc.Timestamp) {
	c.collectable = fn
}

// All lists the nodes, in order.
func (c *Cluster) All() []*Node {
	var out []*Node
	for _, id := range c.ids {
		out = append(out, c.nodes[id])
	}
	return out
}

// Node returns a node, nil if there is none of that id.
func (c *Cluster) Node(id keys.NodeID) *Node { return c.nodes[id] }

func (c *Cluster) metaMembers() []meta.MetaMember {
	var out []meta.MetaMember
	for _, n := range c.All() {
		if n.Meta {
			out = append(out, meta.MetaMember{Node: n.ID, ClientAddr: n.metaAddr(), PeerAddr: n.peerAddr()})
		}
	}
	return out
}

func (c *Cluster) nodeAt(peerAddr string) *Node {
	i := slices.IndexFunc(c.ids, func(id keys.NodeID) bool { return c.nodes[id].peerAddr() == peerAddr })
	if i < 0 {
		return nil
	}
	return c.nodes[c.ids[i]]
}

// Node is a machine: a disk, clocks, and a process while it is up.
type Node struct {
	ID      keys.NodeID
	Rack    string
	Meta    bool
	Disk    *Disk
	Process *Process // nil while it is down
	// SlowDisk is added to each write of the log, up to twice.
	SlowDisk time.Duration

	c       *Cluster
	paused  bool
	rate    float64       // of its clocks
	jumped  time.Duration // of its wall clock
	refused error         // why the control plane does not want it
	disks   int           // that it has had

	old      *Disk // a copy
	oldAt    time.Duration
	tookPart time.Duration // how long the process did that crashed last
	lostData bool          // its next process finds the log incomplete
	replaced bool          // it has lost its disk: its replicas are held, removed and made anew
	damaged  bool          // its log store: that breaks one log, or the node does not start before its disk is replaced
}

// epoch is when every world begins.
var epoch = time.Unix(1_800_000_000, 0).UTC()

func (n *Node) elapsed() time.Duration { return time.Duration(float64(n.c.W.Now()) * n.rate) }

// localTime is how long the world takes for d on the node's clocks.
func (n *Node) localTime(d time.Duration) time.Duration { return time.Duration(float64(d) / n.rate) }

// mono is the node's monotonic clock.
func (n *Node) mono() int64 { return int64(n.elapsed()) + 1 }

// Wall is the node's wall clock, which may jump.
func (n *Node) Wall() time.Time { return epoch.Add(n.elapsed() + n.jumped) }

// Steady is the wall clock without its jumps: what differences of two readings of time.Now show, which come from the monotonic clock.
func (n *Node) Steady() time.Time { return epoch.Add(n.elapsed()) }

// ClientAddr is where clients and other clusters find the node.
func (n *Node) ClientAddr() string { return fmt.Sprintf("10.0.0.%d:34801", n.ID) }
func (n *Node) metaAddr() string   { return fmt.Sprintf("10.0.0.%d:34601", n.ID) }
func (n *Node) peerAddr() string   { return fmt.Sprintf("10.0.0.%d:34701", n.ID) }

func (n *Node) labels() map[string]string {
	if n.c.Options.overSites {
		return map[string]string{spread.SiteLabel: n.Rack}
	}
	return map[string]string{spread.RackLabel: n.Rack}
}

func (n *Node) newIncarnation() string {
	n.disks++
	return fmt.Sprintf("disk-%d-%d", n.ID, n.disks)
}

// diskTime is what a write of the log with its sync takes.
func (n *Node) diskTime() time.Duration {
	d := n.c.W.Between(100*time.Microsecond, 2*time.Millisecond)
	if n.SlowDisk > 0 {
		d += n.c.W.Between(n.SlowDisk, 2*n.SlowDisk)
	}
	return d
}

// Up says whether a process runs, paused or not.
func (n *Node) Up() bool { return n.Process != nil }

// Paused says whether the process stands still.
func (n *Node) Paused() bool { return n.paused }

// Start starts a process on the node's disk, unless its cluster has ended.
func (n *Node) Start() {
	if n.Process != nil || n.c.ended {
		return
	}
	n.c.Stats.Starts++
	n.c.W.Trace.Printf("node %d starts", n.ID)
	p, err := n.c.open(n)
	if err != nil && n.damaged && errors.Is(err, logstore.ErrCorrupt) {
		n.c.W.Trace.Printf("node %d does not start with a damaged log, its disk is replaced", n.ID)
		n.damaged = false
		n.Wipe()
		p, err = n.c.open(n)
	}
	if err != nil {
		n.c.W.Fail(CheckInvariants, "node %d does not start: %v", n.ID, err)
		return
	}
	n.Process = p
	n.paused = false
	n.refused = nil
	p.start()
	for _, fn := range n.c.starts {
		fn(p)
	}
	p.kick()
	p.check()
}

// Crash ends the process; the disk forgets what was not synced.
func (n *Node) Crash() {
	if n.Process == nil {
		return
	}
	n.c.Stats.Crashes++
	n.c.W.Trace.Printf("node %d crashes", n.ID)
	n.tookPart = n.Process.tookPart()
	n.Disk.freeze()
	n.Process.end()
	n.Disk.crash()
	n.Process, n.paused = nil, false
}

// Stop ends the process in good order, and the disk keeps everything.
func (n *Node) Stop() {
	if n.Process == nil {
		return
	}
	n.c.W.Trace.Printf("node %d stops", n.ID)
	p := n.Process
	p.dead = true
	for p.logs.Step() {
	}
	p.end()
	n.Process, n.paused = nil, false
}

// Pause makes the process stand still; time goes on.
func (n *Node) Pause() {
	if n.Process != nil && !n.paused {
		n.c.W.Trace.Printf("node %d pauses", n.ID)
		n.paused = true
	}
}

// Resume lets the process go on. It finds everything that came meanwhile.
func (n *Node) Resume() {
	if n.Process == nil || !n.paused {
		return
	}
	n.c.W.Trace.Printf("node %d goes on", n.ID)
	n.paused = false
	held := n.Process.held
	n.Process.held = nil
	for _, fn := range held {
		n.Process.Later(n.c.W.Between(0, time.Millisecond), fn)
	}
}

// JumpClock moves the wall clock.
func (n *Node) JumpClock(by time.Duration) {
	n.c.W.Trace.Printf("wall clock of node %d jumps by %v", n.ID, by)
	n.jumped += by
}

// Wipe gives a node that is down an empty disk. One at a time is what a cluster has to bear.
func (n *Node) Wipe() {
	n.c.W.Trace.Printf("node %d gets an empty disk", n.ID)
	n.Disk, n.replaced = newDisk(), true
}

// keepCopy remembers the disk of a node that is down.
func (n *Node) keepCopy() {
	n.old, n.oldAt = n.Disk.copy(), n.c.W.Now()
}

// SetBack gives a node that is down its disk as it was when the copy was made, if its last process took part for long after that: what a
// node has done since others were told of its disk last, nobody can see.
func (n *Node) SetBack() (ok bool) {
	if n.old == nil || n.tookPart < oldEnough {
		return false
	}
	n.c.W.Trace.Printf("node %d gets its disk of %v", n.ID, n.oldAt)
	n.Disk = n.old
	n.old = nil
	n.replaced = true
	return true
}

// oldEnough is more than the time between two sequences that others keep of a node.
const oldEnough = 5 * time.Second

// damageLog flips a bit of what the log of a node that is down has synced. It says whether there was something. The newest batch stays as it is:
// damage to it looks like a write that was cut off, since nothing was written behind it that could tell.
func (n *Node) damageLog() bool {
	names, err := n.Disk.FS.List(logDir)
	must(err)
	suffix := ".log"
	if slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, ".seg") }) {
		suffix = ".seg"
	}
	for _, name := range slices.Backward(names) {
		path := n.Disk.FS.PathJoin(logDir, name)
		if size := n.Disk.FS.syncs.witnessedBytes(path); strings.HasSuffix(path, suffix) && size > 0 {
			at := n.c.W.Rand.IntN(size)
			if suffix == ".seg" { // most of each block is padding
				at = at&^4095 + at%128
			}
			n.c.W.Trace.Printf("log of node %d is damaged at byte %d of %s, of which %d have a witness", n.ID, at, name, size)
			must(n.Disk.flip(path, at, uint(n.c.W.Rand.IntN(8))))
			n.damaged = true
			return true
		}
	}
	return false
}

// refused notes that the control plane does not want the node: a server ends then.
func (c *Cluster) refused(p *Process, err error) {
	c.Stats.Refused++
	p.node.refused = err
	c.W.Trace.Printf("node %d is refused: %v", p.node.ID, err)
	c.W.After(0, func() {
		if p.node.Process == p {
			p.node.Stop()
		}
	})
}

// Group is a node's replica of a partition, nil if it is down or has none.
func (n *Node) Group(id keys.PartitionID) *replica.Group {
	if n.Process == nil {
		return nil
	}
	return n.Process.host.Group(id)
}

// Ask sends a request of the client protocol to the control plane's member on a node. answer is called once, with nil for no answer.
func (c *Cluster) Ask(n *Node, name string, req wire.Message, answer func(wire.Message)) {
	var buf wire.Writer
	wire.AppendRequest(&buf, &wire.Request{Name: name}, req)
	var parsed wire.Request
	must(wire.ParseRequest(buf.Bytes(), &parsed))
	answered := false
	once := func(m wire.Message) {
		if !answered {
			answered = true
			answer(m)
		}
	}
	c.W.After(clientLatency(c.W), func() {
		if p := n.Process; p != nil && p.meta != nil {
			p.Do(func() {
				p.meta.Handle(name, parsed.Body, func(_ wire.ErrorCode, m wire.Message) {
					if !p.dead {
						c.W.After(clientLatency(c.W), func() { once(m) })
					}
				})
			})
		}
	})
	c.W.After(askTimeout, func() { once(nil) })
}

const askTimeout = 5 * time.Second

// clientLatency is how long a message between a client and a node takes.
func clientLatency(w *World) time.Duration { return w.Between(latencyMin, 2*latencyMax) }

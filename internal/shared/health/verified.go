package health

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// Verifier asks a node for VerifiedCopies.
type Verifier interface {
	VerifyCopies(ctx context.Context, addr string, sharedWith []uint32) (admin.VerifiedCopies, error)
}

// StopCheck decides whether nodes can stop without the loss of a quorum, or of a partition's last verified
// copy. It remembers what was found intact, so that repeated checks come to an end.
type StopCheck struct {
	Nodes []uint32
	// Restart says that the nodes keep their disks, so that a replica that is set aside is only a warning.
	Restart bool

	reading  bool  // at the last check
	warnings notes // of all checks

	mu     sync.Mutex // guards intact
	intact map[copyOn]bool
}

type copyOn struct {
	admin.GroupID
	node uint32
}

// Judge has the other nodes verify their copies. reading says that some are still at it.
func (c *StopCheck) Judge(ctx context.Context, s *Survey, v Verifier) (verdict admin.StopVerdict, reading bool) {
	if c.reading && !s.SafeToStop(c.Nodes).Safe { // perhaps because of what the nodes have read
		c.ask(ctx, s, v)
	}
	c.markDamaged(s)
	verdict, c.reading = c.judge(ctx, s, v)
	all := notes{slices.Clone(c.warnings.findings)}
	all.add(verdict.Findings...)
	return all.verdict(c.Nodes), c.reading
}

func (c *StopCheck) judge(ctx context.Context, s *Survey, v Verifier) (verdict admin.StopVerdict, reading bool) {
	if verdict = s.SafeToStop(c.Nodes); !verdict.Safe {
		return verdict, false
	}
	pending, older := c.ask(ctx, s, v)
	found := notes{}
	c.checkAside(s, &found)
	c.checkReported(s, &found)
	c.markDamaged(s)
	if verdict = s.SafeToStop(c.Nodes); !verdict.Safe {
		return verdict, false
	}
	var unverified, excused []admin.Partition
	for _, p := range s.partitions {
		switch {
		case c.keepsVerifiedCopy(p):
		case worksOnAny(p, older): // an upgrade must go on
			excused = append(excused, p)
		default:
			unverified = append(unverified, p)
		}
	}
	if len(excused) > 0 {
		slices.Sort(older)
		found.warn(codeUnverified)("the remaining copies of %s are not verified, such as %d of %s, because nodes %v "+
			"run release 0.3.0 or earlier: restart or upgrade a node, but drain it before you empty its disk",
			units.Plural(len(excused), "partition"), excused[0].Index, excused[0].Table, older)
	}
	if len(unverified) > 0 {
		found.refuse(codeUnverified)("%s would keep no verified copy, such as %d of %s: the other nodes are reading theirs, so repeat with --wait",
			units.Plural(len(unverified), "partition"), unverified[0].Index, unverified[0].Table)
	}
	return found.verdict(c.Nodes), pending
}

// checkAside complains of a stopping node that may have the only copy of some writes.
func (c *StopCheck) checkAside(s *Survey, found *notes) {
	report := found.refuse(codeOnlyCopy)
	if c.Restart {
		report = c.warnings.warn(codeOnlyCopy)
	}
	s.reportOnlyCopies(c.Nodes, report)
}

// OnlyCopies says why a node may have the only copy of some writes, as StopCheck does.
func OnlyCopies(on admin.Node, partitions []admin.Partition, unknown []admin.UnknownTable) []string {
	s, found := Survey{info: admin.Info{UnknownTables: unknown}, nodes: []admin.Node{on}, partitions: partitions}, notes{}
	s.reportOnlyCopies([]uint32{on.ID}, found.refuse(codeOnlyCopy))
	return found.verdict(nil).Problems
}

func (s *Survey) reportOnlyCopies(on []uint32, report func(string, ...any)) {
	s.reportUnknownTables(on, report)
	s.reportUncompared(on, report)
	for _, p := range s.partitions {
		for _, a := range p.Aside {
			if a.Unmerged() && s.mayKeep(a) && slices.Contains(on, a.Node) {
				report("partition %d of %s: %s: a restart keeps that replica, but before you empty the disk, run "+
					"pegasus partition save-aside and discard-aside; see %s", p.Index, p.Table, a.Reason(), admin.DamageRunbook)
			}
		}
	}
}

// mayKeep includes a replica whose disk is unmounted: its newest rows are in the node's log.
func (s *Survey) mayKeep(a admin.SetAside) bool {
	return !a.Gone || slices.ContainsFunc(s.nodes, func(n admin.Node) bool { return n.ID == a.Node && len(n.AbsentDirs) > 0 })
}

const notReported = "node %d is down, not ready or has not reported its replicas yet, so it is unknown whether it has writes that the others lack: " +
	"if they were recovered or started from old disks, repeat this command once it is ready, before you empty its disk"

// checkReported names the stopping nodes whose replicas the control plane cannot judge, and all damaged
// nodes. It refuses none, because their remedy is often a restart.
func (c *StopCheck) checkReported(s *Survey, found *notes) {
	for _, n := range s.nodes {
		if !slices.Contains(c.Nodes, n.ID) {
			continue
		}
		reportAbsent(n, found.warn(codeDirsAbsent))
		if n.State != "alive" || unheard(n) || s.behindCut(n.ID) {
			found.warn(codeUnreported)(notReported, n.ID)
		}
	}
	for _, d := range s.info.Damage {
		found.warn(codeNodeDamaged)("node %d has damage that it cannot repair: %s", d.Node, d.What)
	}
}

// unheard reports whether the control plane's leader knows the node only from its stored row.
func unheard(n admin.Node) bool { return !n.Started.IsZero() && n.LastHeard.IsZero() }

func reportAbsent(n admin.Node, report func(string, ...any)) {
	if len(n.AbsentDirs) > 0 {
		report("node %d runs without some data directories (%s), and it is unknown whether their replicas have writes that the others lack: "+
			"restart it with them, or give them up as in docs/runbooks/node-replacement.md", n.ID, strings.Join(n.AbsentDirs, ", "))
	}
}

func (s *Survey) reportUncompared(on []uint32, report func(string, ...any)) {
	for _, p := range s.partitions {
		if i := slices.IndexFunc(p.Uncompared, func(node uint32) bool { return slices.Contains(on, node) }); i >= 0 {
			report("partition %d of %s: node %d may have writes that the leader lacks: a restart keeps them, but before you empty the disk, "+
				"repeat this command once the partition has served for some seconds", p.Index, p.Table, p.Uncompared[i])
		}
	}
}

// ask also returns the nodes whose release cannot verify on demand.
func (c *StopCheck) ask(ctx context.Context, s *Survey, v Verifier) (pending bool, older []uint32) {
	if c.intact == nil {
		c.intact = map[copyOn]bool{}
	}
	var requests errgroup.Group
	requests.SetLimit(probesAtOnce)
	for _, n := range s.nodes {
		if !s.passed(n.ID) {
			continue
		}
		sharedWith := c.Nodes
		if slices.Contains(c.Nodes, n.ID) {
			sharedWith = nil // only its release matters
		}
		requests.Go(func() error {
			answer, err := v.VerifyCopies(ctx, n.Addr, sharedWith) // any other failure leaves its copies unverified
			c.mu.Lock()
			defer c.mu.Unlock()
			if admin.Refused(err, http.StatusNotFound) {
				older = append(older, n.ID)
			}
			for _, id := range slices.Concat(answer.Intact, answer.Damaged) {
				c.intact[copyOn{id, n.ID}] = !slices.Contains(answer.Damaged, id)
			}
			pending = pending || slices.ContainsFunc(answer.Pending, func(id admin.GroupID) bool { return !c.intact[copyOn{id, n.ID}] })
			return nil
		})
	}
	_ = requests.Wait()
	return pending, older
}

// markDamaged applies findings that are newer than the survey, and forgets them: a rebuild will follow.
// Only a warning stays, because the repair soon hides the damage.
func (c *StopCheck) markDamaged(s *Survey) {
	c.markGroup(&s.control, "the control plane")
	for i, p := range s.partitions {
		c.markGroup(&s.partitions[i], fmt.Sprintf("partition %d of %s", p.Index, p.Table))
	}
}

func (c *StopCheck) markGroup(p *admin.Partition, name string) {
	for i, r := range p.Replicas {
		on := copyOn{admin.GroupID{Table: p.TableID, Index: p.Index}, r.Node}
		if intact, known := c.intact[on]; known && !intact {
			p.Replicas[i].Broken, p.Replicas[i].BrokenCode = "its replica is damaged", errcode.Damaged
			delete(c.intact, on)
		}
		if p.Replicas[i].BrokenCode == errcode.Damaged {
			c.warnings.warn(codeNodeDamaged)("the replica of %s on node %d was found damaged: check the disk that pegasus events names", name, r.Node)
		}
	}
}

// keepsVerifiedCopy is also true if no replica stops.
func (c *StopCheck) keepsVerifiedCopy(p admin.Partition) bool {
	stops := func(r admin.Replica) bool { return slices.Contains(c.Nodes, r.Node) }
	working := slices.DeleteFunc(slices.Clone(p.Replicas), func(r admin.Replica) bool { return r.Problem() != "" })
	return !slices.ContainsFunc(p.Replicas, stops) || slices.ContainsFunc(working, func(r admin.Replica) bool {
		return !stops(r) && c.intact[copyOn{admin.GroupID{Table: p.TableID, Index: p.Index}, r.Node}]
	})
}

func worksOnAny(p admin.Partition, nodes []uint32) bool {
	return slices.ContainsFunc(p.Replicas, func(r admin.Replica) bool { return r.Problem() == "" && slices.Contains(nodes, r.Node) })
}

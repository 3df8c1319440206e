package health

import (
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
)

const (
	replacementRunbook = "docs/runbooks/node-replacement.md"
	quorumRunbook      = "docs/runbooks/quorum-lost.md"
)

// faultsOf returns the finding about each data node that does not work.
func faultsOf(nodes []admin.Node, partitions []admin.Partition) map[uint32]admin.Finding {
	needed := map[uint32]bool{} // by an unavailable partition
	for _, p := range partitions {
		for _, r := range p.Replicas {
			needed[r.Node] = needed[r.Node] || !p.Serving
		}
	}
	faults := map[uint32]admin.Finding{}
	for _, n := range nodes {
		f := admin.Finding{Severity: admin.SeverityDegraded, Subject: NodeSubject(n.ID)}
		switch {
		case n.State != "alive":
			f.What = fmt.Sprintf("node %d (%s) is %s%s", n.ID, n.Addr, n.State, because(n.Reason))
			f.Code, f.Fix = remedyOfState(n.ID, n.State, needed[n.ID])
		case n.Impaired != "":
			f.What = fmt.Sprintf("node %d (%s) cannot lead partitions: %s", n.ID, n.Addr, n.Impaired)
			f.Code, f.Fix = codeNodeImpaired, fmt.Sprintf("check its disk, and if that stays slow, run pegasus node drain %d", n.ID)
			if diskFull(n) {
				f.Code, f.Fix = admin.CodeDiskFull, freeSpace
			}
		default:
			continue
		}
		faults[n.ID] = f
	}
	return faults
}

// remedyOfState advises a start without a condition only if the control plane itself finds the node dead.
func remedyOfState(node uint32, state string, needed bool) (code, fix string) {
	switch state {
	case stateUnreachable:
		return codeNodeUnreachable, fmt.Sprintf("if its process has stopped, start node %d again; "+
			"otherwise check the network and the certificates between this machine and the node", node)
	case stateClosed:
		return codeMemberDown, fmt.Sprintf("node %d runs: let clients reach its listen.meta through the firewalls, and check its address in meta.members", node)
	case stateNotReady:
		return codeNodeNotReady, "wait for the node, and read its log if that lasts"
	}
	runbook := replacementRunbook
	if needed {
		runbook = quorumRunbook
	}
	return codeNodeDown, fmt.Sprintf("start node %d again with its disk; only if the disk is gone, follow %s", node, runbook)
}

// judgeMembers reports the members of the control plane. A member that is also a faulty data node is a consequence of that fault.
func (h *report) judgeMembers(metas []admin.Meta, failed map[uint32]failedProbe, faults map[uint32]admin.Finding) {
	for _, m := range metas {
		name := fmt.Sprintf("meta member %d (%s)", m.Node, m.Client)
		f := admin.Finding{Code: codeMemberDown, Severity: admin.SeverityDegraded, Subject: NodeSubject(m.Node), CausedBy: faults[m.Node].Subject}
		if m.Votes() {
			h.Metas++
		}
		switch probe, heard := failed[m.Node]; {
		case !m.Votes():
			f.Code, f.What = codeMemberJoining, fmt.Sprintf("%s does not vote yet (%s)", name, m.Role)
			f.Fix = fmt.Sprintf("see its /readyz, or run pegasus cluster member remove %d", m.Node)
		case m.Alive && m.Impaired != "":
			f.Code = codeNodeImpaired
			f.What = name + ": " + m.Impaired
			f.Fix = "check its disk"
			if m.Impaired == admin.DiskFull {
				f.Code, f.Fix = admin.CodeDiskFull, freeSpace
			}
		case m.Alive:
			continue
		case heard: // no evidence that it is gone: the fault may be the caller's
			h.DeadMetas++
			f.What = fmt.Sprintf("%s is %s from here: %s", name, probe.state, probe.reason)
			_, f.Fix = remedyOfState(m.Node, probe.state, false)
		default:
			h.DeadMetas++
			f.What = name + " is dead or still starting"
			f.Fix = fmt.Sprintf("start node %d again; if it is permanently gone, run pegasus cluster member remove %[1]d", m.Node)
		}
		h.add(f)
	}
}

func (h *report) judgeNodes(info admin.Info, nodes []admin.Node, faults map[uint32]admin.Finding) {
	if len(nodes) == 0 {
		h.degrade(codeNoNodes, "", "no data node has joined the cluster", "start a node with the role data")
	}
	for _, n := range nodes {
		if n.State != "alive" {
			h.DeadNodes++
		}
		if f, faulty := faults[n.ID]; faulty {
			h.add(f)
		}
		reportAbsent(n, func(format string, args ...any) {
			h.warn(codeDirsAbsent, NodeSubject(n.ID), fmt.Sprintf(format, args...), "")
		})
	}
	for _, d := range info.Damage {
		h.degrade(codeNodeDamaged, NodeSubject(d.Node),
			fmt.Sprintf("node %d has damage that it cannot repair, and may not start again: %s", d.Node, d.What),
			fmt.Sprintf("correct that, or run pegasus node drain %d and replace the disk", d.Node))
	}
	for _, u := range info.UnknownTables {
		h.degrade(codeUnknownTable, admin.TableSubject(u.Name()), u.Problem(), "")
	}
}

// causeAmong returns the subject of the first faulty node whose replica of the partitions does not work, or "".
func causeAmong(group []admin.Partition, faults map[uint32]admin.Finding) string {
	for _, p := range group {
		i := slices.IndexFunc(p.Replicas, func(r admin.Replica) bool { return r.Problem() != "" && faults[r.Node].Subject != "" })
		if i >= 0 {
			return faults[p.Replicas[i].Node].Subject
		}
	}
	return ""
}

package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// Judge sums a cluster up by what its control plane says.
func Judge(info admin.Info, nodes []admin.Node, partitions []admin.Partition) admin.Health {
	return judge(info, nodes, partitions, nil, nil).finish()
}

// judge also takes the nodes that have failed a probe, although the control plane hears them, and the
// finding about each node at the end of a cut.
func judge(info admin.Info, nodes []admin.Node, partitions []admin.Partition, failed map[uint32]failedProbe, cuts map[uint32]admin.Finding) *report {
	h := &report{Cluster: info.Name, Nodes: len(nodes), Partitions: len(partitions), Outages: []admin.Outage{}, Problems: []string{}}
	faults := faultsOf(nodes, partitions)
	causes := map[uint32]admin.Finding{}
	maps.Copy(causes, cuts)
	maps.Copy(causes, faults)
	h.judgeOutages(nodes, partitions, causes)
	h.listDisputed(partitions)
	h.warnOfOverdue(partitions)
	h.judgeMembers(info.Metas, failed, faults)
	h.judgeNodes(info, nodes, faults)
	tables := map[int32]bool{}
	for _, p := range partitions {
		if p.SplitPaused && !tables[p.TableID] {
			h.warn(codeSplitPaused, admin.TableSubject(p.Table),
				fmt.Sprintf("the split of table %s is paused, which can hold up its bulk loads, backups and repairs", p.Table),
				"continue it with admin-cli's partition-split restart")
		}
		for _, note := range p.Notes() {
			h.warn(codeReplicaSetAside, admin.TableSubject(p.Table), fmt.Sprintf("partition %d of %s: %s", p.Index, p.Table, note), "")
		}
		tables[p.TableID] = true
	}
	h.sumUpDegraded(partitions, causes)
	h.Tables = len(tables)
	return h
}

// sumUpDegraded makes one finding of the partitions of a table that lack the same.
func (h *report) sumUpDegraded(partitions []admin.Partition, faults map[uint32]admin.Finding) {
	for _, group := range groupBy(partitions, func(p admin.Partition) string {
		if p.State() != admin.Degraded {
			return ""
		}
		return strings.Join(slices.Sorted(slices.Values(p.Problems())), ", ")
	}) {
		p := group[0]
		h.Degraded += len(group)
		f := admin.Finding{
			Code: codeTableDegraded, Severity: admin.SeverityDegraded, Subject: admin.TableSubject(p.Table),
			What: fmt.Sprintf("table %s is degraded in %d partitions (%s)", p.Table, len(group), indexes(group)),
			Why:  strings.Join(p.Problems(), ", "), CausedBy: causeAmong(group, faults), Command: "pegasus partition ls --down",
		}
		if len(group) == 1 {
			f.What = fmt.Sprintf("partition %d of %s is degraded", p.Index, p.Table)
		}
		h.add(f)
	}
}

// groupBy groups the partitions of each table by a cause, and leaves out those whose cause is "".
func groupBy(partitions []admin.Partition, cause func(admin.Partition) string) (groups [][]admin.Partition) {
	at := map[[2]string]int{}
	for _, p := range partitions {
		key := [2]string{p.Table, cause(p)}
		if key[1] == "" {
			continue
		}
		if _, ok := at[key]; !ok {
			at[key], groups = len(groups), append(groups, nil)
		}
		groups[at[key]] = append(groups[at[key]], p)
	}
	return groups
}

// indexes lists the first few of some partitions.
func indexes(group []admin.Partition) string {
	const most = 8
	var list []string
	for _, p := range group[:min(len(group), most)] {
		list = append(list, fmt.Sprint(p.Index))
	}
	if len(group) > most {
		list = append(list, "...")
	}
	return strings.Join(list, ", ")
}

func because(reason string) string {
	if reason == "" {
		return ""
	}
	return ": " + reason
}

// Health judges the cluster.
func (s *Survey) Health() admin.Health {
	cuts, cutAt := s.cutFindings()
	h := judge(s.info, s.nodes, s.partitions, s.down, cutAt)
	for i, f := range h.Findings {
		for node, remedy := range s.rejected {
			if remedy != "" && f.Subject == NodeSubject(node) && isNodeFault(f) {
				h.Findings[i].Fix = remedy
			}
		}
	}
	for _, f := range cuts {
		h.add(f)
	}
	s.judgeListeners(h)
	s.judgeControl(h, cutAt)
	s.judgeSurvival(h)
	s.judgeConfigs(h)
	s.judgeSecurity(h)
	return h.finish()
}

// judgeControl reports what the members say about the control plane's own group.
func (s *Survey) judgeControl(h *report, cutAt map[uint32]admin.Finding) {
	if !s.control.Serving {
		h.add(admin.Finding{
			Code: codeNoControlPlane, Severity: admin.SeverityDegraded, What: "the control plane has no serving leader",
			CausedBy: FaultyNode(h.Findings), Command: "pegasus cluster member ls",
		})
	}
	if full := s.fullMembers(); s.control.Serving && lacksSpace(s.control, func(node uint32) bool { return slices.Contains(full, node) }) {
		h.add(admin.Finding{
			Code: codeNoControlPlane, Severity: admin.SeverityDegraded, What: "the control plane cannot store changes",
			Why: "a majority of its members needs the full disk of " + units.Numbered("node", full), CausedBy: NodeSubject(full[0]), Fix: freeSpace,
		})
	}
	for _, r := range s.control.Replicas {
		if r.Broken == "" || s.down[r.Node].state == stateClosed { // judgeMembers reports that
			continue
		}
		f := admin.Finding{
			Code: codeMemberBroken, Severity: admin.SeverityDegraded, Subject: NodeSubject(r.Node),
			What: fmt.Sprintf("meta member %d: %s", r.Node, r.Broken), CausedBy: cutAt[r.Node].Subject,
		}
		if own, reported := s.groups[admin.GroupID{}][r.Node]; s.control.Serving && reported && !own.HasLeader && f.CausedBy == "" {
			f.Fix = "if that lasts, check its network; if the other members run on disks from before a rebuild " +
				"of the control plane, restart the others and rebuild it again (" + quorumRunbook + ")"
		}
		h.add(f)
	}
}

func (s *Survey) fullMembers() (full []uint32) {
	for _, m := range s.info.Metas {
		if m.Alive && m.Impaired == admin.DiskFull || slices.ContainsFunc(s.nodes, func(n admin.Node) bool { return n.ID == m.Node && diskFull(n) }) {
			full = append(full, m.Node)
		}
	}
	return full
}

// Stoppages lists why the cluster does not serve all rows, or could not store a failover. Each has the remedy of its cause.
func (s *Survey) Stoppages() (list []admin.Finding) {
	for _, c := range admin.Causes(s.Health().Findings) {
		for _, f := range append([]admin.Finding{c.Finding}, c.Consequences...) {
			if f.IsOutage() || f.Code == codeNoControlPlane {
				f.Fix = cmp.Or(c.Fix, f.Fix)
				f.CausedBy = ""
				f.Details = nil
				list = append(list, f)
			}
		}
	}
	return list
}

// judgeConfigs compares what the nodes are configured with. Differences that a rolling change passes
// through are warnings; a meta.members that promises a member which does not exist is a problem.
func (s *Survey) judgeConfigs(h *report) {
	var members, outdated []uint32
	for _, m := range s.info.Metas {
		members = append(members, m.Node)
	}
	slices.Sort(members)
	known := slices.Concat(members, s.info.RemovedMetas)
	timeouts := map[int64]bool{}
	for _, node := range slices.Sorted(maps.Keys(s.statuses)) {
		status := s.statuses[node]
		if !status.Detailed() {
			continue
		}
		timeouts[status.ElectionMillis] = true
		if !slices.Equal(status.MetaMembers, members) {
			outdated = append(outdated, node)
		}
		for _, id := range status.MetaMembers {
			if !slices.Contains(known, id) {
				known = append(known, id)
				h.degrade(codeMemberMissing, NodeSubject(id), fmt.Sprintf("meta.members of node %d names node %d, which is not in the control plane", node, id),
					fmt.Sprint("pegasus cluster member add ", id))
			}
		}
	}
	if len(outdated) > 0 {
		h.warn(codeConfigDiffers, "meta.members", fmt.Sprintf("meta.members on nodes %v differs from the control plane's members %v", outdated, members),
			"update it and send SIGHUP, or change the members with pegasus cluster member")
	}
	if h.Metas%2 == 0 && h.Metas > 0 {
		h.warn(codeMembersEven, "", fmt.Sprintf("the control plane has %d voters, and survives no more failures than it would with %d", h.Metas, h.Metas-1),
			"add or remove one with pegasus cluster member")
	}
	if len(timeouts) > 1 {
		h.warn(codeConfigDiffers, "raft.tick", fmt.Sprintf("election timeouts differ between nodes (%v ms)", slices.Sorted(maps.Keys(timeouts))),
			"align raft.tick and raft.election_ticks")
	}
}

package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// The codes of findings, beside those that events share, such as admin.CodeNoLeader. Each comment that begins
// with "Finding:", here and in other packages, is a row of docs/reference/findings.md.
const (
	// Finding: No data node has joined the cluster. Remedy: Start a node with the role `data`. Severity: degraded.
	codeNoNodes = "no-nodes"
	// Finding: The control plane no longer hears from a data node. Remedy: Start the node with its disk. If the disk is
	// gone, see docs/runbooks/node-replacement.md. Severity: degraded.
	codeNodeDown = "node-down"
	// Finding: The control plane still counts a node as alive, but the node does not answer your command. Remedy: Start
	// the node if it has stopped. Otherwise check the network and the certificates between your machine and the node.
	// Severity: degraded.
	codeNodeUnreachable = "node-unreachable"
	// Finding: A node runs, but is starting or stopping. Remedy: Wait, and read the node's log if the finding stays.
	// Severity: degraded.
	codeNodeNotReady = "node-not-ready"
	// Finding: A node cannot lead partitions, usually because its disk is slow. Remedy: Check the disk. If it stays
	// slow, run `pegasus node drain NODE`. Severity: degraded.
	codeNodeImpaired = "node-impaired"
	// Finding: A node has damaged files that it cannot repair, and may not start again. Remedy: Correct the reported
	// damage, or run `pegasus node drain NODE` and replace the disk. Severity: degraded.
	codeNodeDamaged = "node-damaged"
	// Finding: A node reports a problem of its own, such as a certificate that expires soon. Remedy: Follow the node's
	// message. Severity: warning.
	codeNodeWarns = "node-warning"
	// Finding: Some nodes run, but cannot reach each other. Remedy: Repair the network between them, and check the
	// firewalls and certificates for `listen.peer`. Severity: degraded.
	codeNetworkCut = "network-cut"
	// Finding: A node runs without some of its data directories, which may hold writes that other replicas lack.
	// Remedy: Restart the node with those directories, or see docs/runbooks/node-replacement.md#replace-a-data-disk.
	// Severity: warning.
	codeDirsAbsent = "directories-absent"
	// Finding: A node refuses new clients, because a listener has reached its limit of connections. Remedy: Restart the
	// client that leaks connections, or raise `limits.connections` and the limit of open files. Severity: critical.
	codeConnectionLimit = "connection-limit"
	// Finding: A member of the control plane is dead, is still starting, or does not answer your command. Remedy: Start
	// the node, or let clients reach its `listen.meta`. If the node is gone for good, run
	// `pegasus cluster member remove NODE`. Severity: degraded.
	codeMemberDown = "member-down"
	// Finding: A new member of the control plane does not vote yet. Remedy: Wait. If the finding stays, read the
	// member's `/readyz`, or run `pegasus cluster member remove NODE`. Severity: degraded.
	codeMemberJoining = "member-joining"
	// Finding: A member's replica of the control plane does not work, or has no leader. Remedy: Check the member's
	// network and its log. Severity: degraded.
	codeMemberBroken = "member-broken"
	// Finding: A node's `meta.members` names a node that is not in the control plane. Remedy: Run
	// `pegasus cluster member add NODE`, or correct `meta.members`. Severity: degraded.
	codeMemberMissing = "member-missing"
	// Finding: The control plane has an even number of members, and survives no more failures than with one member fewer.
	// Remedy: Add or remove a member with `pegasus cluster member`. Severity: warning.
	codeMembersEven = "members-even"
	// Finding: The control plane has no leader, or cannot store changes. Clients that know their routes keep working,
	// but nothing is repaired. Remedy: Start a majority of the members, or free space on their disks. If those disks
	// are gone, see docs/runbooks/quorum-lost.md. Severity: degraded or critical.
	codeNoControlPlane = "no-control-plane"
	// Finding: The nodes differ in `security.mode` or in their election timeout, or a node's `meta.members` is
	// outdated. Remedy: Give all nodes the same value, and reload them. A new election timeout needs a restart.
	// Severity: warning.
	codeConfigDiffers = "config-differs"
	// Finding: Some nodes refuse clients that the other nodes accept, for example because they lack a client CA.
	// Remedy: Give all nodes the same value of the key that the finding names. Severity: at-risk.
	codeClientsDiffer = "clients-differ"
	// Finding: Partitions of a table are served, but some of their replicas are missing or do not work. Remedy: Repair
	// the node that is the cause. `pegasus partition ls --down` lists the partitions. Severity: degraded.
	codeTableDegraded = "table-degraded"
	// Finding: Nodes may have the only copy of a table that the control plane does not know. Remedy: Save its rows
	// first. See docs/reference/failures.md#unknown-tables. Severity: degraded.
	codeUnknownTable = "unknown-table"
	// Finding: The replicas of a partition have different rows, and no majority of them agrees. Remedy: Rewrite those
	// rows or restore a backup, and then run `pegasus table verify TABLE`. Severity: degraded.
	codeReplicasDiffer = "replicas-differ"
	// Finding: The regular comparison of a table's replicas is overdue. Remedy: Run `pegasus table verify TABLE`, which
	// compares them or says why it cannot. Severity: warning.
	codeComparisonLate = "comparison-overdue"
	// Finding: A node has set a replica aside, for example because its rows differed from those of the majority.
	// Remedy: See docs/runbooks/damage.md#replicas-that-are-set-aside. Severity: warning.
	codeReplicaSetAside = "replica-set-aside"
	// Finding: The split of a table is paused, which can hold up its bulk loads, backups and repairs. Remedy: Continue
	// the split with `partition-split restart` in Apache Pegasus's admin-cli. Severity: warning.
	codeSplitPaused = "split-paused"
	// Finding: In a cluster over several sites, a node has no site, or no longer reports the site that it had. Remedy:
	// Restart the node with `site=NAME` in its `node.labels`. Severity: warning or degraded.
	codeSiteLabel = "site-label"
	// Finding: One site has so many replicas of a partition, or members of the control plane, that writes could be lost
	// with it. Remedy: Replicas move by themselves once another site can take them. Move a member with
	// `pegasus cluster member`. Severity: degraded.
	codeMisplaced = "misplaced"
	// Finding: In a cluster over several sites, a table or the control plane would not survive the loss of a site.
	// Remedy: Give the table 3 or 5 replicas. See docs/guides/three-sites.md#check-that-a-table-survives. Severity:
	// warning or degraded.
	codeWouldNotSurvive = "would-not-survive"
	// CodeUnknown is the code of something that could not be checked.
	// Finding: Something could not be checked, for example because a cluster does not answer or you lack a role.
	// Remedy: Correct the error that the finding quotes, and repeat the command. Severity: warning or at-risk.
	CodeUnknown = "unknown"
)

// maxProblems bounds the list of problems: a cluster that has more has one cause behind them.
const maxProblems = 20

// NodeSubject returns the Finding.Subject of a node.
func NodeSubject(id uint32) string { return fmt.Sprint("node ", id) }

// report is a Health that is being filled in.
type report admin.Health

// With returns h with further findings.
func With(h admin.Health, findings ...admin.Finding) admin.Health {
	r := report(h)
	for _, f := range findings {
		r.add(f)
	}
	return r.finish()
}

// add is the only place that derives the outages, problems and warnings, which programs of earlier releases read.
func (h *report) add(f admin.Finding) {
	h.Findings = append(h.Findings, f)
	if f.IsOutage() {
		h.Outages = append(h.Outages, f.Outage())
	}
	lines := f.Details
	if len(lines) == 0 {
		lines = []string{withFix(f)}
	}
	switch {
	case f.Intended:
	case f.Severity == admin.SeverityCritical || f.Severity == admin.SeverityDegraded:
		h.Problems = appendProblems(h.Problems, lines...)
	default:
		h.Warnings = append(h.Warnings, lines...)
	}
}

// withFix words a finding as one line. An outage has a field for its remedy, and programs compare the line of a data node.
func withFix(f admin.Finding) string {
	switch text := f.Statement(); {
	case f.Fix == "" || f.IsOutage() || isNodeFault(f) && f.Code != codeMemberDown && f.Code != codeClientsDiffer:
		return text
	case strings.Contains(text, ": "):
		return text + "; " + f.Fix
	default:
		return text + ": " + f.Fix
	}
}

func appendProblems(problems []string, more ...string) []string {
	for _, text := range more {
		switch {
		case slices.Contains(problems, text):
		case len(problems) < maxProblems:
			problems = append(problems, text)
		case len(problems) == maxProblems:
			problems = append(problems, "and more: see pegasus partition ls --down")
		}
	}
	return problems
}

// degrade adds a finding that makes the cluster unhealthy.
func (h *report) degrade(code, subject, what, fix string) {
	h.add(admin.Finding{Code: code, Severity: admin.SeverityDegraded, Subject: subject, What: what, Fix: fix})
}

// warn adds a finding that leaves the cluster healthy.
func (h *report) warn(code, subject, what, fix string) {
	h.add(admin.Finding{Code: code, Severity: admin.SeverityWarning, Subject: subject, What: what, Fix: fix})
}

func (h *report) finish() admin.Health {
	h.Findings = admin.Ranked(h.Findings)
	h.Healthy = len(h.Problems) == 0
	switch len(h.Outages) {
	case 0:
		h.Serving = "all rows are served"
	case 1:
		h.Serving = h.Outages[0].What
	default:
		h.Serving = fmt.Sprintf("%s, and %s", h.Outages[0].What, units.Plural(len(h.Outages)-1, "more outage"))
	}
	return admin.Health(*h)
}

// nodeFaults are the codes of causes that take voters away, or make them useless to some clients.
var nodeFaults = []string{codeNodeDown, codeNodeUnreachable, codeNodeNotReady, codeNodeImpaired, codeMemberDown, admin.CodeDiskFull, codeNetworkCut, codeClientsDiffer}

func isNodeFault(f admin.Finding) bool {
	return f.CausedBy == "" && slices.Contains(nodeFaults, f.Code)
}

// FaultyNode returns the subject of the worst finding that takes voters away, or "". Until that is remedied, it is the
// likely reason why the cluster cannot spare another node or site.
func FaultyNode(findings []admin.Finding) string {
	if i := slices.IndexFunc(findings, isNodeFault); i >= 0 {
		return findings[i].Subject
	}
	return ""
}

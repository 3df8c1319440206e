package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// The codes of findings, beside those that events share, such as admin.CodeNoLeader.
const (
	codeNoNodes         = "no-nodes"
	codeNodeDown        = "node-down"
	codeNodeUnreachable = "node-unreachable"
	codeNodeNotReady    = "node-not-ready"
	codeNodeImpaired    = "node-impaired"
	codeNodeDamaged     = "node-damaged"
	codeNodeWarns       = "node-warning"
	codeNetworkCut      = "network-cut"
	codeDirsAbsent      = "directories-absent"
	codeConnectionLimit = "connection-limit"
	codeMemberDown      = "member-down"
	codeMemberJoining   = "member-joining"
	codeMemberBroken    = "member-broken"
	codeMemberMissing   = "member-missing"
	codeMembersEven     = "members-even"
	codeNoControlPlane  = "no-control-plane"
	codeConfigDiffers   = "config-differs"
	codeClientsDiffer   = "clients-differ"
	codeTableDegraded   = "table-degraded"
	codeUnknownTable    = "unknown-table"
	codeReplicasDiffer  = "replicas-differ"
	codeComparisonLate  = "comparison-overdue"
	codeReplicaSetAside = "replica-set-aside"
	codeSplitPaused     = "split-paused"
	codeSiteLabel       = "site-label"
	codeMisplaced       = "misplaced"
	codeWouldNotSurvive = "would-not-survive"
	// CodeUnknown is the code of something that could not be checked.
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

package health

import (
	"fmt"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// The codes of the findings about stopping nodes.
const (
	// Finding: Without the nodes, a partition or the control plane would have no working majority. Remedy: Repair the
	// other nodes first, or stop fewer nodes at once. Severity: at-risk.
	codeNoQuorum = "no-quorum"
	// Finding: A node may have the only copy of some writes. Remedy: Keep the node's disk, and follow the finding's
	// message before you empty it. Severity: warning or at-risk.
	codeOnlyCopy = "only-copy"
	// Finding: The replicas that would remain have not been verified yet. Remedy: Repeat the command with `--wait`.
	// Severity: warning or at-risk.
	codeUnverified = "unverified"
	// Finding: A node has not reported which replicas it has. Remedy: Repeat the command once the node has reported.
	// Severity: warning or at-risk.
	codeUnreported = "unreported"
	// Finding: A node that is to leave for good is still a member of the control plane, has replicas, or can get new
	// ones. Remedy: Run `pegasus cluster member remove NODE` for a member, and `pegasus node drain NODE --wait`.
	// Severity: at-risk.
	codeNotDrained = "not-drained"
)

// reporter adds a finding whose text includes its remedy.
type reporter = func(format string, args ...any)

// notes collects the findings of a StopVerdict.
type notes struct{ findings []admin.Finding }

// refuse returns the reporter of reasons against a stop.
func (n *notes) refuse(code string) reporter { return n.reporter(code, admin.SeverityAtRisk) }

// warn returns the reporter of what allows a stop.
func (n *notes) warn(code string) reporter { return n.reporter(code, admin.SeverityWarning) }

func (n *notes) reporter(code, severity string) reporter {
	return func(format string, args ...any) {
		n.add(admin.Finding{Code: code, Severity: severity, What: fmt.Sprintf(format, args...)})
	}
}

// add keeps one finding of a severity more than is listed, so that the list says that it is incomplete.
func (n *notes) add(findings ...admin.Finding) {
	for _, f := range findings {
		alike, known := 0, false
		for i := range n.findings {
			if o := &n.findings[i]; o.Severity == f.Severity {
				alike++
				known = known || o.What == f.What
			}
		}
		if alike <= maxProblems && !known {
			n.findings = append(n.findings, f)
		}
	}
}

// verdict derives the problems and warnings that programs of earlier releases read.
func (n *notes) verdict(nodes []uint32) admin.StopVerdict {
	v := admin.StopVerdict{Nodes: nodes, Problems: []string{}, Findings: n.findings}
	for _, f := range n.findings {
		if f.Severity == admin.SeverityWarning {
			v.Warnings = append(v.Warnings, f.What)
		} else {
			v.Problems = appendProblems(v.Problems, f.What)
		}
	}
	v.Safe = len(v.Problems) == 0
	return v
}

package health

import (
	"fmt"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// The codes of the findings about stopping nodes.
const (
	codeNoQuorum   = "no-quorum"
	codeOnlyCopy   = "only-copy"
	codeUnverified = "unverified"
	codeUnreported = "unreported"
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

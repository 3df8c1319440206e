package admin

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// The values of Finding.Severity.
const (
	SeverityNotice   = "notice"   // a short lag, or a set-up that limits a failover
	SeverityWarning  = "warning"  // needs attention, and may be intended
	SeverityAtRisk   = "at-risk"  // everything works, but the loss of a node or a site would cost more than it should
	SeverityBlocked  = "blocked"  // rows do not reach another site or a backup
	SeverityDegraded = "degraded" // rows are served, but the cluster is unhealthy
	SeverityCritical = "critical" // clients cannot read or write, or can write at two clusters
)

// The codes of findings that several judges share.
const (
	// Finding: The two clusters of a pair are not in step: a change is pending or has failed, or a failover would leave
	// out a table. Remedy: Run `pegasus site status`, which lists the tables and changes. Severity: warning or at-risk.
	CodePair           = "pair"
	CodeArchiveStopped = "archive-stopped" // the log of a table does not reach its archive
	CodeNotRestorable  = "not-restorable"  // a folder cannot restore the latest writes of a table
)

// Severities lists the severities from the mildest to the worst. What is broken now is worse than what could be lost.
var Severities = []string{SeverityNotice, SeverityWarning, SeverityAtRisk, SeverityBlocked, SeverityDegraded, SeverityCritical}

// Finding is one thing that is wrong. Every status consists of findings, and derives its other texts from them.
type Finding struct {
	Code     string    `json:"code"`
	Severity string    `json:"severity"`          // notice, warning, at-risk, blocked, degraded or critical
	Subject  string    `json:"subject,omitempty"` // such as "node 3" or "table users"; absent for the whole cluster
	Since    time.Time `json:"since,omitzero"`
	What     string    `json:"what"`
	Why      string    `json:"why,omitempty"`     // the cause, unless what says it
	Details  []string  `json:"details,omitempty"` // its lines among the problems or warnings of a Health, if they differ from the above
	Fix      string    `json:"fix,omitempty"`     // the remedy
	Command  string    `json:"command,omitempty"` // to run next; it loses no data
	// The subject of another finding, of which this one is a consequence. The remedy of that finding comes first.
	CausedBy string `json:"caused_by,omitempty"`
	// The subjects of further findings of the same kind, in a list that shows each kind once.
	Likewise []string `json:"likewise,omitempty"`
	// An operator has asked for it, although clients are refused.
	Intended bool `json:"intended,omitempty"`
}

// TableSubject returns the Finding.Subject of a table.
func TableSubject(name string) string { return "table " + name }

// ClusterSubject returns the Finding.Subject of a linked cluster.
func ClusterSubject(name string) string { return "cluster " + name }

// PairSubject returns the Finding.Subject of a pair.
func PairSubject(name string) string { return "pair " + name }

// Table returns the name of the table that the finding is about, or "".
func (f Finding) Table() string {
	if name, is := strings.CutPrefix(f.Subject, TableSubject("")); is {
		return name
	}
	return ""
}

// Statement says what is wrong, and why.
func (f Finding) Statement() string {
	if f.Why == "" {
		return f.What
	}
	return f.What + ": " + f.Why
}

// IsOutage reports whether clients are refused.
func (f Finding) IsOutage() bool { return f.Severity == SeverityCritical || f.Intended }

// Outage returns the finding as Health.Outages has it.
func (f Finding) Outage() Outage {
	return Outage{What: f.What, Code: f.Code, Table: f.Table(), Since: f.Since, Why: f.Why, Fix: f.Fix, Command: f.Command, Intended: f.Intended}
}

// rank orders findings by severity. One of a later release counts as the worst.
func (f Finding) rank() int {
	if i := slices.Index(Severities, f.Severity); i >= 0 {
		return i
	}
	return len(Severities)
}

// Cause is a finding with those that follow from it.
type Cause struct {
	Finding
	Consequences []Finding
}

func (c Cause) rank() int {
	worst := c.Finding.rank()
	for _, f := range c.Consequences {
		worst = max(worst, f.rank())
	}
	return worst
}

// Causes puts each consequence under the worst finding about its CausedBy, and sorts both levels from the worst to the
// mildest. A consequence whose cause is missing stands by itself, so no finding is lost.
func Causes(findings []Finding) (causes []Cause) {
	sorted := slices.Clone(findings)
	slices.SortStableFunc(sorted, func(a, b Finding) int { return cmp.Compare(b.rank(), a.rank()) })
	bySubject := map[string]int{}
	for _, f := range sorted {
		if f.CausedBy != "" {
			continue
		}
		if _, known := bySubject[f.Subject]; !known {
			bySubject[f.Subject] = len(causes)
		}
		causes = append(causes, Cause{Finding: f})
	}
	for _, f := range sorted {
		if f.CausedBy == "" {
			continue
		}
		if i, known := bySubject[f.CausedBy]; known {
			causes[i].Consequences = append(causes[i].Consequences, f)
		} else {
			causes = append(causes, Cause{Finding: f})
		}
	}
	slices.SortStableFunc(causes, func(a, b Cause) int { return cmp.Compare(b.rank(), a.rank()) })
	return causes
}

// Ranked returns the findings in the order of Causes: each cause, and then its consequences.
func Ranked(findings []Finding) (ranked []Finding) {
	for _, c := range Causes(findings) {
		ranked = append(append(ranked, c.Finding), c.Consequences...)
	}
	return ranked
}

// Folded keeps the first of the findings that differ only in their table, and lists the others in its Likewise.
// Consequences need only the same code and cause, because their remedy is that of the cause.
func Folded(findings []Finding) (folded []Finding) {
	type kind struct{ code, severity, causedBy, text string }
	first := map[kind]int{}
	for _, f := range findings {
		k := kind{code: f.Code, severity: f.Severity, causedBy: f.CausedBy}
		if f.CausedBy == "" {
			k.text = withoutWord(f.Statement(), f.Table())
		}
		switch i, known := first[k]; {
		case f.Table() == "":
		case !known:
			first[k] = len(folded)
		case f.Subject != folded[i].Subject:
			for _, subject := range append([]string{f.Subject}, f.Likewise...) {
				if !slices.Contains(folded[i].Likewise, subject) {
					folded[i].Likewise = append(slices.Clip(folded[i].Likewise), subject)
				}
			}
			continue
		}
		folded = append(folded, f)
	}
	return folded
}

func withoutWord(text, word string) string {
	isWord := func(field string) bool { return strings.TrimRight(field, ":;,") == word }
	return strings.Join(slices.DeleteFunc(strings.Fields(text), isWord), " ")
}

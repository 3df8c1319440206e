package linkverdict

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// Severity orders findings.
type Severity int

// The severities.
const (
	Notice   Severity = iota + 1 // a short lag, or a set-up that limits a failover
	Warning                      // needs attention, and may be intended
	Blocked                      // rows do not flow, or soon will not
	Critical                     // clients cannot write, or can at two clusters
)

func (s Severity) String() string {
	return [...]string{"ok", admin.SeverityNotice, admin.SeverityWarning, admin.SeverityBlocked, admin.SeverityCritical}[s]
}

// Answer says whether a standby could take over. A greater one is worse.
type Answer int

// The answers.
const (
	Yes    Answer = iota
	Partly        // the rows are there, and something else is missing
	Unknown
	No
)

func (a Answer) String() string { return [...]string{"yes", "partly", "unknown", "no"}[a] }

// The codes of findings. That of a partition's state is the name of the state.
const (
	TwoWriters         = "two-writers"
	NoWriter           = "no-writer"
	WriterUnknown      = "writer-unknown"
	HadTwoWriters      = "had-two-writers"
	Unreconciled       = "unreconciled"
	WritersApart       = "writers-apart"
	NotFedByWriter     = "not-fed-by-writer"
	WriterLink         = "writer-link"
	Switchover         = admin.CodeSwitchover
	LeaseLapsed        = admin.CodeLeaseLapsed
	FailingOver        = "failing-over"
	FailedOver         = "failed-over"
	FailoverForgotten  = "failover-forgotten"
	Replaced           = "replaced"
	FailoverRisky      = "failover-risky"
	FailoverBlocked    = "failover-blocked"
	NotAutomatic       = "not-automatic"
	WitnessMissing     = "witness-missing"
	TermsDiffer        = "terms-differ"
	CredentialsRefused = "credentials-refused"
	ClockAhead         = "clock-ahead"
	Lagging            = "lagging"
	NoCuts             = "no-cuts"
	NoPoint            = "no-point"
	PointApart         = "point-apart"
	Filtered           = "filtered"
	NoLeader           = admin.CodeNoLeader
	Unreachable        = "unreachable"
	LinkMissing        = "link-missing"
)

// Finding is one thing that is wrong with a link.
type Finding struct {
	Code     string
	Severity Severity
	TakeOver Answer // the best that a failover to the direction's target can be
	Stage    string // at which rows are held up; "" = they flow
	What     string
	Fix      string // a command in it runs to the end of its line
	// Summary is What and Fix in one line that many links can share, because it keeps the LinkPlaceholder.
	Summary string
	Since   time.Time // zero = unknown
	// FromReports is set if the finding repeats a state or a lag in the partitions' reports.
	FromReports bool
}

// API returns the finding as the admin API has it.
func (f Finding) API() admin.Finding {
	return admin.Finding{Code: f.Code, Severity: f.Severity.String(), What: f.What, Fix: f.Fix, Since: f.Since}
}

// LinkPlaceholder stands for a link's name in a Fix or Summary.
const LinkPlaceholder = "{link}"

// Findings are in the order in which they should be dealt with.
type Findings []Finding

// Severity returns the worst one, or 0.
func (fs Findings) Severity() (worst Severity) {
	for _, f := range fs {
		worst = max(worst, f.Severity)
	}
	return worst
}

// TakeOver returns the worst answer.
func (fs Findings) TakeOver() (worst Answer) {
	for _, f := range fs {
		worst = max(worst, f.TakeOver)
	}
	return worst
}

// HoldUp returns the first finding that holds rows up, or the zero one.
func (fs Findings) HoldUp() Finding {
	if i := slices.IndexFunc(fs, func(f Finding) bool { return f.Stage != "" }); i >= 0 {
		return fs[i]
	}
	return Finding{}
}

// Digest lists each summary once, with the links that share it. Its zero value is empty.
type Digest struct {
	order     []string
	labels    map[string][]string // by summary: what the user knows its links by
	firstLink map[string]string   // by summary
}

// Add notes a link's summary.
func (g *Digest) Add(link, summary string) { g.AddAs(link, link, summary) }

// AddAs is Add for a link that is listed by another name, such as its table's.
func (g *Digest) AddAs(label, link, summary string) {
	if g.labels == nil {
		g.labels, g.firstLink = map[string][]string{}, map[string]string{}
	}
	if g.labels[summary] == nil {
		g.order = append(g.order, summary)
		g.firstLink[summary] = link
	}
	if !slices.Contains(g.labels[summary], label) {
		g.labels[summary] = append(g.labels[summary], label)
	}
}

// Lines returns a line for each summary. Its commands name the first of its links.
func (g *Digest) Lines() (lines []string) {
	const most = 5
	for _, summary := range g.order {
		all := g.labels[summary]
		names := strings.Join(all[:min(len(all), most)], ", ")
		if len(all) > most {
			names += fmt.Sprintf(" and %d more", len(all)-most)
		}
		lines = append(lines, names+": "+strings.ReplaceAll(summary, LinkPlaceholder, g.firstLink[summary]))
	}
	return lines
}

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
	// Finding: Two clusters are set to accept a table's writes, although only one may. Updates can be lost. Remedy: Run
	// the switchover or failback that `pegasus link status LINK` prints. Severity: critical. Can take over: no.
	TwoWriters = "two-writers"
	// Finding: No cluster accepts a table's writes. Remedy: Run the switchover that `pegasus link status LINK` prints.
	// After a failover, see docs/runbooks/site-lost.md. Severity: critical. Can take over: no.
	NoWriter = "no-writer"
	// Finding: It is unknown whether a third cluster accepts the table's writes. Remedy: Make that cluster reachable,
	// or run the command there. Severity: notice. Can take over: unknown.
	WriterUnknown = "writer-unknown"
	// Finding: Until it was upgraded, a standby accepted writes beside the writer, so updates may have conflicted.
	// Remedy: Compare the clusters with `pegasus link verify`. Then run `pegasus link resync LINK` at the standby.
	// Severity: warning. Can take over: partly.
	HadTwoWriters = "had-two-writers"
	// Finding: Two copies may differ after a failback or a removed link at a third cluster. Until they agree, a
	// switchover to the copy is refused, and the copy does not count as protection. Remedy: Wait for the resync. A
	// read-only copy may need the `pegasus link resolve` that the finding prints. Severity: warning. Can take over:
	// unknown.
	Unreconciled = "unreconciled"
	// Finding: Some tables have their writer at one cluster, and other tables at the other cluster. Remedy: If you
	// intend that, check each `--group` by itself. Otherwise run `pegasus site switch`. Severity: notice. Can take
	// over: partly.
	WritersApart = "writers-apart"
	// Finding: A target has no link from the table's writer, and clusters do not forward each other's rows. Remedy: Add
	// a link from the writer to that target. Severity: warning. Can take over: no.
	NotFedByWriter = "not-fed-by-writer"
	// Finding: A third cluster is the writer, and its link to the target has a finding. Remedy: Run
	// `pegasus site status --peer WRITER` at the target. Severity: notice. Can take over: as on that link.
	WriterLink = "writer-link"
	// Finding: A switchover is unfinished, and writes wait for it. Remedy: Wait for its job. If no job runs, repeat
	// `pegasus site switch`. Severity: warning. Can take over: no.
	Switchover = admin.CodeSwitchover
	// Finding: The writer refuses writes, because neither the standby nor the witness renews its write lease. Remedy:
	// Let the writer reach the standby or the witness. If they are lost, see
	// docs/runbooks/site-lost.md#override-a-strict-fence. Severity: critical. Can take over: partly.
	LeaseLapsed = admin.CodeLeaseLapsed
	// Finding: A failover is unfinished. Remedy: Wait for its job. If no job runs, repeat `pegasus site failover`.
	// Severity: warning. Can take over: at best partly.
	FailingOver = "failing-over"
	// Finding: The standby has taken over, and the old writer is not its standby yet. Remedy: When the old writer is
	// back, run `pegasus site failback`. Severity: warning. Can take over: no.
	FailedOver = "failed-over"
	// Finding: The cluster that took over has since lost its state, and with it the writes that it accepted. Remedy:
	// See docs/runbooks/site-lost.md#resolve-a-diverged-link. Severity: blocked. Can take over: no.
	FailoverForgotten = "failover-forgotten"
	// Finding: A new cluster of the same name has replaced this one, whose rows are outdated. Remedy: Keep all clients
	// away from the replaced cluster, and stop it for good. Severity: critical. Can take over: no.
	Replaced = "replaced"
	// Finding: A failover would be refused, because it could leave two writers. Remedy: Remove the reported risk. See
	// docs/reference/links.md#topologies. Severity: notice. Can take over: partly.
	FailoverRisky = "failover-risky"
	// Finding: A failover would be refused because of a third cluster. Remedy: Remove the reported obstacle. See
	// docs/reference/links.md#topologies. Severity: notice. Can take over: partly.
	FailoverBlocked = "failover-blocked"
	// Finding: The witness would not agree to a failover, or grants the writer no write lease. Remedy: Repair the
	// witness. If the writer is lost, see docs/runbooks/site-lost.md. Severity: warning. Can take over: partly, or no
	// if the witness cannot confirm.
	NotAutomatic = "not-automatic"
	// Finding: A link has no witness, so an automatic failover of the other links would leave its table behind. Remedy:
	// In the links file, give the link the witness, or a group of its own. Severity: notice or warning. Can take over:
	// partly.
	WitnessMissing = "witness-missing"
	// Finding: The two clusters differ in `fence`, `fence_timeout` or `witness`. The finding is critical if only the
	// standby has dropped a strict fence. Remedy: Repeat `pegasus site pair`, or apply the same links file at both
	// clusters. Severity: warning or critical. Can take over: at best partly.
	TermsDiffer = "terms-differ"
	// Finding: One cluster refuses the other's token or certificate, so resyncs and switchovers fail. Remedy: Repeat
	// `pegasus site pair`. For single links, see docs/security.md#link-secured-clusters. Severity: blocked. Can take
	// over: partly.
	CredentialsRefused = "credentials-refused"
	// Finding: A cluster refuses the link's rows, because their timestamps are in the future. Remedy: See
	// docs/reference/links.md#a-clock-that-was-ahead. Severity: blocked. Can take over: no.
	ClockAhead = "clock-ahead"
	// Finding: The target lags behind the source. The finding is a notice from 3 s (8 s for rows from a standby), and a
	// warning above 30 s. A consistent link may lag by its `cut_every` plus 25 s, and by at least 30 s. Remedy: Run
	// `pegasus link status LINK`, which names the slow stage. Severity: notice or warning. Can take over: yes, or
	// partly for a warning.
	Lagging = "lagging"
	// Finding: The target has `mode: consistent`, and the source does not. Remedy: Apply the same links file at both
	// clusters. Severity: blocked. Can take over: partly.
	NoCuts = "no-cuts"
	// Finding: The target of a consistent link has not reached a consistent cut. Remedy: Run `pegasus link status LINK`
	// at the target, which says what it waits for. Severity: notice. Can take over: no.
	NoPoint = "no-point"
	// Finding: A table is not at the same consistent cut as the other tables of its group. Remedy: Run
	// `pegasus link status LINK` at the target. See docs/reference/links.md#one-cut-for-several-tables. Severity:
	// notice. Can take over: partly.
	PointApart = "point-apart"
	// Finding: The link has `hash_key_prefixes`, so its target lacks all other rows. Remedy: None is needed if you
	// intend that. See docs/reference/links.md#link-only-some-rows. Severity: notice. Can take over: partly.
	Filtered = "filtered"
	NoLeader = admin.CodeNoLeader
	// Finding: The other cluster does not answer. The finding is critical at a standby whose writer is silent. Remedy:
	// Start that cluster, or make it reachable. If it is lost, see docs/runbooks/site-lost.md. Severity: blocked or
	// critical. Can take over: partly if the source is silent, otherwise unknown.
	Unreachable = "unreachable"
	// Finding: One of the two clusters lacks the link, or one direction of it. Remedy: Repeat `pegasus site pair`, or
	// apply the links file at both clusters. Severity: blocked. Can take over: partly if the source lacks the link,
	// otherwise no.
	LinkMissing = "link-missing"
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

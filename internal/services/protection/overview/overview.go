// Package overview sums up the verdicts of health, protection and readiness for pegasus status and the web
// console. It judges no evidence itself, so an answer is never better than the verdict behind it.
package overview

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/quote"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
	"github.com/pegasuskv/pegasus/internal/services/linker/readiness"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

// The verdicts of an Answer.
const (
	None    = "none" // nothing of the kind is set up
	OK      = "ok"
	Warning = "warning"
	Unknown = "unknown"
	Problem = "problem"
)

var fromBest = []string{None, OK, Warning, Unknown, Problem}

// Answer is one line of the status.
type Answer admin.StatusAnswer

// Fails reports whether the answer needs an operator.
func (a Answer) Fails() bool { return a.Verdict == Problem || a.Verdict == Unknown }

func (a *Answer) worsen(verdict string) {
	a.Verdict = fromBest[max(slices.Index(fromBest, a.Verdict), slices.Index(fromBest, verdict))]
}

// add records a finding, and the Problem that programs of earlier releases read.
func (a *Answer) add(f admin.Finding) {
	a.Findings = append(a.Findings, f)
	a.addProblem(f.Statement(), cmp.Or(f.Command, f.Fix))
}

func (a *Answer) addProblem(what, fix string) {
	if p := (admin.Problem{What: what, Fix: cmp.Or(fix, a.Details)}); !slices.Contains(a.Problems, p) {
		a.Problems = append(a.Problems, p)
	}
}

func (a Answer) unknown(err error) Answer {
	a.Verdict, a.Summary = Unknown, "cannot be checked"
	a.add(admin.Finding{Code: health.CodeUnknown, Severity: admin.SeverityAtRisk, Subject: a.Topic, What: err.Error()})
	return a
}

// findingsOf returns a table's findings, also if the control plane's leader runs a release that has only problems.
func findingsOf(t admin.TableProtection) []admin.Finding {
	if len(t.Findings) == len(t.Problems) {
		return t.Findings
	}
	var list []admin.Finding
	for _, p := range t.Problems {
		list = append(list, p.Finding(t.Table, cmp.Or(p.Code, "backup"), admin.SeverityAtRisk))
	}
	return list
}

// Standby is the readiness of the links with one other cluster.
type Standby struct {
	Peer string
	readiness.Report
	Err error
}

// Facts are the verdicts of the other commands.
type Facts struct {
	Health        admin.Health
	NodeLosses    []admin.StopVerdict
	Protection    admin.Protection
	ProtectionErr error
	Standbys      []Standby
	StandbysErr   error
	Usage         []admin.NodeUsage

	Flag  string // selects the cluster on a command line
	Stamp func(time.Time) string
}

// Answers has one answer for each topic, but one about the standby for each linked cluster, and none about
// racks unless there are several.
func (f *Facts) Answers() []Answer {
	answers := f.separateAnswers()
	gatherCauses(answers)
	return answers
}

func (f *Facts) separateAnswers() []Answer {
	now := f.now()
	for i, found := range now.Findings {
		for _, s := range f.Standbys {
			if s.Remedy != "" && found.Code == linkverdict.Unreachable && found.Subject == admin.ClusterSubject(s.Peer) {
				now.Findings[i].Fix = s.Remedy
			}
		}
	}
	return slices.Concat([]Answer{now, f.nodeLoss()}, f.rackLoss(), []Answer{f.siteLoss()}, f.standbys(), []Answer{f.restore()})
}

// Findings lists everything that any answer has found, the findings about links that affect no answer, and further ones.
func (f *Facts) Findings(further ...admin.Finding) (all []admin.Finding) {
	answers := f.separateAnswers()
	links := Answer{Findings: slices.Clone(further)}
	for _, flow := range f.Protection.Flows {
		for _, also := range flow.Also {
			also.Subject = admin.TableSubject(flow.Table)
			links.Findings = append(links.Findings, also)
		}
	}
	answers = append(answers, links)
	attribute(answers)
	for _, a := range answers {
		all = append(all, a.Findings...)
	}
	return all
}

// Overview is the status as a node can give it: without the standby, whose settings a node may not read.
func (f *Facts) Overview() admin.Overview {
	o := admin.Overview{Health: f.Health, Usage: f.Usage}
	for _, a := range f.Answers() {
		if a.Topic != "standby" {
			o.Answers = append(o.Answers, admin.StatusAnswer(a))
		}
	}
	if f.ProtectionErr == nil {
		o.Protection = &f.Protection
	}
	return o
}

func (f *Facts) answer(topic, verdict, summary, command string) Answer {
	return Answer{Topic: topic, Verdict: verdict, Summary: summary, Details: "pegasus " + command + " " + f.Flag}
}

func (f *Facts) now() Answer {
	h := &f.Health
	a := f.answer("now", OK, fmt.Sprintf("%d of %s alive, %d of %s healthy", h.Nodes-h.DeadNodes, units.Plural(h.Nodes, "node"),
		h.Partitions-h.Degraded-h.Unavailable, units.Plural(h.Partitions, "partition")), "cluster health")
	for _, found := range h.Findings {
		if found.Command != "" {
			found.Command += " " + f.Flag
		}
		a.Findings = append(a.Findings, found)
	}
	for _, o := range h.Outages {
		a.addProblem(o.What+": "+o.Why, "") // its own command needs the advice that goes with it
	}
	for _, text := range slices.Concat(h.Problems, h.Warnings) {
		a.addProblem(text, "")
	}
	if !h.Healthy {
		a.worsen(Problem)
	} else if len(a.Problems) > 0 {
		a.worsen(Warning)
	}
	return a
}

func (f *Facts) nodeLoss() Answer {
	a := f.answer("node loss", OK, "any one node can be lost without losing a write or a majority", "partition ls")
	for _, v := range f.NodeLosses {
		if !v.Safe {
			a.add(admin.Finding{
				Code: codeNodeLoss, Severity: admin.SeverityAtRisk, Subject: health.NodeSubject(v.Nodes[0]),
				What: fmt.Sprintf("without node %d: %s", v.Nodes[0], v.Problems[0]), Command: fmt.Sprintf("pegasus node safe-to-stop %d %s", v.Nodes[0], f.Flag),
				Fix: "keep three members of the control plane, and three working replicas of each partition",
			})
			a.Verdict, a.Summary = Problem, units.Plural(len(a.Problems), "node")+" cannot be spared"
		}
	}
	return a
}

// placeLoss answers for the racks or the sites of the cluster itself.
func (f *Facts) placeLoss(label string) Answer {
	a := f.answer(label+" loss", None, "any one "+label+" can be lost without losing a write or a majority", "cluster health")
	var stop, lose []string
	for _, l := range f.Health.SurvivalLines(label) {
		a.worsen(map[string]string{spread.Yes: OK, spread.Unknown: Unknown, spread.No: Problem}[l.Survives])
		if l.Survives == spread.Yes {
			continue
		}
		a.add(admin.Finding{Code: label + "-loss", Severity: admin.SeverityAtRisk, Subject: admin.TableSubject(l.Tables[0]), What: l.Subject() + ": " + l.Why})
		stop = append(stop, l.Tables...)
		if !l.KeepsWrites {
			lose = append(lose, l.Tables...)
		}
	}
	if len(lose) > 0 {
		a.Summary = "the loss of one " + label + " may lose writes of " + tables(lose)
	} else if len(stop) > 0 {
		a.Summary = "the loss of one " + label + " may stop " + tables(stop) + ", but loses no write"
	}
	return a
}

func (f *Facts) rackLoss() []Answer {
	a := f.placeLoss(spread.RackLabel)
	if a.Verdict == None {
		return nil
	} else if a.Fails() { // many clusters have too few racks for it
		a.Verdict = Warning
	}
	return []Answer{a}
}

// overSites reports whether the cluster is meant to survive a site by itself. The problems of its protection
// then concern only restores.
func (f *Facts) overSites() bool {
	return len(f.Health.Sites) >= spread.MinSites && len(f.Health.Survival) > 0
}

func (f *Facts) siteLoss() Answer {
	if f.overSites() {
		return f.placeLoss(spread.SiteLabel)
	}
	a := f.answer("site loss", None, "there are no tables", "cluster protection")
	if f.ProtectionErr != nil {
		return a.unknown(f.ProtectionErr)
	}
	if len(f.Standbys) == 0 { // else their answers say it, with the credentials of an operator
		a.Findings = silentClusters(f.Protection)
	}
	var lost, partly, unknown []string
	var age time.Duration
	for _, t := range f.Protection.Tables {
		verdict := Problem
		switch {
		case t.Survivor == nil && t.Survival.Site.Survives == spread.No && !t.Survival.Site.Confined:
			partly = append(partly, t.Table)
		case t.Status == admin.ProtectionUnknown:
			unknown, verdict = append(unknown, t.Table), Unknown
		case t.Survivor == nil:
			lost = append(lost, t.Table)
		default:
			age = max(age, time.Duration(t.Survivor.AgeMS)*time.Millisecond)
			if t.Status == admin.Protected {
				verdict = OK
			}
		}
		a.worsen(verdict)
		for _, found := range findingsOf(t) {
			a.add(found)
		}
	}
	switch {
	case len(lost) > 0:
		a.Summary = "you would lose " + tables(lost) + " entirely"
	case len(partly) > 0:
		a.Summary = "the loss of one site may lose writes of " + tables(partly)
	case len(unknown) > 0:
		a.Summary = "the copies of " + tables(unknown) + " cannot be checked"
	case age > 0:
		a.Summary = fmt.Sprintf("you would lose up to the last %s of writes", (age + time.Second - 1).Truncate(time.Second))
	case a.Fails():
		a.Summary = "you would lose nothing now, but a copy is at risk"
	case a.Verdict != None:
		a.Summary = "you would lose nothing"
	}
	return a
}

func tables(names []string) string {
	if len(names) == 1 {
		return "table " + names[0]
	}
	return units.Plural(len(names), "table")
}

func (f *Facts) standbys() (list []Answer) {
	if a := f.answer("standby", None, "no other cluster is linked", "link status"); f.StandbysErr != nil {
		return []Answer{a.unknown(f.StandbysErr)}
	} else if len(f.Standbys) == 0 {
		return []Answer{a}
	}
	for _, s := range f.Standbys {
		list = append(list, f.standby(s))
	}
	return list
}

func (f *Facts) standby(s Standby) Answer {
	a := f.answer("standby", Problem, "", "site status --peer "+quote.Word(s.Peer))
	if s.Err != nil {
		return a.unknown(s.Err)
	}
	var sites []string
	for _, k := range s.Links {
		sites = append(sites, k.Standby)
		name := "link " + k.Link
		if k.Paired {
			name = "table " + k.Table
		}
		for _, text := range k.Problems {
			a.addProblem(name+": "+text, "")
		}
	}
	if p := s.Pair; p != nil && len(sites) == 0 {
		sites = []string{p.Site}
		if p.Owns() {
			sites[0] = p.Remote
		}
	}
	for _, d := range s.Differences {
		a.addProblem(d.What, d.Fix)
	}
	for _, text := range s.Unknown {
		a.addProblem(text, "")
	}
	a.Findings = s.Findings
	slices.Sort(sites)
	switch s.TakeOver {
	case readiness.Yes:
		a.Verdict = OK
		if len(s.Warnings) > 0 {
			a.Verdict = Warning
		}
	case readiness.Unknown:
		a.Verdict = Unknown
	}
	who := "each site"
	if sites = slices.Compact(sites); len(sites) == 1 {
		who = sites[0]
	}
	a.Summary = fmt.Sprintf("could %s take over: %s", who, s.TakeOver)
	if s.Pair != nil && s.Pair.Owner != "" {
		a.Summary += "; " + s.Pair.Owner + " owns the pair's catalog"
	}
	return a
}

// restore reports the times that hold for all tables, each in the folder with its newest copy.
func (f *Facts) restore() Answer {
	a := f.answer("restore", None, "no table has a backup", "backup status")
	if f.ProtectionErr != nil {
		return a.unknown(f.ProtectionErr)
	}
	var since, until []time.Time
	var without []string
	var otherWriter writers.Other // the one that limits the times most
	var warnings []admin.Finding
	warn := func(subject, what string) {
		warnings = append(warnings, admin.Finding{Code: codeBackupWarning, Severity: admin.SeverityWarning, Subject: subject, What: what})
	}
	for _, t := range f.Protection.Tables {
		if t.Restorable == nil {
			without = append(without, t.Table)
		} else {
			until = append(until, t.Restorable.Reaches)
		}
		for _, found := range findingsOf(t) {
			if f.overSites() && found.Code != admin.ProblemSites {
				a.worsen(Problem)
				a.add(found)
			}
		}
		for _, r := range t.Recoverable {
			if t.Restorable != nil && r.Folder == t.Restorable.Where && !r.Since.IsZero() {
				since = append(since, r.Since)
			}
			otherWriter = writers.Wider(otherWriter, r.OtherWriter)
			for _, text := range r.Warnings {
				warn(admin.TableSubject(t.Table), "table "+t.Table+": "+text)
			}
			if r.State != admin.RecoverableOK {
				a.worsen(cmp.Or(map[string]string{admin.RecoverableUnknown: Unknown}[r.State], Problem))
				a.add(admin.Finding{
					Code: admin.CodeNotRestorable, Severity: admin.SeverityAtRisk, Subject: admin.TableSubject(t.Table),
					What: fmt.Sprintf("table %s in %s: %s", t.Table, r.Folder, r.Why), Fix: r.Fix,
				})
			}
		}
	}
	for _, d := range f.Protection.Folders {
		if d.State != admin.FolderOK {
			warn("folder "+d.URL, strings.TrimSuffix(fmt.Sprintf("folder %s is %s: %s", d.URL, d.State, d.Error), ": "))
		}
		for _, found := range d.Findings {
			a.worsen(Problem)
			a.add(found)
		}
	}
	for _, found := range warnings {
		a.worsen(Warning)
		a.add(found)
	}
	if len(until) == 0 {
		if a.Verdict != None {
			a.Summary = "no table is known to be restorable"
		}
		return a
	}
	a.worsen(OK)
	a.Summary = fmt.Sprintf("%d of %s can be restored", len(until), units.Plural(len(f.Protection.Tables), "table"))
	if end := slices.MinFunc(until, time.Time.Compare); len(since) == len(until) && !slices.ContainsFunc(since, end.Before) {
		a.Summary += " from " + f.Stamp(slices.MaxFunc(since, time.Time.Compare)) + " to " + f.Stamp(end)
	} else {
		a.Summary += ", each to " + f.Stamp(end) + " or later"
	}
	if a.Fails() {
		a.Summary += ", but the backups need attention"
	}
	if otherWriter != (writers.Other{}) {
		a.Summary += "; " + otherWriter.Caveat(f.Stamp)
	}
	if len(without) > 0 {
		a.worsen(Warning)
		a.add(admin.Finding{Code: codeNoBackup, Severity: admin.SeverityWarning, What: "there is no usable backup of " + tables(without)})
	}
	return a
}

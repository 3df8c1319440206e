package linkverdict

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// Site is what one cluster has said about all its links.
type Site struct {
	Name  string
	ID    uint8  // 0 = unknown; it is needed if the links file has another name for the cluster
	Flag  string // selects the cluster in a command; "" = the reader's default one
	Links []admin.Link
	Err   error           // why it has not answered
	Down  map[string]bool // the tables that are known to have a partition without a leader
}

// MetaFlag returns the Site.Flag for the addresses of a control plane, or "" without any.
func MetaFlag(metas []string) string {
	if len(metas) == 0 {
		return ""
	}
	return "--meta " + strings.Join(metas, ",")
}

// End is one cluster's part of a link. Its Link is empty unless it is Known.
type End struct {
	admin.Link
	Cluster string
	Known   bool
	site    *Site // nil if it was not asked
}

func (e *End) flag() string {
	if e.site == nil {
		return "--context " + e.Cluster
	}
	return e.site.Flag
}

// command returns a subcommand of pegasus site that runs at the end's cluster.
func (e *End) command(args string) string {
	return strings.TrimSpace("pegasus site " + args + " " + e.flag())
}

// Direction is the verdict on one direction of a link, or on a change feed.
type Direction struct {
	Source, Target *End
	Near           *End     // whichever of them is at the cluster that is judged
	Writers        []string // the clusters that are known to be writers of the table
	Findings

	Calm       string            // describes the stream if nothing holds it up
	Behind     map[string]uint64 // admin.Diagnosis.Behind
	LagMS      int64
	LagUnknown bool

	successor string // has taken over from the only one of Writers, and is silent
}

// Judge returns the directions of the links and feeds of here for which wanted holds, or of all if
// it is nil. others are the clusters that were asked as well (J3).
func Judge(here *Site, others []*Site, wanted func(*admin.Link) bool) (list []*Direction) {
	w := newWorld(here, others)
	for i := range here.Links {
		k := &here.Links[i]
		if wanted != nil && !wanted(k) {
			continue
		}
		near := &End{Link: *k, Cluster: here.Name, Known: true, site: here}
		if k.Feed {
			list = append(list, judgeFeed(near))
			continue
		}
		far, t := w.farEnd(here.Name, k), w.table(here.Name, k.Table)
		if k.Stream != nil || k.Out != nil {
			list = append(list, judge(t, near, near, far))
		}
		if k.Inbound != nil || k.In != nil {
			list = append(list, judge(t, near, far, near))
		}
	}
	for _, d := range list {
		w.judgeWriterLink(d)
	}
	judgeTogether(list)
	return list
}

// judge applies the rules in the order in which their findings should be dealt with.
func judge(t *table, near, source, target *End) *Direction {
	d := &Direction{Source: source, Target: target, Near: near, Writers: t.writers()}
	if len(d.Writers) == 1 {
		if k := t.fromSilentSuccessor(target.Cluster, d.Writers[0]); k != nil {
			d.successor = k.Remote
		}
	}
	if d.judgeReplaced() { // the two ends are not those of one link, so other findings would mislead
		return d
	}
	d.judgeFailingOver()
	d.judgeCredentials()
	d.judgeDivergence()
	d.judgeFailedOver(t)
	d.judgeLease(t)
	d.judgeStates()
	d.judgeClock()
	d.judgeWriters(t)
	d.judgeAnswers()
	d.judgeRows()
	d.judgeLag()
	d.judgeTerms()
	if !d.failedOver() {
		d.judgeStandby(t)
		d.judgeWitness()
	}
	return d
}

// judgeWriterLink limits a failover between two standbys by the link that brings the writer's rows.
func (w *world) judgeWriterLink(d *Direction) {
	if d.Writer() == d.Source.Cluster || !d.ToStandby() {
		return
	}
	for _, k := range w.byTable[place{d.Target.Cluster, d.Target.Table}] {
		if k.Remote != d.Writer() || k.Inbound == nil {
			continue
		}
		target := &End{Link: *k, Cluster: d.Target.Cluster, Known: true, site: d.Target.site}
		if fed := judge(w.table(d.Near.Cluster, d.Near.Table), target, w.farEnd(target.Cluster, k), target); fed.TakeOver() > d.TakeOver() {
			d.add(Finding{
				Code: WriterLink, Severity: Notice, TakeOver: fed.TakeOver(), Fix: "pegasus site status --peer " + k.Remote + " {target}",
				What: "the link from the writer " + k.Remote + " to " + target.Cluster + " limits a failover",
			})
		}
	}
}

// add completes a finding, and fills in the placeholders of State.Fix.
func (d *Direction) add(f Finding) {
	if short, is := strings.CutSuffix(f.Summary, seeWhy); is && d.paired() && f.Fix != "" && !strings.Contains(f.Fix, "\n") {
		f.Summary = short + ": " + f.Fix
	}
	if f.Summary == "" {
		f.Summary = strings.TrimSuffix(f.What+": "+f.Fix, ": ")
	}
	spaced := func(e *End) string { return strings.TrimRight(" "+e.flag(), " ") }
	flags := strings.NewReplacer(" {source}", spaced(d.Source), " {target}", spaced(d.Target), " {here}", spaced(d.Near))
	f.Fix, f.Summary = strings.ReplaceAll(flags.Replace(f.Fix), AnyLink, d.argument()), flags.Replace(f.Summary)
	if d.argument() != d.Near.Name { // readers put the link's name in
		f.Summary = strings.ReplaceAll(f.Summary, AnyLink, d.argument())
	}
	if d.paired() {
		f.What = d.forPair(f.What)
		f.Fix = d.forPair(f.Fix)
		f.Summary = d.forPair(f.Summary)
	}
	d.Findings = append(d.Findings, f)
}

// seeWhy ends a Summary whose remedy is long.
const seeWhy = ": see pegasus link status {link} {here}"

// ends yields each end with the opposite one, the target first.
func (d *Direction) ends(yield func(end, other *End) bool) {
	_ = yield(d.Target, d.Source) && yield(d.Source, d.Target)
}

// Outbound reports whether the cluster that is judged is the source.
func (d *Direction) Outbound() bool { return d.Source == d.Near }

// ToStandby reports whether a failover would follow this direction. That holds for one direction of a
// link, or for both if both ends write.
func (d *Direction) ToStandby() bool {
	if d.Outbound() {
		return d.Near.Writable() || d.Near.Inbound == nil
	}
	return !d.Near.Writable() || d.Near.Stream == nil && d.Near.Out == nil || d.Source.Known && d.Source.Writable() && !d.Near.HasFencedPeer()
}

// Writer names the cluster from which the target would take over: the source, unless a third one writes.
func (d *Direction) Writer() string {
	if len(d.Writers) == 1 && d.Writers[0] != d.Target.Cluster {
		return cmp.Or(d.successor, d.Writers[0])
	}
	return d.Source.Cluster
}

// Reversed reports whether the target of a one-way link has taken over, which makes its source the standby.
func (d *Direction) Reversed() bool {
	if !d.Target.Known {
		return !d.twoWay() && d.Source.NeedsFailback()
	}
	return !d.twoWay() && d.Target.PeerIsLost() && d.Target.Writable()
}

func (d *Direction) judgeCredentials() {
	for end, other := range d.ends {
		if end.CredentialsRefused != "" {
			fix := "at the cluster that refuses, create a token with the role link-peer, and put it at the path that the links file names: see docs/security.md"
			if end.Pair != "" {
				fix = d.pairAgain()
			}
			d.add(Finding{
				Code: CredentialsRefused, Severity: Blocked, TakeOver: Partly, Stage: stageSeed,
				What: fmt.Sprintf("CREDENTIALS ARE REFUSED by %s, so resyncs and switchovers fail, and %s would not learn of a failover: %s",
					other.Cluster, end.Cluster, end.CredentialsRefused),
				Fix: fix,
			})
		}
	}
}

// judgeAnswers reports an end that was asked in vain.
func (d *Direction) judgeAnswers() {
	for end, other := range d.ends {
		if end.Known || end.site == nil {
			continue
		}
		f := Finding{Code: Unreachable, Severity: Blocked, TakeOver: Unknown, Stage: stageApply}
		f.What = fmt.Sprintf("cluster %s cannot be read: %v", end.Cluster, end.site.Err)
		f.Fix, f.Summary = "start cluster "+end.Cluster+", or run this where its control plane can be reached", f.What
		switch err := end.site.Err; {
		case err == nil:
			f.Code = LinkMissing
			f.TakeOver = No
			f.Fix = applyAll
			f.What = fmt.Sprintf("the link is missing at one end: cluster %s has no link %s with %s", end.Cluster, other.Name, other.Cluster)
			f.Summary = "cluster " + end.Cluster + " lacks the link: " + applyAll
			if d.paired() {
				f.What = "cluster " + end.Cluster + " lacks the link, as after the loss of its data"
			}
		case admin.Refused(err, http.StatusUnauthorized) || admin.Refused(err, http.StatusForbidden):
			f.Fix = "use credentials that cluster " + end.Cluster + " accepts: see docs/security.md"
		case d.paired() && (other.Writable() && !bothMayWrite(&other.Link, end) || d.failedOver()): // there is nothing to fail over
			f.Fix += ". " + ifRebuilt + d.pairAgain()
		case d.paired():
			lost := ". If it is lost: " + other.command("failover "+d.whole(other)+" --dry-run")
			f.Fix, f.Summary = f.Fix+lost, f.Summary+lost
		case other.Inbound == nil && !other.HoldsToken() && !d.failedOver(): // it can neither write nor fail over
			f.Fix += ". If it is lost: pegasus link rm {link} {here}"
		case end == d.Source:
			f.Fix += ". If it is lost: pegasus site failover --link {link} --dry-run {target}"
			if d.ToStandby() && !d.failedOver() && d.Writer() == end.Cluster {
				f.Summary += ". If it is lost: pegasus site failover --peer " + end.Cluster + " --dry-run {target}"
			}
		}
		if end == d.Source { // a failover does not need the source
			f.TakeOver = Partly
		}
		d.add(f)
		if last := len(d.Findings) - 1; f.Code == Unreachable && d.HoldUp().Code == "seeding" { // a sync does
			d.Findings = append(Findings{d.Findings[last]}, d.Findings[:last]...)
		}
	}
}

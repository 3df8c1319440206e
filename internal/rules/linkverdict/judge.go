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

// End is one cluster's part of a link. Its Link has a Stream if it publishes, and an Inbound if it receives.
type End struct {
	admin.Link
	Cluster string
	Known   bool  // the cluster has answered, and has the link; otherwise Link is empty
	site    *Site // nil if it was not asked
}

// clusterFlag returns the command-line flag that selects the end's cluster.
func (e *End) clusterFlag() string {
	if e.site == nil {
		return "--context " + e.Cluster
	}
	return e.site.Flag
}

// siteCommand returns a subcommand of pegasus site that runs at the end's cluster.
func (e *End) siteCommand(args string) string {
	return strings.TrimSpace("pegasus site " + args + " " + e.clusterFlag())
}

// Direction is the verdict on one direction of a link, or on a change feed.
type Direction struct {
	Source, Target *End
	Near           *End     // whichever of them is at the cluster that is judged
	Writers        []string // the clusters that are known to be writers of the table
	Findings

	HealthyText string            // describes the stream if nothing holds it up
	Behind      map[string]uint64 // the backlog in log entries, by stage
	LagMS       int64
	LagUnknown  bool

	unheardSuccessor string // has taken over from the only one of Writers, and has not reported its role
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
		if k.Stream != nil || k.Out != nil { // it is configured to publish, or reports doing so
			list = append(list, judge(t, near, near, far))
		}
		if k.Inbound != nil || k.In != nil { // the same for receiving
			list = append(list, judge(t, near, far, near))
		}
	}
	for _, d := range list {
		w.judgeWriterLink(d)
	}
	judgeCommonFailover(list)
	return list
}

// judge applies the rules in the order in which their findings should be dealt with.
func judge(t *table, near, source, target *End) *Direction {
	d := &Direction{Source: source, Target: target, Near: near, Writers: t.writers()}
	if len(d.Writers) == 1 {
		if k := t.linkFromUnheardSuccessor(target.Cluster, d.Writers[0]); k != nil {
			d.unheardSuccessor = k.Remote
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
	d.judgeMissingEnd()
	d.judgeDifferences()
	d.judgeLag()
	d.judgeFenceMismatch()
	if !d.failedOver() {
		d.judgeStandby(t)
		d.judgeWitness()
	}
	return d
}

// judgeWriterLink is for a direction between two standbys. A failover to its target can be no better than that
// target's link from the writer allows.
func (w *world) judgeWriterLink(d *Direction) {
	if d.Writer() == d.Source.Cluster || !d.ToStandby() { // d is itself from the writer, or leads to it
		return
	}
	for _, k := range w.byTable[place{d.Target.Cluster, d.Target.Table}] {
		if k.Remote != d.Writer() || k.Inbound == nil {
			continue
		}
		target := &End{Link: *k, Cluster: d.Target.Cluster, Known: true, site: d.Target.site}
		if fromWriter := judge(w.table(d.Near.Cluster, d.Near.Table), target, w.farEnd(target.Cluster, k), target); fromWriter.TakeOver() > d.TakeOver() {
			d.add(Finding{
				Code: WriterLink, Severity: Notice, TakeOver: fromWriter.TakeOver(), Fix: "pegasus site status --peer " + k.Remote + " {target}",
				What: "the link from the writer " + k.Remote + " to " + target.Cluster + " limits a failover",
			})
		}
	}
}

// add gives a finding its Summary, and fills in the placeholders: {link} becomes the argument of a link command, and
// {source}, {target} and {here} the flags that select those clusters.
func (d *Direction) add(f Finding) {
	// In a pair, a remedy of one line replaces the reference to link status.
	if short, is := strings.CutSuffix(f.Summary, seeLinkStatus); is && d.paired() && f.Fix != "" && !strings.Contains(f.Fix, "\n") {
		f.Summary = short + ": " + f.Fix
	}
	if f.Summary == "" {
		f.Summary = strings.TrimSuffix(f.What+": "+f.Fix, ": ")
	}
	spaced := func(e *End) string { return strings.TrimRight(" "+e.clusterFlag(), " ") }
	flags := strings.NewReplacer(" {source}", spaced(d.Source), " {target}", spaced(d.Target), " {here}", spaced(d.Near))
	f.Fix, f.Summary = strings.ReplaceAll(flags.Replace(f.Fix), LinkPlaceholder, d.linkArgument()), flags.Replace(f.Summary)
	// A Summary keeps {link}, so that a Digest can merge those of many links. The Digest inserts only names of links.
	if namesTable := d.linkArgument() != d.Near.Name; namesTable {
		f.Summary = strings.ReplaceAll(f.Summary, LinkPlaceholder, d.linkArgument())
	}
	if d.paired() {
		f.What = d.rewordForPair(f.What)
		f.Fix = d.rewordForPair(f.Fix)
		f.Summary = d.rewordForPair(f.Summary)
	}
	d.Findings = append(d.Findings, f)
}

// seeLinkStatus ends a Summary whose remedy is long.
const seeLinkStatus = ": see pegasus link status {link} {here}"

// ends yields each end with the opposite one, the target first.
func (d *Direction) ends(yield func(end, other *End) bool) {
	_ = yield(d.Target, d.Source) && yield(d.Source, d.Target)
}

// Outbound reports whether the cluster that is judged is the source.
func (d *Direction) Outbound() bool { return d.Source == d.Near }

// ToStandby reports whether the target of this direction could take over from its source. A two-way
// link has two directions, and that holds for the one from the writer to the standby, or for both
// if both ends write. It always holds for the only direction of a one-way link.
func (d *Direction) ToStandby() bool {
	if d.Outbound() {
		oneWay := d.Near.Inbound == nil
		return d.Near.Writable() || oneWay
	}
	oneWay := d.Near.Stream == nil && d.Near.Out == nil
	sourceWritesToo := d.Source.Known && d.Source.Writable() && !d.Near.HasFencedPeer()
	return !d.Near.Writable() || oneWay || sourceWritesToo
}

// Writer names the cluster from which the target would take over: the source, unless a third one writes.
func (d *Direction) Writer() string {
	if len(d.Writers) == 1 && d.Writers[0] != d.Target.Cluster {
		return cmp.Or(d.unheardSuccessor, d.Writers[0])
	}
	return d.Source.Cluster
}

// Reversed reports whether the target of a one-way link has taken over, which makes its source the standby.
func (d *Direction) Reversed() bool {
	if !d.Target.Known { // the source may have heard of the failover
		return !d.twoWay() && d.Source.NeedsFailback()
	}
	// PeerIsLost also holds if the target has got the writes from a third cluster that had failed over.
	return !d.twoWay() && d.Target.PeerIsLost() && d.Target.Writable()
}

// judgeCredentials reports an end whose credentials the other end refuses.
func (d *Direction) judgeCredentials() {
	for end, other := range d.ends {
		if end.CredentialsRefused != "" {
			fix := "at the cluster that refuses, create a token with the role link-peer, and put it at the path that the links file names: see docs/security.md"
			if end.Pair != "" { // pairing the sites sets the credentials up
				fix = d.repeatPairCommand()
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

// judgeMissingEnd reports an end whose cluster was asked, and has not answered or lacks the link. The remedy depends on
// whether the other end could take over.
func (d *Direction) judgeMissingEnd() {
	for end, other := range d.ends {
		if end.Known || end.site == nil {
			continue
		}
		f := Finding{Code: Unreachable, Severity: Blocked, TakeOver: Unknown, Stage: stageApply}
		f.What = fmt.Sprintf("cluster %s cannot be read: %v", end.Cluster, end.site.Err)
		f.Fix, f.Summary = "start cluster "+end.Cluster+", or run this where its control plane can be reached", f.What
		otherIsSoleWriter := other.Writable() && !bothMayWrite(&other.Link, end)
		switch err := end.site.Err; {
		case err == nil: // the cluster has answered, so it lacks the link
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
		case d.paired() && (otherIsSoleWriter || d.failedOver()): // there is nothing to fail over
			f.Fix += ". " + ifRebuilt + d.repeatPairCommand()
		case d.paired():
			lost := ". If it is lost: " + other.siteCommand("failover "+d.scopeFlag(other)+" --dry-run")
			f.Fix, f.Summary = f.Fix+lost, f.Summary+lost
		case other.Inbound == nil && !other.HoldsToken() && !d.failedOver(): // other can neither write nor fail over
			f.Fix += ". If it is lost: pegasus link rm {link} {here}"
		case end == d.Source:
			f.Fix += ". If it is lost: pegasus site failover --link {link} --dry-run {target}"
			// The summary advises a failover of all tables only if the silent cluster is the
			// writer.
			if d.ToStandby() && !d.failedOver() && d.Writer() == end.Cluster {
				f.Summary += ". If it is lost: pegasus site failover --peer " + end.Cluster + " --dry-run {target}"
			}
		}
		if end == d.Source { // a failover does not need the source
			f.TakeOver = Partly
		}
		d.add(f)
		// A running sync ("seeding") does need the source, so the new finding is its cause, and moves to the front.
		if last := len(d.Findings) - 1; f.Code == Unreachable && d.HoldUp().Code == "seeding" {
			d.Findings = append(Findings{d.Findings[last]}, d.Findings[:last]...)
		}
	}
}

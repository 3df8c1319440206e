package linkverdict

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// This file judges who may write. Direction.add fills in the placeholders in braces. Of an end, Role is its write lease,
// Stream what it publishes, and Inbound what it receives. Known says that its cluster has answered, and has the link.

// WritesRefused reports whether a writer needs the write lease of a link (Serving), and has no valid one (Holds).
func WritesRefused(k admin.Link) bool { return k.Role != nil && k.Role.Serving && !k.Role.Holds }

// switchoverFix is the remedy for two writers, or none: a switchover to an end.
func (d *Direction) switchoverFix(end *End) string {
	return "choose a writer, for example: " + d.Near.siteCommand("switch "+d.scopeFlagForMove(d.Near)+" --to "+d.nameInFile(end))
}

// makeTwoWayFix is the first remedy where the writes cannot move.
const makeTwoWayFix = "give each pair of the table's clusters a link with direction: standby, mode: fresh and on_existing: merge, " +
	"apply the file, and repeat this command"

// nameInFile returns what the links file calls an end. A cluster may have another name for itself.
func (d *Direction) nameInFile(end *End) string {
	switch spec := specOf(&d.Near.Link); {
	case end != d.Near: // the near end's link has that name from the file
		return end.Cluster
	case spec.From == end.Remote: // the file's "from" is the peer, so its "to" is this cluster
		return cmp.Or(spec.To, end.Cluster)
	default:
		return cmp.Or(spec.From, end.Cluster)
	}
}

// judgeLease reports a writer that rejects writes because it lacks a write lease.
func (d *Direction) judgeLease(t *table) {
	for end, other := range d.ends {
		if !WritesRefused(end.Link) {
			d.judgeOtherLeases(t, end)
			continue
		}
		f := Finding{Code: LeaseLapsed, Severity: Critical, TakeOver: Partly, Stage: StageWrite, Since: end.Role.Until}
		f.What = fmt.Sprintf("CLIENT WRITES ARE REJECTED at %s: the fence is strict, and there is no write lease from cluster %s", end.Cluster, other.Cluster)
		if end.Witness != nil {
			f.What += " or " + witnessName(end.Witness)
		}
		f.Summary = f.What + ": see docs/runbooks/site-lost.md"
		f.Fix = fmt.Sprintf("make the control plane of %s reachable from that of %s, and apply the same links file at both. "+
			"If %[1]s is lost and has not taken over, give link {link} fence: best-effort and no witness, then: %[3]s",
			other.Cluster, end.Cluster, strings.TrimSpace("pegasus link apply -f FILE --risk-two-writers "+end.clusterFlag()))
		if d.paired() {
			f.Fix, f.Summary = d.leaseFixOfPair(end, other), ""
		}
		// The other end answers and is a writer too, so the remedy is to choose one.
		if t.at(other.Cluster).writes() && !d.failedOver() {
			f.What, f.Fix = f.What+"; both clusters are set to accept writes", d.switchoverFix(d.preferredWriter())
		}
		d.add(f)
	}
}

// leaseFixOfPair is for a writer without a lease. A restarted witness grants none before it has heard from the standby.
func (d *Direction) leaseFixOfPair(writer, standby *End) string {
	unfence := " --set fence=best-effort --risk-two-writers"
	if writer.Witness != nil {
		unfence = " --set witness=" + unfence
	}
	return fmt.Sprintf("%s. If it answers: %s\nIf %s is lost and has not taken over: %[2]s%[4]s",
		reachabilityFix(standby.Cluster, writer.Cluster), d.repeatPairCommand(), standby.Cluster, unfence)
}

// judgeOtherLeases reports a writer that lacks the lease of another link of the table.
func (d *Direction) judgeOtherLeases(t *table, end *End) {
	for _, k := range t.at(end.Cluster).links {
		if WritesRefused(*k) {
			d.add(Finding{
				Code: LeaseLapsed, Severity: Critical, TakeOver: Partly, Stage: StageWrite, Since: k.Role.Until,
				What: fmt.Sprintf("CLIENT WRITES ARE REJECTED at %s: link %s has a strict fence, and no write lease from cluster %s", end.Cluster, k.Name, k.Remote),
				Fix:  strings.TrimSpace("pegasus link status " + k.Name + " " + end.clusterFlag()),
			})
		}
	}
}

// judgeWriters counts the writers of the whole table (J2).
func (d *Direction) judgeWriters(t *table) {
	inRole := func(role admin.SiteRole) *member { return t.find(func(m *member) bool { return m.role == role }) }
	noKnownWriter := len(d.Writers) == 0
	// A cluster's role is "" if it is unknown. Without a known writer, any such cluster may be the
	// writer, and so may a cluster beyond one with unknown links. Beside a known writer, only a
	// source that was asked and has not answered (askedInVain) raises the doubt of a second one.
	possibleWriter := t.find(func(m *member) bool {
		return noKnownWriter && (m.role == "" || m.mayHaveUnknownLinks) || m.role == "" && m.askedInVain
	})
	switch draining := inRole(admin.RoleDraining); {
	case t.hasConflictingWriters():
		f := Finding{Code: TwoWriters, Severity: Critical, TakeOver: No, Stage: StageWrite}
		f.What = fmt.Sprintf("TWO WRITERS: %s is set to accept writes, and %s accepts writes too", d.Writers[0], strings.Join(d.Writers[1:], " and "))
		if withoutLease := t.writersWithoutLease(); len(withoutLease) > 0 {
			f.What = fmt.Sprintf("TWO WRITERS: %s are each set to be the writer, but the strict fence rejects writes at %s",
				strings.Join(d.Writers, " and "), strings.Join(withoutLease, " and "))
		}
		f.Fix = d.twoWritersFix(t)
		if d.failedOver() {
			f.Fix = d.failbackFix()
		}
		d.add(f)
	case draining != nil:
		f := Finding{Code: Switchover, Severity: Warning, TakeOver: No, Stage: StageWrite, Fix: "wait for its job"}
		f.What = "a switchover from " + draining.cluster + " is unfinished, and writes there wait"
		for end, other := range d.ends {
			if end.Cluster == draining.cluster && d.twoWay() { // only a two-way link can finish the switchover
				f.Fix += ". If none runs, " + d.switchoverFix(other)
			} else if end.IsHandingOver() {
				f.Fix += ". If none runs, " + makeTwoWayFix
			}
		}
		d.add(f)
	case inRole(admin.RolePromoting) != nil:
		if !d.failedOver() { // else judgeFailingOver says more
			d.add(Finding{Code: FailingOver, Severity: Warning, TakeOver: Unknown, What: "a failover to " + inRole(admin.RolePromoting).cluster + " is unfinished"})
		}
	case possibleWriter != nil && !(noKnownWriter && d.tokenIsLost()):
		// If neither end has the token, both are read-only whatever other clusters do. That is
		// reported as no writer, in the next case.
		if d.Source.Known && d.Target.Known { // else judgeMissingEnd says so, if the other end was asked
			d.add(Finding{
				Code: WriterUnknown, Severity: Notice, TakeOver: Unknown,
				What: "it is unknown whether cluster " + possibleWriter.cluster + ", or one that is linked with it, accepts writes",
			})
		}
	case noKnownWriter:
		f := Finding{Code: NoWriter, Severity: Critical, TakeOver: No, Stage: StageWrite, What: "NO WRITER: no cluster accepts the table's writes"}
		f.Fix = d.switchoverFix(d.configuredWriter())
		if d.failedOver() {
			f.Fix = "follow docs/runbooks/site-lost.md"
		} else if d.Source.Joining || d.Target.Joining { // only the pair knows which cluster has the rows
			f.Fix = "see what pegasus site status says of the unprotected table"
		} else if !d.twoWay() {
			f.Fix = makeTwoWayFix
		}
		d.add(f)
	}
	for end, other := range d.ends {
		if until := end.Roles().TwoWritersUntil; !until.IsZero() {
			d.add(Finding{
				Code: HadTwoWriters, Severity: Warning, TakeOver: Partly,
				What: fmt.Sprintf("until its upgrade at %s, standby %s accepted writes beside %s, so increments, locks and conditional writes may have conflicted",
					until.UTC().Format(time.RFC3339), end.Cluster, other.Cluster),
				Fix: "compare the copies with pegasus link verify {link} {here}\nThen clear this warning: " + strings.TrimSpace("pegasus link resync {link} "+end.clusterFlag()),
			})
		}
	}
}

// tokenIsLost reports whether both ends have answered, neither holds the link's write token, and no third cluster holds
// the token of another of their links.
func (d *Direction) tokenIsLost() bool {
	// Needs lists what an end lacks on its other links to become the writer: tokens, or only leases.
	lacksToken := func(n admin.Need) bool { return n.Kind != admin.NeedLease && n.Kind != admin.NeedTargetLease }
	for end := range d.ends {
		if !end.Known || end.HoldsToken() || slices.ContainsFunc(end.Roles().Needs, lacksToken) {
			return false
		}
	}
	return true
}

func (d *Direction) twoWay() bool { return d.Near.Stream != nil && d.Near.Inbound != nil }

// configuredWriter returns the end that the links file lets write, so that both directions give the same advice.
func (d *Direction) configuredWriter() *End {
	if d.Near.ReadOnly == "" {
		return d.Near
	}
	return d.opposite(d.Near)
}

// preferredWriter chooses between two ends that are both set to write, for all findings: the one whose
// clients can still write, if there is only one.
func (d *Direction) preferredWriter() *End {
	for end, other := range d.ends {
		if WritesRefused(end.Link) && !WritesRefused(other.Link) {
			return other
		}
	}
	return d.configuredWriter()
}

// twoWritersFix returns the remedy for two writers. Releases up to 0.3.0, which report no TableRole, let a cluster
// write with the token of any one of its links.
func (d *Direction) twoWritersFix(t *table) string {
	isOlderWriter := func(m *member) bool { return m.writes() && len(m.links) > 1 && m.links[0].TableRole == nil }
	if older := t.find(isOlderWriter); older != nil {
		return "upgrade cluster " + older.cluster + ", whose release lets a standby with several links accept writes"
	}
	for _, k := range t.at(d.Near.Cluster).links {
		// The second writer runs such a release, and has not listed its links, which decide whether a switchover helps.
		if k.Roles().PeerOlder && t.at(k.Remote).links == nil {
			return "pegasus link status " + k.Name + " {here}"
		}
	}
	if d.twoWay() && t.at(d.Source.Cluster).writes() && t.at(d.Target.Cluster).writes() {
		return d.switchoverFix(d.preferredWriter())
	}
	return "stop the clients of all but one. If no other link names a switchover, " + makeTwoWayFix
}

// awaitsAnyFailback reports whether any cluster has failed over from this end: by this link, or by another of its table.
func (e *End) awaitsAnyFailback() bool {
	return e.NeedsFailback() || e.SiteRole() == admin.RoleAwaitsFailback
}

// failbackOnOtherLink returns another link of the table by which a third cluster has failed over from this end, or the
// zero value.
func (e *End) failbackOnOtherLink() admin.Need {
	for _, n := range e.Roles().Needs {
		if n.Kind == admin.NeedFailback {
			return n
		}
	}
	return admin.Need{}
}

// failedOver reports whether a failover has stopped the link, until a failback.
func (d *Direction) failedOver() bool {
	return d.Source.PeerIsLost() || d.Target.PeerIsLost() || d.Source.awaitsAnyFailback() || d.Target.awaitsAnyFailback()
}

// isFailingOver reports whether this end has fenced its peer off, and does not accept writes yet.
func (e *End) isFailingOver() bool { return e.HasFencedPeer() && e.SiteRole() == admin.RolePromoting }

// judgeFailingOver says what an unfinished failover waits for.
func (d *Direction) judgeFailingOver() {
	for end, other := range d.ends {
		if !end.isFailingOver() {
			continue
		}
		f := Finding{Code: FailingOver, Severity: Warning, TakeOver: Unknown, Stage: stageApply, What: "a failover to " + end.Cluster}
		f.Fix = "wait for its job. If none runs: pegasus site failover " + d.scopeFlagForMove(end) + " "
		if other.Known { // a failover from a cluster that answers needs it
			f.Fix += "--force "
		}
		f.Fix = strings.TrimSpace(f.Fix + end.clusterFlag())
		switch {
		case end.Point != nil && end.Point.Ending: // a consistent link is in its last step
			f.What += " waits for the table to reach its consistent point: " + end.Point.Waits
			f.Fix = "nothing while that partition advances. To give up the consistent point, set mode: fresh in the file, without cut_every, then: " +
				strings.TrimSpace("pegasus link apply -f FILE "+end.clusterFlag())
			if d.paired() {
				f.Fix = "nothing while that partition advances. To give up the consistent point: " + d.repeatPairCommand() +
					" --set mode=fresh --set cut_every= --risk-two-writers"
			}
		case end.Automatic != nil && end.Automatic.Unconfirmable != "": // why the witness cannot confirm the fence
			f.TakeOver, f.What = No, f.What+" waits for the witness, and "+end.Automatic.Unconfirmable
			f.Fix = cmp.Or(d.witnessFix(end), f.Fix)
		case end.Role != nil && end.Role.GrantedMS > 0: // the time left on the peer's lease
			f.TakeOver = Partly
			f.What += fmt.Sprintf(" waits for the write lease of %s, which ends within %s", other.Cluster, millis(end.Role.GrantedMS+999).Truncate(time.Second))
		default:
			f.What += " is unfinished"
			if !d.paired() {
				f.Summary = f.What + ": see pegasus job ls there, or repeat pegasus site failover"
			}
		}
		d.add(f)
	}
}

// judgeReplaced reports an end whose peer is linked with a new cluster of the same name, and returns whether there is one.
func (d *Direction) judgeReplaced() bool {
	for end, other := range d.ends {
		if end.Roles().Replaced {
			d.add(Finding{
				Code: Replaced, Severity: Critical, TakeOver: No, Stage: StageWrite, Fix: admin.ReplacedRemedy,
				What: fmt.Sprintf("cluster %s was replaced, and its rows are outdated: %s is linked with another cluster of that name", end.Cluster, other.Cluster),
			})
			return true
		}
	}
	return false
}

// judgeFailedOver reports a link that a finished failover has stopped until the failback. A failover between the link's
// own ends takes precedence over a third cluster's.
func (d *Direction) judgeFailedOver(t *table) {
	if !d.failedOver() || d.Source.isFailingOver() || d.Target.isFailingOver() {
		return
	}
	f := Finding{Code: FailedOver, Severity: Warning, TakeOver: No, Stage: stageApply}
	for end, other := range d.ends {
		switch {
		case end.NeedsFailback() && other.Known && !other.HasFencedPeer(): // only the lost cluster remembers the failover
			describeForgottenFailover(&f, end, other)
			d.add(f)
			return
		case end.HasFencedPeer() || other.NeedsFailback(): // end has taken over from other
			d.describeFailover(&f, end, other)
		case f.What == "" && (end.PeerIsLost() || other.awaitsAnyFailback()): // a third cluster has taken over from other
			describeThirdFailover(&f, t, end, other)
		}
	}
	d.add(f)
}

// describeForgottenFailover is for a successor that no longer knows of its failover, and so will start no failback.
func describeForgottenFailover(f *Finding, lost, successor *End) {
	f.Code = FailoverForgotten
	f.Severity = Blocked
	f.Fix = DivergedChoices(lost.Link, lost.clusterFlag())
	f.What = successor.Cluster + " took over, and has lost its state since, with the writes that it accepted meanwhile"
	f.Summary = f.What + seeLinkStatus
	if lost.Inbound == nil { // only a target can keep or discard rows
		f.Fix = makeTwoWayFix
	}
}

// describeFailover is for a failover between the link's own ends.
func (d *Direction) describeFailover(f *Finding, successor, lost *End) {
	f.What = fmt.Sprintf("the link has failed over: cluster %s has taken over, and %s must be resynced", successor.Cluster, lost.Cluster)
	f.Fix = d.failbackFix()
	f.Since = cmp.Or(successor.TurnedAt, lost.TurnedAt) // when the write token moved
	f.Summary = f.What + ": pegasus site failback"
	if d.paired() {
		f.Summary = f.What + ": " + d.Near.siteCommand("failback "+d.scopeFlag(d.Near))
	}
	if !successor.Known && lost.Inbound == nil { // the source of a one-way link cannot take the writes back by a failover
		f.Fix += "\nIf " + successor.Cluster + " is lost for good, with its writes: " + strings.TrimSpace("pegasus link rm {link} "+lost.clusterFlag())
	}
}

// describeThirdFailover is for a link between a standby and a lost cluster, from which a third one has taken over.
func describeThirdFailover(f *Finding, t *table, standby, lost *End) {
	failback := lost.failbackOnOtherLink()
	successor := cmp.Or(failback.Remote, standby.thirdSuccessor(), lost.Roles().Writer, "a third cluster")
	f.What = fmt.Sprintf("the table has failed over: %s has taken over from %s", successor, lost.Cluster)
	f.Fix = "this link resumes after the failback between those two clusters"
	if failback.Link != "" {
		f.Fix += ": " + strings.TrimSpace("pegasus site failback --link "+failback.Link+" "+lost.clusterFlag())
	} else if standby.PeerIsLost() { // the standby waits for a failback that the lost cluster does not report
		f.Fix += ". " + standby.noFailbackFix()
	}
	if k := t.linkFromUnheardSuccessor(standby.Cluster, lost.Cluster); k != nil {
		f.Fix += "\nIf " + k.Remote + " is lost too: " + strings.TrimSpace("pegasus site failover --peer "+k.Remote+" --dry-run "+standby.clusterFlag())
	}
}

// thirdSuccessor names the third cluster that this end knows to have taken over from its peer, or is "".
func (e *End) thirdSuccessor() string { return e.Roles().Follows }

// noFailbackFix is for a standby that has stopped its link for a third cluster's failover, which may never have a failback.
func (e *End) noFailbackFix() string {
	fix := "If their link was removed, remove this one too: " + strings.TrimSpace("pegasus link rm {link} "+e.clusterFlag())
	if e.Stream == nil { // it cannot send the lost cluster's last writes on
		fix += "\nThen verify the link from " + e.thirdSuccessor() + ", because this copy may keep rows that the writer never got"
	}
	return fix
}

// failbackFix says how to fail back: at the third cluster if one has taken over, and otherwise on this link, which must
// be two-way for that.
func (d *Direction) failbackFix() string {
	const failback = "once both clusters are up with the link applied: pegasus site failback --link {link} {here}"
	for end, other := range d.ends {
		if successor := end.thirdSuccessor(); successor != "" && !other.HasFencedPeer() {
			return fmt.Sprintf("stop the clients of %s, and fail back at %s. %s", other.Cluster, successor, end.noFailbackFix())
		}
	}
	if d.paired() {
		return "once both clusters are up: " + d.Near.siteCommand("failback "+d.scopeFlag(d.Near))
	}
	if !d.twoWay() {
		return "swap from and to in the file, with direction: standby, mode: fresh and on_existing: merge. Then, " + failback
	}
	return failback
}

func millis(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }

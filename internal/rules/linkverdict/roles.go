package linkverdict

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// WritesRefused reports whether a writer lacks the write lease of a link.
func WritesRefused(k admin.Link) bool { return k.Role != nil && k.Role.Serving && !k.Role.Holds }

// chooseWriter is the remedy for two writers, or none.
func (d *Direction) chooseWriter(end *End) string {
	return "choose a writer, for example: " + d.Near.command("switch "+d.moving(d.Near)+" --to "+d.nameInFile(end))
}

// makeTwoWay is the first remedy where the writes cannot move.
const makeTwoWay = "give each pair of the table's clusters a link with direction: standby, mode: fresh and on_existing: merge, " +
	"apply the file, and repeat this command"

// nameInFile returns what the links file calls an end. A cluster may have another name for itself.
func (d *Direction) nameInFile(end *End) string {
	switch spec := specOf(&d.Near.Link); {
	case end != d.Near:
		return end.Cluster
	case spec.From == end.Remote:
		return cmp.Or(spec.To, end.Cluster)
	default:
		return cmp.Or(spec.From, end.Cluster)
	}
}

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
			other.Cluster, end.Cluster, strings.TrimSpace("pegasus link apply -f FILE --risk-two-writers "+end.flag()))
		if d.paired() {
			f.Fix, f.Summary = d.leaseFixOfPair(end, other), ""
		}
		if t.at(other.Cluster).writes() && !d.failedOver() {
			f.What, f.Fix = f.What+"; both clusters are set to accept writes", d.chooseWriter(d.preferredWriter())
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
		reach(standby.Cluster, writer.Cluster), d.pairAgain(), standby.Cluster, unfence)
}

// judgeOtherLeases reports a writer that lacks the lease of another link of the table.
func (d *Direction) judgeOtherLeases(t *table, end *End) {
	for _, k := range t.at(end.Cluster).links {
		if WritesRefused(*k) {
			d.add(Finding{
				Code: LeaseLapsed, Severity: Critical, TakeOver: Partly, Stage: StageWrite, Since: k.Role.Until,
				What: fmt.Sprintf("CLIENT WRITES ARE REJECTED at %s: link %s has a strict fence, and no write lease from cluster %s", end.Cluster, k.Name, k.Remote),
				Fix:  strings.TrimSpace("pegasus link status " + k.Name + " " + end.flag()),
			})
		}
	}
}

// judgeWriters counts the writers of the whole table (J2).
func (d *Direction) judgeWriters(t *table) {
	inRole := func(role admin.SiteRole) *member { return t.find(func(m *member) bool { return m.role == role }) }
	none := len(d.Writers) == 0
	unknown := t.find(func(m *member) bool { return none && (m.role == "" || m.beyond) || m.role == "" && m.silent })
	switch draining := inRole(admin.RoleDraining); {
	case t.contested():
		f := Finding{Code: TwoWriters, Severity: Critical, TakeOver: No, Stage: StageWrite}
		f.What = fmt.Sprintf("TWO WRITERS: %s is set to accept writes, and %s accepts writes too", d.Writers[0], strings.Join(d.Writers[1:], " and "))
		if fenced := t.fenced(); len(fenced) > 0 {
			f.What = fmt.Sprintf("TWO WRITERS: %s are each set to be the writer, but the strict fence rejects writes at %s",
				strings.Join(d.Writers, " and "), strings.Join(fenced, " and "))
		}
		f.Fix = d.chooseAmongWriters(t)
		if d.failedOver() {
			f.Fix = d.failbackFix()
		}
		d.add(f)
	case draining != nil:
		f := Finding{Code: Switchover, Severity: Warning, TakeOver: No, Stage: StageWrite, Fix: "wait for its job"}
		f.What = "a switchover from " + draining.cluster + " is unfinished, and writes there wait"
		for end, other := range d.ends {
			if end.Cluster == draining.cluster && d.twoWay() {
				f.Fix += ". If none runs, " + d.chooseWriter(other)
			} else if end.IsHandingOver() {
				f.Fix += ". If none runs, " + makeTwoWay
			}
		}
		d.add(f)
	case inRole(admin.RolePromoting) != nil:
		if !d.failedOver() { // else judgeFailingOver says more
			d.add(Finding{Code: FailingOver, Severity: Warning, TakeOver: Unknown, What: "a failover to " + inRole(admin.RolePromoting).cluster + " is unfinished"})
		}
	case unknown != nil && !(none && d.tokenLost()):
		if d.Source.Known && d.Target.Known { // else judgeAnswers says so, if the other end was asked
			d.add(Finding{
				Code: WriterUnknown, Severity: Notice, TakeOver: Unknown,
				What: "it is unknown whether cluster " + unknown.cluster + ", or one that is linked with it, accepts writes",
			})
		}
	case none:
		f := Finding{Code: NoWriter, Severity: Critical, TakeOver: No, Stage: StageWrite, What: "NO WRITER: no cluster accepts the table's writes"}
		f.Fix = d.chooseWriter(d.firstEnd())
		if d.failedOver() {
			f.Fix = "follow docs/runbooks/site-lost.md"
		} else if d.Source.Joining || d.Target.Joining { // only the pair knows which cluster has the rows
			f.Fix = "see what pegasus site status says of the unprotected table"
		} else if !d.twoWay() {
			f.Fix = makeTwoWay
		}
		d.add(f)
	}
	for end, other := range d.ends {
		if until := end.Roles().TwoWritersUntil; !until.IsZero() {
			d.add(Finding{
				Code: HadTwoWriters, Severity: Warning, TakeOver: Partly,
				What: fmt.Sprintf("until its upgrade at %s, standby %s accepted writes beside %s, so increments, locks and conditional writes may have conflicted",
					until.UTC().Format(time.RFC3339), end.Cluster, other.Cluster),
				Fix: "compare the copies with pegasus link verify {link} {here}\nThen clear this warning: " + strings.TrimSpace("pegasus link resync {link} "+end.flag()),
			})
		}
	}
}

// tokenLost reports whether neither end holds the link's write token, and no third cluster holds another of theirs.
func (d *Direction) tokenLost() bool {
	for end := range d.ends {
		if !end.Known || end.HoldsToken() || slices.ContainsFunc(end.Roles().Needs, func(n admin.Need) bool {
			return n.Kind != admin.NeedLease && n.Kind != admin.NeedTargetLease
		}) {
			return false
		}
	}
	return true
}

func (d *Direction) twoWay() bool { return d.Near.Stream != nil && d.Near.Inbound != nil }

// firstEnd returns the end that the links file lets write, so that both directions give the same advice.
func (d *Direction) firstEnd() *End {
	if d.Outbound() == (d.Near.ReadOnly == "") {
		return d.Source
	}
	return d.Target
}

// preferredWriter chooses between two ends that are both set to write, for all findings: the one whose
// clients can still write, if there is only one.
func (d *Direction) preferredWriter() *End {
	for end, other := range d.ends {
		if WritesRefused(end.Link) && !WritesRefused(other.Link) {
			return other
		}
	}
	return d.firstEnd()
}

func (d *Direction) chooseAmongWriters(t *table) string {
	if older := t.find(func(m *member) bool { return m.writes() && len(m.links) > 1 && m.links[0].TableRole == nil }); older != nil {
		return "upgrade cluster " + older.cluster + ", whose release lets a standby with several links accept writes"
	}
	for _, k := range t.at(d.Near.Cluster).links {
		if k.Roles().PeerOlder && t.at(k.Remote).links == nil { // its other links decide whether a switchover helps
			return "pegasus link status " + k.Name + " {here}"
		}
	}
	if d.twoWay() && t.at(d.Source.Cluster).writes() && t.at(d.Target.Cluster).writes() {
		return d.chooseWriter(d.preferredWriter())
	}
	return "stop the clients of all but one. If no other link names a switchover, " + makeTwoWay
}

func (e *End) awaitsFailback() bool {
	return e.NeedsFailback() || e.SiteRole() == admin.RoleAwaitsFailback
}

// owedFailback returns another link of the table on which the end awaits a failback, or the zero value.
func (e *End) owedFailback() admin.Need {
	for _, n := range e.Roles().Needs {
		if n.Kind == admin.NeedFailback {
			return n
		}
	}
	return admin.Need{}
}

// failedOver reports whether a failover has stopped the link, until a failback.
func (d *Direction) failedOver() bool {
	return d.Source.PeerIsLost() || d.Target.PeerIsLost() || d.Source.awaitsFailback() || d.Target.awaitsFailback()
}

func (e *End) promoting() bool { return e.HasFencedPeer() && e.SiteRole() == admin.RolePromoting }

// judgeFailingOver says what an unfinished failover waits for.
func (d *Direction) judgeFailingOver() {
	for end, other := range d.ends {
		if !end.promoting() {
			continue
		}
		f := Finding{Code: FailingOver, Severity: Warning, TakeOver: Unknown, Stage: stageApply, What: "a failover to " + end.Cluster}
		f.Fix = "wait for its job. If none runs: pegasus site failover " + d.moving(end) + " "
		if other.Known {
			f.Fix += "--force "
		}
		f.Fix = strings.TrimSpace(f.Fix + end.flag())
		switch {
		case end.Point != nil && end.Point.Ending:
			f.What += " waits for the table to reach its consistent point: " + end.Point.Waits
			f.Fix = "nothing while that partition advances. To give up the consistent point, set mode: fresh in the file, then: " +
				strings.TrimSpace("pegasus link apply -f FILE "+end.flag())
			if d.paired() {
				f.Fix = "nothing while that partition advances. To give up the consistent point: " + d.pairAgain() + " --set mode=fresh --risk-two-writers"
			}
		case end.Automatic != nil && end.Automatic.Unconfirmable != "":
			f.TakeOver, f.What = No, f.What+" waits for the witness, and "+end.Automatic.Unconfirmable
			f.Fix = cmp.Or(d.witnessFix(end), f.Fix)
		case end.Role != nil && end.Role.GrantedMS > 0:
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

func (d *Direction) judgeFailedOver(t *table) {
	if !d.failedOver() || d.Source.promoting() || d.Target.promoting() {
		return
	}
	f := Finding{Code: FailedOver, Severity: Warning, TakeOver: No, Stage: stageApply}
	for end, other := range d.ends {
		switch {
		case end.NeedsFailback() && other.Known && !other.HasFencedPeer():
			f.Code = FailoverForgotten
			f.Severity = Blocked
			f.Fix = DivergedChoices(end.Link, end.flag())
			f.What = other.Cluster + " took over, and has lost its state since, with the writes that it accepted meanwhile"
			f.Summary = f.What + seeWhy
			if end.Inbound == nil {
				f.Fix = makeTwoWay
			}
			d.add(f)
			return
		case end.HasFencedPeer() || other.NeedsFailback():
			f.What = fmt.Sprintf("the link has failed over: cluster %s has taken over, and %s must be resynced", end.Cluster, other.Cluster)
			f.Fix = d.failbackFix()
			f.Since = cmp.Or(end.TurnedAt, other.TurnedAt)
			f.Summary = f.What + ": pegasus site failback"
			if d.paired() {
				f.Summary = f.What + ": " + d.Near.command("failback "+d.whole(d.Near))
			}
			if !end.Known && other.Inbound == nil { // which cannot fail over
				f.Fix += "\nIf " + end.Cluster + " is lost for good, with its writes: " + strings.TrimSpace("pegasus link rm {link} "+other.flag())
			}
		case f.What == "" && (end.PeerIsLost() || other.awaitsFailback()):
			owed := other.owedFailback()
			by := cmp.Or(owed.Remote, end.Roles().Follows, other.Roles().Writer, "a third cluster")
			f.What = fmt.Sprintf("the table has failed over: %s has taken over from %s", by, other.Cluster)
			f.Fix = "this link resumes after the failback between those two clusters"
			if owed.Link != "" {
				f.Fix += ": " + strings.TrimSpace("pegasus site failback --link "+owed.Link+" "+other.flag())
			} else if end.PeerIsLost() {
				f.Fix += ". " + end.abandonFix()
			}
			if k := t.fromSilentSuccessor(end.Cluster, other.Cluster); k != nil {
				f.Fix += "\nIf " + k.Remote + " is lost too: " + strings.TrimSpace("pegasus site failover --peer "+k.Remote+" --dry-run "+end.flag())
			}
		}
	}
	d.add(f)
}

// abandonFix is for a third cluster that follows a failover which will have no failback.
func (e *End) abandonFix() string {
	fix := "If their link was removed, remove this one too: " + strings.TrimSpace("pegasus link rm {link} "+e.flag())
	if e.Stream == nil {
		fix += "\nThen verify the link from " + e.Roles().Follows + ", because this copy may keep rows that the writer never got"
	}
	return fix
}

func (d *Direction) failbackFix() string {
	const failback = "once both clusters are up with the link applied: pegasus site failback --link {link} {here}"
	for end, other := range d.ends {
		if by := end.Roles().Follows; by != "" && !other.HasFencedPeer() {
			return fmt.Sprintf("stop the clients of %s, and fail back at %s. %s", other.Cluster, by, end.abandonFix())
		}
	}
	if d.paired() {
		return "once both clusters are up: " + d.Near.command("failback "+d.whole(d.Near))
	}
	if !d.twoWay() {
		return "swap from and to in the file, with direction: standby, mode: fresh and on_existing: merge. Then, " + failback
	}
	return failback
}

func millis(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }

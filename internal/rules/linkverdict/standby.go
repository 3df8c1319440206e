package linkverdict

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// This file has what limits a failover although rows flow. Direction.add fills in the placeholders in braces. An end is
// Known if its cluster has answered, and has the link. It has an Inbound if it receives rows.

// judgeFenceMismatch reports ends that disagree about the fence. That stops all writes if only the standby has dropped a
// strict fence, and so withholds the lease that the writer still needs.
func (d *Direction) judgeFenceMismatch() {
	for end, other := range d.ends {
		otherNeedsNoLease := other.Known && other.RoleMS == 0 // RoleMS is the length of its write lease
		if !end.Roles().WithholdsLease || d.failedOver() || otherNeedsNoLease {
			continue
		}
		f := Finding{Code: TermsDiffer, Severity: Critical, TakeOver: Partly, Stage: StageWrite}
		f.Fix = "apply the file with fence: best-effort there too: " + strings.TrimSpace("pegasus link apply -f FILE "+other.clusterFlag()) +
			"\nOr apply the earlier file again: " + applyAll
		f.What = fmt.Sprintf("only %s has dropped the strict fence, so it stays read-only, and %s gets no write lease", end.Cluster, other.Cluster)
		if d.paired() {
			f.Fix = d.repeatPairCommand()
		}
		f.Summary = f.What + seeLinkStatus
		if end.Inbound == nil { // an end that receives nothing cannot fail over
			f.TakeOver = No
		}
		d.add(f)
		return
	}
	if source, target := d.Source, d.Target; source.Known && target.Known && source.LeaseTerms() != target.LeaseTerms() {
		d.add(Finding{Code: TermsDiffer, Severity: Warning, TakeOver: Partly, What: "the clusters differ in fence, fence_timeout or witness", Fix: applyAll})
	}
}

// judgeStandby reports what would keep the target from taking over, or from having all rows afterwards.
func (d *Direction) judgeStandby(t *table) {
	source, target := d.Source, d.Target
	if !target.Known || !d.ToStandby() {
		return
	}
	limit := func(code string, takeOver Answer, what, fix string) {
		d.add(Finding{Code: code, Severity: Notice, TakeOver: takeOver, What: what, Fix: fix})
	}
	if target.site.Down[target.Table] {
		limit(NoLeader, No, "a partition has no leader at "+target.Cluster, "pegasus cluster health {target}")
	}
	if target.Point != nil && target.Point.At.IsZero() { // only a consistent link has a Point
		limit(NoPoint, No, "the table is at no consistent point", "pegasus link status {link} {target}")
	} else if target.Point != nil && target.Point.Apart != "" && !target.Joining { // a pair fails over without a joining table
		limit(PointApart, Partly, "the table is not at the cut of its group, because "+target.Point.Apart, "pegasus link status {link} {target}")
	}
	if d.filtered() {
		limit(Filtered, Partly, "the link has hash_key_prefixes, so "+target.Cluster+" lacks all other rows", "")
	}
	// UnlinkedWriter is a writer that the source receives from, and that the target has no link with.
	writer := cmp.Or(target.Roles().UnlinkedWriter, d.Writer())
	receivesFromWriter := func(k *admin.Link) bool { return k.Remote == writer && k.Inbound != nil }
	switch {
	case writer == source.Cluster:
		// Risk says why a failover could leave two writers, which is moot if the target writes
		// already. Obstacle has any reason for a refusal.
		if risk := target.Roles().Risk; risk != "" && !target.Writable() {
			limit(FailoverRisky, Partly, "a failover to "+target.Cluster+" would need --risk-two-writers, because "+risk, "")
		} else if obstacle := target.Roles().Obstacle; obstacle != "" {
			limit(FailoverBlocked, Partly, "a failover to "+target.Cluster+" would be refused: "+obstacle, "")
		}
	case !slices.ContainsFunc(t.at(target.Cluster).links, receivesFromWriter):
		d.add(Finding{
			Code: NotFedByWriter, Severity: Warning, TakeOver: No,
			What: fmt.Sprintf("%s receives none of the writes at %s, because %s does not forward them", target.Cluster, writer, source.Cluster),
			Fix:  "add a link from " + writer + " to " + target.Cluster + " to the file, then " + applyAll,
		})
	}
}

// filtered reports whether the direction carries only some of the rows, by the target's prefixes or the source's filter.
func (d *Direction) filtered() bool {
	var config struct {
		Prefixes []json.RawMessage `json:"hash_key_prefixes"`
	}
	if in := d.Target.Inbound; in != nil {
		_ = json.Unmarshal(in.Config, &config) // one that is unreadable makes the link misconfigured
	}
	return len(config.Prefixes) > 0 || d.Source.Stream != nil && d.Source.Stream.Carries != ""
}

// judgeWitness reports an end with a witness, unless it is a writer with the witness's lease, or a standby that is ready
// to fail over. In Automatic, Lost says why the peer counts as lost, Why what prevents an automatic failover, and
// Unconfirmable why the witness could confirm none, not even an operator's.
func (d *Direction) judgeWitness() {
	for end, other := range d.ends {
		f := Finding{Code: NotAutomatic, Severity: Warning, TakeOver: Partly}
		auto := end.Automatic
		if auto == nil || auto.State == admin.AutoLeased || auto.State == admin.AutoReady && auto.Unconfirmable == "" {
			continue
		}
		f.Fix = d.witnessFix(end)
		if auto.WitnessFault == admin.WitnessReplaced { // the witness's own text has a remedy for single links
			auto = new(*auto)
			auto.Unconfirmable = "the witness is not the one that was enrolled, as after the loss of its disk"
			auto.Why = auto.Unconfirmable
		}
		switch {
		case end.Writable():
			f.What = fmt.Sprintf("automatic failover is not ready, and the loss of %s would stop the writes at %s: %s", other.Cluster, end.Cluster, auto.Why)
		case auto.Unconfirmable != "":
			f.TakeOver, f.What = No, end.Cluster+" cannot take over: a failover needs the witness, and "+auto.Unconfirmable
		case auto.State == admin.AutoFailingOver:
			f.Code, f.What = FailingOver, "failing over, because "+auto.Lost
		case auto.State == admin.AutoRefused:
			f.What = fmt.Sprintf("no automatic failover, although %s: %s", auto.Lost, auto.Why)
			f.Fix = end.siteCommand("failover --dry-run")
			if d.paired() {
				f.Fix = end.siteCommand("failover " + d.scopeFlag(end) + " --dry-run")
			}
		default:
			f.What = "a failover would not be automatic: " + auto.Why
		}
		d.add(f)
	}
}

// judgeCommonFailover finds the links that would not fail over with the others between the same two clusters: their
// writers are at different ends, or only some have a witness. It considers the directions from a table's only writer to
// its standby.
func judgeCommonFailover(all []*Direction) {
	byRemote := map[string][]*Direction{}
	for _, d := range all {
		if d.ToStandby() && !d.failedOver() && slices.Equal(d.Writers, []string{d.Source.Cluster}) {
			byRemote[d.Near.Remote] = append(byRemote[d.Near.Remote], d)
		}
	}
	for _, list := range byRemote {
		writers, groupsWithWitness := map[string]bool{}, map[string]bool{} // by cluster, and by group
		for _, d := range list {
			writers[d.Source.Cluster] = true
			if d.Near.Witness != nil {
				groupsWithWitness[d.Near.Group] = true
			}
		}
		gather := gatherWritersFix(list)
		for _, d := range list {
			if len(writers) > 1 {
				d.add(Finding{
					Code: WritersApart, Severity: Notice, TakeOver: Partly,
					What: fmt.Sprintf("the writer is %s, and that of other tables is %s", d.Source.Cluster, d.Target.Cluster),
					Fix:  "if that is intended, check each --group by itself. Otherwise: " + gather,
				})
			}
			if len(groupsWithWitness) > 0 && d.Near.Witness == nil {
				f := Finding{
					Code: WitnessMissing, Severity: Notice, TakeOver: Partly,
					What: "the link has no witness, so an automatic failover of the other tables would leave its table at " + d.Source.Cluster,
					Fix:  "give it the witness, or a group of its own, in the links file",
				}
				if groupsWithWitness[d.Near.Group] { // the links of a group are meant to fail over together
					f.Severity = Warning
				}
				d.add(f)
			}
		}
	}
}

// gatherWritersFix returns the remedy that moves the writers of some links between two clusters to one of those, the near
// one if possible. The writer of a one-way link cannot move, so it must be there already.
func gatherWritersFix(list []*Direction) string {
	d := list[0]
	for _, to := range []*End{d.Near, d.Source, d.Target} {
		if !slices.ContainsFunc(list, func(o *Direction) bool { return !o.twoWay() && o.Source.Cluster != to.Cluster }) {
			return "pegasus site switch --to " + d.nameInFile(to) + " --peer " + d.Near.Remote + " {here}"
		}
	}
	return makeTwoWayFix
}

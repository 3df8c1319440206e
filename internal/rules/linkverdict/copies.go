package linkverdict

import (
	"cmp"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// A Direction's Near is its end at the cluster that is judged, and Outbound reports whether that is
// the source. An end has a Stream if it publishes. Its Out and In sum up the reports of its
// partitions, and In.Reached is the source's time up to which all writes have arrived.

// Copy says what the other end of a direction holds of the table at the cluster that is judged.
type Copy struct {
	Kind   string // admin.CopyLink or admin.CopySource; "" = the direction is not meant to protect the table
	Rows   Rows   // only an Intact copy counts
	Excuse string // why a direction that looks like a copy is none
}

// Copy judges whether the other end has a copy of the table that would survive the loss of this site. Only what a
// target has applied counts: what is only in Kafka may be lost with the site. tableCreated is by this cluster's clock.
func (d *Direction) Copy(tableCreated time.Time) Copy {
	role := d.Near.SiteRole()
	othersWroteAllRows := role == admin.RoleStandby || role == admin.RoleRedirecting || role == admin.RolePromoting
	rows := Intact
	for _, state := range statesOf(d.Target.In) {
		rows = max(rows, StateOf(state).Rows) // the worst partition counts
	}
	for end := range d.ends {
		wasSecondWriter := !end.Roles().TwoWritersUntil.IsZero()
		if rows == Intact && (end.Roles().Difference() != "" || wasSecondWriter) {
			rows = Unclear
		}
	}
	switch outbound := d.Outbound(); {
	case outbound && othersWroteAllRows:
		// No cluster forwards the rows of another, so the target gets none of these rows from here.
	case outbound && d.filtered():
		return Copy{Excuse: "duplicates only some hash key prefixes to " + d.Target.Cluster}
	case outbound:
		// If the target takes this cluster for lost, a failback will roll back the later writes here. And progress
		// from before the table existed proves nothing.
		if d.Target.PeerIsLost() || rows == Intact && d.Target.In.Reached.Before(tableCreated) {
			rows = Unclear
		}
		return Copy{Kind: admin.CopyLink, Rows: rows}
	case othersWroteAllRows:
		// This cluster only receives, so the source has the other copy, if it has reported (Out).
		// If nothing has arrived since the source created its end of the link, the source may have
		// been rebuilt, and lack the rows that are here.
		if rows != Intact || d.Source.Out == nil || !d.Target.In.Reached.After(d.Source.Created) {
			rows = Unclear
		}
		return Copy{Kind: admin.CopySource, Rows: rows}
	case d.Near.Stream == nil: // the target of a one-way link, which accepts writes too
		return Copy{Excuse: "only receives rows from " + d.Source.Cluster + ", and does not duplicate what clients write here"}
	}
	return Copy{}
}

// judgeDifferences reports copies that may differ although every stream keeps up.
func (d *Direction) judgeDifferences() {
	for end, other := range d.ends {
		f, roles := Finding{Code: Unreconciled, Severity: Warning, TakeOver: Unknown}, end.Roles()
		if roles.PeerResync != "" { // the reason for a resync that this end requests at the other
			f.What = "the rows at " + end.Cluster + " and " + other.Cluster + " may differ, because " + roles.PeerResync
			f.Fix = strings.TrimSpace("wait for their resyncs, which start by themselves while the link runs at both. If the log of " + end.Cluster +
				" shows that its request fails: pegasus link resync " + LinkPlaceholder + " " + other.clusterFlag())
			d.add(f)
		}
		// Without the other end's status, its last answer to this end counts.
		if !other.Known && roles.Difference() == "" && roles.PeerDifference != "" {
			f.What = other.Cluster + " reports that its rows may differ from those at " + end.Cluster + ", because " + roles.PeerDifference
			f.Fix = "pegasus link status " + LinkPlaceholder
			d.add(f)
		}
		if u := roles.Unresolved; u != nil { // only an operator's decision removes the difference
			if u.There { // the other end has the extra rows
				end, other = other, end
			}
			f.What = end.Cluster + " may have writes that " + other.Cluster + " lacks, because " + u.Why
			f.Fix = d.unresolvedFix(u, end, other)
			d.add(f)
		}
	}
}

// unresolvedFix returns the next step at a target that may have writes which its source lacks. u.There says that the
// source has noticed that. u.Link is the target's link that needs the decision, "" until that is known. u.Unlinked says
// that the writes are those of a cluster whose link was removed; otherwise a failback has rolled them back.
func (d *Direction) unresolvedFix(u *admin.Unresolved, target, source *End) string {
	decide := "unless that runs already, save and remove them: "
	if u.Unlinked {
		decide = "accept that the copies differ with --keep or, " + decide
	}
	decide = strings.TrimSpace(decide + "pegasus link resolve " + cmp.Or(u.Link, LinkPlaceholder) + " --discard " + target.clusterFlag())
	switch {
	case u.There && u.Link == "":
		return "repeat this command once " + target.Cluster + " has answered " + source.Cluster + ", and no failback runs"
	case target.Known && target.Writable() && d.paired():
		return "only a standby can decide about them, so first run " + d.Near.siteCommand("switch "+d.scopeFlagForMove(d.Near)+" --to "+d.nameInFile(source))
	case target.Known && target.Writable() && target.Stream != nil:
		return "only a standby can decide about them, so first run pegasus site switch --link " + LinkPlaceholder + " --to " + source.Cluster
	case !u.There || u.Link == source.Name: // the decision is needed on this link, and not on one from a third cluster
	case u.Unlinked:
		return "remove link " + u.Link + " at " + target.Cluster + ", or upgrade that cluster if it is to keep the link, and repeat this command"
	default:
		return "if the source of link " + u.Link + " is lost, or this outlasts a discard, remove that link at " + target.Cluster + ", and repeat this command. Otherwise, " + decide
	}
	return decide
}

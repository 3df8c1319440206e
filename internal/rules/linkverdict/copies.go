package linkverdict

import (
	"cmp"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// Copy says what the other end of a direction holds of the table at the cluster that is judged.
type Copy struct {
	Kind   string // admin.CopyLink or admin.CopySource; "" = the direction is not meant to protect the table
	Rows   Rows   // only an Intact copy counts
	Excuse string // why a direction that looks like a copy is none
}

// Copy counts only what a target has applied: what is only in Kafka may be lost with the site.
// created is when the table was, by the clock of its cluster.
func (d *Direction) Copy(created time.Time) Copy {
	role := d.Near.SiteRole()
	mirrors := role == admin.RoleStandby || role == admin.RoleRedirecting || role == admin.RolePromoting // others wrote all its rows
	rows := Intact
	for _, state := range statesOf(d.Target.In) {
		rows = max(rows, StateOf(state).Rows)
	}
	for end := range d.ends {
		if roles := end.Roles(); rows == Intact && (roles.Difference() != "" || !roles.TwoWritersUntil.IsZero()) {
			rows = Unclear
		}
	}
	switch outbound := d.Outbound(); {
	case outbound && mirrors: // no cluster forwards the rows of another
	case outbound && d.filtered():
		return Copy{Excuse: "duplicates only some hash key prefixes to " + d.Target.Cluster}
	case outbound:
		// A target that has fenced this cluster off rolls its later writes back.
		if d.Target.PeerIsLost() || rows == Intact && d.Target.In.Reached.Before(created) {
			rows = Unclear
		}
		return Copy{Kind: admin.CopyLink, Rows: rows}
	case mirrors:
		// A link that is newer than all rows here may be that of a rebuilt source.
		if rows != Intact || d.Source.Out == nil || !d.Target.In.Reached.After(d.Source.Created) {
			rows = Unclear
		}
		return Copy{Kind: admin.CopySource, Rows: rows}
	case d.Near.Stream == nil:
		return Copy{Excuse: "only receives rows from " + d.Source.Cluster + ", and does not duplicate what clients write here"}
	}
	return Copy{}
}

// judgeRows reports copies that may differ although every stream keeps up.
func (d *Direction) judgeRows() {
	for end, other := range d.ends {
		f, roles := Finding{Code: Unreconciled, Severity: Warning, TakeOver: Unknown}, end.Roles()
		if roles.PeerResync != "" {
			f.What = "the rows at " + end.Cluster + " and " + other.Cluster + " may differ, because " + roles.PeerResync
			f.Fix = strings.TrimSpace("wait for their resyncs, which start by themselves while the link runs at both. If the log of " + end.Cluster +
				" shows that its request fails: pegasus link resync " + AnyLink + " " + other.flag())
			d.add(f)
		}
		if !other.Known && roles.Difference() == "" && roles.PeerDifference != "" {
			f.What = other.Cluster + " reports that its rows may differ from those at " + end.Cluster + ", because " + roles.PeerDifference
			f.Fix = "pegasus link status " + AnyLink
			d.add(f)
		}
		if u := roles.Unresolved; u != nil {
			if u.There {
				end, other = other, end
			}
			f.What = end.Cluster + " may have writes that " + other.Cluster + " lacks, because " + u.Why
			f.Fix = d.howToDecide(u, end, other)
			d.add(f)
		}
	}
}

// howToDecide returns the next step at a target that may have writes which its source lacks.
func (d *Direction) howToDecide(u *admin.Unresolved, target, source *End) string {
	decide := "unless that runs already, save and remove them: "
	if u.Unlinked {
		decide = "accept that the copies differ with --keep or, " + decide
	}
	decide = strings.TrimSpace(decide + "pegasus link resolve " + cmp.Or(u.Link, AnyLink) + " --discard " + target.flag())
	switch {
	case u.There && u.Link == "":
		return "repeat this command once " + target.Cluster + " has answered " + source.Cluster + ", and no failback runs"
	case target.Known && target.Writable() && d.paired():
		return "only a standby can decide about them, so first run " + d.Near.command("switch "+d.moving(d.Near)+" --to "+d.nameInFile(source))
	case target.Known && target.Writable() && target.Stream != nil:
		return "only a standby can decide about them, so first run pegasus site switch --link " + AnyLink + " --to " + source.Cluster
	case !u.There || u.Link == source.Name:
	case u.Unlinked:
		return "remove link " + u.Link + " at " + target.Cluster + ", or upgrade that cluster if it is to keep the link, and repeat this command"
	default:
		return "if the source of link " + u.Link + " is lost, or this outlasts a discard, remove that link at " + target.Cluster + ", and repeat this command. Otherwise, " + decide
	}
	return decide
}

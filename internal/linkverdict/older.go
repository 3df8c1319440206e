package linkverdict

import (
	"strings"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// Older is what a cluster of release 0.3.0 or earlier has listed. Such a cluster does not send its peers
// its roles.
type Older struct{ *world }

// NewOlder indexes the links of such a cluster.
func NewOlder(s *Site) Older { return Older{newWorld(s, nil)} }

// Rivals reports whether the cluster accepts writes that only the cluster of k may accept.
func (o Older) Rivals(k *admin.Link) bool {
	far := o.byName[place{k.Remote, k.Name}]
	if far == nil || far.TableRole != nil || !k.Writable() {
		return false
	}
	var peer member
	peer.describe(o.byTable[place{k.Remote, far.Table}])
	return peer.writes() && !bothMayWrite(k, &End{Link: *far, Known: true})
}

// Beside returns the cluster's links of the table that has a link, that one included.
func (o Older) Beside(cluster, link string) []*admin.Link {
	if far := o.byName[place{cluster, link}]; far != nil {
		return o.byTable[place{cluster, far.Table}]
	}
	return nil
}

// judgePeerResync reports copies that may differ although every stream keeps up.
func (d *Direction) judgePeerResync() {
	for end, other := range d.ends {
		p := end.Roles().PeerResync
		if p == nil {
			continue
		}
		f := Finding{Code: Unreconciled, Severity: Warning, TakeOver: Unknown, Fix: "wait for the resync at " + other.Cluster + ", which starts by itself"}
		f.What = "the rows at " + end.Cluster + " and " + other.Cluster + " may differ, because " + p.Why
		if p.AwaitsUpgrade {
			f.Fix = "upgrade " + other.Cluster + " to cluster version 4, and it resyncs by itself. To list the differences: pegasus link verify {link} {here}"
		} else if len(p.Removed) > 0 {
			f.Fix += " once that cluster has removed its links with " + strings.Join(p.Removed, " and ")
		}
		d.add(f)
	}
}

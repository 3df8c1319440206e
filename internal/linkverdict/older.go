package linkverdict

import "github.com/pegasuskv/pegasus/internal/admin"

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

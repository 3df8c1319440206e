package linkverdict

import "github.com/pegasuskv/pegasus/internal/admin"

// Listed is a remote cluster's list of links.
type Listed struct{ *world }

// NewListed indexes the links of a cluster.
func NewListed(s *Site) Listed { return Listed{newWorld(s, nil)} }

// Rivals reports whether a cluster of release 0.3.0 or earlier, which does not send its roles, accepts writes
// that only the cluster of k may accept.
func (l Listed) Rivals(k *admin.Link) bool {
	far := l.byName[place{k.Remote, k.Name}]
	if far == nil || far.TableRole != nil || !k.Writable() {
		return false
	}
	var peer member
	peer.describe(l.byTable[place{k.Remote, far.Table}])
	return peer.writes() && !bothMayWrite(k, &End{Link: *far, Known: true})
}

// Beside returns the cluster's links of the table that has a link, that one included.
func (l Listed) Beside(cluster, link string) []*admin.Link {
	if far := l.byName[place{cluster, link}]; far != nil {
		return l.byTable[place{cluster, far.Table}]
	}
	return nil
}

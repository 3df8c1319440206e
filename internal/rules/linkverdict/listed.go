package linkverdict

import "github.com/pegasuskv/pegasus/internal/admin"

// Listed is a remote cluster's list of links.
type Listed struct{ *world }

// NewListed indexes the links of a cluster.
func NewListed(s *Site) Listed { return Listed{newWorld(s, nil)} }

// HasOlderSecondWriter reports whether the peer of writer k accepts writes that only the cluster of k may accept. It is
// for a peer of release 0.3.0 or earlier, which has no TableRole, so that its role must be derived from all links of its
// table.
func (l Listed) HasOlderSecondWriter(k *admin.Link) bool {
	far := l.byName[place{k.Remote, k.Name}]
	if far == nil || far.TableRole != nil || !k.Writable() {
		return false
	}
	var peer member
	peer.setLinks(l.byTable[place{k.Remote, far.Table}])
	return peer.writes() && !bothMayWrite(k, &End{Link: *far, Known: true})
}

// LinksOfSameTable returns the cluster's links of the table that has a link, that one included.
func (l Listed) LinksOfSameTable(cluster, link string) []*admin.Link {
	if far := l.byName[place{cluster, link}]; far != nil {
		return l.byTable[place{cluster, far.Table}]
	}
	return nil
}

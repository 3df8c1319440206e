package links

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strconv"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
)

// Link is the row of this cluster's end of a link.
type Link = linkrole.Link

// Rows are the stored links, remote clusters and pair. A row is immutable: a change replaces it.
type Rows struct {
	Links   map[string]*Link         // by name; change it with SetLink
	Remotes map[string]*admin.Remote // by name
	Pair    *pairing.State           // nil = there is none

	byTable map[int32]linkrole.Links // caches TableLinks; nil after a change of Links
}

// NewRows returns the rows of a cluster without links.
func NewRows() Rows { return Rows{Links: map[string]*Link{}, Remotes: map[string]*admin.Remote{}} }

// SetLink replaces the row of a link, or removes it if k is nil.
func (s *Rows) SetLink(name string, k *Link) {
	s.byTable = nil
	if k == nil {
		delete(s.Links, name)
		return
	}
	s.Links[name] = k
}

// TableLinks returns the links of a table.
func (s *Rows) TableLinks(table int32) linkrole.Links {
	if s.byTable == nil {
		s.byTable = map[int32]linkrole.Links{}
		for _, name := range sortedKeys(s.Links) {
			k := s.Links[name]
			s.byTable[k.TableID] = append(s.byTable[k.TableID], k)
		}
	}
	return s.byTable[table]
}

// PairLink returns a table's link of the pair, or nil.
func (s *Rows) PairLink(table int32) *Link {
	for _, k := range s.TableLinks(table) {
		if s.Pair.Maintains(&k.LinkPart) {
			return k
		}
	}
	return nil
}

// LeftOutByPair reports whether a failover of the pair leaves a link out: its table is still joining the pair, is being
// dropped, or is unknown to the catalog's owner (pairing.P4).
func (s *Rows) LeftOutByPair(k *Link) bool {
	m := s.Pair.Member(k.TableID)
	return m != nil && m.LeftOutOfFailover() && s.Pair.Maintains(&k.LinkPart)
}

// describePair adds the pair to the status of a link. The API's Joining covers every link that a failover leaves out.
func (s *Rows) describePair(k *Link, out *admin.Link) {
	if s.Pair.Maintains(&k.LinkPart) {
		out.Pair, out.Joining = s.Pair.Name, s.LeftOutByPair(k)
		out.Dropping = out.Joining && s.Pair.Member(k.TableID).DroppedByOwner
	}
}

// remoteWithID returns the remote cluster that a request names, or nil.
func (s *Rows) remoteWithID(id string) *admin.Remote {
	number, _ := strconv.ParseUint(id, 10, 8) // no cluster has id 0
	for _, r := range s.Remotes {
		if uint64(r.ID) == number {
			return r
		}
	}
	return nil
}

// LinkedRemotes lists the clusters that a link or the pair names.
func (s *Rows) LinkedRemotes() map[string]*admin.Remote {
	linked := map[string]*admin.Remote{}
	for _, k := range s.Links {
		linked[k.Remote] = s.Remotes[k.Remote]
	}
	if s.Pair != nil && s.Remotes[s.Pair.Remote] != nil {
		linked[s.Pair.Remote] = s.Remotes[s.Pair.Remote]
	}
	return linked
}

// RemoteID returns the id of a remote cluster, or 0 if it is unknown.
func RemoteID(remotes map[string]*admin.Remote, name string) uint8 {
	if r := remotes[name]; r != nil {
		return r.ID
	}
	return 0
}

// RemoteTable returns the name that the table of a link has in the remote cluster.
func RemoteTable(k *Link) string {
	if k.Inbound != nil {
		return k.Inbound.Source
	}
	return cmp.Or(k.RemoteTable, k.Table)
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// sameJSON reports whether two values are stored alike.
func sameJSON[T any](a, b T) bool {
	x, _ := json.Marshal(a) // cannot fail: plain fields and valid JSON
	y, _ := json.Marshal(b)
	return bytes.Equal(x, y)
}

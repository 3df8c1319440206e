package pairing

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// State is a cluster's row of its pair. It is immutable: a change replaces it with a copy.
type State struct {
	admin.PairPart
	admin.CatalogState
	Members []Member `json:"members,omitempty"`
	// FormerMembers has the latest members that were dropped here. A revocation must reach them, as they can be recalled.
	FormerMembers []formerMember `json:"former,omitempty"`
	// AppliedSettings has the Settings that are in effect here.
	AppliedSettings map[string]appliedSetting `json:"applied,omitempty"`
	// AdoptableTables has the ids of the tables here that may still become copies; see admin.LinkSet.Adopt.
	AdoptableTables []int32 `json:"adopt,omitempty"`
	// TookOverByFailover is set from a takeover by a failover, until the other cluster follows this owner.
	TookOverByFailover bool `json:"alone,omitempty"`
	// UnconfirmedDrop is the revision of the latest drop of a table that the other cluster could fail over. It is 0 once
	// that cluster has applied the revision.
	UnconfirmedDrop int64 `json:"last_drop,omitempty"`
	// ConfirmedRevocation is the number of this cluster's latest revocation that the other one has confirmed.
	ConfirmedRevocation int64 `json:"delivered,omitempty"`
}

// Member is a table of the pair. Its Key identifies it at both clusters.
type Member struct {
	admin.TableIdentity
	Name    string `json:"name"` // in the catalog; the table here may have yet to be renamed
	AddedBy string `json:"home"` // the cluster that had it first
	ID      int32  `json:"id"`   // of the table here, 0 = there is none yet
	// CreatedAsCopy is set if the pair has created the table here, so that it never had rows of its own.
	CreatedAsCopy bool `json:"copied,omitempty"`
	// LacksReplicas is set if the copy was created with too few replicas, until it has them or an operator sets its count.
	LacksReplicas bool `json:"short,omitempty"`
	// Joining is set until the table takes part in failovers (P4).
	Joining bool `json:"joining,omitempty"`
	// LostByWriter is set while it is joining only because its writer has lost or dropped it. Only a failover of its link
	// opens it.
	LostByWriter bool `json:"orphaned,omitempty"`
	// RenameUnconfirmed is set if it got its name while joining, until the other cluster has that name. See LeaseEnd.
	RenameUnconfirmed bool `json:"renamed,omitempty"`
	// DroppedByOwner is set from the owner's drop of the table until its drop here.
	DroppedByOwner bool `json:"dropping,omitempty"`
	// UnknownToOwner is set while the owner's catalog has neither the table nor a record of its drop (P3).
	UnknownToOwner bool `json:"stray,omitempty"`
	// LinkInputHash is a hash of the settings and names from which its link was made, to notice a change.
	LinkInputHash string `json:"expanded,omitempty"`
}

type formerMember struct {
	Key string `json:"key"`
	ID  int32  `json:"id"`
}

// LeftOutOfFailover reports whether a failover of the pair leaves the table out.
func (m *Member) LeftOutOfFailover() bool { return m.Joining || m.DroppedByOwner || m.UnknownToOwner }

// markLostByWriter takes a protected table out of the pair's failovers, because its writer has lost or dropped it.
func (m *Member) markLostByWriter() {
	if !m.Joining {
		m.Joining, m.LostByWriter = true, true
	}
}

// hasTable reports whether this cluster has created its table of the member.
func (m *Member) hasTable() bool { return m.ID != 0 }

// inCatalog reports whether the owner's catalog has the table.
func (m *Member) inCatalog() bool { return !m.DroppedByOwner && !m.UnknownToOwner }

// Clone returns a copy that may be changed. History, FormerMembers and the slices of PairPart stay shared, and may only
// be replaced.
func (s *State) Clone() *State {
	c := *s
	c.Members = slices.Clone(s.Members)
	c.AdoptableTables = slices.Clone(s.AdoptableTables)
	c.Dropped = slices.Clone(s.Dropped)
	c.Pending, c.Unsent = slices.Clone(s.Pending), slices.Clone(s.Unsent)
	c.AppliedSettings = cloneMap(s.AppliedSettings)
	c.Settings = cloneMap(s.Settings)
	c.Revocations = cloneMap(s.Revocations)
	c.Fenced = cloneMap(s.Fenced)
	return &c
}

// cloneMap never returns nil.
func cloneMap[V any](m map[string]V) map[string]V {
	c := make(map[string]V, len(m))
	maps.Copy(c, m)
	return c
}

// hasBegun reports whether this cluster knows of any owner, past or present.
func (s *State) hasBegun() bool { return s.Term != 0 }

// Owns reports whether this cluster takes itself for the catalog's owner.
func (s *State) Owns() bool { return s.Owner == s.Site && !s.Resigned }

// Member returns the member whose table has an id here, or nil. s may be nil.
func (s *State) Member(id int32) *Member {
	if s == nil {
		return nil
	}
	return find(s.Members, func(m *Member) bool { return m.ID == id })
}

// membersByID returns the members that have a table here.
func (s *State) membersByID() map[int32]*Member {
	members := make(map[int32]*Member, len(s.Members))
	for i := range s.Members {
		members[s.Members[i].ID] = &s.Members[i]
	}
	delete(members, 0)
	return members
}

// Maintains reports whether a link is one of the pair: it leads to the other cluster, and its table is not excluded. s
// may be nil.
func (s *State) Maintains(k *admin.LinkPart) bool {
	return s != nil && k.Remote == s.Remote && s.Covers(k.Table)
}

// hasTableNamed reports whether the catalog has a table with a name.
func (s *State) hasTableNamed(name string) bool {
	return slices.ContainsFunc(s.Members, func(m Member) bool { return m.inCatalog() && m.Name == name })
}

// memberByKey returns the member with a key, which identifies a table at both clusters, or nil.
func (s *State) memberByKey(key string) *Member {
	return find(s.Members, func(m *Member) bool { return m.Key == key })
}

// keysOf returns the keys under which a revocation can name the table with an id: "" for all tables, and those that the
// table has or had as a member.
func (s *State) keysOf(id int32) []string {
	keys := []string{""}
	for _, m := range filter(s.FormerMembers, func(m formerMember) bool { return m.ID == id }) {
		keys = append(keys, m.Key)
	}
	if m := s.Member(id); m != nil {
		keys = append(keys, m.Key)
	}
	return keys
}

// removeMember removes a member, and keeps its key in FormerMembers if it has a table here.
func (s *State) removeMember(key string) {
	if id := s.memberByKey(key).ID; id != 0 {
		s.FormerMembers = lastN(append(slices.Clip(s.FormerMembers), formerMember{key, id}), maxDropped)
	}
	s.Members = slices.DeleteFunc(s.Members, func(m Member) bool { return m.Key == key })
}

func find[T any](list []T, is func(*T) bool) *T {
	for i := range list {
		if is(&list[i]) {
			return &list[i]
		}
	}
	return nil
}

// filter returns a new list of the items for which keep holds.
func filter[T any](list []T, keep func(T) bool) (kept []T) {
	for _, item := range list {
		if keep(item) {
			kept = append(kept, item)
		}
	}
	return kept
}

// lastN returns the last n items.
func lastN[T any](list []T, n int) []T { return list[max(0, len(list)-n):] }

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// encode is for plain fields and valid JSON, which cannot fail.
func encode(v any) []byte {
	data, _ := json.Marshal(v)
	return data
}

// Hash returns 96 bits of the SHA-256 of some values' JSON, in hex.
func Hash(values ...any) string { return fmt.Sprintf("%.12x", sha256.Sum256(encode(values))) }

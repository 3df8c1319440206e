package pairing

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
)

// Site is what one cluster knows at one moment. Its methods change nothing in it. A member is a table of the pair.
type Site struct {
	*State
	ClusterID, RemoteID uint8
	Now                 time.Time

	// Tables are the live ones by id, except those that a job is still filling.
	Tables    map[int32]*Table
	Policy    access.Policy
	Schedules map[string]*job.Schedule
	Feeds     map[string]admin.FeedPart

	// Replicas is the count that a copy should get. Nodes counts the nodes that the cluster has or had, and
	// OpenNodes those that are neither removed nor draining.
	Replicas, Nodes, OpenNodes int32

	// LastPeerCatalog is the other cluster's last answer, nil if there was none. PeerAskedAt is when that was requested,
	// or else when this leader began.
	LastPeerCatalog *admin.Catalog
	PeerAskedAt     time.Time
	// PeerError says why the last request has failed, "" if it has not.
	PeerError string
	// Rejected is set if the other cluster has refused that request.
	Rejected bool
	// Failures says why steps have failed, by their names.
	Failures map[string]string

	// CopyIsCurrent reports whether a link's copy here is complete and recent, so that it could take over.
	CopyIsCurrent func(*linkrole.Link) bool
	// LinkIsDrained reports whether no more rows are expected by a link whose source has dropped its table.
	LinkIsDrained func(*linkrole.Link) bool
}

// Table is a table of this cluster.
type Table struct {
	admin.TableCopy // without Route and Writes
	Links           linkrole.Links
	ReadOnly        string
	Replicas        int32
	// LeaseLapsed is set if this cluster is its writer, and lacks a write lease.
	LeaseLapsed bool
	// Recalled is set by the change that brings the table back, or that ends its restore.
	Recalled bool
}

const (
	// RequestTimeout bounds the request for a catalog, which has a few MiB at most, and is sent only if it has changed.
	RequestTimeout = 5 * time.Second
	// answerLifetime is for how long an answer describes the present. It is below the shortest write lease.
	answerLifetime = 4 * time.Second
	// takeoverDelay is how long a new writer waits for the last catalog of an owner that it has not fenced off.
	takeoverDelay = 10 * time.Second
)

// recentPeerCatalog returns the other cluster's catalog, or nil if that was not read within answerLifetime.
func (s *Site) recentPeerCatalog() *admin.Catalog {
	if s.Now.Sub(s.PeerAskedAt) > answerLifetime {
		return nil
	}
	return s.LastPeerCatalog
}

// compatiblePeerCatalog is recentPeerCatalog, but nil unless both clusters have the same settings for the pair, whose
// hash is Terms.
func (s *Site) compatiblePeerCatalog() *admin.Catalog {
	if peer := s.recentPeerCatalog(); peer != nil && peer.Terms == s.Terms {
		return peer
	}
	return nil
}

// sortedTables lists the tables by id.
func (s *Site) sortedTables() []*Table {
	return slices.SortedFunc(maps.Values(s.Tables), func(a, b *Table) int { return int(a.ID - b.ID) })
}

func (s *Site) tableNamed(name string) *Table {
	for _, t := range s.Tables {
		if t.Name == name {
			return t
		}
	}
	return nil
}

// pairLink returns a table's link of the pair, or nil. t may be nil.
func (s *Site) pairLink(t *Table) *linkrole.Link {
	if t != nil {
		for _, k := range t.Links {
			if s.Maintains(&k.LinkPart) {
				return k
			}
		}
	}
	return nil
}

// nonMembers lists the tables that the pair covers, and that are not members in st.
func (s *Site) nonMembers(st *State) []*Table {
	members := st.membersByID()
	return filter(s.sortedTables(), func(t *Table) bool { return members[t.ID] == nil && st.Covers(t.Name) })
}

// StaysLocal reports whether an env belongs to one site: it starts something once, or is about placement.
func StaysLocal(env string) bool {
	return strings.HasPrefix(env, "manual_compact.once.") || strings.HasPrefix(env, "restore.") ||
		env == spread.HomeSitesEnv || env == spread.AllowMajorityEnv
}

// sharedEnvs returns a copy of a table's envs without those that stay at one site.
func sharedEnvs(envs map[string]string) map[string]string {
	shared := cloneMap(envs)
	maps.DeleteFunc(shared, func(env, _ string) bool { return StaysLocal(env) })
	return shared
}

// routeOf reads a link's source and topics from its entry in the links file. By default, the source is the end that the
// file lets write.
func (s *Site) routeOf(k *linkrole.Link) *admin.LinkRouting {
	route := &admin.LinkRouting{From: s.Site}
	if k.ReadOnly != "" {
		route.From = s.Remote
	}
	_ = json.Unmarshal(k.Spec, route) // a link that was made by the API may have none
	return route
}

// Catalog returns what this cluster answers when the other one reads its catalog.
func (s *Site) Catalog() *admin.Catalog {
	plan := s.Plan()
	c := &admin.Catalog{
		CatalogState: s.CatalogState, Terms: s.Terms, Fences: s.hasFencedPeer(), Tables: []admin.CatalogTable{},
		Policy: SharedPolicy(&s.PairPart, s.Policy), Settled: s.isSettled(plan), Problems: s.problems(plan),
		Recovers: !s.hasBegun() && len(s.AdoptableTables) > 0, // it has lost the pair, and an operator has confirmed its tables
	}
	if s.recentPeerCatalog() == nil && s.PeerError != "" {
		c.Problems = append(c.Problems, s.peerSilenceText())
	}
	for _, m := range s.Members {
		if m.inCatalog() || s.offers(m) {
			c.Tables = append(c.Tables, admin.CatalogTable{
				TableIdentity: m.TableIdentity, Name: m.Name, Home: m.AddedBy, Joining: m.Joining, Offered: m.UnknownToOwner, Copy: s.describeTable(s.Tables[m.ID]),
			})
		}
	}
	return c
}

// describeTable describes a table here to the other cluster: its shared envs, its link, and any link or feed outside the
// pair that uses it. It returns nil for a nil table.
func (s *Site) describeTable(t *Table) *admin.TableCopy {
	if t == nil {
		return nil
	}
	c := t.TableCopy
	c.Envs = sharedEnvs(t.Envs)
	if k := s.pairLink(t); k != nil {
		c.Route, c.Writes = s.routeOf(k), t.Links.Writer()
	}
	for _, k := range t.Links {
		if k != s.pairLink(t) {
			c.UsedBy = k.Name
		}
	}
	for name, feed := range s.Feeds {
		if feed.Table == t.Name && !s.followsCatalog(feedPrefix+name) {
			c.UsedBy = max(c.UsedBy, name) // one name is enough, and the order of the map must not choose it
		}
	}
	return &c
}

// isLinked reports whether the cluster whose catalog has an entry has created the table, and its end of the table's link.
func isLinked(entry admin.CatalogTable) bool { return entry.Copy != nil && entry.Copy.Route != nil }

// tablesByKey returns the tables of a catalog by key. c may be nil.
func tablesByKey(c *admin.Catalog) map[string]admin.CatalogTable {
	tables := map[string]admin.CatalogTable{}
	if c != nil {
		for _, t := range c.Tables {
			tables[t.Key] = t
		}
	}
	return tables
}

package client

import (
	"cmp"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
)

const (
	// leaveAfter is how long a site must fail before another writable one is used: longer than an
	// election.
	leaveAfter = 3 * time.Second
	// returnAfter is how long a preferred site must work before it is used again.
	returnAfter = 5 * time.Second
)

// siteState is what is known of a table at one site.
type siteState struct {
	table *wire.TableSite // from the last answer, however old; nil if that had no table
	err   error           // of the last request
	final bool            // err is the site's answer
	// Exactly one is set after the first request: since when requests fail or partitions lack a
	// leader, or since when neither is so.
	failingSince, wellSince time.Time
}

func (s *siteState) asked() bool { return s.table != nil || s.err != nil }

func (s *siteState) is(states ...string) bool {
	return s.table != nil && slices.Contains(states, s.table.State)
}

// peer returns what s says of another site; it is zero if they are not linked.
func (s *siteState) peer(other *siteState) (p wire.SitePeer) {
	if s.table != nil && other.table != nil {
		if i := slices.IndexFunc(s.table.Peers, func(p wire.SitePeer) bool { return p.ClusterID == other.table.ClusterID }); i >= 0 {
			p = s.table.Peers[i]
		}
	}
	return p
}

// choice decides which of a table's sites gets its requests. It does no I/O.
type choice struct {
	sites   []*siteState // in order of preference
	current *siteState   // or nil
	relays  bool         // a site that redirects answers with the writer's routes
	now     time.Time
}

// choose returns nil if no site can be used.
func (c *choice) choose() *siteState {
	writers := keep(c.sites, c.writable)
	if len(writers) > 1 {
		writers = prefer(writers, func(s *siteState) bool { return s == c.current || !c.filling(s) })
	}
	if working := keep(writers, c.works); len(working) > 0 {
		return c.among(prefer(working, func(s *siteState) bool { return s.is(wire.SitePromoted) }))
	}
	if relays := keep(c.sites, func(s *siteState) bool { return c.relays && s.is(wire.SiteRedirects) && c.works(s) }); len(relays) > 0 {
		return relays[0]
	}
	// Rows stay reachable without a control plane, and readable during a switchover.
	if s := c.current; s != nil && (slices.Contains(writers, s) || s.is(wire.SitePaused) && !c.fenced(s) || c.relays && s.is(wire.SiteRedirects)) {
		return s
	}
	if len(writers) > 0 {
		return writers[0]
	}
	return nil
}

func (c *choice) works(s *siteState) bool {
	return !s.wellSince.IsZero() || s == c.current && c.now.Sub(s.failingSince) < leaveAfter
}

// writable reports whether a site accepts writes, and no other contradicts it.
func (c *choice) writable(s *siteState) bool {
	if !s.is(wire.SiteUnlinked) {
		return s.is(wire.SiteWriter, wire.SitePromoted) && !c.fenced(s)
	}
	// Tables without a link have nothing in common, so only the first can be meant. And a site that is
	// being rebuilt has such a table, while its peer has the rows.
	earlier := c.sites[:slices.Index(c.sites, s)]
	return (s == c.current || !slices.ContainsFunc(earlier, func(o *siteState) bool { return !o.final })) &&
		!slices.ContainsFunc(c.sites, func(o *siteState) bool { return o.peer(s).ClusterID != 0 })
}

// fenced reports whether another site has failed over from s, and that has not been superseded.
func (c *choice) fenced(s *siteState) bool {
	return slices.ContainsFunc(c.sites, func(o *siteState) bool {
		theirs, own := o.peer(s).Fence, s.peer(o)
		return theirs > own.Reverted && (theirs > own.Fence || theirs == own.Fence && o.table.ClusterID < s.table.ClusterID)
	})
}

// filling reports whether a site still lacks the rows of an older table. Both ends of a new link
// sync, but the younger table is the one that was rebuilt or added.
func (c *choice) filling(s *siteState) bool {
	return slices.ContainsFunc(c.sites, func(o *siteState) bool {
		return s.peer(o).Syncing && o.table.CreateSecond < s.table.CreateSecond
	})
}

// among chooses one of the sites of an active-active table.
func (c *choice) among(sites []*siteState) *siteState {
	if !slices.Contains(sites, c.current) {
		return prefer(sites, func(s *siteState) bool {
			return !slices.ContainsFunc(sites, func(o *siteState) bool { return o != s && !s.peer(o).CaughtUp })
		})[0]
	}
	i := slices.IndexFunc(sites, func(s *siteState) bool {
		return s == c.current || s.peer(c.current).CaughtUp && c.now.Sub(s.wellSince) >= returnAfter
	})
	return sites[i]
}

func keep(sites []*siteState, ok func(*siteState) bool) []*siteState {
	return slices.DeleteFunc(slices.Clone(sites), func(s *siteState) bool { return !ok(s) })
}

// prefer is keep, unless that leaves nothing.
func prefer(sites []*siteState, better func(*siteState) bool) []*siteState {
	if kept := keep(sites, better); len(kept) > 0 {
		return kept
	}
	return sites
}

// hear records the result of a request that began at asked.
func (s *siteState) hear(asked time.Time, table *wire.TableSite, err error, final bool) {
	s.err, s.final = err, final
	if err == nil || final {
		s.table = table
	}
	if err == nil && table.Serving {
		s.wellSince, s.failingSince = cmp.Or(s.wellSince, asked), time.Time{}
	} else {
		s.wellSince, s.failingSince = time.Time{}, cmp.Or(s.failingSince, asked)
	}
}

package meta

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
	"github.com/pegasuskv/pegasus/internal/rules/writelease"
)

// groupOf names the links that fail over together: those of one group, remote cluster and witness.
func groupOf(k *link) string {
	return strings.TrimSuffix(k.Remote+"/"+k.Witness.Name+"/"+k.Group, "/")
}

// judge returns the state of a link's automatic failover by itself, nil if it has no witness. in is
// its inbound side.
func (ws *witnesses) judge(k *link, in *admin.LinkSide) *admin.Automatic {
	if k.Witness == nil {
		return nil
	}
	site, terms, now := ws.lead.leases.site(k.Name), ws.lead.leases.terms(k), ws.opts.Now()
	a := &admin.Automatic{Unconfirmable: site.Unconfirmable(terms, now), WitnessFault: site.WitnessFault(terms, now)}
	switch {
	case k.StoppedByFailover():
		a.State, a.Why = admin.AutoFailedOver, "no further failover is automatic until pegasus site failback"
		return a
	case !k.MayFailOverAutomatically():
		if a.State, a.Why = admin.AutoLeased, site.Unleased(terms, now); a.Why != "" {
			a.State = admin.AutoNotReady
		}
		return a
	}
	recovery, obstacle := ws.recoveryPoint(k, in)
	if a.Why = cmp.Or(terms.Disagreement(), a.Unconfirmable, obstacle, ws.lead.rolesOf(k.TableID).FailoverObstacle(k)); a.Why == "" {
		var loss time.Duration
		loss, a.Why = site.Loss(terms, recovery, now)
		a.LossMS = loss.Milliseconds()
	}
	if a.Lost = site.PeerLost(terms, now); a.Unconfirmable != "" && site.Unheard(terms, now) {
		a.Lost = fmt.Sprintf("cluster %s has not been heard here for more than %s", k.Remote, terms.Length)
	}
	ws.conclude(a, groupOf(k))
	return a
}

// conclude derives the state of a standby from Lost and Why.
func (ws *witnesses) conclude(a *admin.Automatic, group string) {
	switch why := cmp.Or(a.Why, ws.failures[group]); {
	case a.Lost != "" && why != "":
		a.State, a.Why = admin.AutoRefused, why
	case a.Lost != "":
		a.State = admin.AutoFailingOver
	case a.Why != "":
		a.State = admin.AutoNotReady
	default:
		a.State = admin.AutoReady
	}
}

// recoveryPoint returns up to which time a standby has the writer's rows, or why it cannot take over.
func (ws *witnesses) recoveryPoint(k *link, in *admin.LinkSide) (_ time.Time, obstacle string) {
	t := ws.state.tables[k.TableID]
	switch {
	case t == nil || !ws.lead.parts.serves(t):
		return time.Time{}, "a partition of table " + k.Table + " has no leader here"
	case k.Paused != "":
		return time.Time{}, "the link is paused here"
	case k.IsDraining():
		return time.Time{}, "a switchover from this cluster is running"
	}
	for _, state := range sortedKeys(in.States) {
		if !linkverdict.StateOf(state).AllowsFailover() {
			return time.Time{}, fmt.Sprintf("the link is %s: see pegasus link status %s", state, k.Name)
		}
	}
	at := in.Reached
	if p := ws.lead.links.apiPoint(k); p != nil {
		// Only the witness may know that the writer has dropped the table.
		if dropped := ws.lead.links.planOf(k).optional && !ws.state.apart(k); p.Apart != "" && !dropped {
			return time.Time{}, "the table is not at the cut of its group, because " + p.Apart
		}
		at = p.At
	}
	if at.IsZero() {
		return at, "the recovery point is unknown: see pegasus link status " + k.Name
	}
	return at, ""
}

// failoverGroup is the links that fail over together.
type failoverGroup struct {
	name  string
	links []*link
}

func (g *failoverGroup) tables() (names []string) {
	for _, k := range g.links {
		names = append(names, k.Table)
	}
	return names
}

// standsBy reports whether a link would fail over with its group.
func (ws *witnesses) standsBy(k *link) bool {
	return k.MayFailOverAutomatically() && !ws.state.apart(k)
}

// reported returns the links of a group that its writer still had when the witness last heard it. The writer of
// a pair may drop a table while the standby is cut off, and the silence of that link is no loss of the site.
func (ws *witnesses) reported(g *failoverGroup) []*link {
	sites := make([]*writelease.Site, len(g.links))
	for i, k := range g.links {
		sites[i] = ws.lead.leases.site(k.Name)
	}
	dropped := writelease.Dropped(sites)
	return slices.DeleteFunc(slices.Clone(g.links), func(k *link) bool {
		return ws.state.pair.Maintains(&k.LinkPart) && dropped[ws.lead.leases.site(k.Name)]
	})
}

// groups lists the groups of the links for which wanted holds.
func (ws *witnesses) groups(wanted func(*link) bool) (list []*failoverGroup) {
	byName := map[string]*failoverGroup{}
	for _, name := range sortedKeys(ws.state.links) {
		if k := ws.state.links[name]; k.Witness != nil && wanted(k) {
			g := cmp.Or(byName[groupOf(k)], &failoverGroup{name: groupOf(k)})
			byName[g.name], g.links = g, append(g.links, k)
		}
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b *failoverGroup) int { return cmp.Compare(a.name, b.name) })
}

// judgeGroup returns the state of a group's standby links: one lost table moves all, and one obstacle
// stops all. obstacle is "" if only an earlier job has failed.
func (ws *witnesses) judgeGroup(g *failoverGroup) (all admin.Automatic, obstacle string) {
	reported := ws.reported(g)
	for _, k := range g.links {
		var in *admin.LinkSide
		if t := ws.state.tables[k.TableID]; t != nil {
			in = ws.lead.links.linkSide(t, metaapi.SideIn, k.Name, 0, false)
		}
		a := ws.judge(k, in)
		if a.Lost != "" && !slices.Contains(reported, k) {
			a.Lost = ""
		}
		if all.Lost = cmp.Or(all.Lost, a.Lost); all.Why == "" && a.Why != "" && a.Why != ws.failures[g.name] {
			all.Why = "link " + k.Name + ": " + a.Why
		}
	}
	obstacle = all.Why
	ws.conclude(&all, g.name)
	return all, obstacle
}

// LostSite is a group of links whose writer is lost, and that nothing is known to keep from failing over.
type LostSite struct {
	Group string // identifies it
	Links []string
	Why   string
}

// LostSites returns the groups that should fail over now. It is empty on members that do not lead.
func (s *Service) LostSites() (list []LostSite) {
	s.mu.Lock()
	defer s.unlock()
	l := s.lead
	if l == nil {
		return nil
	}
	for _, g := range l.witnesses.groups(l.witnesses.standsBy) {
		if !slices.ContainsFunc(l.witnesses.reported(g), func(k *link) bool { return l.leases.site(k.Name).PeerLost(l.leases.terms(k), s.opts.Now()) != "" }) {
			delete(l.witnesses.failures, g.name)
		} else if a, obstacle := l.witnesses.judgeGroup(g); obstacle == "" {
			lost := LostSite{Group: g.name, Why: a.Lost}
			for _, k := range g.links {
				lost.Links = append(lost.Links, k.Name)
			}
			list = append(list, lost)
		}
	}
	return list
}

// NoteFailedFailover shows why the job for a LostSite has failed, until the site is no longer lost.
func (s *Service) NoteFailedFailover(group, why string) {
	s.view(func(l *leading) outcome { l.witnesses.failures[group] = why; return done })
}

// claimOfSite is an automatic failover between its claim and its fence.
type claimOfSite struct {
	call  *witnessCall
	group *failoverGroup
	lost  string
	sites []*writelease.Site
}

// claim stops granting leases on the links of a lost group, and prepares the question to its witness.
func (ws *witnesses) claim(links []admin.FencedLink) (*claimOfSite, outcome) {
	groups := ws.groups(func(k *link) bool {
		return k.MayFailOverAutomatically() && slices.ContainsFunc(links, func(f admin.FencedLink) bool { return f.Name == k.Name })
	})
	if len(groups) != 1 || len(groups[0].links) != len(links) {
		return nil, failed(wire.ErrInvalidState, "an automatic failover needs standby links of one group and one witness")
	}
	a, obstacle := ws.judgeGroup(groups[0])
	if a.Lost == "" || obstacle != "" {
		return nil, failed(wire.ErrInvalidState, "no automatic failover: %s", cmp.Or(obstacle, "the writer is heard again"))
	}
	c := &claimOfSite{call: ws.newCall(groups[0].links[0].Witness), group: groups[0], lost: a.Lost}
	for _, f := range links {
		k, site := ws.state.links[f.Name], ws.lead.leases.site(f.Name)
		claim := site.Claim(ws.lead.leases.terms(k), f.RecoveryPoint, ws.opts.Now())
		report := ws.report(k)
		report.Claim = claim
		c.sites, c.call.query.Links = append(c.sites, site), append(c.call.query.Links, report)
	}
	return c, done
}

// end resumes granting. The caller holds mu.
func (c *claimOfSite) end() {
	for _, site := range c.sites {
		site.EndClaim()
	}
}

// witnessEvent is the kind of the events of automatic failover. Their subject is the group.
const witnessEvent = "witness"

// groupState is a group's state, and since when it has had it.
type groupState struct {
	admin.Automatic
	since time.Time
}

// steadyFor is how long readiness must last to be an event, so that elections do not fill the log.
const steadyFor = 10 * time.Second

// reconcile judges the groups once a second, and records changes as events.
func (ws *witnesses) reconcile(tx *tx) {
	if tx.now.Sub(ws.judged) < writelease.Every {
		return
	}
	states := map[string]groupState{}
	for _, g := range ws.groups(ws.standsBy) {
		a, _ := ws.judgeGroup(g)
		state := groupState{a, tx.now}
		if old := ws.states[g.name]; old.State == a.State {
			state.since = old.since
		}
		states[g.name] = state
		switch steady := tx.now.Sub(state.since) >= steadyFor; {
		case ws.state.events.last[aspect{g.name, witnessEvent}].Action == a.State:
		case a.State == admin.AutoRefused:
			tx.event(witnessEvent, g.name, a.State, g.tables(), "no automatic failover, although %s: %s", a.Lost, a.Why)
		case a.State == admin.AutoNotReady && steady:
			tx.event(witnessEvent, g.name, a.State, g.tables(), "a failover from cluster %s would not be automatic: %s", g.links[0].Remote, a.Why)
		case a.State == admin.AutoReady && steady:
			tx.event(witnessEvent, g.name, a.State, g.tables(), "a failover from cluster %s would be automatic", g.links[0].Remote)
		}
	}
	ws.states, ws.judged = states, tx.now
}

// status is judge, with what the other links of the group add.
func (ws *witnesses) status(k *link, in *admin.LinkSide) *admin.Automatic {
	a := ws.judge(k, in)
	if a != nil && k.MayFailOverAutomatically() {
		group := ws.states[groupOf(k)]
		if ws.state.apart(k) {
			group.Why = "its table is not protected by the pair: see pegasus site status"
		}
		a.Lost, a.Why = cmp.Or(a.Lost, group.Lost), cmp.Or(a.Why, group.Why)
		ws.conclude(a, groupOf(k))
	}
	return a
}

// AutomaticStates returns the state of automatic failover by link. It is empty on members that do not lead.
func (s *Service) AutomaticStates() map[string]string {
	s.mu.Lock()
	defer s.unlock()
	states := map[string]string{}
	if l := s.lead; l != nil {
		for name, k := range l.state.links {
			if k.Witness != nil {
				if a := l.apiLink(k, false).Automatic; a != nil {
					states[name] = a.State
				}
			}
		}
	}
	return states
}

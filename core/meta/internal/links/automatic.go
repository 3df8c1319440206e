package links

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
	"github.com/pegasuskv/pegasus/internal/rules/writelease"
)

// This file decides on automatic failovers. In an admin.Automatic, Lost says why the writer counts as lost, Why what
// prevents an automatic failover, and Unconfirmable why the witness could confirm none. Each is "" if there is no such
// reason. A claim is the standby's request that the witness agree to such a failover.

// groupOf names the links that fail over together: those of one group, remote cluster and witness.
func groupOf(k *Link) string {
	return strings.TrimSuffix(k.Remote+"/"+k.Witness.Name+"/"+k.Group, "/")
}

// judgeLink returns the state of a link's automatic failover by itself, nil if it has no witness. in is
// its inbound side.
func (ws *Witnesses) judgeLink(k *Link, in *admin.LinkSide) *admin.Automatic {
	if k.Witness == nil {
		return nil
	}
	lease := ws.leases.LeaseState(k.Name)
	terms := ws.leases.LeaseLink(k)
	now := ws.Now()
	auto := &admin.Automatic{Unconfirmable: lease.WhyUnconfirmable(terms, now), WitnessFault: lease.WitnessFault(terms, now)}
	switch {
	case k.StoppedByFailover():
		auto.State, auto.Why = admin.AutoFailedOver, "no further failover is automatic until pegasus site failback"
		return auto
	case !k.MayFailOverAutomatically(): // this is no standby, so only its lease from the witness matters
		auto.State, auto.Why = admin.AutoLeased, lease.WhyNoLease(terms, now)
		if auto.Why != "" {
			auto.State = admin.AutoNotReady
		}
		return auto
	}
	recovery, obstacle := ws.RecoveryPoint(k, in)
	// The first obstacle counts. Only without any is the loss estimated, which may exceed its
	// limit.
	if auto.Why = cmp.Or(terms.Disagreement(), auto.Unconfirmable, obstacle, ws.monitor.RolesOf(k.TableID).FailoverObstacle(k)); auto.Why == "" {
		var loss time.Duration
		loss, auto.Why = lease.Loss(terms, recovery, now)
		auto.LossMS = loss.Milliseconds()
	}
	auto.Lost = lease.WhyPeerIsLost(terms, now)
	if auto.Unconfirmable != "" && lease.PeerIsSilent(terms, now) { // without the witness, only the silence here is known
		auto.Lost = fmt.Sprintf("cluster %s has not been heard here for more than %s", k.Remote, terms.Length)
	}
	ws.setState(auto, groupOf(k))
	return auto
}

// setState derives the State of a standby from Lost and Why. Once the writer is lost, a failed job is an obstacle too.
func (ws *Witnesses) setState(a *admin.Automatic, group string) {
	switch why := cmp.Or(a.Why, ws.jobFailures[group]); {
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

// RecoveryPoint returns up to which time a standby has the writer's rows, or why it cannot take over.
func (ws *Witnesses) RecoveryPoint(k *Link, in *admin.LinkSide) (_ time.Time, obstacle string) {
	t := ws.Tables[k.TableID]
	switch {
	case t == nil || !ws.Nodes.Serves(t):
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
	if p := ws.monitor.Point(k); p != nil {
		// A consistent table must be at its group's cut; p.Apart says why it is not. A table that the writer has dropped
		// need not be. It is optional although the pair still protects it, because only the witness knows of the drop.
		if dropped := ws.monitor.planOf(k).optional && !ws.LeftOutByPair(k); p.Apart != "" && !dropped {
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
	links []*Link
}

func (g *failoverGroup) tables() (names []string) {
	for _, k := range g.links {
		names = append(names, k.Table)
	}
	return names
}

// wouldFailOver reports whether a link would fail over with its group.
func (ws *Witnesses) wouldFailOver(k *Link) bool {
	return k.MayFailOverAutomatically() && !ws.LeftOutByPair(k)
}

// groups lists the groups of the links for which wanted holds.
func (ws *Witnesses) groups(wanted func(*Link) bool) (list []*failoverGroup) {
	byName := map[string]*failoverGroup{}
	for _, name := range sortedKeys(ws.Links) {
		if k := ws.Links[name]; k.Witness != nil && wanted(k) {
			g := cmp.Or(byName[groupOf(k)], &failoverGroup{name: groupOf(k)})
			byName[g.name], g.links = g, append(g.links, k)
		}
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b *failoverGroup) int { return cmp.Compare(a.name, b.name) })
}

// judgeGroup returns the state of a group's standby links: one lost table moves all, and one obstacle
// stops all. obstacle is "" if only an earlier job has failed.
func (ws *Witnesses) judgeGroup(g *failoverGroup) (all admin.Automatic, obstacle string) {
	stillAtWriter := ws.leases.withoutDroppedTables(g)
	for _, k := range g.links {
		var in *admin.LinkSide
		if t := ws.Tables[k.TableID]; t != nil {
			in = ws.monitor.inboundStatus(t, k.Name)
		}
		a := ws.judgeLink(k, in)
		if a.Lost != "" && !slices.Contains(stillAtWriter, k) { // the silence of a dropped table is no loss of the site
			a.Lost = ""
		}
		all.Lost = cmp.Or(all.Lost, a.Lost)
		// judgeLink also reports the failure of an earlier job, which must not prevent the next
		// one.
		if all.Why == "" && a.Why != "" && a.Why != ws.jobFailures[g.name] {
			all.Why = "link " + k.Name + ": " + a.Why
		}
	}
	obstacle = all.Why
	ws.setState(&all, g.name)
	return all, obstacle
}

// LostGroup is a group of links that should fail over now.
type LostGroup struct {
	Group string
	Links []string
	Why   string
}

// LostGroups returns the groups whose writer is lost, and that nothing is known to keep from failing over.
func (ws *Witnesses) LostGroups() (list []LostGroup) {
	writerIsLost := func(k *Link) bool {
		return ws.leases.LeaseState(k.Name).WhyPeerIsLost(ws.leases.LeaseLink(k), ws.Now()) != ""
	}
	for _, g := range ws.groups(ws.wouldFailOver) {
		if !slices.ContainsFunc(ws.leases.withoutDroppedTables(g), writerIsLost) {
			delete(ws.jobFailures, g.name)
		} else if a, obstacle := ws.judgeGroup(g); obstacle == "" {
			lost := LostGroup{Group: g.name, Why: a.Lost}
			for _, k := range g.links {
				lost.Links = append(lost.Links, k.Name)
			}
			list = append(list, lost)
		}
	}
	return list
}

// NoteFailedFailover shows why the job for a LostGroup has failed, until the site is no longer lost.
func (s *Service) NoteFailedFailover(group, why string) {
	s.Host.View(func(l *Leader) { l.Witnesses.jobFailures[group] = why })
}

// witnessClaim is a standby's request that the witness agree to an automatic failover. It lasts until the fence is stored.
type witnessClaim struct {
	call   *WitnessCall
	group  string
	tables []string
	lost   string // why the writer counts as lost
	sites  []*writelease.Site
}

// beginClaim stops granting leases on the links of a lost group, and prepares the request to its witness.
func (ws *Witnesses) beginClaim(links []admin.FencedLink) (*witnessClaim, error) {
	groups := ws.groups(func(k *Link) bool {
		return k.MayFailOverAutomatically() && slices.ContainsFunc(links, func(f admin.FencedLink) bool { return f.Name == k.Name })
	})
	if len(groups) != 1 || len(groups[0].links) != len(links) {
		return nil, errors.New("an automatic failover needs standby links of one group and one witness")
	}
	a, obstacle := ws.judgeGroup(groups[0])
	if a.Lost == "" || obstacle != "" {
		return nil, fmt.Errorf("no automatic failover: %s", cmp.Or(obstacle, "the writer is heard again"))
	}
	c := &witnessClaim{call: ws.newCall(groups[0].links[0].Witness), group: groups[0].name, tables: groups[0].tables(), lost: a.Lost}
	for _, f := range links {
		k, site := ws.Links[f.Name], ws.leases.LeaseState(f.Name)
		claimed := site.Claim(ws.leases.LeaseLink(k), f.RecoveryPoint, ws.Now())
		report := ws.report(k)
		report.Claim = claimed
		c.sites, c.call.query.Links = append(c.sites, site), append(c.call.query.Links, report)
	}
	return c, nil
}

// end resumes granting leases. The caller holds the control plane's lock.
func (c *witnessClaim) end() {
	for _, site := range c.sites {
		site.EndClaim()
	}
}

// WitnessEvent is the kind of the events of automatic failover. Their subject is the group.
const WitnessEvent = "witness"

// groupState is a group's state, and since when it has had it.
type groupState struct {
	admin.Automatic
	since time.Time
}

// steadyFor is how long readiness must last to be an event, so that elections do not fill the log.
const steadyFor = 10 * time.Second

// LogStateChanges judges the groups once a second, and records changes of their state as events.
// loggedState returns the state in a group's newest event.
func (ws *Witnesses) LogStateChanges(now time.Time, loggedState func(group string) string, event func(kind, subject, action string, tables []string, format string, args ...any)) {
	if now.Sub(ws.judgedAt) < writelease.Every {
		return
	}
	states := map[string]groupState{}
	for _, g := range ws.groups(ws.wouldFailOver) {
		a, _ := ws.judgeGroup(g)
		state := groupState{a, now}
		if old := ws.states[g.name]; old.State == a.State {
			state.since = old.since
		}
		states[g.name] = state
		switch steady := now.Sub(state.since) >= steadyFor; {
		case loggedState(g.name) == a.State: // nothing has changed since the last event
		case a.State == admin.AutoRefused:
			event(WitnessEvent, g.name, a.State, g.tables(), "no automatic failover, although %s: %s", a.Lost, a.Why)
		case a.State == admin.AutoNotReady && steady:
			event(WitnessEvent, g.name, a.State, g.tables(), "a failover from cluster %s would not be automatic: %s", g.links[0].Remote, a.Why)
		case a.State == admin.AutoReady && steady:
			event(WitnessEvent, g.name, a.State, g.tables(), "a failover from cluster %s would be automatic", g.links[0].Remote)
		}
	}
	ws.states, ws.judgedAt = states, now
}

// status is judgeLink for the API. At a standby, it adds the loss and the obstacles of the link's group.
func (ws *Witnesses) status(k *Link, in *admin.LinkSide) *admin.Automatic {
	a := ws.judgeLink(k, in)
	if a != nil && k.MayFailOverAutomatically() {
		group := ws.states[groupOf(k)]
		if ws.LeftOutByPair(k) {
			group.Why = "its table is not protected by the pair: see pegasus site status"
		}
		a.Lost, a.Why = cmp.Or(a.Lost, group.Lost), cmp.Or(a.Why, group.Why)
		ws.setState(a, groupOf(k))
	}
	return a
}

// AutomaticStates returns the state of automatic failover by link. It is empty on members that do not lead.
func (s *Service) AutomaticStates() map[string]string {
	states := map[string]string{}
	s.Host.Locked(func(l *Leader) {
		if l == nil {
			return
		}
		for name, k := range l.Links {
			if k.Witness != nil {
				if a := l.Status(k, false).Automatic; a != nil {
					states[name] = a.State
				}
			}
		}
	})
	return states
}

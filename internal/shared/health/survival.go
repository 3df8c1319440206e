package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
)

// SpreadJudge returns the judge for a cluster's tables.
func SpreadJudge(metas []admin.Meta, nodes []admin.Node) *spread.Judge {
	places := map[uint32]spread.Node{}
	control := spread.Group{}
	members := map[uint32]spread.Member{}
	for _, n := range nodes {
		places[n.ID] = spread.Node{Place: spread.PlaceOf(n.Labels), Unconfirmed: n.SiteUnconfirmed, Condition: spread.Condition{Cut: n.Cut, Impaired: n.Impaired}}
	}
	for _, m := range metas {
		members[m.Node] = m.Member
		if m.Votes() {
			control = append(control, spread.Voter{Node: m.Node, Current: m.Alive})
		}
	}
	return spread.NewJudge(places, control, members)
}

func voters(p admin.Partition) spread.Group {
	g := spread.Group{}
	for _, r := range p.Replicas {
		if r.Role != "learner" {
			g = append(g, spread.Voter{Node: r.Node, Current: p.Serving && r.Problem() == ""})
		}
	}
	return g
}

func (s *Survey) spreadJudge() *spread.Judge {
	metas, nodes := s.withCuts()
	current := voters(s.control)
	for i := range metas {
		metas[i].Alive = slices.Contains(current, spread.Voter{Node: metas[i].Node, Current: true})
	}
	return SpreadJudge(metas, nodes)
}

// judgeSurvival makes no problem of racks, about which placement promises nothing.
func (s *Survey) judgeSurvival(h *report) {
	judge := s.spreadJudge()
	control := judge.Control()
	if control == (spread.Survival{}) {
		return
	}
	sites := s.sites()
	h.Sites = spread.Sites(slices.Collect(maps.Values(sites))).Names()
	for _, node := range slices.Sorted(maps.Keys(sites)) {
		if sites[node] == "" && len(h.Sites) >= spread.MinSites && s.passed(node) {
			h.warn(codeSiteLabel, NodeSubject(node), fmt.Sprintf("node %d has no site, and gets no new replicas", node), "add "+spread.SiteLabel+"=NAME to its node.labels")
		}
	}
	for _, n := range s.nodes {
		if n.SiteUnconfirmed && len(h.Sites) > 1 {
			report := h.warn
			if judge.OverSites() {
				report = h.degrade
			}
			report(codeSiteLabel, NodeSubject(n.ID), fmt.Sprintf("node %d no longer reports site %s, where placement still counts it", n.ID, sites[n.ID]),
				"restart it with its present site as "+spread.SiteLabel+"=NAME in node.labels")
		}
	}
	if control.Site.Misplaced {
		h.degrade(codeMisplaced, "", control.Site.Why, "move a member to another site with pegasus cluster member add and remove")
	}
	clients := s.clientsWithoutASite(h.Sites)
	for _, partitions := range groupBy(s.partitions, func(admin.Partition) string { return "all" }) {
		var groups []spread.Group
		for _, p := range partitions {
			groups = append(groups, voters(p))
		}
		t := admin.TableSurvival{Table: partitions[0].Table, Survival: judge.Table(groups)}
		subject := admin.TableSubject(t.Table)
		switch wanted := partitions[0].Wanted; {
		case t.Site.Survives == spread.Yes && clients.Survives != spread.Yes: // judgeUneven has the finding
			t.Site.Survives, t.Site.Why = clients.Survives, clients.Why
		case t.Site.Misplaced && t.Site.Why != control.Site.Why:
			h.degrade(codeMisplaced, subject, fmt.Sprintf("table %s can lose writes with one site: %s", t.Table, t.Site.Why),
				"a replica moves once another site can take it: see docs/guides/three-sites.md")
		case t.Site.Survives != spread.No || !judge.OverSites() || len(h.Problems) > 0: // such a problem is the likely cause
		case wanted < spread.MinSites || wanted%2 == 0:
			h.warn(codeWouldNotSurvive, subject, fmt.Sprintf("table %s needs 3 or 5 replicas to survive the loss of a site, and has %d", t.Table, wanted), "")
		case t.Site.Why != control.Site.Why:
			h.degrade(codeWouldNotSurvive, subject, fmt.Sprintf("table %s would not survive the loss of a site yet: %s", t.Table, t.Site.Why), "")
		}
		h.Survival = append(h.Survival, t)
	}
	if control.Site.Survives == spread.No && judge.OverSites() && len(h.Problems) == 0 {
		report := h.warn
		if judge.AssumesCut() {
			report = h.degrade
		}
		report(codeWouldNotSurvive, "", "no table would survive the loss of a site: "+control.Site.Why, "")
	}
}

// clientsWithoutASite says whether the other nodes would admit all clients after the loss of any one site.
func (s *Survey) clientsWithoutASite(sites []string) spread.Verdict {
	v := spread.Verdict{Survives: spread.Yes}
	for _, u := range s.uneven() {
		switch {
		case !slices.ContainsFunc(sites, func(site string) bool { return u.Risks(s.NodesAt(site)) }):
		case u.Seen:
			return spread.Verdict{Survives: spread.No, Why: s.describeUneven(u)}
		default:
			v = spread.Verdict{Survives: spread.Unknown, Why: s.describeUneven(u)}
		}
	}
	return v
}

func (s *Survey) sites() map[uint32]string {
	sites := map[uint32]string{}
	for _, m := range s.info.Metas {
		sites[m.Node] = m.Site
	}
	for _, n := range s.nodes {
		sites[n.ID] = spread.SiteOf(n.Labels)
	}
	return sites
}

// NodesAt returns a site's nodes of any role, in order. "" stands for those without a known site, or with
// an unconfirmed one.
func (s *Survey) NodesAt(site string) []uint32 {
	sites := s.sites()
	for _, n := range s.nodes {
		if n.SiteUnconfirmed && site == "" {
			sites[n.ID] = ""
		}
	}
	maps.DeleteFunc(sites, func(_ uint32, own string) bool { return !strings.EqualFold(own, site) })
	return slices.Sorted(maps.Keys(sites))
}

package placement

import (
	"errors"
	"fmt"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
)

const (
	kindSpread Kind = "spread" // one site has too many voters
	kindHome   Kind = "home"   // the leader is not at the best home site
)

func (v *view) site(id keys.NodeID) string { return v.places[id].Site }

// bound reports whether O8 applies to a table.
func (v *view) bound(table int32, replicas int) bool {
	return v.rules.Sites[table].Binds(v.siteCount, replicas)
}

// voterSites leaves out a member, or none for 0. It is empty in a cluster without sites.
func (v *view) voterSites(p *Partition, leaving uint64) spread.Sites {
	if v.siteCount == 0 {
		return nil
	}
	sites := make(spread.Sites, 0, len(p.Members)+1) // callers append one
	for i := range p.Members {
		if m := &p.Members[i]; m.Number != leaving && !m.Learner {
			sites = append(sites, v.site(m.Node))
		}
	}
	return sites
}

// keepsSpread reports whether O8 allows a new voter on a node, and then the removal of a member. Either may be 0.
func (v *view) keepsSpread(p *Partition, to keys.NodeID, leaving uint64) bool {
	if !v.bound(p.ID.Table, p.Want) {
		return true
	}
	if to != 0 {
		return mayGain(v.voterSites(p, 0), v.voterSites(p, leaving), v.site(to))
	}
	before := v.voterSites(p, 0).Excess()
	return v.voterSites(p, leaving).Excess() <= before || before > 0 && p.member(leaving).Lost
}

// mayGain reports whether a site may get a new voter under O8. Until the leaving member is removed, both vote.
func mayGain(voters, staying spread.Sites, site string) bool {
	before := voters.Excess()
	return site != "" && append(staying, site).Excess() <= before && (before > 0 || append(voters, site).Excess() == 0)
}

// gainingSites lists the open sites that may get a new voter under O8.
func (v *view) gainingSites(p *Partition, leaving uint64) (sites []string) {
	voters, staying := v.voterSites(p, 0), v.voterSites(p, leaving)
	for _, site := range v.openSites {
		if mayGain(voters, staying, site) {
			sites = append(sites, site)
		}
	}
	return sites
}

// sendsEnough reports whether a member's node is busy with copies within its site. A further copy would come
// from the leader's site. With default settings, a node sends half as many replicas at once as it receives.
func (v *view) sendsEnough(m *Member) bool {
	return m != nil && v.siteCount > 1 && !v.unlimited && v.healthy(m) && v.outgoing[m.Node] >= limit(v.rules.MaxIncoming/2)
}

// siteCost orders the sites for a voter beside so many others: the emptier site, then the better home.
func (v *view) siteCost(table int32, site string, others int) int {
	if others > 0 || site == "" {
		return others
	}
	return -v.rules.Sites[table].Preference(site)
}

// siteGain is by how much the move of a voter lowers the sum of the costs.
func (v *view) siteGain(table int32, voters spread.Sites, from, to string) int {
	if from == to {
		return 0
	}
	gain := v.siteCost(table, from, max(0, voters.Count(from)-1)) - v.siteCost(table, to, voters.Count(to))
	if to == "" { // the node may be at the same site
		return min(gain, 0)
	}
	return gain
}

// surplus reports whether a voter's site would have a majority of the wanted replicas.
func (v *view) surplus(p *Partition, voters spread.Sites, m *Member) bool {
	return v.bound(p.ID.Table, p.Want) && !m.Learner && voters.Count(v.site(m.Node)) > p.Want/2
}

// respread moves a voter out of a site that has too many. It is a repair, so it does not wait for balancing.
func (v *view) respread(p *Partition) *Operator {
	if !v.bound(p.ID.Table, p.Want) {
		return nil
	}
	voters := v.voterSites(p, 0)
	m := v.find(p, func(m *Member) bool { return m.Number != p.Leader && v.surplus(p, voters, m) })
	if m == nil {
		return nil
	}
	to := v.targetAmong(p, m.Number, func(id keys.NodeID) bool { return voters.Count(v.site(id)) < p.Want/2 })
	if to == 0 {
		return nil
	}
	why := fmt.Sprintf("site %s has %d of %d voters", v.site(m.Node), voters.Count(v.site(m.Node)), len(voters))
	return &Operator{Partition: p.ID, Kind: kindSpread, Add: newcomer(p, to), Remove: m.Number, Why: why}
}

func (v *view) preference(table int32, id keys.NodeID) int {
	return v.rules.Sites[table].Preference(v.site(id))
}

// goHome moves the leader to the best home site that can take it (O9).
func (v *view) goHome(p *Partition) *Operator {
	leader := p.member(p.Leader)
	if leader == nil || len(v.rules.Sites[p.ID.Table].Homes) == 0 {
		return nil
	}
	heir := v.heirAmong(p, func(m *Member) bool {
		return !v.nodes[m.Node].Returned && v.cuts(m.Node) <= v.cuts(leader.Node) &&
			v.preference(p.ID.Table, m.Node) > v.preference(p.ID.Table, leader.Node)
	})
	if heir == nil {
		return nil
	}
	return &Operator{Partition: p.ID, Kind: kindHome, Transfer: heir.Number, Why: v.site(heir.Node) + " is a home site of the table"}
}

// mayBalanceTo reports whether balancing may hand the leadership to a member (O9).
func (v *view) mayBalanceTo(p *Partition, leader, m *Member) bool {
	return v.canLead(m) && v.preference(p.ID.Table, m.Node) == v.preference(p.ID.Table, leader.Node)
}

// AwaitingSites lists the partitions whose members would be changed, but for O8.
func (pl *Planner) AwaitingSites() (list []*Partition) {
	bound, free := *pl.v, *pl.v
	bound.unlimited = true
	free.unlimited = true
	free.siteCount = 0
	free.anyTarget = true
	for i := range pl.t.Partitions {
		p := &pl.t.Partitions[i]
		if bound.bound(p.ID.Table, p.Want) && p.Operator == nil && p.Leader != 0 && free.need(p) != nil && bound.need(p) == nil {
			list = append(list, p)
		}
	}
	return list
}

// CheckSites refuses a person's operator that breaks O8, or that O9 would undo at once.
func (pl *Planner) CheckSites(p *Partition, op *Operator) error {
	if op.Transfer != 0 {
		after := *p
		after.Leader = op.Transfer
		if pl.v.goHome(&after) != nil {
			return errors.New("the leader would return to its home site: change the table's env " + spread.HomeSitesEnv)
		}
	} else if !pl.v.allows(p, op) {
		return errors.New("one site might get a majority of the voters: choose another node that has a site label, or set the table's env " +
			spread.AllowMajorityEnv + "=true")
	}
	return nil
}

// allows is keepsSpread for what is left of an operator. Labels and consent may change while it runs.
func (v *view) allows(p *Partition, op *Operator) bool {
	if op.Add != nil && !p.votes(op.Add) {
		return v.keepsSpread(p, op.Add.Node, op.Remove)
	}
	return v.keepsSpread(p, 0, op.Remove)
}

package spread

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// The values of Verdict.Survives, from good to bad.
const (
	Yes     = "yes"
	Unknown = "unknown"
	No      = "no"
)

// Survival says whether a table keeps serving, with every acknowledged write, when a place is lost.
type Survival struct {
	Site Verdict `json:"site,omitzero"` // absent unless the cluster has several sites
	Rack Verdict `json:"rack,omitzero"` // absent unless the cluster has several racks
}

// Verdict is about the loss of any one site, or of any one rack.
type Verdict struct {
	Survives string `json:"survives"`      // yes, no or unknown
	Why      string `json:"why,omitempty"` // unless it survives
	// Every acknowledged write is in another place too, although the table may stop serving.
	KeepsWrites bool `json:"keeps_writes"`
	// One place may have all voters of a partition, so that no older copy would remain either.
	Confined bool `json:"confined,omitempty"`
	// One place has a majority of a group of three or more voters, although three or more places have data nodes.
	Misplaced bool `json:"misplaced,omitempty"`
}

// Text is the verdict with its reason.
func (v Verdict) Text() string { return strings.TrimSuffix(v.Survives+": "+v.Why, ": ") }

// Group has the voters of a raft group.
type Group []Voter

// Voter is current if it runs and keeps up with a serving leader.
type Voter struct {
	Node    uint32
	Current bool
}

func (g Group) current(node uint32) bool { return slices.Contains(g, Voter{node, true}) }

// Node is where placement takes a data node to be.
type Node struct {
	Place
	// The node no longer reports that site, and may be anywhere. The site still counts as one of the cluster's.
	Unconfirmed bool
	Condition
}

// Member is what a member of the control plane reports about itself.
type Member struct {
	Place
	// The other members that do not answer it. They may be at a site that its own cannot reach.
	Unheard []uint32 `json:"unheard,omitempty"`
	Condition
}

// Judge decides the Survival of a cluster's tables.
type Judge struct {
	Faults
	site, rack level
	assumed    bool
}

// level is the division of a cluster into sites, or into racks.
type level struct {
	label      string
	of         map[uint32]string // by node
	places     int
	dataPlaces int // those with data nodes
	control    Verdict
	faults     *Faults
}

// NewJudge takes the places of the data nodes, and the control plane. Clients need the control plane to
// find new leaders, so no table survives what the control plane does not.
func NewJudge(nodes map[uint32]Node, control Group, members map[uint32]Member) *Judge {
	j := new(Judge)
	divide := func(label string, part func(Place) string) level {
		l := level{label: label, of: map[uint32]string{}, faults: &j.Faults}
		for node, m := range members {
			l.of[node] = part(m.Place)
		}
		var data Sites
		for node, p := range nodes {
			l.of[node], data = part(p.Place), append(data, part(p.Place))
		}
		l.dataPlaces = len(data.Names())
		l.places = len(Sites(slices.Collect(maps.Values(l.of))).Names())
		return l
	}
	j.site, j.rack = divide(SiteLabel, func(p Place) string { return p.Site }), divide(RackLabel, func(p Place) string { return p.Rack })
	j.gatherFaults(nodes, control, members)
	for _, l := range []*level{&j.site, &j.rack} {
		if j.site.places > 1 { // a rack is known only together with its site
			maps.DeleteFunc(l.of, func(node uint32, _ string) bool { return nodes[node].Unconfirmed })
		}
		if l.places > 1 {
			l.control = l.judge("the control plane", control)
			l.control.KeepsWrites, l.control.Confined = true, false // it has no rows
		}
	}
	return j
}

// Control judges the control plane alone. The result is zero if every table's is.
func (j *Judge) Control() Survival { return Survival{j.site.control, j.rack.control} }

// OverSites reports whether enough sites have data nodes for a table to survive one.
func (j *Judge) OverSites() bool { return j.site.dataPlaces >= MinSites }

// Table judges a table by its partitions.
func (j *Judge) Table(partitions []Group) Survival {
	return Survival{j.site.table(partitions), j.rack.table(partitions)}
}

func (l *level) table(partitions []Group) Verdict {
	if l.places < 2 {
		return Verdict{}
	}
	v := Verdict{Survives: Yes, KeepsWrites: true}
	var key []byte
	judged := map[string]bool{}
	for _, g := range partitions {
		if key = l.appendPattern(key[:0], g); !judged[string(key)] {
			v, judged[string(key)] = worse(v, l.judge("a partition", g)), true
		}
	}
	return worse(v, l.control)
}

// appendPattern encodes which voters share a place, have none, are current, are impaired and reach each other. Groups
// with one pattern have the same verdict but for the names in its reason, and a table has few patterns.
func (l *level) appendPattern(key []byte, g Group) []byte {
	places := append(make([]string, 0, 8), "")
	for i, voter := range g {
		place := l.of[voter.Node]
		places = append(places, place)
		key = strconv.AppendBool(append(key, byte(slices.Index(places, place))), voter.Current)
		key = strconv.AppendBool(key, l.faults.Impaired(voter.Node) == "")
		for _, other := range g[:i] {
			key = strconv.AppendBool(key, l.faults.between(voter.Node, other.Node) == "")
		}
	}
	return key
}

func (l *level) judge(what string, g Group) Verdict {
	var all, current Sites
	var unlabelled []uint32 // of the current ones
	anywhere := 0           // voters without a label
	for _, voter := range g {
		node, keepsUp := voter.Node, voter.Current
		all = append(all, l.of[node])
		if keepsUp {
			current = append(current, l.of[node])
		}
		if l.of[node] != "" {
			continue
		}
		anywhere++
		if keepsUp {
			unlabelled = append(unlabelled, node)
		}
	}
	v, now := Verdict{Survives: Yes, KeepsWrites: true}, l.faults.Without(g, func(uint32) bool { return false })
	quorum := now.Needed
	if !now.Commits {
		v = Verdict{Survives: No, KeepsWrites: len(current) >= quorum, Why: cmp.Or(now.Cut, what+" has no majority of working voters"+l.blame(g, ""))}
	}
	for _, place := range append(all.Names(), "") { // the voters without a label may be in any one place
		left := len(current) - current.Count(place)
		there := func(node uint32) bool { return place != "" && l.of[node] == place }
		without := l.faults.Without(g, there)
		own := Verdict{Survives: No, KeepsWrites: left > len(unlabelled) && all.Count(place)+anywhere < quorum}
		own.Confined = all.Count(place)+anywhere == len(g)
		switch {
		case all.Count(place) >= quorum:
			own.Why = fmt.Sprintf("%s %s has %d of the %d voters of %s", l.label, place, all.Count(place), len(g), what)
			own.Misplaced = Policy{}.Binds(l.dataPlaces, len(g))
		case without.Cut != "":
			own.Why = without.Cut
		case !without.Commits:
			own.Why = fmt.Sprintf("without %s %s, %s would keep %d of its %d voters%s", l.label, place, what, without.Working, len(g), l.blame(g, place))
		case !l.faults.Without(g, func(node uint32) bool { return there(node) || l.of[node] == "" }).Commits:
			own.Survives, own.Why = Unknown, fmt.Sprintf("node %d has no %s label, or does not report it: check its node.labels", slices.Min(unlabelled), l.label)
		default:
			continue
		}
		v = worse(v, own)
	}
	return v
}

// blame names the first impaired voter outside a place, as the end of a sentence.
func (l *level) blame(g Group, lost string) string {
	for _, v := range g {
		if why := l.faults.Impaired(v.Node); why != "" && v.Current && (lost == "" || l.of[v.Node] != lost) {
			return fmt.Sprintf("; node %d: %s", v.Node, why)
		}
	}
	return ""
}

// AssumesCut reports whether the roll calls of the control plane suggest a cut that no ping confirms.
func (j *Judge) AssumesCut() bool { return j.assumed }

// worse combines two verdicts, and keeps the reason of the graver one.
func worse(a, b Verdict) Verdict {
	order := []string{Yes, Unknown, No}
	if b.Misplaced && !a.Misplaced || slices.Index(order, b.Survives) > slices.Index(order, a.Survives) {
		a, b = b, a
	}
	a.KeepsWrites, a.Confined = a.KeepsWrites && b.KeepsWrites, a.Confined || b.Confined
	return a
}

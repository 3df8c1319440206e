// Package spread has the rules about sites and racks: where the voters of a raft group may be, and whether
// the group survives the loss of one such place. It is pure. Placement, the statuses and the simulator call it.
package spread

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// The labels that say where a node is.
const (
	SiteLabel = "site"
	RackLabel = "rack"
)

// The table envs that make a Policy.
const (
	HomeSitesEnv     = "home_sites"
	AllowMajorityEnv = "allow_site_majority"
)

// MinSites is how many sites, and how many voters, a group needs to survive the loss of any one site.
const MinSites = 3

// Place is where a node is. An empty field is unknown.
type Place struct {
	Site string `json:"site,omitempty"`
	Rack string `json:"rack,omitempty"` // SITE/RACK if it has a site
}

// SiteOf returns a node's site in lower case, so that two spellings do not pass for two sites.
func SiteOf(labels map[string]string) string { return strings.ToLower(labels[SiteLabel]) }

// PlaceOf reads a node's labels. Racks of one name at two sites are two racks.
func PlaceOf(labels map[string]string) Place { return NewPlace(SiteOf(labels), labels[RackLabel]) }

// NewPlace is PlaceOf for the values of the two labels.
func NewPlace(site, rack string) Place {
	if site != "" && rack != "" {
		rack = site + "/" + rack
	}
	return Place{site, rack}
}

// Policy is what a table asks of its placement.
type Policy struct {
	Homes         []string // the sites for its leaders, the best first
	AllowMajority bool     // the operator's consent to a majority in one site
}

// PolicyOf reads a table's envs.
func PolicyOf(envs map[string]string) Policy {
	var homes []string
	if value, ok := envs[HomeSitesEnv]; ok {
		homes, _ = ParseHomes(value) // a stored value is valid
	}
	return Policy{homes, envs[AllowMajorityEnv] == "true"}
}

// ParseHomes reads a value of HomeSitesEnv.
func ParseHomes(value string) (homes []string, _ error) {
	for site := range strings.SplitSeq(strings.ToLower(value), ",") {
		if site = strings.TrimSpace(site); site == "" || slices.Contains(homes, site) {
			return nil, fmt.Errorf("%q: want the names of different sites, joined by commas", value)
		}
		homes = append(homes, site)
	}
	return homes, nil
}

// Preference is highest for the first home site, and 0 for a site that is no home.
func (p Policy) Preference(site string) int {
	if i := slices.Index(p.Homes, site); i >= 0 {
		return len(p.Homes) - i
	}
	return 0
}

// Binds reports whether the placement rule applies: no site gets a majority of a partition's voters.
func (p Policy) Binds(sites, replicas int) bool {
	return !p.AllowMajority && sites >= MinSites && replicas >= MinSites
}

// Sites has the site of each of some voters or nodes.
type Sites []string

// Names returns the different sites in order.
func (s Sites) Names() []string {
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(s))), func(site string) bool { return site == "" })
}

// Count returns how many are known to be at a site.
func (s Sites) Count(site string) (n int) {
	for _, other := range s {
		if other == site && site != "" {
			n++
		}
	}
	return n
}

// Excess returns by how many voters the largest site outnumbers all others, or 0 if no site has a majority.
func (s Sites) Excess() (most int) {
	for _, site := range s {
		most = max(most, 2*s.Count(site)-len(s))
	}
	return most
}

// Crowds reports whether a change of voters may give a site a majority, or a larger one. The voters without
// a site may all be at any one of the sites.
func Crowds(before, after Sites, sites []string) bool {
	return slices.ContainsFunc(sites, func(site string) bool { return after.assume(site).Excess() > before.assume(site).Excess() })
}

func (s Sites) assume(site string) (all Sites) {
	for _, own := range s {
		all = append(all, cmp.Or(own, site))
	}
	return all
}

// Fit reports whether the nodes can hold so many replicas of a partition without a majority in one site.
func (s Sites) Fit(replicas int) bool {
	room := 0
	for _, site := range s.Names() {
		room += min(s.Count(site), replicas/2)
	}
	return room >= replicas
}

// Consent tells an operator how to lift the placement rule for a table.
func Consent(table string) string {
	return fmt.Sprintf("pegasus table env set %s %s=true", table, AllowMajorityEnv)
}

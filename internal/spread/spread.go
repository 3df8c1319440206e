// Package spread decides whether a raft group survives the loss of a site or a rack. It is pure. Placement,
// the statuses and the simulator all call it.
package spread

// SiteLabel is the label of a node whose value is the node's site.
const SiteLabel = "site"

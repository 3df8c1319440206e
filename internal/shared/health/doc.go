// Package health judges one cluster: whether it is healthy, what it would survive, and whether nodes may stop.
// A Survey gathers the evidence from the control plane and from every node, and the judges are pure functions of it.
package health

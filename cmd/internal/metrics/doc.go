// Package metrics shows Prometheus what the parts of a node that know nothing of Prometheus say of themselves: log store, engines, raft
// groups, connections to other nodes, listeners.
//
// (V1) Collecting reads counters and takes no lock for longer than a read of them; nothing in a node waits for it. (V2) Every name is
// listed in docs/reference/metrics.md, which a test compares with the descriptions here.
package metrics

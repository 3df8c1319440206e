// Package metrics exports to Prometheus the statistics of components that do not depend on it: the
// log store, engines, raft groups, peer connections and listeners.
//
// (metrics.V1) Collection only reads counters, and holds no lock for longer than that. Nothing in a
// node waits for it.
//
// (metrics.V2) Every metric is listed in docs/reference/metrics.md, which a test compares with the
// descriptions here.
package metrics

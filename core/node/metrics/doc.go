// Package metrics counts the requests to a node's replicas. It exports them by table to Prometheus,
// and by replica in the JSON format that the tools of Apache Pegasus read.
//
// This package is not meant for applications, which use package core/client.
//
// (metrics.M1) Counting, one call of Replica.Done per request, takes no lock and does not allocate.
//
// (metrics.M2) Metrics never affect how a request is served.
//
// (metrics.M3) A table's Prometheus counters do not decrease when a replica leaves the node.
//
// (metrics.M4) Percentiles and rates cover the last one to two windows between calls of Roll. Totals
// cover the life of the replica.
package metrics

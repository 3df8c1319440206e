// Package sites tests features that span clusters, such as initial sync, verification and repair.
// It runs single-node clusters in one process, with fake control planes. The tests are here because
// feature packages may not import nodes or replicas.
package sites

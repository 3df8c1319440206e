// Package growth tests and benchmarks how a cluster of real processes grows and shrinks without
// downtime: partition splits, load balancing and space reclamation.
//
// The benchmarks take minutes. Run each once, with -run '^$' -bench NAME -benchtime 1x -timeout 0.
package growth

// Package sites has two clusters of one node each in one process, real but for their control planes, and tests what goes directly from one to
// the other: seeds, verification and repair. It exists for its tests: the features themselves know neither nodes nor replicas.
package sites

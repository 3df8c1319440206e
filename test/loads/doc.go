// Package loads has a cluster of three nodes in one process, real but for its control plane and its network, and tests loads on it: nodes lose
// their power at each step, clients write all the time, and the table is old or new. It exists for its tests: the features themselves know
// neither nodes nor replicas.
package loads

// Package loads tests bulk loads and restores on three nodes in one process, with a fake control
// plane and network. It covers power loss at each step, concurrent writes, and both new and
// existing tables. The tests are here because feature packages may not import nodes or replicas.
package loads

package config

import (
	"cmp"
	"net"
	"runtime"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// MachineMemory returns the memory of this machine in bytes, or the limit of the process's cgroup if
// that is lower.
func MachineMemory() (uint64, error) {
	total, err := memlimit.FromSystem()
	if limit, limitErr := memlimit.FromCgroup(); limitErr == nil && limit > 0 && (err != nil || limit < total) {
		return limit, nil
	}
	return total, err
}

// Sized returns s with the settings that were left at 0 derived for this machine.
func (s Storage) Sized() Storage {
	machine, err := MachineMemory()
	if err != nil {
		machine = unknownMachineBytes
	}
	return s.sized(Size(machine), runtime.GOMAXPROCS(0))
}

const (
	unknownMachineBytes = 2 << 30
	minMemoryBytes      = 256 << 20
	roundBytes          = 32 << 20 // every share of such a budget is a whole number of MiB
	// replayBytesPerCore bounds the memtables, because a restart replays them from the raft log.
	replayBytesPerCore = 256 << 20
)

// sized leaves about a quarter of the budget to requests, raft and the garbage collector.
func (s Storage) sized(machine Size, cores int) Storage {
	s.MemoryBytes = cmp.Or(s.MemoryBytes, max(machine/2/roundBytes*roundBytes, minMemoryBytes))
	budget := s.MemoryBytes
	s.CacheBytes = cmp.Or(s.CacheBytes, budget/8*3)
	s.MemtableBytes = cmp.Or(s.MemtableBytes, min(budget/16, Size(cores)*replayBytesPerCore))
	// The raft log holds what is in memtables. Its store compacts at 16 of its own, and then finds
	// most entries truncated.
	s.LogMemtableBytes = cmp.Or(s.LogMemtableBytes, min(budget/32, max(s.MemtableBytes/8, 64<<20), 256<<20))
	s.LogCacheBytes = cmp.Or(s.LogCacheBytes, min(budget/32, 64<<20))
	s.Compactions = cmp.Or(s.Compactions, max(cores/2, 1))
	return s
}

// LoadParallel returns load.parallel, or the value that auto has on this machine.
func (s Server) LoadParallel() int {
	return cmp.Or(s.Load.Parallel, loadParallel(s.Storage.Sized().MemoryBytes, runtime.GOMAXPROCS(0)))
}

// loadParallel keeps loads to about an eighth of the budget: the replay of a partition's archived log
// has buffers and caches of 128 MiB. A load's driver gives a node eight partitions at a time.
func loadParallel(budget Size, cores int) int { return max(min(cores, int(budget>>30), 8), 1) }

// ResidentBytes estimates the memory that the caches and memtables of a sized s occupy when full. An
// engine keeps a spare memtable, and flushes at twice the average fill; so does the raft log store.
func (s Storage) ResidentBytes() Size {
	return s.CacheBytes + 4*s.MemtableBytes + 3*s.LogMemtableBytes + s.LogCacheBytes
}

// NodesOnThisMachine counts this node, and the members of the control plane that have a loopback
// address or the same host as its own entry. Other nodes are not in its configuration.
func (s Server) NodesOnThisMachine() int {
	hostOf := func(m Member) string {
		host, _, _ := net.SplitHostPort(m.Peer) // Validate reports a bad address
		return host
	}
	nodes, own := 1, ""
	for _, m := range s.Meta.Members {
		if m.ID == s.Node.ID {
			own = hostOf(m)
		}
	}
	for _, m := range s.Meta.Members {
		host := hostOf(m)
		if m.ID != s.Node.ID && host != "" && (host == own || isLoopback(m.Peer)) {
			nodes++
		}
	}
	return nodes
}

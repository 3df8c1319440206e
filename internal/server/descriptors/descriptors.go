// Package descriptors divides a node's limit of open files. Storage, raft and admin requests get what
// they need, and clients the rest, so that leaked connections cannot make a write of the log fail.
package descriptors

import (
	"cmp"
	"math"
	"sort"

	"golang.org/x/sys/unix"

	"github.com/pegasuskv/pegasus/internal/services/config"
)

const (
	// PerReplica is what a replica keeps open: its lock, manifest and directories, and one file that
	// it writes.
	PerReplica = 8
	// maxReserved is enough for a cluster of hundreds of nodes.
	maxReserved = 4096
	// Least is the lowest limit at which a node is of use.
	Least = 1024
)

// The terms of storage.table_cache_files: auto.
const (
	leastDataFiles = 4096
	// manyReplicas keep their descriptors before data files get more than leastDataFiles.
	manyReplicas = 5000
	// memoryPerDataFile is the part of the memory budget that allows one open file. The file takes about
	// a hundredth of that; its index and filter are in the block cache.
	memoryPerDataFile = 256 << 10
)

// Budget is the division of a limit. What replicas leave of Shared goes to clients.
type Budget struct {
	Limit int
	// DataFiles is storage.table_cache_files, or a quarter of Limit if that is less.
	DataFiles int
	// Reserved is a quarter each for LogFiles, for PeerConns, for the AdminConns of all listeners, and
	// for outgoing connections and the files of jobs.
	Reserved                        int
	LogFiles, PeerConns, AdminConns int
	Shared                          int

	listeners   int // for clients
	connections int // limits.connections
	hasData     bool
}

// Limit returns how many descriptors this process may have open. Go has raised it to the hard limit.
func Limit() int {
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) != nil {
		return math.MaxInt32
	}
	return int(min(limit.Cur, math.MaxInt32))
}

// Plan divides a limit for a node.
func Plan(cfg config.Server, limit int) Budget {
	b := Budget{
		Limit: limit, Reserved: min(limit/4, maxReserved),
		listeners: max(1, len(cfg.Listeners())-1), connections: cfg.Limits.Connections, hasData: cfg.HasRole(config.RoleData),
	}
	b.LogFiles = b.Reserved / 4
	b.PeerConns = b.Reserved / 4
	b.AdminConns = b.Reserved / 4 / b.listeners
	b.DataFiles = min(b.wantedDataFiles(cfg.Storage), limit/4)
	b.Shared = limit - b.DataFiles - b.Reserved
	return b
}

func (b Budget) wantedDataFiles(storage config.Storage) int {
	if storage.TableCacheFiles != 0 {
		return storage.TableCacheFiles
	}
	spare := b.Limit - b.Reserved - b.listeners*min(b.connections, b.Limit) - manyReplicas*PerReplica
	return max(min(spare/2, int(storage.Sized().MemoryBytes/memoryPerDataFile)), leastDataFiles)
}

// MaxReplicas is how many replicas leave a sixteenth of the limit to clients.
func (b Budget) MaxReplicas() int { return (b.Shared - b.Limit/16) / PerReplica }

// Connections returns how many clients a listener may have beside so many replicas. The data
// listener gets most. Each has a share of its own, so that connections leaked on one do not keep
// clients from finding their routes on another.
func (b Budget) Connections(data bool, replicas int) int {
	left := max(b.Shared-replicas*PerReplica, b.Limit/16)
	control := left / b.listeners
	if b.hasData && b.listeners > 1 { // what a full data listener leaves, but a quarter at least
		control = max(left/4, left-b.connections) / (b.listeners - 1)
	}
	control = min(control, b.connections)
	if data {
		left -= (b.listeners - 1) * control
	} else {
		left = control
	}
	return max(1, min(left, b.connections))
}

// Needed returns the lowest limit at which a node with so many replicas has all that it is configured for.
func Needed(cfg config.Server, replicas int) int {
	return sort.Search(math.MaxInt32, func(limit int) bool {
		b := Plan(cfg, limit)
		return b.DataFiles >= cmp.Or(cfg.Storage.TableCacheFiles, leastDataFiles) && b.MaxReplicas() >= replicas &&
			min(b.Connections(true, replicas), b.Connections(false, replicas)) == cfg.Limits.Connections
	})
}

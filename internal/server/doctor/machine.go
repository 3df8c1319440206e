package doctor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"syscall"

	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/server/descriptors"
	"github.com/pegasuskv/pegasus/internal/server/ports"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// Bounds of the verdicts about memory: how much of the machine's the node's budgets may be. The rest is for requests in flight,
// the page cache and the garbage collector's head room.
const (
	memoryWarnPercent = 50
	memoryFailPercent = 80
)

// OpenFiles says what a limit of open files leaves to a node with so many replicas.
func OpenFiles(cfg config.Server, limit, replicas int) Check {
	return func(context.Context) Finding {
		const check = "open files"
		b, needed := descriptors.Plan(cfg, limit), descriptors.Needed(cfg, replicas)
		found := fmt.Sprintf("limit %d: %d data files, %d reserved, %d of at most %d replicas, %d data connections",
			limit, b.DataFiles, b.Reserved, replicas, b.MaxReplicas(), b.Connections(true, replicas))
		advice := fmt.Sprintf("raise the limit to %d or more (ulimit -n, or LimitNOFILE= in the systemd unit)", max(needed, descriptors.Least))
		switch {
		case limit < descriptors.Least || replicas > b.MaxReplicas():
			return finding(check, Fail, found).advise(advice)
		case limit < needed:
			return finding(check, Warn, found).advise(advice + ": until then storage.table_cache_files and limits.connections are not reached")
		}
		return finding(check, OK, found)
	}
}

// Memory compares the node's budgets with the memory that the machine, or the container, has.
func Memory(budgetBytes uint64) Check {
	return func(context.Context) Finding {
		const check = "memory"
		total, err := config.MachineMemory()
		if err != nil {
			return finding(check, Unknown, err.Error())
		}
		return memoryFinding(check, budgetBytes, total)
	}
}

func memoryFinding(check string, budget, total uint64) Finding {
	percent := budget * 100 / total
	found := fmt.Sprintf("%s, the node's caches and memtables take %s (%d %%)", units.Bytes(total), units.Bytes(budget), percent)
	switch {
	case percent >= memoryFailPercent:
		return finding(check, Fail, found).advise("lower storage.memory_bytes, storage.cache_bytes and storage.memtable_bytes, or the node will run out of memory")
	case percent >= memoryWarnPercent:
		return finding(check, Warn, found).advise("leave half of the memory for requests in flight and the page cache: lower storage.memory_bytes or storage.cache_bytes")
	}
	return finding(check, OK, found)
}

// SharedMemory is Memory for a machine with several nodes that are sized alike. It only warns,
// because the others may have smaller budgets.
func SharedMemory(budgetBytes uint64, nodes int) Check {
	return func(context.Context) Finding {
		total, err := config.MachineMemory()
		if err != nil {
			return finding(sharedMemoryCheck, Unknown, err.Error())
		}
		return sharedMemoryFinding(budgetBytes, total, uint64(nodes))
	}
}

const sharedMemoryCheck = "memory of all nodes"

func sharedMemoryFinding(budget, total, nodes uint64) Finding {
	percent := nodes * budget * 100 / total
	found := fmt.Sprintf("%d of meta.members are on this machine; with this configuration their caches and memtables take %s (%d %%)",
		nodes, units.Bytes(nodes*budget), percent)
	if percent < memoryWarnPercent {
		return finding(sharedMemoryCheck, OK, found)
	}
	return finding(sharedMemoryCheck, Warn, found).advise(
		fmt.Sprintf("set storage.memory_bytes on each of them to at most %dMiB", total/2/nodes>>20))
}

// WaitsForName is the advice for a host name of the node itself that does not resolve.
const WaitsForName = "a starting node waits until the name resolves to this machine: check its spelling and DNS"

// Port looks whether a listener of the node could be opened. key is the configuration key of the
// address. running says that the node itself may hold the port.
func Port(key, address string, running bool) Check {
	return func(ctx context.Context) Finding {
		check := "port " + key
		listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", address)
		switch {
		case err == nil:
			listener.Close()
			return finding(check, OK, address+" is free")
		case errors.Is(err, syscall.EADDRINUSE):
			return heldFinding(check, address, running)
		case config.HasHostName(address) && ports.NotHere(err):
			return finding(check, Warn, err.Error()).advise(WaitsForName)
		}
		return finding(check, Fail, err.Error()).advise("give " + key + " an address of this machine, and a port that its user may open")
	}
}

// heldFinding says who holds a port.
func heldFinding(check, address string, running bool) Finding {
	switch {
	case ports.HolderOf(portOf(address)) == ports.Connection:
		return finding(check, Warn, address+" is held by an outgoing connection").advise("a starting node waits up to a minute for it; see the check of outgoing ports")
	case running:
		return finding(check, Warn, address+" is in use").advise("this is expected if the node is running; otherwise find the process with ss -ltnp")
	}
	return finding(check, Fail, address+" is in use, and no node runs in the data directory").advise("find the process with ss -ltnp, or choose another port")
}

// portOf is the port of an address, 0 when it has none.
func portOf(address string) uint16 {
	_, text, _ := net.SplitHostPort(address)
	port, _ := strconv.ParseUint(text, 10, 16)
	return uint16(port)
}

// OutgoingPorts looks whether the kernel may give a port of the node's listeners to an outgoing connection of any process, so that a
// node that restarts may find it taken.
func OutgoingPorts(addresses ...string) Check {
	return func(context.Context) Finding {
		const check = "outgoing ports"
		given, err := ports.Outgoing()
		if err != nil {
			return finding(check, Unknown, err.Error())
		}
		return outgoingFinding(check, given, addresses)
	}
}

func outgoingFinding(check string, given ports.Range, addresses []string) Finding {
	var at []uint16
	for _, address := range addresses {
		if port := portOf(address); given.Gives(port) {
			at = append(at, port)
		}
	}
	found := fmt.Sprintf("the ephemeral port range is %d to %d", given.First, given.Last)
	if len(at) == 0 {
		return finding(check, OK, found+", and contains none of the node's ports")
	}
	return finding(check, Warn, fmt.Sprintf("%s, and contains the node's %s", found, strings.Trim(fmt.Sprint(at), "[]"))).
		advise("a restarting node may find its port taken; reserve it: " + ports.Reserve(at...))
}

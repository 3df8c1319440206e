package inspect

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pegasuskv/pegasus/core/keys"
)

// Names below a node's data directory.
const (
	lockName     = "LOCK"
	logName      = "log"
	replicasName = "replicas"
	dataDirsName = "data_dirs.json" // lists directories on other disks
	currentName  = "CURRENT"        // in a replica's directory: the name of the engine's directory
)

// ErrInUse is wrapped when a node uses the directory.
var ErrInUse = errors.New("in use by a running node")

// DataDir is a data directory that no node uses as long as it is open.
type DataDir struct {
	path string
	lock *os.File
}

// Open opens a data directory and keeps nodes out of it until Close.
func Open(path string) (_ *DataDir, err error) {
	lock, err := os.Open(filepath.Join(path, lockName))
	if err != nil {
		return nil, fmt.Errorf("%s is not the data directory of a node: %w", path, err)
	}
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return nil, errors.Join(fmt.Errorf("%s is %w: stop it first", path, ErrInUse), lock.Close())
	}
	return &DataDir{path: path, lock: lock}, nil
}

// Close lets nodes use the directory again.
func (d *DataDir) Close() error { return d.lock.Close() }

// ParseReplica reads a replica id as everything prints it: TABLE.INDEX/MEMBER.
func ParseReplica(text string) (keys.ReplicaID, error) {
	partition, member, ok := strings.Cut(text, "/")
	id, err := keys.ParsePartitionID(partition)
	n, nerr := strconv.ParseUint(member, 10, 64)
	if !ok || err != nil || nerr != nil {
		return keys.ReplicaID{}, fmt.Errorf("%q is not a replica: want TABLE.INDEX/MEMBER, such as 2.0/1", text)
	}
	return keys.ReplicaID{Partition: id, Member: n}, nil
}

// compare orders replicas by table, partition and member.
func compare(a, b keys.ReplicaID) int {
	return slices.Compare(
		[]uint64{uint64(a.Partition.Table), uint64(a.Partition.Index), a.Member},
		[]uint64{uint64(b.Partition.Table), uint64(b.Partition.Index), b.Member},
	)
}

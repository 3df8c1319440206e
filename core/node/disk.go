package node

import (
	"errors"
	"math"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/basics/diskusage"
)

// DiskUsage says how full the disk of a directory is.
func DiskUsage(dir string) (metaapi.Disk, error) {
	u, err := diskusage.Of(dir)
	return metaapi.Disk{Dir: dir, CapacityBytes: u.Capacity, AvailableBytes: u.Available}, err
}

// DiskRoom is how many bytes may be written to a directory before a node with the default reserve
// refuses writes. It is unlimited if the usage cannot be read.
func DiskRoom(dir string) uint64 {
	d, err := DiskUsage(dir)
	if err != nil {
		return math.MaxUint64
	}
	return d.AvailableBytes - min(d.AvailableBytes, defaultReserve(d.CapacityBytes))
}

func defaultReserve(capacity uint64) uint64 { return min(capacity/20, maxReserveBytes) }

const (
	// A disk is nearly full below a twentieth of it, or below this much.
	maxReserveBytes = 10 << 30
	// returnFactor is by how much more must be free before writes are accepted again, so that a node does not flap.
	returnFactor = 1.25
)

// diskWatch decides from time to time whether writes are still accepted.
type diskWatch struct {
	dirs    []string
	reserve uint64 // bytes; 0 = by the disk's size
	usage   func(dir string) (metaapi.Disk, error)
	starved func() bool // what is written finds no room; nil: never
	full    bool

	// patience bounds the wait for a reading, because heartbeats must go on while a disk hangs. It is 0,
	// for no bound and no goroutine, in a node that is stepped.
	patience time.Duration
	pending  chan diskReading // of a reading that has outlasted it
	last     diskReading
}

// diskPatience is diskWatch.patience in a node that runs.
const diskPatience = 250 * time.Millisecond

type diskReading struct {
	disks   []metaapi.Disk
	starved bool
	err     error
}

func (w *diskWatch) read() diskReading {
	r := diskReading{starved: w.starved != nil && w.starved()}
	for _, dir := range w.dirs {
		if d, err := w.usage(dir); err != nil {
			r.err = errors.Join(r.err, err)
		} else {
			r.disks = append(r.disks, d)
		}
	}
	return r
}

// newest returns a new reading, or the last one while that takes too long.
func (w *diskWatch) newest() diskReading {
	if w.patience == 0 {
		return w.read()
	}
	if w.pending == nil {
		done := make(chan diskReading, 1)
		w.pending = done
		go func() { done <- w.read() }()
	}
	select {
	case w.last = <-w.pending:
		w.pending = nil
	case <-time.After(w.patience):
	}
	return w.last
}

// look returns how full the disks are, and whether that has become too full, or is no longer.
func (w *diskWatch) look() (disks []metaapi.Disk, changed bool, err error) {
	r := w.newest()
	disks = r.disks
	full := r.starved
	err = r.err
	for _, d := range disks {
		full = full || d.AvailableBytes < w.needed(d.CapacityBytes)
	}
	if err != nil && !full {
		return disks, false, err // what is not known changes nothing
	}
	changed = full != w.full
	w.full = full
	return disks, changed, err
}

// needed is how much must be free for writes to be accepted.
func (w *diskWatch) needed(capacity uint64) uint64 {
	reserve := w.reserve
	if reserve == 0 {
		reserve = defaultReserve(capacity)
	}
	if w.full {
		reserve = uint64(float64(reserve) * returnFactor)
	}
	return reserve
}

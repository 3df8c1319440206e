package quota

import (
	"cmp"
	"time"

	"github.com/pegasuskv/pegasus/core/node/env"
	"github.com/pegasuskv/pegasus/core/node/throttle"
)

// Throttle is the two limits of one table setting.
type Throttle struct {
	setting       env.Throttle
	delay, reject *Limit
}

func newThrottle(t env.Throttle, partitions int32) Throttle {
	return Throttle{t, New(t.Delay, partitions), New(t.Reject, partitions)}
}

// Set reports whether the throttle bounds anything.
func (t *Throttle) Set() bool { return t.setting.Set() }

// Take returns what becomes of a request, and after which wait.
func (t *Throttle) Take(now time.Time, partition int32, units int64) (throttle.Verdict, time.Duration) {
	switch {
	case !t.reject.Take(now, partition, units):
		return throttle.Reject, t.setting.Reject.Wait
	case !t.delay.Take(now, partition, units):
		return throttle.Delay, t.setting.Delay.Wait
	}
	return throttle.Pass, 0
}

// Table holds the throttles of a table on one node.
type Table struct {
	Write, WriteBytes, Read, Backup Throttle
	// ReadBytes is paid after the read, so it cannot delay: its reject mark counts, or else the other.
	ReadBytes *Limit

	readBytes  env.Throttle
	partitions int32
}

// Update returns the throttles for a table's settings: t, which may be nil, if they are the same.
func (t *Table) Update(settings *env.Table, partitions int32) *Table {
	if t != nil && t.partitions == partitions && t.Write.setting == settings.Write && t.WriteBytes.setting == settings.WriteBytes &&
		t.Read.setting == settings.Read && t.Backup.setting == settings.Backup && t.readBytes == settings.ReadBytes {
		return t
	}
	return &Table{
		Write: newThrottle(settings.Write, partitions), WriteBytes: newThrottle(settings.WriteBytes, partitions),
		Read: newThrottle(settings.Read, partitions), Backup: newThrottle(settings.Backup, partitions),
		ReadBytes: New(cmp.Or(settings.ReadBytes.Reject, settings.ReadBytes.Delay), partitions),
		readBytes: settings.ReadBytes, partitions: partitions,
	}
}

// Limits calls visit for each limit that is set, with a name that is the same on all nodes.
func (t *Table) Limits(visit func(name string, l *Limit)) {
	for _, each := range []struct {
		name  string
		limit *Limit
	}{
		{"write/delay", t.Write.delay}, {"write/reject", t.Write.reject},
		{"write_bytes/delay", t.WriteBytes.delay}, {"write_bytes/reject", t.WriteBytes.reject},
		{"read/delay", t.Read.delay}, {"read/reject", t.Read.reject},
		{"backup/delay", t.Backup.delay}, {"backup/reject", t.Backup.reject}, {"read_bytes", t.ReadBytes},
	} {
		if each.limit != nil {
			visit(each.name, each.limit)
		}
	}
}

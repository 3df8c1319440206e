// Package hlc has the hybrid logical clock and the timetags derived from it.
//
// This package is not meant for applications, which use package core/client.
//
// A Timestamp stamps raft entries. It counts microseconds since the Unix epoch, advanced as needed
// so that it never repeats or decreases. This follows Kulkarni et al., "Logical Physical Clocks"
// (2014), with the logical counter folded into the microseconds.
//
// A Timetag is assigned where a mutation is first accepted, and travels with it to other clusters.
// It is used for last-write-wins.
package hlc

import (
	"fmt"
	"sync"
	"time"
)

// Timestamp is microseconds since the Unix epoch. 56 bits are used (until the year 4253).
type Timestamp uint64

// MaxTimestamp is the largest timestamp that a Timetag can hold.
const MaxTimestamp = Timestamp(1)<<56 - 1

// Of converts a wall-clock time.
func Of(t time.Time) Timestamp { return Timestamp(t.UnixMicro()) }

// Time is the wall-clock time of a timestamp.
func (t Timestamp) Time() time.Time { return time.UnixMicro(int64(t)).UTC() }

// String is the time in RFC 3339 with microseconds.
func (t Timestamp) String() string { return t.Time().Format("2006-01-02T15:04:05.000000Z") }

// Timetag orders mutations of one key between clusters: timestamp << 8 | cluster id << 1 | deleted.
type Timetag uint64

// MaxClusterID is the largest cluster id; ids start at 1.
const MaxClusterID = 127

// NewTimetag composes a timetag.
func NewTimetag(ts Timestamp, cluster uint8, deleted bool) Timetag {
	t := Timetag(ts)<<8 | Timetag(cluster&MaxClusterID)<<1
	if deleted {
		t |= 1
	}
	return t
}

// Timestamp is when the mutation was accepted, by the clock of its origin.
func (t Timetag) Timestamp() Timestamp { return Timestamp(t >> 8) }

// Cluster is the id of the origin.
func (t Timetag) Cluster() uint8 { return uint8(t>>1) & MaxClusterID }

// Deleted says whether the mutation was a delete.
func (t Timetag) Deleted() bool { return t&1 == 1 }

// String is for people: time, origin, and a "d" on a delete.
func (t Timetag) String() string {
	d := ""
	if t.Deleted() {
		d = "d"
	}
	return fmt.Sprintf("%s@%d%s", t.Timestamp(), t.Cluster(), d)
}

// Clock hands out timestamps that strictly increase. It is safe for concurrent use.
type Clock struct {
	wall func() time.Time
	mu   sync.Mutex // guards last
	last Timestamp
}

// NewClock returns a clock over a wall clock; nil means time.Now.
func NewClock(wall func() time.Time) *Clock {
	if wall == nil {
		wall = time.Now
	}
	return &Clock{wall: wall}
}

// Now returns a timestamp above every one handed out or pushed so far, and at or above the wall clock.
func (c *Clock) Now() Timestamp {
	w := Of(c.wall())
	c.mu.Lock()
	defer c.mu.Unlock()
	if w <= c.last {
		w = c.last + 1
	}
	c.last = w
	return w
}

// Push moves the clock so that Now returns more than t.
func (c *Clock) Push(t Timestamp) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t > c.last {
		c.last = t
	}
}

// Last is the newest timestamp handed out or pushed.
func (c *Clock) Last() Timestamp {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.last
}

package env

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// The keys that control manual compactions.
const (
	CompactDisabled = "manual_compact.disabled"
	CompactParallel = "manual_compact.max_concurrent_running_count"
	CompactOnce     = "manual_compact.once.trigger_time"
	CompactDaily    = "manual_compact.periodic.trigger_time"
)

// Compaction is what the environment of a table says about manual compactions.
type Compaction struct {
	Disabled bool
	Parallel int         // replicas per node, at least 1
	Once     time.Time   // zero = never
	Daily    []time.Time // only their hours and minutes count
}

// ParseCompaction ignores what it cannot read: older releases stored the daily times unchecked.
func ParseCompaction(pairs map[string]string) Compaction {
	c := Compaction{Parallel: 1}
	if disabled, err := parseBool(pairs[CompactDisabled]); err == nil {
		c.Disabled = disabled
	}
	if n, err := parseNumber(pairs[CompactParallel], 1, math.MaxInt32); err == nil {
		c.Parallel = int(n)
	}
	if unix, err := strconv.ParseInt(pairs[CompactOnce], 10, 64); err == nil && unix > 0 {
		for unix >= 1e11 { // no time in seconds, which would be after the year 5000: milliseconds or finer
			unix /= 1000
		}
		c.Once = time.Unix(unix, 0)
	}
	c.Daily, _ = parseDaily(pairs[CompactDaily])
	return c
}

// parseDaily returns the times that it can read, and an error if there are others.
func parseDaily(value string) (times []time.Time, err error) {
	for text := range strings.SplitSeq(value, ",") {
		if at, bad := time.Parse("15:4", strings.TrimSpace(text)); bad == nil {
			times = append(times, at)
		} else if value != "" {
			err = fmt.Errorf("%q is not a time of day: want times from 0:00 to 23:59, such as 3:00,21:00", text)
		}
	}
	return times, err
}

// How late a compaction may start, if no control plane ran at its time or the key was set afterwards.
const (
	onceWithin  = 24 * time.Hour
	dailyWithin = time.Hour
)

// Due returns the latest trigger that has passed and is not too old. Daily times are in now's zone.
func (c Compaction) Due(now time.Time) (at time.Time, ok bool) {
	consider := func(t time.Time, within time.Duration) {
		if !t.After(now) && now.Sub(t) <= within && t.After(at) {
			at = t
		}
	}
	consider(c.Once, onceWithin)
	for _, d := range c.Daily {
		for back := range 2 {
			consider(time.Date(now.Year(), now.Month(), now.Day()-back, d.Hour(), d.Minute(), 0, 0, now.Location()), dailyWithin)
		}
	}
	return at, !c.Disabled && !at.IsZero()
}

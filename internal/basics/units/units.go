// Package units formats sizes, counts and durations for people to read.
package units

import (
	"fmt"
	"strings"
	"time"
)

// Bytes is a number of bytes with three digits and a unit: 0 B, 999 B, 1.46 KiB, 12.3 MiB.
func Bytes(n uint64) string {
	const prefixes = "KMGTPE"
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	value, unit := float64(n)/1024, 0
	for value >= 1000 && unit < len(prefixes)-1 { // 1000, so that the number never has four digits
		value, unit = value/1024, unit+1
	}
	return fmt.Sprintf("%s %ciB", digits(value), prefixes[unit])
}

// Count is a number with spaces between its thousands: 1 234 567.
func Count(n int64) string {
	text := fmt.Sprint(n)
	start := 0
	if n < 0 {
		start = 1
	}
	for i := len(text) - 3; i > start; i -= 3 {
		text = text[:i] + " " + text[i:]
	}
	return text
}

// Plural is a count with its noun, which must form its plural with an s: 1 row, 2000 rows, 12 345 rows.
func Plural[N ~int | ~int32 | ~int64 | ~uint32 | ~uint64](n N, noun string) string {
	if n != 1 {
		noun += "s"
	}
	if n >= 10_000 {
		return Count(int64(n)) + " " + noun
	}
	return fmt.Sprintf("%d %s", n, noun)
}

// Age is how long ago something was, in its largest fitting unit: 12s, 5m, 3h, 2d.
func Age(d time.Duration) string {
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%dm", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh", int(d.Hours()))
	}
	return fmt.Sprintf("%dd", int(d.Hours()/24))
}

// Latency is a duration with three digits: 850ns, 12.3µs, 1.46ms, 2.50s.
func Latency(d time.Duration) string {
	switch {
	case d < time.Microsecond:
		return fmt.Sprintf("%dns", d.Nanoseconds())
	case d < time.Millisecond:
		return digits(float64(d)/float64(time.Microsecond)) + "µs"
	case d < time.Second:
		return digits(float64(d)/float64(time.Millisecond)) + "ms"
	}
	return digits(d.Seconds()) + "s"
}

// digits shows about three of them.
func digits(value float64) string {
	switch {
	case value >= 99.95:
		return fmt.Sprintf("%.0f", value)
	case value >= 9.995:
		return fmt.Sprintf("%.1f", value)
	}
	return fmt.Sprintf("%.2f", value)
}

// Some lists the first most names, and counts the others: "a, b and 3 more".
func Some(names []string, most int) string {
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// Numbered names some things by their numbers: "node 2", or "nodes 2, 5".
func Numbered(noun string, ids []uint32) string {
	if len(ids) != 1 {
		noun += "s"
	}
	return noun + " " + strings.ReplaceAll(strings.Trim(fmt.Sprint(ids), "[]"), " ", ", ")
}

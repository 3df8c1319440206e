package app

import (
	"time"
)

// ParseTime reads the value of a flag that takes a time, or how long ago that was.
func ParseTime(flag, at string) (time.Time, error) {
	t, err := time.Parse(time.RFC3339Nano, at)
	if err != nil { // as stamp prints it
		t, err = time.ParseInLocation(time.DateTime, at, time.Local)
	}
	if ago, agoErr := time.ParseDuration(at); agoErr == nil && ago >= 0 {
		t, err = time.Now().Add(-ago), nil
	}
	if err != nil || t.UnixMicro() <= 0 {
		return t, Usagef("%s %s: want a time such as 2026-12-01T10:14:59Z or \"2026-12-01 10:14:59\" (%s), or an age such as 10m", flag, at, time.Now().Format("MST"))
	}
	return t, nil
}

// Stamp is a time for people, "-" for none.
func Stamp(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.Local().Format(time.DateTime)
}

// StampMillis is a moment for people who compare it with the end of a fault.
func StampMillis(t time.Time) string {
	if t.IsZero() || t.Unix() <= 0 {
		return "an unknown time"
	}
	return t.UTC().Format("2006-01-02 15:04:05.000")
}

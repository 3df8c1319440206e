package timetext

import (
	"fmt"
	"strings"
	"sync"
	"time"
)

// zones caches the locations that Zone has loaded, by name.
var zones sync.Map

// Zone parses a time zone: UTC, local, an offset such as +01:00, or a name such as Europe/Berlin.
// Abbreviations are errors, because several zones share some of them.
func Zone(text string) (*time.Location, error) {
	if isUTC(text) {
		return time.UTC, nil
	}
	if strings.EqualFold(text, "local") {
		return time.Local, nil
	}
	if offset, rest, ok := cutOffset(text); ok && rest == "" {
		return time.FixedZone(text, int(offset/time.Second)), nil
	}
	if zone, ok := zones.Load(text); ok {
		return zone.(*time.Location), nil
	}
	if strings.Contains(text, "/") {
		if zone, err := time.LoadLocation(text); err == nil {
			zones.Store(strings.Clone(text), zone)
			return zone, nil
		}
	}
	return nil, fmt.Errorf("unknown time zone %.40q: write UTC, an offset such as +01:00, "+
		"or a name from this machine's zone database, such as Europe/Berlin", text)
}

func isUTC(s string) bool {
	return s == "Z" || s == "z" || strings.EqualFold(s, "UTC") || strings.EqualFold(s, "GMT")
}

// cutOffset consumes +HH, +HHMM, +HH:MM or +HH:MM:SS.
func cutOffset(text string) (offset time.Duration, rest string, ok bool) {
	rest, sign := cutSign(text)
	if rest == text {
		return 0, text, false
	}
	s := scanner{rest: rest}
	hours := s.number(2, 2)
	minutes := 0
	seconds := 0
	if s.skip(':') || s.atDigit() {
		minutes = s.number(2, 2)
		if s.skip(':') {
			seconds = s.number(2, 2)
		}
	}
	ok = !s.bad && hours <= 24 && minutes <= 60 && seconds <= 60 // the limits of time.Parse
	return sign * time.Duration(hours*3600+minutes*60+seconds) * time.Second, s.rest, ok
}

// inZone returns the instant at which clocks in the zone that suffix names show wall, given in UTC.
func (o Options) inZone(wall time.Time, suffix string) (time.Time, error) {
	if suffix == "" {
		if o.Zone == nil {
			return time.Time{}, ErrNoZone
		}
		return resolve(wall, o.Zone)
	}
	offset, rest, ok := cutOffset(suffix)
	if !ok && suffix[0] == 'Z' {
		offset = 0
		rest = suffix[1:]
		ok = true
	}
	if ok && isZoneLabel(rest) {
		return wall.Add(-offset), nil
	}
	zone, err := Zone(suffix)
	if err != nil {
		return time.Time{}, err
	}
	return resolve(wall, zone)
}

// isZoneLabel reports whether s is empty or the name that Go (" CET") or Java ("[Europe/Berlin]")
// prints after an offset. The offset alone determines the instant.
func isZoneLabel(s string) bool {
	if name, ok := strings.CutPrefix(s, " "); ok {
		_, rest, isOffset := cutOffset(name)
		return isOffset && rest == "" || len(name) >= 3 && strings.Trim(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") == ""
	}
	return s == "" || s[0] == '[' && s[len(s)-1] == ']'
}

// resolve returns the only instant at which clocks in zone show wall.
func resolve(wall time.Time, zone *time.Location) (time.Time, error) {
	if zone == time.UTC {
		return wall, nil
	}
	offsetAt := func(t time.Time) time.Duration {
		_, seconds := t.In(zone).Zone()
		return time.Duration(seconds) * time.Second
	}
	// Offsets are below a day, so these are the offsets on both sides of any change that affects wall.
	before, after := offsetAt(wall.Add(-day)), offsetAt(wall.Add(day))
	first, second := wall.Add(-before), wall.Add(-after)
	firstFits, secondFits := offsetAt(first) == before, offsetAt(second) == after
	switch {
	case firstFits && secondFits && before != after:
		return time.Time{}, fmt.Errorf("it occurs twice in time zone %s; write %s or %s",
			zone, first.In(zone).Format(time.RFC3339Nano), second.In(zone).Format(time.RFC3339Nano))
	case firstFits:
		return first, nil
	case secondFits:
		return second, nil
	}
	return time.Time{}, fmt.Errorf("clocks in time zone %s skip it; write %s or %s",
		zone, second.In(zone).Format(time.RFC3339Nano), first.In(zone).Format(time.RFC3339Nano))
}

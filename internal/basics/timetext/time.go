package timetext

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// Options selects the forms that Time accepts besides times with a zone and epochs.
type Options struct {
	// Zone is the zone of a time that has none. If it is nil, such a time fails with ErrNoZone.
	Zone *time.Location
	// Now, unless zero, allows "now" and ages such as "10m" or "7d ago", which count back from it.
	Now time.Time
	// Latest, unless zero, is the result for "latest".
	Latest time.Time
	// EpochUnit is the unit of a plain number: a second, millisecond, microsecond or nanosecond. If it
	// is zero, numbers of 10, 13, 16 and 19 digits have those units, and other numbers are errors.
	EpochUnit time.Duration
}

// ErrNoZone is wrapped by the error for a time without a zone when Options.Zone is nil.
var ErrNoZone = errors.New("it has no time zone; add Z or an offset such as +01:00")

var errSyntax = errors.New("unknown form")

// IsLatest reports whether text is the word "latest".
func IsLatest(text string) bool { return strings.EqualFold(strings.TrimSpace(text), "latest") }

// Time parses a date with an optional time of day and zone, an epoch, or a form that opts allows:
//
//	2026-12-25T06:59:19.5Z, 2026-12-25 06:59, 2026-12-25
//	... +00:00, +0000, +00, UTC, +0100 CET, Europe/Berlin, +01:00[Europe/Berlin]
//	1798181959, 1798181959.5, 1798181959500
//
// A local time that a clock change skips or repeats is an error. The location of the result is
// unspecified.
func Time(text string, opts Options) (time.Time, error) {
	t, err := opts.parse(strings.TrimSpace(text))
	if err == errSyntax {
		err = errors.New(opts.forms())
	}
	if err != nil {
		return time.Time{}, fmt.Errorf("%.60q is not a usable time: %w", text, err)
	}
	return t, nil
}

func (o Options) forms() string {
	forms := `write a time such as 2026-12-01T10:14:59Z or "2026-12-01 10:14:59+01:00"`
	if !o.Now.IsZero() {
		forms += ", an age such as 10m or 7d"
	}
	if !o.Latest.IsZero() {
		forms += ", latest"
	}
	return forms + ", or seconds since 1970"
}

func (o Options) parse(s string) (time.Time, error) {
	if len(s) >= len(time.DateOnly) && s[4] == '-' && s[7] == '-' {
		return o.calendar(s)
	}
	if !o.Latest.IsZero() && IsLatest(s) {
		return o.Latest, nil
	}
	if !o.Now.IsZero() {
		if age, ok := ageOf(s); ok {
			return o.Now.Add(-age), nil
		}
	}
	return epoch(s, o.EpochUnit)
}

func ageOf(s string) (time.Duration, bool) {
	if strings.EqualFold(s, "now") {
		return 0, true
	}
	if strings.Contains(s, ":") { // 10:14:59 is more likely a time of day
		return 0, false
	}
	age, err := duration(strings.TrimSuffix(s, " ago"))
	return age, err == nil && age >= 0
}

func epoch(s string, unit time.Duration) (time.Time, error) {
	whole, fraction, _ := strings.Cut(strings.TrimPrefix(s, "+"), ".")
	if whole == "" || !allDigits(whole) || !allDigits(fraction) {
		return time.Time{}, errSyntax
	}
	if unit == 0 {
		// These lengths cover 2001 to 2286, and exclude compact dates such as 20261225.
		switch len(strings.TrimLeft(whole, "0")) {
		case 10:
			unit = time.Second
		case 13:
			unit = time.Millisecond
		case 16:
			unit = time.Microsecond
		case 19:
			unit = time.Nanosecond
		default:
			return time.Time{}, errors.New("a number must count seconds (10 digits), milliseconds (13), " +
				"microseconds (16) or nanoseconds (19) since 1970; write a date as 2026-12-01")
		}
	}
	const year10000 = 253402300800
	n, ok := atoi(whole)
	perSecond := int64(time.Second / unit)
	if !ok || n/perSecond >= year10000 {
		return time.Time{}, errors.New("the number is too large")
	}
	return time.Unix(n/perSecond, n%perSecond*int64(unit)+int64(nanoseconds(fraction))/perSecond), nil
}

// nanoseconds converts the digits after the decimal point of a second.
func nanoseconds(fraction string) (n int) {
	for i := range 9 {
		n *= 10
		if i < len(fraction) {
			n += int(fraction[i] - '0')
		}
	}
	return n
}

// scanner consumes the fields of a date and time. After a mismatch, bad stays true.
type scanner struct {
	rest string
	bad  bool
}

func (s *scanner) skip(c byte) bool {
	if s.rest == "" || s.rest[0] != c {
		return false
	}
	s.rest = s.rest[1:]
	return true
}

func (s *scanner) expect(c byte) { s.bad = !s.skip(c) || s.bad }

func (s *scanner) atDigit() bool { return s.rest != "" && '0' <= s.rest[0] && s.rest[0] <= '9' }

func (s *scanner) number(minDigits, maxDigits int) (n int) {
	digits := 0
	for ; digits < maxDigits && s.atDigit(); digits++ {
		n = n*10 + int(s.rest[0]-'0')
		s.rest = s.rest[1:]
	}
	s.bad = s.bad || digits < minDigits
	return n
}

// clock consumes the separator after a date and the time of day, if there is one.
func (s *scanner) clock() (hour, minute, second, nanos int) {
	if !s.skip('T') && !s.skip('t') {
		s.bad = s.bad || s.rest != "" && s.rest[0] != ' ' && s.rest != "Z"
		s.rest = strings.TrimLeft(s.rest, " ")
		if !s.atDigit() {
			return 0, 0, 0, 0
		}
	}
	hour = s.number(1, 2)
	s.expect(':')
	minute = s.number(2, 2)
	if s.skip(':') {
		second = s.number(2, 2)
		if s.skip('.') || s.skip(',') {
			var fraction string
			fraction, s.rest = cutDigits(s.rest)
			nanos, s.bad = nanoseconds(fraction), s.bad || fraction == ""
		}
	}
	return hour, minute, second, nanos
}

func (o Options) calendar(text string) (time.Time, error) {
	s := scanner{rest: text}
	year := s.number(4, 4)
	s.expect('-')
	month := time.Month(s.number(2, 2))
	s.expect('-')
	date := s.number(2, 2)
	hour, minute, second, nanos := s.clock()
	if s.bad || s.atDigit() {
		return time.Time{}, errSyntax
	}
	if hour > 23 || minute > 59 || second > 59 {
		return time.Time{}, errors.New("the time of day is out of range")
	}
	wall := time.Date(year, month, date, hour, minute, second, nanos, time.UTC)
	if month < 1 || month > 12 || date < 1 || date > 28 && wall.Day() != date {
		return time.Time{}, errors.New("the date does not exist; the order is year, month, day")
	}
	return o.inZone(wall, strings.TrimLeft(s.rest, " "))
}

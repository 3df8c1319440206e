package timetext

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"
)

const day = 24 * time.Hour

var (
	errDuration = errors.New("write a number with its unit, such as 250ms, 90s, 1h30m or 7d")
	errCalendar = errors.New("months and years vary in length; write days, such as 30d")
	errTooLong  = errors.New("the maximum is 292 years")
)

// Duration parses everything that time.ParseDuration does, with the same result, and also:
//
//	7d, 2w, 1d12h, 1.5d            a day is 24 hours
//	7 days, 1 hour 30 minutes      units as words
//	00:15:00, 1 days 02:00:00      pandas, DuckDB and PostgreSQL
//	PT15M, P1DT2H                  ISO 8601
//	INTERVAL '1 02' DAY TO HOUR    Spark and standard SQL
//
// A number other than 0 needs a unit. The result can be negative.
func Duration(text string) (time.Duration, error) {
	d, err := duration(strings.TrimSpace(text))
	if err != nil {
		return 0, fmt.Errorf("%.60q is not a duration: %w", text, err)
	}
	return d, nil
}

func duration(s string) (time.Duration, error) {
	if !strings.ContainsAny(s, "dw :P") { // its errors allocate, so skip what it cannot parse
		if d, err := time.ParseDuration(s); err == nil {
			return d, nil
		}
	}
	if rest, ok := cutPrefixFold(s, "interval "); ok {
		return sqlInterval(strings.TrimSpace(rest))
	}
	s, sign := cutSign(s)
	if sign < 0 && strings.Count(s, " ") > 1 {
		// In "-1 days 02:00:00", the sign applies to the first term or to all, depending on the tool.
		return 0, errors.New("write a negative duration without spaces, such as -1d2h")
	}
	parse := terms
	if strings.HasPrefix(s, "P") {
		parse = iso8601
	}
	d, err := parse(s)
	return sign * d, err
}

// terms parses numbers with units, optionally followed by HH:MM:SS.
func terms(s string) (total time.Duration, err error) {
	if s == "" {
		return 0, errDuration
	}
	for s != "" {
		number, rest := cutNumber(s)
		if strings.HasPrefix(rest, ":") {
			return addFields(total, s, time.Hour, time.Minute, time.Second)
		}
		rest = strings.TrimLeft(rest, " ")
		end := strings.IndexAny(rest, "0123456789., ")
		if end < 0 {
			end = len(rest)
		}
		unit, err := unitOf(rest[:end])
		if err != nil {
			return 0, err
		}
		if total, err = add(total, number, unit); err != nil {
			return 0, err
		}
		s = strings.TrimLeft(strings.TrimPrefix(rest[end:], ", "), " ")
	}
	return total, nil
}

func unitOf(name string) (time.Duration, error) {
	if len(name) > 2 { // short units keep their case: 1M could be a month
		name = strings.TrimSuffix(strings.ToLower(name), "s")
		if len(name) < 3 && name != "µ" && name != "μ" && name != "hr" {
			return 0, errDuration
		}
	}
	switch name {
	case "ns", "nanosecond":
		return time.Nanosecond, nil
	case "us", "µ", "μ", "microsecond":
		return time.Microsecond, nil
	case "ms", "millisecond":
		return time.Millisecond, nil
	case "s", "sec", "second":
		return time.Second, nil
	case "m", "min", "minute":
		return time.Minute, nil
	case "h", "hr", "hour":
		return time.Hour, nil
	case "d", "day":
		return day, nil
	case "w", "week":
		return 7 * day, nil
	case "M", "mo", "mon", "month", "y", "year":
		return 0, errCalendar
	}
	return 0, errDuration
}

// iso8601 parses PnWnDTnHnMnS.
func iso8601(s string) (total time.Duration, err error) {
	date, clock, hasClock := strings.Cut(s[1:], "T")
	if clock == "" && (hasClock || date == "") {
		return 0, errDuration
	}
	if total, err = addDesignated(0, date, "YMWD", 0, 0, 7*day, day); err != nil {
		return 0, err
	}
	return addDesignated(total, clock, "HMS", time.Hour, time.Minute, time.Second)
}

// addDesignated adds numbers that are each followed by one of letters, in that order. A unit of 0
// has no fixed length.
func addDesignated(total time.Duration, s, letters string, units ...time.Duration) (_ time.Duration, err error) {
	for i, unit := range units {
		number, rest := cutNumber(s)
		if rest == "" || rest[0] != letters[i] {
			continue
		}
		s = rest[1:]
		if unit == 0 && number != "0" {
			return 0, errCalendar
		}
		if total, err = add(total, number, max(unit, 1)); err != nil {
			return 0, err
		}
	}
	if s != "" {
		return 0, errDuration
	}
	return total, nil
}

// sqlInterval parses what follows INTERVAL: '15' MINUTE, '1 02:03:04' DAY TO SECOND or '7 days'.
func sqlInterval(s string) (time.Duration, error) {
	quoted, ok := strings.CutPrefix(s, "'")
	if !ok {
		return terms(s)
	}
	value, qualifier, ok := strings.Cut(quoted, "'")
	if !ok {
		return 0, errDuration
	}
	if qualifier == "" {
		return terms(value)
	}
	first, last, ok := strings.Cut(strings.ToLower(strings.TrimSpace(qualifier)), " to ")
	if !ok {
		last = first
	}
	largest, errFirst := unitOf(first)
	smallest, errLast := unitOf(last)
	if errFirst != nil || errLast != nil {
		return 0, cmp.Or(errFirst, errLast)
	}
	var units []time.Duration
	for _, unit := range []time.Duration{day, time.Hour, time.Minute, time.Second} {
		if smallest <= unit && unit <= largest {
			units = append(units, unit)
		}
	}
	if len(units) == 0 || units[0] != largest || units[len(units)-1] != smallest {
		return 0, errDuration
	}
	value, sign := cutSign(value)
	d, err := addFields(0, strings.Replace(value, " ", ":", 1), units...)
	return sign * d, err
}

// addFields adds colon-separated numbers, one per unit. Only the first may exceed its usual range.
func addFields(total time.Duration, s string, units ...time.Duration) (time.Duration, error) {
	for i, unit := range units {
		field, rest, more := strings.Cut(s, ":")
		if more != (i < len(units)-1) {
			return 0, errDuration
		}
		sum, err := add(total, field, unit)
		if err != nil {
			return 0, err
		}
		if i > 0 && sum-total >= units[i-1] {
			return 0, errDuration
		}
		total, s = sum, rest
	}
	return total, nil
}

// add returns total + number*unit, where number is an unsigned decimal.
func add(total time.Duration, number string, unit time.Duration) (time.Duration, error) {
	whole, fraction, _ := strings.Cut(number, ".")
	if len(whole)+len(fraction) == 0 || !allDigits(whole) || !allDigits(fraction) {
		return 0, errDuration
	}
	var d time.Duration
	for i := len(fraction) - 1; i >= 0; i-- {
		d = (d + time.Duration(fraction[i]-'0')*unit) / 10
	}
	n, ok := atoi(whole)
	if !ok || d > math.MaxInt64-total || time.Duration(n) > (math.MaxInt64-total-d)/unit {
		return 0, errTooLong
	}
	return total + d + time.Duration(n)*unit, nil
}

// atoi converts digits, and reports false if they overflow.
func atoi(digits string) (n int64, ok bool) {
	for i := range len(digits) {
		digit := int64(digits[i] - '0')
		if n > (math.MaxInt64-digit)/10 {
			return 0, false
		}
		n = n*10 + digit
	}
	return n, true
}

func cutDigits(s string) (digits, rest string) {
	i := 0
	for i < len(s) && '0' <= s[i] && s[i] <= '9' {
		i++
	}
	return s[:i], s[i:]
}

func allDigits(s string) bool {
	_, rest := cutDigits(s)
	return rest == ""
}

func cutNumber(s string) (number, rest string) {
	if _, rest = cutDigits(s); strings.HasPrefix(rest, ".") {
		_, rest = cutDigits(rest[1:])
	}
	return s[:len(s)-len(rest)], rest
}

func cutSign(s string) (rest string, sign time.Duration) {
	if rest, ok := strings.CutPrefix(s, "-"); ok {
		return rest, -1
	}
	return strings.TrimPrefix(s, "+"), 1
}

func cutPrefixFold(s, prefix string) (rest string, ok bool) {
	if len(s) < len(prefix) || !strings.EqualFold(s[:len(prefix)], prefix) {
		return s, false
	}
	return s[len(prefix):], true
}

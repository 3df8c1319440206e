package script

import (
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// Lengths of captures that have no text.
const (
	stillOpen = -1
	position  = -2
)

const maxCaptures = 32

type capture struct{ start, length int }

// matcher matches the patterns of Lua 5.1. The interpreter's own lacks %f, and differs at the edges.
type matcher struct {
	*lua.LState
	text     string
	captures []capture
}

// match returns where a match of pattern that begins at i ends, or -1.
func (m *matcher) match(i int, pattern string) int {
	for pattern != "" && i >= 0 {
		switch {
		case pattern[0] == '(':
			return m.open(i, pattern[1:])
		case pattern[0] == ')':
			return m.close(i, pattern[1:])
		case pattern == "$" && i == len(m.text):
			return i
		case pattern == "$":
			return -1
		case len(pattern) > 1 && pattern[0] == '%' && strings.IndexByte("bf0123456789", pattern[1]) >= 0:
			i, pattern = m.special(i, pattern[1], pattern[2:])
		default:
			item, rest := m.cutItem(pattern)
			if rest != "" && strings.IndexByte("?*+-", rest[0]) >= 0 {
				return m.repeat(i, item, rest[0], rest[1:])
			}
			if !m.accepts(i, item) {
				return -1
			}
			i, pattern = i+1, rest
		}
	}
	return i
}

func (m *matcher) repeat(i int, item string, how byte, rest string) int {
	if how == '-' {
		for ; ; i++ {
			if end := m.match(i, rest); end >= 0 || !m.accepts(i, item) {
				return end
			}
		}
	}
	n := 0
	for m.accepts(i+n, item) && (how != '?' || n == 0) {
		n++
	}
	for ; n > 0 || n == 0 && how != '+'; n-- {
		if end := m.match(i+n, rest); end >= 0 {
			return end
		}
	}
	return -1
}

func (m *matcher) open(i int, rest string) int {
	if len(m.captures) == maxCaptures {
		m.RaiseError("too many captures")
	}
	c := capture{i, stillOpen}
	if after, empty := strings.CutPrefix(rest, ")"); empty {
		c.length, rest = position, after
	}
	m.captures = append(m.captures, c)
	end := m.match(i, rest)
	if end < 0 {
		m.captures = m.captures[:len(m.captures)-1]
	}
	return end
}

func (m *matcher) close(i int, rest string) int {
	n := len(m.captures) - 1
	for n >= 0 && m.captures[n].length != stillOpen {
		n--
	}
	if n < 0 {
		m.RaiseError("invalid pattern capture")
	}
	m.captures[n].length = i - m.captures[n].start
	end := m.match(i, rest)
	if end < 0 {
		m.captures[n].length = stillOpen
	}
	return end
}

// special matches %b, %f or a reference to a capture.
func (m *matcher) special(i int, kind byte, pattern string) (end int, rest string) {
	switch n := int(kind) - '1'; {
	case kind == 'b' && len(pattern) >= 2:
		return m.balanced(i, pattern[0], pattern[1]), pattern[2:]
	case kind == 'f' && strings.HasPrefix(pattern, "["):
		set, rest := m.cutItem(pattern)
		around := "\x00" + m.text[max(i-1, 0):min(i+1, len(m.text))] + "\x00"
		if around = around[min(i, 1):]; !inSet(around[0], set) && inSet(around[1], set) {
			return i, rest
		}
	case n >= 0 && n < min(len(m.captures), 9) && m.captures[n].length != stillOpen:
		if c := m.captures[n]; c.length >= 0 && strings.HasPrefix(m.text[i:], m.text[c.start:c.start+c.length]) {
			return i + c.length, pattern
		}
	default:
		m.RaiseError("malformed pattern at '%%%c'", kind)
	}
	return -1, ""
}

func (m *matcher) balanced(i int, opening, closing byte) int {
	if i == len(m.text) || m.text[i] != opening {
		return -1
	}
	for depth := 1; i+1 < len(m.text); {
		i++
		if m.text[i] == closing {
			depth--
		} else if m.text[i] == opening {
			depth++
		}
		if depth == 0 {
			return i + 1
		}
	}
	return -1
}

// cutItem takes what matches one byte off a pattern.
func (m *matcher) cutItem(pattern string) (item, rest string) {
	n := 1
	switch pattern[0] {
	case '%':
		n++
	case '[':
		if strings.HasPrefix(pattern, "[^") {
			n++
		}
		for first := true; n < len(pattern) && (first || pattern[n] != ']'); n++ {
			first = false
			if pattern[n] == '%' {
				n++
			}
		}
		n++
	}
	if n > len(pattern) {
		m.RaiseError("malformed pattern: it ends within '%s'", pattern)
	}
	return pattern[:n], pattern[n:]
}

func (m *matcher) accepts(i int, item string) bool {
	switch {
	case i >= len(m.text):
		return false
	case item[0] == '%':
		return inClass(m.text[i], item[1])
	case item[0] == '[':
		return inSet(m.text[i], item)
	}
	return item == "." || item[0] == m.text[i]
}

func inSet(c byte, set string) bool {
	set, negated := strings.CutPrefix(set[1:len(set)-1], "^")
	found := false
	for set != "" && !found {
		switch {
		case set[0] == '%' && len(set) > 1:
			found, set = inClass(c, set[1]), set[2:]
		case len(set) > 2 && set[1] == '-':
			found, set = set[0] <= c && c <= set[2], set[3:]
		default:
			found, set = set[0] == c, set[1:]
		}
	}
	return found != negated
}

// classes are the ranges of each letter, in pairs of bytes.
var classes = [128]string{
	'a': "azAZ", 'c': "\x00\x1f\x7f\x7f", 'd': "09", 'l': "az", 'p': "!/:@[`{~", 's': "\t\r  ", 'u': "AZ", 'w': "azAZ09",
	'x': "09afAF", 'z': "\x00\x00",
}

func inClass(c, class byte) bool {
	letter := withCase(class, 'A', 'a')
	if letter >= 128 || classes[letter] == "" {
		return c == class
	}
	found := false
	for ranges := classes[letter]; ranges != ""; ranges = ranges[2:] {
		found = found || ranges[0] <= c && c <= ranges[1]
	}
	return found == (letter == class)
}

// search returns the first match at or after i; start is -1 for none.
func (m *matcher) search(i int, pattern string, anchored bool) (start, end int) {
	for ; i <= len(m.text); i++ {
		m.captures = m.captures[:0]
		if end := m.match(i, pattern); end >= 0 {
			return i, end
		}
		if anchored {
			break
		}
	}
	return -1, -1
}

// values returns the captures of a match, or if there are none, its text.
func (m *matcher) values(start, end int) (all []lua.LValue) {
	for _, c := range m.captures {
		switch c.length {
		case stillOpen:
			m.RaiseError("unfinished capture")
		case position:
			all = append(all, lua.LNumber(c.start+1))
		default:
			all = append(all, lua.LString(m.text[c.start:c.start+c.length]))
		}
	}
	if all == nil {
		return []lua.LValue{lua.LString(m.text[start:end])}
	}
	return all
}

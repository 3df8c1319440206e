package script

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// stringLibrary replaces the interpreter's, which takes bytes for UTF-8 and no string for a number.
var stringLibrary = map[string]lua.LGFunction{
	"len":   returning(func(L *lua.LState) lua.LValue { return lua.LNumber(len(textAt(L, 1))) }),
	"lower": returning(func(L *lua.LState) lua.LValue { return changeCase(textAt(L, 1), 'A', 'a') }),
	"upper": returning(func(L *lua.LState) lua.LValue { return changeCase(textAt(L, 1), 'a', 'A') }),
	"rep": returning(func(L *lua.LState) lua.LValue {
		return lua.LString(strings.Repeat(textAt(L, 1), max(int(numberAt(L, 2)), 0)))
	}),
	"sub": returning(func(L *lua.LState) lua.LValue {
		return lua.LString(substring(textAt(L, 1), int(numberAt(L, 2)), intAt(L, 3, -1)))
	}),
	"byte": func(L *lua.LState) int {
		first := intAt(L, 2, 1)
		s := substring(textAt(L, 1), first, intAt(L, 3, first))
		for _, c := range []byte(s) {
			L.Push(lua.LNumber(c))
		}
		return len(s)
	},
	"char": returning(func(L *lua.LState) lua.LValue {
		s := make([]byte, L.GetTop())
		for i := range s {
			n := int(numberAt(L, i+1))
			if s[i] = byte(n); int(s[i]) != n {
				L.ArgError(i+1, "invalid value")
			}
		}
		return lua.LString(s)
	}),
	"find":   func(L *lua.LState) int { return find(L, true) },
	"match":  func(L *lua.LState) int { return find(L, false) },
	"gmatch": returning(eachMatch),
	"gfind":  returning(eachMatch),
	"gsub":   substitute,
	"format": returning(format),
}

func withCase(c, from, to byte) byte {
	if c-from < 26 {
		return c - from + to
	}
	return c
}

func changeCase(s string, from, to byte) lua.LValue {
	b := []byte(s)
	for i := range b {
		b[i] = withCase(b[i], from, to)
	}
	return lua.LString(b)
}

// offset returns the position, from 1, that a negative one counts from the end.
func offset(at int, s string) int {
	if at < 0 {
		return max(len(s)+at+1, 0)
	}
	return at
}

func substring(s string, first, last int) string {
	to := min(offset(last, s), len(s))
	return s[min(max(offset(first, s)-1, 0), to):to]
}

func push(L *lua.LState, values ...lua.LValue) int {
	for _, v := range values {
		L.Push(v)
	}
	return len(values)
}

// find is string.find, or without positions, string.match.
func find(L *lua.LState, positions bool) int {
	m, pattern := &matcher{LState: L, text: textAt(L, 1)}, textAt(L, 2)
	from := min(max(offset(intAt(L, 3, 1), m.text)-1, 0), len(m.text))
	if positions && (L.ToBool(4) || !strings.ContainsAny(pattern, "^$*+?.([%-")) {
		if i := strings.Index(m.text[from:], pattern); i >= 0 {
			return push(L, lua.LNumber(from+i+1), lua.LNumber(from+i+len(pattern)))
		}
		return push(L, lua.LNil)
	}
	pattern, anchored := strings.CutPrefix(pattern, "^")
	switch start, end := m.search(from, pattern, anchored); {
	case start < 0:
		return push(L, lua.LNil)
	case !positions:
		return push(L, m.values(start, end)...)
	case len(m.captures) == 0:
		return push(L, lua.LNumber(start+1), lua.LNumber(end))
	default:
		return push(L, lua.LNumber(start+1), lua.LNumber(end)) + push(L, m.values(start, end)...)
	}
}

func eachMatch(L *lua.LState) lua.LValue {
	text := textAt(L, 1)
	pattern := textAt(L, 2)
	from := 0
	return L.NewFunction(func(L *lua.LState) int {
		m := &matcher{LState: L, text: text}
		start, end := m.search(from, pattern, false)
		if start < 0 {
			return 0
		}
		from = max(end, start+1)
		return push(L, m.values(start, end)...)
	})
}

// substitute is string.gsub.
func substitute(L *lua.LState) int {
	m := &matcher{LState: L, text: textAt(L, 1)}
	pattern, anchored := strings.CutPrefix(textAt(L, 2), "^")
	L.CheckTypes(3, lua.LTString, lua.LTNumber, lua.LTTable, lua.LTFunction)
	var out strings.Builder
	n, copied := 0, 0
	for from, limit := 0, intAt(L, 4, len(m.text)+1); n < limit && (n == 0 || !anchored); n++ {
		start, end := m.search(from, pattern, anchored)
		if start < 0 {
			break
		}
		out.WriteString(m.text[copied:start] + m.replacement(start, end))
		copied, from = end, max(end, start+1)
	}
	return push(L, lua.LString(out.String()+m.text[copied:]), lua.LNumber(n))
}

var captureReference = regexp.MustCompile(`(?s)%.`)

// replacement applies the third argument of gsub to a match.
func (m *matcher) replacement(start, end int) string {
	var v lua.LValue
	switch with := m.Get(3).(type) {
	case *lua.LTable:
		v = m.GetTable(with, m.values(start, end)[0])
	case *lua.LFunction:
		m.Push(with)
		m.Call(push(m.LState, m.values(start, end)...), 1)
		v = m.Get(-1)
		m.Pop(1)
	default:
		return captureReference.ReplaceAllStringFunc(textAt(m.LState, 3), func(reference string) string {
			switch n, err := strconv.Atoi(reference[1:]); {
			case err != nil:
				return reference[1:]
			case n == 0:
				return m.text[start:end]
			case n > max(len(m.captures), 1):
				m.RaiseError("invalid capture index")
			}
			return textOf(m.LState, m.values(start, end)[reference[1]-'1'])
		})
	}
	if lua.LVIsFalse(v) {
		return m.text[start:end]
	}
	if !lua.LVCanConvToString(v) {
		m.RaiseError("invalid replacement value (a %s)", v.Type())
	}
	return textOf(m.LState, v)
}

var (
	verb   = regexp.MustCompile(`(?s)%([-+ #0]{0,5})(\d{0,2})(\.\d{0,2})?(.?)`)
	quoted = strings.NewReplacer(`"`, `\"`, `\`, `\\`, "\n", "\\\n", "\r", `\r`, "\x00", `\000`)
)

func format(L *lua.LState) lua.LValue {
	at := 1
	return lua.LString(verb.ReplaceAllStringFunc(textAt(L, 1), func(spec string) string {
		if spec == "%%" {
			return "%"
		}
		at++
		parts := verb.FindStringSubmatch(spec)
		flags := parts[1]
		width := parts[2]
		precision := parts[3]
		letter := parts[4]
		switch letter {
		case "d", "i", "u":
			return fmt.Sprintf("%"+flags+width+precision+"d", int64(numberAt(L, at)))
		case "o", "x", "X":
			return fmt.Sprintf(spec, uint64(int64(numberAt(L, at))))
		case "e", "E", "f", "g", "G":
			return fmt.Sprintf("%"+flags+width+cmp.Or(precision, ".6")+letter, numberAt(L, at))
		case "c":
			return pad(string([]byte{byte(numberAt(L, at))}), flags, width, "")
		case "s":
			return pad(textAt(L, at), flags, width, precision)
		case "q":
			return `"` + quoted.Replace(textAt(L, at)) + `"`
		}
		L.RaiseError("invalid option '%s' to 'format'", spec)
		return ""
	}))
}

// pad counts bytes, where package fmt counts characters. Missing digits mean 0.
func pad(s, flags, width, precision string) string {
	if precision != "" {
		n, _ := strconv.Atoi(precision[1:])
		s = s[:min(n, len(s))]
	}
	n, _ := strconv.Atoi(width)
	spaces := strings.Repeat(" ", max(n-len(s), 0))
	if strings.Contains(flags, "-") {
		return s + spaces
	}
	return spaces + s
}

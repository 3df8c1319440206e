package script

import (
	"encoding/json"
	"fmt"
	"math"
	"regexp"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// cjson is the JSON library that scripts have in Redis. Its strings are bytes, so package json, which
// replaces what is not UTF-8, only checks the syntax.
type cjson struct {
	*lua.LState
	null lua.LValue
}

// lineBreaks are allowed within strings too.
var lineBreaks = strings.NewReplacer("\t", " ", "\r", " ", "\n", " ")

func openJSON(L *lua.LState) {
	null := L.NewUserData()
	lib := L.SetFuncs(L.CreateTable(0, 3), map[string]lua.LGFunction{
		"encode": returning(func(L *lua.LState) lua.LValue {
			return lua.LString(cjson{L, null}.encode(nil, L.CheckAny(1), 0))
		}),
		"decode": returning(func(L *lua.LState) lua.LValue {
			text := textAt(L, 1)
			if err := json.Unmarshal([]byte(lineBreaks.Replace(text)), new(json.RawMessage)); err != nil {
				L.RaiseError("cannot decode JSON: %v", err)
			}
			return cjson{L, null}.decode(&text)
		}),
	})
	lib.RawSetString("null", null)
	L.SetGlobal("cjson", lib)
}

func (j cjson) encode(b []byte, v lua.LValue, depth int) []byte {
	switch v := v.(type) {
	case lua.LString:
		return appendQuoted(b, string(v))
	case lua.LNumber:
		if math.IsInf(float64(v), 0) || math.IsNaN(float64(v)) {
			j.RaiseError("Cannot serialise number: must not be NaN or Inf")
		}
		return append(b, formatNumber(v, textDigits)...)
	case lua.LBool:
		return append(b, v.String()...)
	case *lua.LTable:
		if depth >= maxDepth {
			j.RaiseError("Cannot serialise, excessive nesting (%d)", depth+1)
		}
		return j.encodeTable(b, v, depth+1)
	}
	if v != lua.LNil && v != j.null {
		j.RaiseError("Cannot serialise %s: type not supported", v.Type())
	}
	return append(b, "null"...)
}

func (j cjson) encodeTable(b []byte, t *lua.LTable, depth int) []byte {
	if n := j.arrayLength(t); n > 0 {
		b = append(b, '[')
		for i := range n {
			b = append(j.encode(b, t.RawGetInt(i+1), depth), ',')
		}
		return append(b[:len(b)-1], ']')
	}
	b = append(b, '{')
	comma := ""
	for key, v := t.Next(lua.LNil); key != lua.LNil; key, v = t.Next(key) {
		if !lua.LVCanConvToString(key) {
			j.RaiseError("Cannot serialise %s: table key must be a number or string", key.Type())
		}
		b = append(appendQuoted(append(b, comma...), textOf(j.LState, key)), ':')
		b, comma = j.encode(b, v, depth), ","
	}
	return append(b, '}')
}

// arrayLength is 0 for a table that is written as an object.
func (j cjson) arrayLength(t *lua.LTable) int {
	var highest, items float64
	for key, _ := t.Next(lua.LNil); key != lua.LNil; key, _ = t.Next(key) {
		n, _ := key.(lua.LNumber)
		if n < 1 || float64(n) != math.Floor(float64(n)) {
			return 0
		}
		highest, items = max(highest, float64(n)), items+1
	}
	if highest > 10 && highest > 2*items {
		j.RaiseError("Cannot serialise table: excessively sparse array")
	}
	return int(highest)
}

func appendQuoted(b []byte, s string) []byte {
	b = append(b, '"')
	for _, c := range []byte(s) {
		if i := strings.IndexByte("\"\\/\b\f\n\r\t", c); i >= 0 {
			b = append(b, '\\', `"\/bfnrt`[i])
		} else if c < ' ' || c == 0x7f {
			b = fmt.Appendf(b, `\u%04x`, c)
		} else {
			b = append(b, c)
		}
	}
	return append(b, '"')
}

// decode takes one value off valid JSON. It returns nil for the end of an array or object.
func (j cjson) decode(text *string) lua.LValue {
	s := strings.TrimLeft(*text, " \t\r\n,:")
	*text = s[1:]
	switch s[0] {
	case ']', '}':
		return nil
	case '[':
		t := j.CreateTable(0, 0)
		for v := j.decode(text); v != nil; v = j.decode(text) {
			t.Append(v)
		}
		return t
	case '{':
		t := j.CreateTable(0, 4)
		for key := j.decode(text); key != nil; key = j.decode(text) {
			t.RawSet(key, j.decode(text))
		}
		return t
	case '"':
		return lua.LString(unquote(text))
	}
	end := strings.IndexAny(s, " \t\r\n,]}")
	if end < 0 {
		end = len(s)
	}
	*text = s[end:]
	switch s[0] {
	case 'n':
		return j.null
	case 't', 'f':
		return lua.LBool(s[0] == 't')
	}
	n, _ := parseNumber(lua.LString(s[:end]))
	return n
}

var escapes = regexp.MustCompile(`(\\u....|\\.)+`)

// unquote takes the rest of a string off valid JSON.
func unquote(text *string) string {
	s, end := *text, 0
	for ; s[end] != '"'; end++ {
		if s[end] == '\\' {
			end++
		}
	}
	*text = s[end+1:]
	return escapes.ReplaceAllStringFunc(s[:end], func(run string) (plain string) {
		_ = json.Unmarshal([]byte(`"`+run+`"`), &plain) // it is valid
		return plain
	})
}

package script

import (
	"errors"
	"strconv"

	"github.com/tidwall/redcon"
	lua "github.com/yuin/gopher-lua"
)

// maxDepth of tables is what a reply or a JSON text may have. A table can contain itself.
const maxDepth = 1000

func listOf(L *lua.LState, items [][]byte) *lua.LTable {
	list := L.CreateTable(len(items), 0)
	for i, item := range items {
		list.RawSetInt(i+1, lua.LString(item))
	}
	return list
}

// tagged returns the table that stands for a status or an error.
func tagged(L *lua.LState, tag, text string) lua.LValue {
	t := L.CreateTable(0, 1)
	t.RawSetString(tag, lua.LString(text))
	return t
}

// field is the reverse of tagged.
func field(v lua.LValue, tag string) (text string, ok bool) {
	if t, isTable := v.(*lua.LTable); isTable {
		s, ok := t.RawGetString(tag).(lua.LString)
		return string(s), ok
	}
	return "", false
}

// commandOf returns the arguments of redis.call.
func commandOf(L *lua.LState) (args [][]byte, _ error) {
	for i := range L.GetTop() {
		switch v := L.Get(i + 1).(type) {
		case lua.LString:
			args = append(args, []byte(v))
		case lua.LNumber:
			args = append(args, []byte(formatNumber(v, 17)))
		default:
			return nil, errors.New("ERR Lua redis lib command arguments must be strings or integers")
		}
	}
	if args == nil {
		return nil, errors.New("ERR Please specify at least one argument for this redis lib call")
	}
	return args, nil
}

// valueOf converts the reply of a command.
func valueOf(L *lua.LState, r redcon.RESP) lua.LValue {
	switch {
	case r.Type == redcon.Integer:
		n, _ := strconv.ParseInt(string(r.Data), 10, 64) // the gateway has written it
		return lua.LNumber(n)
	case r.Type == redcon.String:
		return tagged(L, "ok", string(r.Data))
	case r.Type == redcon.Error:
		return tagged(L, "err", string(r.Data))
	case r.Raw[1] == '-':
		return lua.LFalse
	case r.Type == redcon.Bulk:
		return lua.LString(r.Data)
	}
	list := L.CreateTable(r.Count, 0)
	r.ForEach(func(item redcon.RESP) bool {
		list.Append(valueOf(L, item))
		return true
	})
	return list
}

// appendReply converts the result of a script.
func appendReply(L *lua.LState, b []byte, v lua.LValue, resp3 bool, depth int) []byte {
	switch v := v.(type) {
	case lua.LString:
		return redcon.AppendBulkString(b, string(v))
	case lua.LNumber:
		return redcon.AppendInt(b, int64(v))
	case *lua.LTable:
		return appendTable(L, b, v, resp3, depth+1)
	}
	switch {
	case v == lua.LTrue:
		return redcon.AppendInt(b, 1)
	case resp3:
		return append(b, "_\r\n"...)
	}
	return redcon.AppendNull(b)
}

func appendTable(L *lua.LState, b []byte, t *lua.LTable, resp3 bool, depth int) []byte {
	if text, ok := field(t, "err"); ok {
		return redcon.AppendError(b, text)
	}
	if text, ok := field(t, "ok"); ok {
		return redcon.AppendString(b, text)
	}
	for _, tag := range []string{"double", "map", "set", "big_number", "verbatim_string"} {
		if t.RawGetString(tag) != lua.LNil {
			L.RaiseError("a reply of the type %s is not supported: return a string or an array", tag)
		}
	}
	if depth > maxDepth {
		L.RaiseError("the reply has more than %d levels of tables", maxDepth)
	}
	n := 0
	for t.RawGetInt(n+1) != lua.LNil {
		n++
	}
	b = redcon.AppendArray(b, n)
	for i := range n {
		b = appendReply(L, b, t.RawGetInt(i+1), resp3, depth)
	}
	return b
}

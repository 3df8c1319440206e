package script

import (
	"sort"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// maxArrayIndex keeps larger keys, such as dates, out of a table's array, which the interpreter fills
// up to its highest key. An array that long exceeds MaxMemoryBytes, so no list ends there.
const maxArrayIndex = MaxMemoryBytes / 16

// tableLibrary replaces the functions of the interpreter that count the nil at the end of a list.
var tableLibrary = map[string]lua.LGFunction{
	"insert": func(L *lua.LState) int {
		t := L.CheckTable(1)
		at, end := t.Len()+1, t.Len()+1
		if L.GetTop() == 3 {
			at = int(numberAt(L, 2))
		} else if L.GetTop() != 2 {
			L.RaiseError("wrong number of arguments to 'insert'")
		}
		for i := end; i > at; i-- {
			t.RawSetInt(i, item(t, i-1))
		}
		t.RawSetInt(at, L.Get(-1))
		return 0
	},
	"remove": func(L *lua.LState) int {
		t := L.CheckTable(1)
		last := t.Len()
		at := intAt(L, 2, last)
		if at < 1 || at > last {
			return 0
		}
		L.Push(item(t, at))
		for i := at; i <= last; i++ {
			t.RawSetInt(i, item(t, i+1))
		}
		return 1
	},
	"concat": returning(func(L *lua.LState) lua.LValue {
		t, separator := L.CheckTable(1), ""
		if L.Get(2) != lua.LNil {
			separator = textAt(L, 2)
		}
		var texts []string
		for i, last := intAt(L, 3, 1), intAt(L, 4, t.Len()); i <= last; i++ {
			if !lua.LVCanConvToString(item(t, i)) {
				L.RaiseError("invalid value (at index %d) in table for 'concat'", i)
			}
			texts = append(texts, textOf(L, item(t, i)))
		}
		return lua.LString(strings.Join(texts, separator))
	}),
	"sort": func(L *lua.LState) int {
		t, less := L.CheckTable(1), L.LessThan
		if L.Get(2) != lua.LNil {
			less = func(a, b lua.LValue) bool {
				L.Call(push(L, L.CheckFunction(2), a, b)-1, 1)
				defer L.Pop(1)
				return L.ToBool(-1)
			}
		}
		items := make([]lua.LValue, t.Len())
		for i := range items {
			items[i] = item(t, i+1)
		}
		sort.SliceStable(items, func(i, j int) bool { return less(items[i], items[j]) })
		for i, v := range items {
			t.RawSetInt(i+1, v)
		}
		return 0
	},
}

func item(t *lua.LTable, i int) lua.LValue { return t.RawGet(lua.LNumber(i)) }

func unpack(L *lua.LState) (n int) {
	t := L.CheckTable(1)
	for i, last := intAt(L, 2, 1), intAt(L, 3, t.Len()); i <= last; i++ {
		n += push(L, item(t, i))
	}
	return n
}

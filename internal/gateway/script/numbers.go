package script

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// The interpreter converts between numbers and strings as Go does: "010" would be 8, and "1e3" no
// number. This file replaces that by the conversions of C, which Redis has.

var (
	numeral = regexp.MustCompile(`^[-+]?((\d+\.?\d*|\.\d+)([eE][-+]?\d+)?|0[xX][[:xdigit:]]+|(?i:inf))$`)
	verb    = regexp.MustCompile(`(?s)%([-+ #0]{0,5}\d{0,2})(\.\d{0,2})?(.?)`)
)

func parseNumber(v lua.LValue) (_ lua.LNumber, ok bool) {
	s, isString := v.(lua.LString)
	if !isString {
		n, ok := v.(lua.LNumber)
		return n, ok
	}
	text := strings.Trim(string(s), " \t\n\v\f\r")
	if !numeral.MatchString(text) {
		return 0, false
	}
	if strings.ContainsAny(text, "xX") {
		text += "p0"
	}
	f, _ := strconv.ParseFloat(text, 64) // what is out of range becomes infinite
	return lua.LNumber(f), true
}

func formatNumber(n lua.LNumber, digits int) string {
	return strings.ToLower(strings.TrimPrefix(strconv.FormatFloat(float64(n), 'g', digits, 64), "+"))
}

// numberAt returns an argument as a number, or raises an error.
func numberAt(L *lua.LState, i int) float64 {
	n, ok := parseNumber(L.Get(i))
	if !ok {
		L.RaiseError("attempt to use a %s value as a number", L.Get(i).Type())
	}
	return float64(n)
}

var operators = map[string]func(a, b float64) float64{
	"__add": func(a, b float64) float64 { return a + b },
	"__sub": func(a, b float64) float64 { return a - b },
	"__mul": func(a, b float64) float64 { return a * b },
	"__div": func(a, b float64) float64 { return a / b },
	"__mod": func(a, b float64) float64 { return a - math.Floor(a/b)*b },
	"__pow": math.Pow,
}

func openNumbers(L *lua.LState) {
	strs := L.GetGlobal("string").(*lua.LTable) // it is also the metatable of strings
	for name, op := range operators {
		strs.RawSetString(name, L.NewFunction(returning(func(L *lua.LState) lua.LValue {
			return lua.LNumber(op(numberAt(L, 1), numberAt(L, 2)))
		})))
	}
	L.SetFuncs(strs, map[string]lua.LGFunction{
		"__unm":  returning(func(L *lua.LState) lua.LValue { return lua.LNumber(-numberAt(L, 1)) }),
		"format": returning(format),
	})
	maths := L.GetGlobal("math").(*lua.LTable)
	maths.ForEach(func(_, v lua.LValue) {
		if f, ok := v.(*lua.LFunction); ok {
			f.GFunction = onNumbers(f.GFunction)
		}
	})
	maths.RawSetString("huge", lua.LNumber(math.Inf(1)))

	inBase := L.GetGlobal("tonumber").(*lua.LFunction).GFunction
	L.Register("tonumber", func(L *lua.LState) int {
		if L.OptInt(2, 10) != 10 {
			return inBase(L)
		}
		if n, ok := parseNumber(L.CheckAny(1)); ok {
			L.Push(n)
		} else {
			L.Push(lua.LNil)
		}
		return 1
	})
	L.Register("tostring", returning(func(L *lua.LState) lua.LValue { return lua.LString(textOf(L, L.CheckAny(1))) }))
}

// onNumbers converts all arguments of a function first.
func onNumbers(f lua.LGFunction) lua.LGFunction {
	return func(L *lua.LState) int {
		for i := range L.GetTop() {
			L.Replace(i+1, lua.LNumber(numberAt(L, i+1)))
		}
		return f(L)
	}
}

func textOf(L *lua.LState, v lua.LValue) string {
	if n, ok := v.(lua.LNumber); ok {
		return formatNumber(n, 14)
	}
	return L.ToStringMeta(v).String()
}

var quoted = strings.NewReplacer(`"`, `\"`, `\`, `\\`, "\n", "\\\n", "\r", `\r`, "\x00", `\000`)

// format is string.format.
func format(L *lua.LState) lua.LValue {
	at := 1
	return lua.LString(verb.ReplaceAllStringFunc(L.CheckString(1), func(spec string) string {
		if spec == "%%" {
			return "%"
		}
		at++
		parts := verb.FindStringSubmatch(spec)
		flags, precision, letter := "%"+parts[1], parts[2], parts[3]
		switch letter {
		case "d", "i", "u":
			return fmt.Sprintf(flags+precision+"d", int64(numberAt(L, at)))
		case "o", "x", "X":
			return fmt.Sprintf(spec, uint64(int64(numberAt(L, at))))
		case "e", "E", "f", "g", "G":
			return fmt.Sprintf(flags+cmp.Or(precision, ".6")+letter, numberAt(L, at))
		case "c":
			return string([]byte{byte(numberAt(L, at))})
		case "s":
			return fmt.Sprintf(spec, textOf(L, L.CheckAny(at)))
		case "q":
			return `"` + quoted.Replace(L.CheckString(at)) + `"`
		}
		L.RaiseError("invalid option '%s' to 'format'", spec)
		return ""
	}))
}

package script

import (
	"errors"
	"math"
	"regexp"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// The interpreter converts between numbers and strings as Go does: "010" would be 8, and "1e3" no
// number. This file replaces that by the conversions of C, which Redis has.

var numeral = regexp.MustCompile(`^[-+]?((\d+\.?\d*|\.\d+)([eE][-+]?\d+)?|0[xX][[:xdigit:]]+|(?i:inf))$`)

// textDigits are those of a number that a script turns into a string.
const textDigits = 14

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

func mod(a, b float64) float64 { return a - float64(math.Floor(a/b)*b) } // the conversion prevents a fused multiply

var operators = map[string]func(a, b float64) float64{
	"__add": func(a, b float64) float64 { return a + b },
	"__sub": func(a, b float64) float64 { return a - b },
	"__mul": func(a, b float64) float64 { return a * b },
	"__div": func(a, b float64) float64 { return a / b },
	"__pow": math.Pow,
}

func openNumbers(L *lua.LState) {
	strs := L.GetGlobal("string").(*lua.LTable) // it is also the metatable of strings
	for name, op := range operators {
		strs.RawSetString(name, L.NewFunction(returning(func(L *lua.LState) lua.LValue {
			return lua.LNumber(op(numberAt(L, 1), numberAt(L, 2)))
		})))
	}
	strs.RawSetString("__unm", L.NewFunction(returning(func(L *lua.LState) lua.LValue { return lua.LNumber(-numberAt(L, 1)) })))
	maths := L.GetGlobal("math").(*lua.LTable)
	maths.ForEach(func(_, v lua.LValue) {
		if f, ok := v.(*lua.LFunction); ok {
			f.GFunction = onNumbers(f.GFunction)
		}
	})
	maths.RawSetString("log10", L.NewFunction(returning(func(L *lua.LState) lua.LValue {
		x := numberAt(L, 1)
		if whole := math.Round(math.Log10(x)); math.Pow10(int(whole)) == x { // which math.Log10 can miss
			return lua.LNumber(whole)
		}
		return lua.LNumber(math.Log10(x))
	})))
	maths.RawSetString("huge", lua.LNumber(math.Inf(1)))

	L.Register("tonumber", returning(toNumber))
	L.Register("tostring", returning(func(L *lua.LState) lua.LValue { return lua.LString(textOf(L, L.CheckAny(1))) }))
}

func toNumber(L *lua.LState) lua.LValue {
	base := intAt(L, 2, 10)
	if base == 10 {
		if n, ok := parseNumber(L.CheckAny(1)); ok {
			return n
		}
		return lua.LNil
	}
	if base < 2 || base > 36 {
		L.ArgError(2, "base out of range")
	}
	digits := strings.ToLower(strings.TrimSpace(textAt(L, 1)))
	if base == 16 {
		digits = strings.TrimPrefix(digits, "0x")
	}
	if n, err := strconv.ParseUint(digits, base, 64); !errors.Is(err, strconv.ErrSyntax) { // the largest for an overflow
		return lua.LNumber(n)
	}
	return lua.LNil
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
		return formatNumber(n, textDigits)
	}
	return L.ToStringMeta(v).String()
}

// textAt returns an argument that is a string or a number, or raises an error.
func textAt(L *lua.LState, i int) string {
	L.CheckTypes(i, lua.LTString, lua.LTNumber)
	return textOf(L, L.Get(i))
}

// intAt returns an optional argument.
func intAt(L *lua.LState, i, otherwise int) int {
	if L.Get(i) == lua.LNil {
		return otherwise
	}
	return int(numberAt(L, i))
}

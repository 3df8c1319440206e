package script

import (
	"crypto/sha1"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidwall/redcon"
	lua "github.com/yuin/gopher-lua"
)

// Digest returns the name by which EVALSHA knows a script.
func Digest(source []byte) string { return fmt.Sprintf("%x", sha1.Sum(source)) }

// standard are the globals of Lua that scripts keep. The others reach files or the process.
var standard = strings.Fields(`_G _VERSION assert error getmetatable ipairs loadstring math next pairs pcall
	rawequal rawget rawset select setmetatable string table tonumber tostring type unpack xpcall`)

// run runs a script in a new interpreter.
func run(proto *lua.FunctionProto, s *Script, call func([][]byte) []byte) (reply []byte, _ *Error) {
	L := lua.NewState(lua.Options{
		SkipOpenLibs: true, MinimizeStackMemory: true, RegistrySize: 256, RegistryMaxSize: 1 << 18, RegistryGrowStep: 4096,
	})
	defer L.Close()
	openStandard(L)
	openNumbers(L)
	openJSON(L)
	openRedis(L, call)
	L.SetGlobal("KEYS", listOf(L, s.Keys))
	L.SetGlobal("ARGV", listOf(L, s.Args))
	L.G.Global.Metatable = L.SetFuncs(L.CreateTable(0, 2), map[string]lua.LGFunction{
		"__index":    raising("Script attempted to access nonexistent global variable '%s'"),
		"__newindex": raising("Script attempted to create global variable '%s'"),
	})
	err := L.CallByParam(lua.P{NRet: 0, Protect: true, Fn: L.NewFunction(func(L *lua.LState) int {
		L.Push(L.NewFunctionFromProto(proto))
		L.Call(0, 1)
		reply = appendReply(L, nil, L.Get(-1), s.RESP3, 0)
		return 0
	})})
	if err == nil {
		return reply, nil
	}
	text := "ERR " + err.Error()
	if raised, ok := errors.AsType[*lua.ApiError](err); ok {
		if text, ok = field(raised.Object, "err"); !ok {
			text = "ERR " + raised.Object.String()
		}
	}
	return nil, &Error{Text: fmt.Sprintf("%.1000s script: %s", text, Digest([]byte(s.Source)))}
}

func raising(format string) lua.LGFunction {
	return func(L *lua.LState) int {
		L.RaiseError(format, L.Get(2))
		return 0
	}
}

func openStandard(L *lua.LState) {
	for _, open := range []lua.LGFunction{lua.OpenBase, lua.OpenTable, lua.OpenString, lua.OpenMath} {
		open(L)
		L.SetTop(0)
	}
	L.G.Global.ForEach(func(name, _ lua.LValue) {
		if !slices.Contains(standard, name.String()) {
			L.G.Global.RawSet(name, lua.LNil)
		}
	})
	pcall := L.GetGlobal("pcall").(*lua.LFunction).GFunction
	L.Register("pcall", func(L *lua.LState) int { // in Redis it returns the text of a command's error
		n := pcall(L)
		if text, ok := field(L.Get(-1), "err"); ok && n == 2 && L.Get(-2) == lua.LFalse {
			L.Replace(-1, lua.LString(text))
		}
		return n
	})
}

// returning adapts a function with one result.
func returning(f func(L *lua.LState) lua.LValue) lua.LGFunction {
	return func(L *lua.LState) int {
		L.Push(f(L))
		return 1
	}
}

func openRedis(L *lua.LState, call func([][]byte) []byte) {
	pcall := func(L *lua.LState) lua.LValue {
		args, err := commandOf(L)
		if err != nil {
			return tagged(L, "err", err.Error())
		}
		_, reply := redcon.ReadNextRESP(call(args))
		return valueOf(L, reply)
	}
	redis := L.SetFuncs(L.NewTable(), map[string]lua.LGFunction{
		"pcall": returning(pcall),
		"call": returning(func(L *lua.LState) lua.LValue {
			reply := pcall(L)
			if _, failed := field(reply, "err"); failed {
				L.Error(reply, 0)
			}
			return reply
		}),
		"status_reply": returning(func(L *lua.LState) lua.LValue { return tagged(L, "ok", L.CheckString(1)) }),
		"error_reply": returning(func(L *lua.LState) lua.LValue {
			text := strings.TrimPrefix(L.CheckString(1), "-")
			if !strings.Contains(text, " ") { // it has no code
				text = "ERR " + text
			}
			return tagged(L, "err", text)
		}),
		"sha1hex":            returning(func(L *lua.LState) lua.LValue { return lua.LString(Digest([]byte(L.CheckString(1)))) }),
		"replicate_commands": returning(func(*lua.LState) lua.LValue { return lua.LTrue }),
		"log":                func(*lua.LState) int { return 0 }, // the gateway's log has no data of clients
	})
	for level, name := range []string{"LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"} {
		redis.RawSetString(name, lua.LNumber(level))
	}
	L.SetGlobal("redis", redis)
}

package script

import (
	"crypto/sha1"
	"errors"
	"fmt"
	"runtime/metrics"
	"slices"
	"strings"

	"github.com/tidwall/redcon"
	lua "github.com/yuin/gopher-lua"
)

// RedisVersion is the release of Redis whose replies the gateway follows. Clients choose commands by it.
const RedisVersion = "7.4.0"

// Digest returns the name by which EVALSHA knows a script.
func Digest(source []byte) string { return fmt.Sprintf("%x", sha1.Sum(source)) }

// standard are the globals of Lua that scripts keep. The others reach files or the process, or
// compile code without rewrite.
var standard = strings.Fields(`_G _VERSION assert error getmetatable ipairs math next pairs pcall
	rawequal rawget rawset select setmetatable string table tonumber tostring type unpack xpcall`)

// maxCalls is the depth of recursion.
const maxCalls = 8000

// run runs a script in a new interpreter.
func run(proto *lua.FunctionProto, s *Script, call func([][]byte) []byte) (reply []byte, _ *Error) {
	L := lua.NewState(lua.Options{
		SkipOpenLibs: true, MinimizeStackMemory: true, RegistrySize: 256, RegistryMaxSize: 1 << 18, RegistryGrowStep: 4096,
		CallStackSize: maxCalls,
	})
	defer L.Close()
	openStandard(L)
	openNumbers(L)
	openRandom(L)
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
	L.SetFuncs(L.GetGlobal("string").(*lua.LTable), stringLibrary)
	L.SetFuncs(L.GetGlobal("table").(*lua.LTable), tableLibrary)
	L.SetFuncs(L.G.Global, helpers)
	L.Register("unpack", unpack)
	L.Register("collectgarbage", returning(collectGarbage))
	L.Register("pcall", func(L *lua.LState) int {
		n, raised := protected(L, L.GetTop())
		if text, ok := field(raised, "err"); ok { // Redis returns the text of a command's error
			raised = lua.LString(text)
		}
		if raised != nil {
			return push(L, lua.LFalse, raised)
		}
		return n
	})
	L.Register("xpcall", func(L *lua.LState) int {
		n, raised := protected(L, 1)
		if raised == nil {
			return n
		}
		L.Call(push(L, lua.LFalse, L.Get(2), raised)-2, 1)
		return 2
	})
}

// collectGarbage leaves the work to Go's collector, which needs no help to keep a script within its memory.
func collectGarbage(L *lua.LState) lua.LValue {
	switch L.OptString(1, "collect") {
	case "count":
		heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
		metrics.Read(heap)
		return lua.LNumber(float64(heap[0].Value.Uint64()) / 1024)
	case "step":
		return lua.LTrue
	case "setpause", "setstepmul":
		return lua.LNumber(200)
	case "collect", "stop", "restart":
	default:
		L.ArgError(1, "invalid option")
	}
	return lua.LNumber(0)
}

// protected calls the first of n arguments with the others, and pushes true and the results. It uses
// a new thread, because an error detaches all closures of its thread from their variables.
func protected(L *lua.LState, n int) (pushed int, raised lua.LValue) {
	L.CheckAny(1)
	thread, _ := L.NewThread() // without a context, there is nothing to cancel
	for i := range n {
		thread.Push(L.Get(i + 1))
	}
	if failed, ok := errors.AsType[*lua.ApiError](thread.PCall(n-1, lua.MultRet, nil)); ok {
		return 0, failed.Object
	}
	L.Push(lua.LTrue)
	for i := range thread.GetTop() {
		L.Push(thread.Get(i + 1))
	}
	return 1 + thread.GetTop(), nil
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
		"status_reply": returning(func(L *lua.LState) lua.LValue { return tagged(L, "ok", textAt(L, 1)) }),
		"error_reply": returning(func(L *lua.LState) lua.LValue {
			text := strings.TrimPrefix(textAt(L, 1), "-")
			if !strings.Contains(text, " ") { // it has no code
				text = "ERR " + text
			}
			return tagged(L, "err", text)
		}),
		"sha1hex":            returning(func(L *lua.LState) lua.LValue { return lua.LString(Digest([]byte(textAt(L, 1)))) }),
		"replicate_commands": returning(func(*lua.LState) lua.LValue { return lua.LTrue }),
		"log":                func(*lua.LState) int { return 0 }, // the gateway's log has no data of clients
	})
	for level, name := range []string{"LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"} {
		redis.RawSetString(name, lua.LNumber(level))
	}
	redis.RawSetString("REDIS_VERSION", lua.LString(RedisVersion))
	redis.RawSetString("REDIS_VERSION_NUM", lua.LNumber(7<<16|4<<8))
	L.SetGlobal("redis", redis)
}

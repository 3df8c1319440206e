package script

import (
	"encoding/gob"
	"os"
	"os/signal"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"sync"
	"syscall"
	"time"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/parse"
)

// workerName is the first argument of a worker process, and its only one.
const workerName = "pegasus-redis-script"

// Exit statuses of a worker.
const (
	exitCPU    = 3
	exitMemory = 4
)

const (
	watchEvery = 5 * time.Millisecond
	// compiledBytes of sources are kept compiled.
	compiledBytes = 1 << 20
)

// init turns a worker process into one, so that every executable with a Pool can be its worker.
func init() {
	if len(os.Args) == 1 && os.Args[0] == workerName {
		go work() // this goroutine is locked to a thread, which would slow every read
		select {}
	}
}

// work runs scripts until the gateway closes the pipe.
func work() {
	signal.Ignore(os.Interrupt, syscall.SIGTERM) // a gateway that stops still needs it
	debug.SetMemoryLimit(MaxMemoryBytes * 3 / 4) // so that garbage does not count
	debug.SetMaxStack(MaxMemoryBytes / 2)
	lua.MaxArrayIndex = maxArrayIndex
	requests, messages := gob.NewDecoder(os.Stdin), gob.NewEncoder(os.Stdout)
	exitUnless := func(err error) {
		if err != nil {
			os.Exit(0)
		}
	}
	call := func(args [][]byte) (reply []byte) {
		exitUnless(messages.Encode(message{Call: args}))
		exitUnless(requests.Decode(&reply))
		return reply
	}
	var known compiler
	for {
		var s Script
		exitUnless(requests.Decode(&s))
		stop := watch()
		var end message
		proto, failed := known.compile(s.Source)
		end.Failed = failed
		if failed == nil && !s.CheckOnly {
			end.Reply, end.Failed = run(proto, &s, call)
		}
		stop()
		exitUnless(messages.Encode(end))
	}
}

// watch ends the process if it exceeds a limit before stop is called. It counts CPU time, so that a
// busy machine does not fail scripts.
func watch() (stop func()) {
	var mu sync.Mutex // guards timer, which is nil after stop
	var timer *time.Timer
	began := cpuTime()
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(watchEvery, func() {
		mu.Lock()
		defer mu.Unlock()
		heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
		metrics.Read(heap)
		switch {
		case timer == nil:
		case heap[0].Value.Uint64() > MaxMemoryBytes:
			os.Exit(exitMemory)
		case cpuTime()-began > MaxCPU:
			os.Exit(exitCPU)
		default:
			timer.Reset(watchEvery)
		}
	})
	return func() {
		mu.Lock()
		defer mu.Unlock()
		timer.Stop()
		timer = nil
	}
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // it fails only for a wrong argument
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// compiler remembers recent scripts. The zero value is ready.
type compiler struct {
	protos map[string]*lua.FunctionProto
	bytes  int
}

func (c *compiler) compile(source string) (*lua.FunctionProto, *Error) {
	if proto := c.protos[source]; proto != nil {
		return proto, nil
	}
	const name = "user_script"
	var proto *lua.FunctionProto
	chunk, err := parse.Parse(strings.NewReader(source), name)
	if err == nil {
		rewrite(source, chunk)
		proto, err = lua.Compile(chunk, name)
	}
	if err != nil {
		return nil, &Error{Text: "ERR Error compiling script (new function): " + strings.TrimSpace(err.Error()), Syntax: true}
	}
	if c.protos == nil || c.bytes > compiledBytes {
		c.protos, c.bytes = map[string]*lua.FunctionProto{}, 0
	}
	c.protos[source], c.bytes = proto, c.bytes+len(source)+1024
	return proto, nil
}

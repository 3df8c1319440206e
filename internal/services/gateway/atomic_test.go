package gateway

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestScriptTakesEffectWholeOrNotAtAll(t *testing.T) {
	f := start(t, Options{AtomicPerKey: true})
	p := f.dial()
	for tail, want := range map[string]string{
		`redis.call('get', 'b')`:                     "-CROSSSLOT...",
		`pcall(redis.call, 'set', 'b', 1) return 1`:  "-CROSSSLOT...",
		`redis.pcall('mset', 'a', 1, 'b', 1)`:        "-CROSSSLOT...",
		`redis.pcall('msetnx', 'a', 1, 'b', 1)`:      "-CROSSSLOT...",
		`error('no')`:                                "-ERR user_script:1: no script: ...",
		`redis.call('hset', 'a', 1, 1)`:              "-ERR unknown command 'hset': start the gateway with --hashes...",
		`redis.call('flushdb')`:                      "-ERR This Redis command is not allowed from script...",
		`redis.call('auth', 'x')`:                    "-ERR This Redis command is not allowed from script...",
		`redis.call('append', 'a', ('x'):rep(2^21))`: "-ERR string exceeds...",
		`local t = {} t[1] = t return t`:             "-ERR ...",
	} {
		p.want(encode("EVAL", "redis.call('set', 'a', 1) "+tail, "0")+encode("EVAL", "redis.call('set', 'a', 1) "+tail, "1", "a"), want, want)
	}
	p.want(encode("EVAL", "redis.call('set', 'a', 1)", "2", "a", "b"), "-CROSSSLOT...")
	p.want("MULTI\nSET a 1\n"+encode("EVAL", "return redis.call('get', 'b')", "0")+"EXEC", "+OK", "+QUEUED", "+QUEUED", "-CROSSSLOT...")
	if f.Rows("t") != 0 {
		t.Error("a script that failed has written")
	}
}

func TestExpiryThatIsWrittenBackStays(t *testing.T) {
	const again = `local at = redis.call('pexpiretime', 'a')
		for i = 1, 200 do redis.call('set', 'a', i, 'px', redis.call('pttl', 'a')) end
		return redis.call('pexpiretime', 'a') - at`
	start(t, Options{}).dial().want("SET a 1 EX 1000\n"+encode("EVAL", again, "0"), "+OK", ":0")
}

func TestScriptsAreConfined(t *testing.T) {
	p := start(t, Options{}).dial()
	for _, name := range strings.Fields("os io package require module dofile loadfile load print debug getfenv setfenv") {
		p.want(encode("EVAL", "return "+name, "0"), "-ERR user_script:1: Script attempted to access nonexistent global variable...")
	}
	p.want(encode("EVAL", "rawset(_G, 'x', 1) string.len = nil", "0")+encode("EVAL", "return {rawget(_G, 'x') or 0, ('ab'):len()}", "0"),
		"$-1", "*2", ":0", ":2")
}

//suite:norace
func TestScriptLimits(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := start(t, Options{}).dial()
	for _, runaway := range []string{
		`while true do pcall(function() while true do end end) end`,
		`string.find(('a'):rep(5000), ('a*'):rep(20) .. 'b')`,
		`local s = 'x' while true do s = s .. s end`,
		`local t = {} for i = 1, 100 do t[i] = {} t[i][2e6] = 1 end`,
	} {
		p.want(encode("EVAL", "redis.call('set', 'a', 1) "+runaway, "1", "a")+"EXISTS a", "-ERR the script was stopped...", ":0")
	}
	p.want(encode("EVAL", "local function f() return 1 + f() end f()", "0")+encode("EVAL", "return 1", "0"), "-ERR ...", ":1")
}

func TestChangesOfOneKeyShareAWrite(t *testing.T) {
	f := start(t, Options{})
	const clients = 20
	var swaps atomic.Int32
	waiting := func() (n int) {
		u := &f.gateway.updates
		u.mu.Lock()
		defer u.mu.Unlock()
		for _, all := range u.waiting {
			n += len(all)
		}
		return n
	}
	f.on(wire.RPCSwap, func(clienttest.Request) clienttest.Action {
		for first, limit := swaps.Add(1) == 1, time.Now().Add(patience); first && waiting() < clients-1 && time.Now().Before(limit); {
			time.Sleep(time.Millisecond)
		}
		return clienttest.Action{}
	})
	lengths := make([]int, clients)
	var all sync.WaitGroup
	for i := range clients {
		p := f.dial()
		all.Go(func() {
			p.send("APPEND a x\n")
			lengths[i], _ = strconv.Atoi(p.line()[1:])
		})
	}
	all.Wait()
	if slices.Sort(lengths); len(slices.Compact(lengths)) != clients || lengths[0] != 1 || swaps.Load() != 2 {
		t.Errorf("%v in %d writes", lengths, swaps.Load())
	}
}

func TestScriptIsNotRepeated(t *testing.T) {
	f := start(t, Options{})
	p := f.dial()
	f.on(wire.RPCSwap, func(clienttest.Request) clienttest.Action { return clienttest.CutAfter })
	p.want(encode("EVAL", "return redis.call('incr', KEYS[1])", "1", "a")+"MULTI\nINCR a\nEXEC\nGET a",
		"-OUTCOMEUNKNOWN...", "+OK", "+QUEUED", "-OUTCOMEUNKNOWN...", "2")
}

func TestWatch(t *testing.T) {
	f := start(t, Options{AtomicPerKey: true})
	p, other := f.dial(), f.dial()
	p.want("SET a 1\nWATCH a", "+OK", "+OK")
	other.want("SET a 1", "+OK")
	p.want("WATCH a\nMULTI\nINCR a\nEXEC\nMULTI\nINCR a\nEXEC", "+OK", "+OK", "+QUEUED", "*-1", "+OK", "+QUEUED", "*1", ":2")
	p.want("WATCH a\nMULTI\nINCR b\nEXEC", "+OK", "+OK", "-CROSSSLOT...", "-EXECABORT...")
	p.want("WATCH a b\nMULTI\nINCR a\nEXEC", "-CROSSSLOT...", "+OK", "+QUEUED", "-EXECABORT...")

	var failed atomic.Bool
	f.on(wire.RPCGetVersion, func(clienttest.Request) clienttest.Action {
		if !failed.Swap(true) {
			return clienttest.Answer(wire.ErrOperationDisabled)
		}
		return clienttest.Action{}
	})
	p.want("WATCH a\nWATCH a\nMULTI\nINCR a\nEXEC", "-ERR read...", "+OK", "+OK", "+QUEUED", "*1", ":3")
	failed.Store(false)
	p.want("WATCH a\nMULTI\nINCR a\nEXEC\nGET a", "-ERR read...", "+OK", "+QUEUED", "-EXECABORT...", "3")
}

func TestBatchSaysWhichKeysFailed(t *testing.T) {
	f := start(t, Options{AtomicPerKey: true})
	f.on(wire.RPCSwap, func(r clienttest.Request) clienttest.Action {
		if r.Hash == keys.Hash([]byte("b")) {
			return clienttest.Answer(wire.ErrACLDeny)
		}
		return clienttest.Action{}
	})
	f.dial().want("MULTI\nINCR a\nINCR b\nMSET b 1 c 1\nEXEC\nMGET a b c", "+OK", "+QUEUED", "+QUEUED", "+QUEUED",
		"*3", ":1", "-NOPERM...", "-OUTCOMEUNKNOWN 1 of 2 writes failed...", "*3", "1", "$-1", "1")
}

//suite:norace
func TestTransactionsAreBounded(t *testing.T) {
	f := start(t, Options{})
	p := f.dial()
	p.want("MULTI", "+OK")
	set := encode("SET", "a", strings.Repeat("x", maxTransactionBytes/8-1000))
	p.want(strings.Repeat(set, 9)+"EXEC", append(slices.Repeat([]string{"+QUEUED"}, 8), "-ERR the transaction is too large...", "-EXECABORT...")...)
	p.want("MULTI\n"+set+"QUIT", "+OK", "+QUEUED", "+OK")
	if f.stop(); f.gateway.queuedBytes.Load() != 0 {
		t.Errorf("%d bytes are still counted", f.gateway.queuedBytes.Load())
	}
}

func TestScriptWithoutAKeyDoesNotProveReadiness(t *testing.T) {
	f := start(t, Options{})
	if f.dial().want(encode("EVAL", "return 1", "0")+"MULTI\nEXEC", ":1", "+OK", "*0"); f.gateway.monitor.answered.Load() != 0 {
		t.Error("it counts as an answer of the cluster")
	}
}

// scanPage returns the next cursor, and counts the keys.
func (p *peer) scanPage(cursor, options string, seen map[string]int) string {
	p.want("SCAN "+cursor+" "+options, "*2")
	cursor = p.line()
	n, _ := strconv.Atoi(p.line()[1:])
	for range n {
		seen[p.line()]++
	}
	return cursor
}

func TestScanSurvivesLostPositions(t *testing.T) {
	f := start(t, Options{AllowFlush: true})
	p := f.dial()
	for i := range 300 {
		p.want(fmt.Sprintf("SET k%d 1", i), "+OK")
	}
	must(t, f.table.Set(t.Context(), []byte("k-other"), []byte("row"), nil))
	seen := map[string]int{}
	for cursor, page := "0", 0; page == 0 || cursor != "0"; page++ {
		if cursor = p.scanPage(cursor, "MATCH k* COUNT 7", seen); page%8 == 7 && page < 30 {
			f.ForgetScans("t")
		}
	}
	if len(seen) != 300 {
		t.Errorf("%d keys", len(seen))
	}
	p.want("DBSIZE\nFLUSHDB now\nFLUSHDB\nDBSIZE", ":300", "-ERR syntax error", "+OK", ":0")
	if f.Rows("t") != 1 {
		t.Error("FLUSHDB has removed a row with a sort key")
	}
}

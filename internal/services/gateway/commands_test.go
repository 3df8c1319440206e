package gateway

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
)

// test/redis compares the commands with Redis. These tests cover what Redis has no equivalent of.

func TestKeyIsAHashKey(t *testing.T) {
	f := start(t, Options{})
	must(t, f.table.Set(t.Context(), []byte("alice"), nil, []byte("1")))
	must(t, f.table.Set(t.Context(), []byte("alice"), []byte("email"), []byte("2")))
	f.dial().want("GET alice\nDEL alice", "1", ":1")
	if f.Rows("t") != 1 {
		t.Error("DEL removed a row with a sort key")
	}
}

func TestRefusedCommandsHaveNoEffect(t *testing.T) {
	f := start(t, Options{})
	p := f.dial()
	for name := range refusals {
		p.want(name+" a 1", "-ERR "+strings.ToUpper(name)+" is not supported: ...")
	}
	p.want("LPUSH a 1\nSUBSCRIBE a\nNOPE\nSELECT 1", "-ERR unknown command 'LPUSH': lists are out of scope...",
		"-ERR unknown command 'SUBSCRIBE': publish and subscribe are out of scope...", "-ERR unknown command 'NOPE'...", "-ERR DB index is out...")
	p.want("MSET a 1 b 2\nMSETNX a 1 b 2\nFLUSHDB", "-"+errSeveralValues.Error(), "-CROSSSLOT...", "-ERR flushdb deletes all keys of table t, and is disabled...")
	p.want("MULTI\nSET a 1\nINCR b\nEXEC\nGET a", "+OK", "+QUEUED", "-"+errSeveralKeys.Error(),
		"-EXECABORT Transaction discarded: "+errSeveralKeys.Error(), "$-1")
	p.want("GEOADD a 1 1 x", "-ERR geoadd needs a geo index: start the gateway with --geo-table")
	p.want("MULTI\nDISCARD\nGET a", "+OK", "+OK", "$-1")
	if f.Rows("t") != 0 {
		t.Error("a refused command wrote")
	}
}

//suite:norace
func TestSizeLimits(t *testing.T) {
	p := start(t, Options{}).dial()
	x := func(n int) string { return strings.Repeat("x", n) }
	p.want(encode("SET", "", "1")+encode("MGET", "a", ""), "-ERR the key is empty...", "-ERR the key is empty...")
	p.want(encode("SET", x(65534), "1")+encode("SET", x(65535), "1"), "+OK", "-ERR the key is too long...")
	p.want(encode("SET", "a", x(2<<20)), "-"+errValueTooLarge.Error())
	p.want(encode("SET", "a", x(maxCommandBytes)), "-ERR command is too large...")
	p.want(encode(make([]string, maxArguments+1)...), "-ERR command is too large...")
	p.want(encode("SET", "a", x(900<<10))+"EXPIRE a 100\nTTL a", "+OK", ":1", ":...")
	p.want(encode("APPEND", "a", x(900<<10))+"SETBIT a 4294967295 1", "-ERR string exceeds...", "-ERR string exceeds...")
	p.want("MGET"+strings.Repeat(" a", 80), "-ERR the reply exceeds 64 MiB...")
	p.want("SET a 1 EX 2000000000\nEXPIREAT b 9000000000000000\nSTRLEN a", "-ERR set ...", ":0", ":921600")
}

func TestErrorCodesSayWhetherAWriteHappened(t *testing.T) {
	f := start(t, Options{})
	p := f.dial()
	f.on(wire.RPCIncr, func(clienttest.Request) clienttest.Action { return clienttest.CutAfter })
	p.want("INCR a", "-OUTCOMEUNKNOWN the write may or may not take effect...")
	p.want("GET a", "1") // it was not repeated

	f.on(wire.RPCCheckAndMutate, func(r clienttest.Request) clienttest.Action {
		if r.Hash == keys.Hash([]byte("b")) {
			return clienttest.Answer(wire.ErrACLDeny)
		}
		return clienttest.Action{}
	})
	p.want("DEL b\nDEL b b\nDEL a b", "-NOPERM...", "-NOPERM...",
		"-OUTCOMEUNKNOWN 1 of 2 writes failed, and the others took effect...")

	for _, outcome := range []error{client.ErrBusy, client.ErrUnavailable} {
		if got := errorText(&client.Error{Op: "set", Outcome: outcome}); !strings.HasPrefix(got, "UNAVAILABLE ") {
			t.Errorf("%v: %s", outcome, got)
		}
	}
}

func TestDroppedTable(t *testing.T) {
	f := start(t, Options{})
	p := f.dial()
	p.want("SET a 1", "+OK")
	must(t, f.sdk.DropTable(t.Context(), "t", client.DropOptions{}))
	const missing = "-ERR table not found: create it with pegasus table create t, " +
		"or if it was dropped, run pegasus table recall t"
	p.want("GET a\nMGET a b\nDEL a b", missing, missing, missing)
	must(t, f.CreateTable("t", 2))
	p.want("INCR a", ":1")
}

func TestKeysNeverExpireEarly(t *testing.T) {
	f := start(t, Options{})
	p := f.dial()
	for _, command := range []string{"SET a 1 PX 100001", "SETEX a 101 1", "PEXPIRE a 100999"} {
		ttl := 100001 * time.Millisecond
		before := time.Now().Truncate(time.Millisecond)
		p.want(command, "...")
		after := time.Now()
		var expires time.Time
		for row, err := range f.table.ScanAll(t.Context(), client.ScanOptions{WithTTL: true}) {
			must(t, err)
			expires = row.Expires
		}
		if expires.Before(before.Add(ttl)) || expires.After(after.Add(ttl+2*time.Second)) {
			t.Errorf("%s at %s: expires at %s", command, before, expires)
		}
		asked := time.Now()
		p.send("PTTL a\n")
		left, err := strconv.Atoi(p.line()[1:])
		must(t, err)
		if d := time.Duration(left) * time.Millisecond; d > expires.Sub(asked)+time.Millisecond || d < time.Until(expires)-time.Millisecond {
			t.Errorf("%s: PTTL %s, but %s remain", command, d, time.Until(expires))
		}
	}
}

// The other write comes between EXPIRE's read and its write.
func TestExpireRacingWithAWrite(t *testing.T) {
	for _, c := range []struct {
		write func(*client.Table) error
		want  []string
	}{
		{func(tab *client.Table) error { return tab.Set(t.Context(), []byte("a"), nil, []byte("new")) },
			[]string{":1", "new", ":9..."}},
		{func(tab *client.Table) error { return tab.Set(t.Context(), []byte("a"), nil, nil) },
			[]string{":1", "", ":9..."}},
		{func(tab *client.Table) error { return tab.Delete(t.Context(), []byte("a"), nil) },
			[]string{":0", "$-1", ":-2"}},
	} {
		f := start(t, Options{})
		write := sync.OnceValue(func() error { return c.write(f.table) })
		f.on(wire.RPCSwap, func(clienttest.Request) clienttest.Action {
			if err := write(); err != nil {
				t.Error(err)
			}
			return clienttest.Action{}
		})
		p := f.dial()
		p.want("SET a old", "+OK")
		p.want("EXPIRE a 990\nGET a\nTTL a", c.want...)
	}
}

func TestOldNodes(t *testing.T) {
	f := start(t, Options{})
	f.on(wire.RPCGetVersion, func(clienttest.Request) clienttest.Action { return clienttest.Answer(wire.ErrHandlerNotFound) })
	f.dial().want("SET a 1\nEXPIRE a 990\nTTL a\nAPPEND a 1\nEXPIRE a 0\nEXISTS a",
		"+OK", ":1", ":9...", "-ERR this command needs nodes of release 0.3.0...", ":1", ":0")
}

// Redis has these since 8.4, so test/redis cannot compare them.
func TestCompareAndSetOrDelete(t *testing.T) {
	p := start(t, Options{}).dial()
	p.want("SET l me IFEQ me\nDELEX l IFEQ me\nEXISTS l", "$-1", ":0", ":0")
	p.want("SET l me NX\nSET l you IFEQ you\nDELEX l IFEQ you\nDELEX l IFEQ m\nGET l", "+OK", "$-1", ":0", ":0", "me")
	p.want("SET l me IFEQ me PX 990000\nTTL l", "+OK", ":9...")
	p.want("SET l x IFEQ you GET\nSET l next GET ifeq me\nTTL l", "me", "me", ":-1")
	p.want("SET l x NX IFEQ next\nSET l x IFEQ next XX\nSET l x IFEQ next NX\nSET l x IFEQ\nDELEX l IS next",
		slices.Repeat([]string{"-ERR syntax error"}, 5)...)
	p.want("DELEX l IFEQ\nDELEX l IFNE x\nSET l x IFDEQ 0", "-ERR wrong number...", "-ERR IFNE is not supported...",
		"-ERR IFDEQ is not supported...")
	p.want("DELEX l IFEQ next\nEXISTS l\nSET l 1\nDELEX l\nDELEX l", ":1", ":0", "+OK", ":1", ":0")
	p.want(encode("SET", "l", "1", "IFEQ", "")+encode("SET", "l", "")+encode("DELEX", "l", "IFEQ", ""), "$-1", "+OK", ":1")
}

func TestGeoSetNeedsAName(t *testing.T) {
	f := start(t, Options{GeoTable: "cells"})
	must(t, f.CreateTable("cells", 2))
	const refused = "-ERR the name of the geo set is empty..."
	f.dial().want("SET a 1\n"+encode("GEOADD", "", "1", "1", "a")+encode("ZREM", "", "a")+encode("GEOPOS", "", "a")+"GET a",
		"+OK", refused, refused, refused, "1")
}

func TestPTTLOfALiveKeyIsPositive(t *testing.T) {
	f := start(t, Options{})
	must(t, f.table.Set(t.Context(), []byte("a"), []byte("other"), nil, client.WithTTL(time.Hour)))
	p := f.dial()
	p.want("PTTL a\nSET a 1\nPTTL a", ":-2", "+OK", ":-1")
	for range 3 {
		p.want("SET a 1 PX 1", "+OK")
		p.send("PTTL a\n")
		if left, err := strconv.Atoi(p.line()[1:]); err != nil || left != -2 && (left < 1 || left > 1001) {
			t.Errorf("PTTL %d, %v: want 1 to 1001, or -2 once it has expired", left, err)
		}
	}
}

func TestDenialsNameTheRole(t *testing.T) {
	f := start(t, Options{})
	f.SetFault(func(r clienttest.Request) clienttest.Action {
		if r.Meta {
			return clienttest.Action{}
		}
		return clienttest.Answer(wire.ErrACLDeny)
	})
	f.dial().want("GET a\nSET a 1\nINCR a\nMGET a b", "-NOPERM this command needs the role read on table t",
		"-NOPERM this command needs the role write on table t",
		"-NOPERM this command needs the roles read and write on table t",
		"-NOPERM this command needs the role read on table t")
}

func TestInfoHasTheFieldsOfStat(t *testing.T) {
	p := start(t, Options{}).dial()
	p.want("INFO memory", "# Memory")
	if n, err := strconv.Atoi(strings.TrimPrefix(p.line(), "used_memory:")); n <= 0 || err != nil {
		t.Errorf("used_memory %d, %v", n, err)
	}
}

func TestPasswordMayEndInANewline(t *testing.T) {
	start(t, Options{Password: "sesame"}).dial().want(encode("AUTH", "\n")+encode("AUTH", "sesame\n"), "-WRONGPASS...", "+OK")
}

func TestKeysThatFindsNothingInTimeNamesScan(t *testing.T) {
	f := start(t, Options{})
	f.on(wire.RPCGetScanner, func(clienttest.Request) clienttest.Action { return clienttest.Action{Silent: true} })
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	err := listKeys(ctx, &call{session: &session{gateway: f.gateway}, table: f.table, command: commands["keys"], args: [][]byte{[]byte("rare*")}})
	if text := errorText(err); !strings.HasPrefix(text, "UNAVAILABLE ") || !strings.HasSuffix(text, "use SCAN") {
		t.Error(text)
	}
}

package gateway

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/wire"
)

func TestHashesAreOptIn(t *testing.T) {
	f := start(t, Options{})
	must(t, f.table.Set(t.Context(), []byte("h"), []byte("a"), nil))
	f.dial().want("HGET h a\nCOMMAND INFO hget\nEXISTS h\nTTL h\nDBSIZE\nEVAL \"return redis.call('hlen','h')\" 0",
		"-ERR unknown command 'HGET': start the gateway with --hashes...", "*1", "$-1", ":0", ":-2", ":0", "-ERR unknown command 'hlen'...")
}

func TestFieldsAreRows(t *testing.T) {
	f := start(t, Options{Hashes: true, AllowFlush: true})
	must(t, f.table.Set(t.Context(), []byte("h"), []byte("a"), []byte("1")))
	must(t, f.table.Set(t.Context(), nil, []byte("no key"), nil))
	p := f.dial()
	p.want("HSET h b 2\nEXPIRE h 1000\nHGETALL h", ":1", ":1", "*4", "a", "1", "b", "2")
	if value, err := f.table.Get(t.Context(), []byte("h"), []byte("b")); string(value) != "2" || f.Rows("t") != 3 {
		t.Errorf("%q, %v, among %d rows", value, err, f.Rows("t"))
	}
	p.want("SET s 1\nDBSIZE\nKEYS h\nSCAN 0 TYPE hash COUNT 99\nSCAN 0 TYPE string COUNT 99",
		"+OK", ":2", "*1", "h", "*2", "0", "*1", "h", "*2", "0", "*1", "s")
	if p.want("FLUSHDB", "+OK"); f.Rows("t") != 1 {
		t.Errorf("%d rows after FLUSHDB", f.Rows("t"))
	}
}

func TestStringBesideAHash(t *testing.T) {
	p := start(t, Options{Hashes: true}).dial()
	p.want("HSET k a 1\nGET k\nSET k s\nTYPE k\nHGETALL k\nHSET k b 2\nGET k", ":1", "$-1", "+OK", "+string", "*2", "a", "1", ":1", "s")
	p.want("HGET k \"\"\nHGET k \"\"\nHDEL k \"\"\nHSET k c 1 \"\" 1\nHLEN k", "$-1", "$-1", ":0", "-ERR the field is empty...", ":2")
	p.want("EXPIREAT k 3000000000\nHEXPIRETIME k FIELDS 1 a\nEXPIRETIME k\nGETDEL k\nTYPE k", ":1", "*1", ":3000000000", ":3000000000", "s", "+hash")
	p.want("SET k s\nDEL k\nEXISTS k", "+OK", ":1", ":0")
}

// The times are in 2065, and only their last digit matters.
func TestExpiriesOfFields(t *testing.T) {
	p := start(t, Options{Hashes: true}).dial()
	for commands, want := range map[string]string{ // of a, b, c and the key
		"EXPIREAT k @5; HSET k c 1":                                           "@5 @5 @5 @5",
		"EXPIREAT k @5; HINCRBY k c 1; HSET k a 2":                            "@5 @5 @5 @5",
		"EXPIREAT k @5; HDEL k a b; HSETNX k c 1":                             "-2 -2 -1 -1",
		"EXPIREAT k @5; PERSIST k; HSET k c 1":                                "-1 -1 -1 -1",
		"HEXPIREAT k @3 FIELDS 1 a; HSET k c 1":                               "@3 -1 -1 -1",
		"HEXPIREAT k @3 FIELDS 1 a; HINCRBY k a 1; HINCRBYFLOAT k a 1":        "@3 -1 -2 -1",
		"HEXPIREAT k @3 FIELDS 1 a; HSET k a 2":                               "-1 -1 -2 -1",
		"HEXPIREAT k @3 FIELDS 1 a; EXPIREAT k @5; HSET k c 1; EXPIREAT k @7": "@7 @7 @7 @7",
		"HEXPIREAT k @3 FIELDS 1 a; EXPIREAT k @5; PERSIST k":                 "-1 -1 -2 -1",
		"HEXPIREAT k @7 FIELDS 1 a; EXPIREAT k @5":                            "@5 @5 -2 @5",
		"HEXPIREAT k @3 FIELDS 1 a; HEXPIREAT k @4 FIELDS 1 b; HSET k c 1":    "@3 @4 @4 @4",
		"EXPIREAT k @5; HPERSIST k FIELDS 1 a; HSET k c 1":                    "-1 @5 -1 -1",
		"HEXPIREAT k @3 FIELDS 1 a; HEXPIREAT k @4 NX FIELDS 3 a b c":         "@3 @4 -2 @4",
		"HEXPIREAT k @3 FIELDS 1 a; HEXPIREAT k @4 GT FIELDS 2 a b":           "@4 -1 -2 -1",
		"HEXPIREAT k @3 FIELDS 1 a; HPEXPIREAT k @3001 LT FIELDS 2 a b":       "@3 @4 -2 @4",
		"HEXPIRE k 0 FIELDS 1 a; HEXPIRE k 9999999999 FIELDS 1 b":             "-2 -1 -2 -1",
		"HSET k fields 1; HEXPIREAT k @3 FIELDS 2 fields a; HDEL k b":         "@3 -2 -2 @3",
		"EXPIREAT k @5; HEXPIREAT k @3 FIELDS 1 a; HSET k c 1":                "@3 @5 @5 @5",
		"EXPIREAT k @3; HPERSIST k FIELDS 1 a; EXPIREAT k @5":                 "@5 @5 -2 @5",
		"EXPIREAT k @3; HPERSIST k FIELDS 1 a; PERSIST k":                     "-1 -1 -2 -1",
		"EXPIREAT k @3; SET k s; PERSIST k":                                   "-1 -1 -2 -1",
		"EXPIRE k 0":                                                          "-2 -2 -2 -2",
	} {
		for _, frame := range []string{"%s", "MULTI; %s; EXEC"} {
			p.send(strings.NewReplacer("; ", "\n", "@", "300000000").Replace("DEL k; HSET k a 1 b 1; "+fmt.Sprintf(frame, commands)) + "\nECHO done\n")
			for p.line() != "done" {
			}
			p.want("HEXPIRETIME k FIELDS 3 a b c\nEXPIRETIME k", "*3")
			got := strings.NewReplacer("300000000", "@", ":", "").Replace(strings.Join([]string{p.line(), p.line(), p.line(), p.line()}, " "))
			if got != want {
				t.Errorf(frame+": got %s, want %s", commands, got, want)
			}
		}
	}
	p.want("HSET r a 1 b 1\nHEXPIRE r 100 XX FIELDS 2 a c\nHEXPIRE r 100 FIELDS 1 a\nHPERSIST r FIELDS 3 a b c\nHPEXPIRE r 0 FIELDS 1 b\nHTTL r FIELDS 2 a b",
		":2", "*2", ":0", ":-2", "*1", ":1", "*3", ":1", ":-1", ":-2", "*1", ":2", "*2", ":-1", ":-2")
	p.want("HEXPIRE r -1 FIELDS 1 a\nHEXPIRE r 1 FIELDS 2 a\nHEXPIRE r 1 NOPE 1 a\nHTTL r FIELDS 0 a\nHEXPIRE r 1 NX NX FIELDS",
		"-ERR invalid expire time...", "-ERR The `numfields`...", "-ERR Mandatory...", "-ERR Number of fields...", "-ERR Mandatory...")
}

func (f *fixture) fill(key string, fields int, value []byte, opts ...client.WriteOption) {
	var rows []client.KeyValue
	for i := range fields {
		if rows = append(rows, client.KeyValue{SortKey: fmt.Appendf(nil, "f%05d", i), Value: value}); len(rows)*(len(value)+32) > 500_000 || i == fields-1 {
			must(f.t, f.table.MultiSet(f.t.Context(), []byte(key), rows, opts...))
			rows = nil
		}
	}
}

func TestLargeHashesAreNeverAnsweredInPart(t *testing.T) {
	f := start(t, Options{Hashes: true})
	f.fill("heavy", 36, make([]byte, 500_000))
	p, tooLarge := f.dial(), "-"+errHashTooLarge.Error()
	p.want("HGETALL heavy\nHVALS heavy\nWATCH heavy\nUNWATCH\nHLEN heavy\nTTL heavy", tooLarge, tooLarge, tooLarge, "+OK", ":36", ":-1")
	f.fill("wide", 3, make([]byte, 500_000))
	p.want("EXPIRE wide 100\nHTTL wide FIELDS 1 f00000\nDEL wide heavy", "-ERR the command must write more...", "*1", ":-1", ":2")

	f.fill("many", client.MaxSelectedRows+1, nil, client.WithTTL(time.Hour))
	p.want("HLEN many\nDEL many\nHSET many a 1\nHINCRBY many f00007 1\nHDEL many f00001\nHLEN many",
		tooLarge, tooLarge, "-"+errExpiryUnknown.Error(), "-ERR hash value is not an integer", ":1", ":65536")
}

func TestScriptsFindTheirFields(t *testing.T) {
	f := start(t, Options{Hashes: true})
	f.fill("small", 10, []byte("1"))
	f.fill("large", 2000, []byte("1"))
	var reads atomic.Int32
	f.on(wire.RPCSelect, func(clienttest.Request) clienttest.Action { reads.Add(1); return clienttest.Action{} })
	const sum = `local n = 0 for i = 0, ARGV[1] - 1 do n = n + redis.call('hincrby', KEYS[1], string.format('f%05d', i), 1) end return n`
	const named = `local n = 0 for _, f in ipairs(ARGV) do n = n + redis.call('hget', KEYS[1], f) end return n`
	for _, c := range []struct {
		args  []string
		want  string
		reads int32
	}{
		{[]string{sum, "1", "small", "10"}, ":20", 2},
		{[]string{sum, "1", "large", "2000"}, ":4000", 11},
		{[]string{named, "1", "large", "f01000", "f01500", "f01999"}, ":6", 2},
	} {
		reads.Store(0)
		if f.dial().want(encode(append([]string{"EVAL"}, c.args...)...), c.want); reads.Load() != c.reads {
			t.Errorf("%q: %d reads, want %d", c.args[2:], reads.Load(), c.reads)
		}
	}
}

func TestFieldBetweenReadAndSwapGetsTheExpiry(t *testing.T) {
	f := start(t, Options{Hashes: true})
	p := f.dial()
	p.want("HSET k a 1", ":1")
	var raced atomic.Bool
	f.on(wire.RPCSwapRows, func(clienttest.Request) clienttest.Action {
		if !raced.Swap(true) {
			must(t, f.table.Set(t.Context(), []byte("k"), []byte("b"), nil))
		}
		return clienttest.Action{}
	})
	p.want("EXPIREAT k 3000000000\nHEXPIRETIME k FIELDS 1 b", ":1", "*1", ":3000000000")
	f.on(wire.RPCSwapRows, func(clienttest.Request) clienttest.Action { return clienttest.CutAfter })
	p.want("HINCRBY k a 1\nHGET k a", "-OUTCOMEUNKNOWN...", "2")
	f.on(wire.RPCSelect, func(clienttest.Request) clienttest.Action { return clienttest.Answer(wire.ErrHandlerNotFound) })
	p.want("EXPIRE k 1\nDEL k", "-ERR --hashes needs nodes...", "-ERR --hashes needs nodes...")
}

func TestCommandsOnKeysLeaveValuesAtTheNode(t *testing.T) {
	for _, name := range strings.Fields("exists type ttl del expire persist") {
		if s := commands[name].needs(nil).selection(); !s.NoValues || len(s.SortKeys) > 0 {
			t.Errorf("%s selects %+v", name, s)
		}
	}
	p := start(t, Options{Hashes: true}).dial()
	p.want("SET s value\nHSET h a 1 b 2", "+OK", ":2")
	p.want("EXISTS s h\nTYPE s\nTYPE h\nEXPIREAT s 3000000000\nEXPIRE h 100\nEXPIRETIME s\nPERSIST h\nTTL h\nGET s\nHGET h b\nDEL s h",
		":2", "+string", "+hash", ":1", ":1", ":3000000000", ":1", ":-1", "value", "2", ":2")
}

func TestFieldsAreSetUnderTheLongestKey(t *testing.T) {
	p, key := start(t, Options{Hashes: true}).dial(), strings.Repeat("k", 65534)
	p.want(encode("HSET", key, "a", "1")+encode("HINCRBY", key, "b", "2")+encode("HLEN", key)+encode("EXPIRE", key, "100")+encode("DEL", key),
		":1", ":2", ":2", ":1", ":1")
}

func TestFlushDeletesLongKeysInSeveralBatches(t *testing.T) {
	p := start(t, Options{Hashes: true, AllowFlush: true}).dial()
	for i := range 50 {
		p.want(encode("HSET", strings.Repeat("k", flushBatchBytes/20), strconv.Itoa(i), "1"), ":1")
	}
	p.want("FLUSHDB\nDBSIZE", "+OK", ":0")
}

func TestFieldExpiryOfZeroDeletesAfterAnyDelay(t *testing.T) {
	r := rowWithHash([]byte("k"), need{}, client.Selected{All: true, Rows: []client.Row{{SortKey: []byte("a"), Value: []byte("1")}}})
	r.began = r.began.Add(-time.Second)
	c := &call{command: commands["hexpire"], args: bytes.Fields([]byte("k 0 FIELDS 1 a"))}
	if err := expireFields(inSeconds)(c, r); err != nil || r.field([]byte("a")).exists {
		t.Errorf("the reply is %q: %v", c.buf, err)
	}
}

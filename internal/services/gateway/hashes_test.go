package gateway

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/services/gateway/expiryrow"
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
	p.want("EXPIREAT k 3000000000\nHEXPIRETIME k FIELDS 1 a\nEXPIRETIME k\nGETDEL k\nTYPE k", ":1", "*1", ":-1", ":3000000000", "s", "+hash")
	p.want("SET k s\nDEL k\nEXISTS k", "+OK", ":1", ":0")
}

// storedRows describes the rows of key k by their expiries, with "+" for that of its expiries.
func (f *fixture) storedRows() string {
	var rows []string
	for r, err := range f.table.Scan(f.t.Context(), []byte("k"), client.SortKeyRange{}, client.ScanOptions{WithTTL: true}) {
		must(f.t, err)
		rows = append(rows, strings.Replace(string(r.SortKey), expiryrow.SortKey, "+", 1)+fmt.Sprint(max(r.Expires.Unix(), 3e9)-3e9))
	}
	return strings.Join(rows, " ")
}

// The times are in 2065, and only their last digit matters. In the rows, 0 is never.
func TestExpiriesOfFields(t *testing.T) {
	f := start(t, Options{Hashes: true})
	p := f.dial()
	for commands, want := range map[string]string{ // the own expiries of a, b and c, that of the key, and the rows
		"EXPIREAT k @5; HSET k c 1":                                            "-1 -1 -1 @5: a5 b5 c5",
		"EXPIREAT k @5; HINCRBY k c 1; HSET k a 2":                             "-1 -1 -1 @5: a5 b5 c5",
		"EXPIREAT k @5; HDEL k a b; HSETNX k c 1":                              "-2 -2 -1 -1: c0",
		"EXPIREAT k @5; PERSIST k; HSET k c 1":                                 "-1 -1 -1 -1: a0 b0 c0",
		"EXPIREAT k @5; HPERSIST k FIELDS 1 a; HSET k c 1":                     "-1 -1 -1 @5: a5 b5 c5",
		"HEXPIREAT k @3 FIELDS 1 a; HSET k c 1":                                "@3 -1 -1 -1: a3 b0 c0 +3",
		"HEXPIREAT k @3 FIELDS 1 a; HINCRBY k a 1; HINCRBYFLOAT k a 1":         "@3 -1 -2 -1: a3 b0 +3",
		"HEXPIREAT k @3 FIELDS 1 a; HSET k a 2; EXPIREAT k @5":                 "-1 -1 -2 @5: a5 b5",
		"HEXPIREAT k @3 FIELDS 1 a; EXPIREAT k @5; HSET k c 1; EXPIREAT k @7":  "@3 -1 -1 @7: a3 b7 c7 +7",
		"HEXPIREAT k @3 FIELDS 1 a; EXPIREAT k @5; PERSIST k":                  "@3 -1 -2 -1: a3 b0 +3",
		"HEXPIREAT k @7 FIELDS 1 a; EXPIREAT k @5; HINCRBY k a 1":              "@7 -1 -2 @5: a5 b5 +5",
		"HEXPIREAT k @7 FIELDS 1 a; EXPIREAT k @5; EXPIREAT k @9":              "@7 -1 -2 @9: a7 b9 +9",
		"EXPIREAT k @5; HEXPIREAT k @5 FIELDS 1 a; PERSIST k":                  "@5 -1 -2 -1: a5 b0 +5",
		"EXPIREAT k @5; HEXPIREAT k @7 FIELDS 1 a; HSET k a 2; PERSIST k":      "-1 -1 -2 -1: a0 b0",
		"HEXPIREAT k @3 FIELDS 1 a; HEXPIREAT k @4 FIELDS 1 b; HSET k c 1":     "@3 @4 -1 -1: a3 b4 c0 +4",
		"HEXPIREAT k @3 FIELDS 1 a; HEXPIREAT k @4 NX FIELDS 3 a b c":          "@3 @4 -2 -1: a3 b4 +4",
		"HEXPIREAT k @3 FIELDS 1 a; HEXPIREAT k @4 GT FIELDS 2 a b":            "@4 -1 -2 -1: a4 b0 +4",
		"HEXPIREAT k @3 FIELDS 1 a; HPEXPIREAT k @3001 LT FIELDS 2 a b":        "@3 @4 -2 -1: a3 b4 +4",
		"HEXPIRE k 0 FIELDS 1 a; HEXPIRE k 9999999999 FIELDS 1 b":              "-2 -1 -2 -1: b0",
		"HSET k fields 1; HEXPIREAT k @3 FIELDS 2 fields a; HDEL k b":          "@3 -2 -2 -1: a3 fields3 +3",
		"EXPIREAT k @5; HEXPIREAT k @3 FIELDS 1 a; HDEL k b; HSET k c 1":       "@3 -2 -1 @5: a3 c5 +5",
		"EXPIREAT k @5; HEXPIREAT k @3 FIELDS 1 a; HDEL k a b; HSET k c 1":     "-2 -2 -1 -1: c0",
		"HSETEX k EXAT @3 FIELDS 1 c 1; HSETEX k KEEPTTL FIELDS 2 a 2 c 2":     "-1 -1 @3 -1: a0 b0 c3 +3",
		"HGETEX k EXAT @3 FIELDS 2 a b; HGETEX k PERSIST FIELDS 1 b":           "@3 -1 -2 -1: a3 b0 +3",
		"HSETEX k FNX EXAT @3 FIELDS 2 c 1 a 2; HSETEX k FXX FIELDS 2 a 2 c 1": "-1 -1 -2 -1: a0 b0",
		"HEXPIREAT k @3 FIELDS 1 a; HGETDEL k FIELDS 2 a b":                    "-2 -2 -2 -2: ",
		"HEXPIREAT k @3 FIELDS 1 a; EXPIRE k 0":                                "-2 -2 -2 -2: ",
		"EXPIREAT k @3; SET k s; PERSIST k":                                    "-1 -1 -2 -1: 0 a0 b0",
	} {
		for _, frame := range []string{"%s", "MULTI; %s; EXEC"} {
			p.send(strings.NewReplacer("; ", "\n", "@", "300000000").Replace("DEL k; HSET k a 1 b 1; "+fmt.Sprintf(frame, commands)) + "\nECHO done\n")
			for p.line() != "done" {
			}
			p.want("HEXPIRETIME k FIELDS 3 a b c\nEXPIRETIME k", "*3")
			got := strings.NewReplacer("300000000", "@", ":", "").Replace(strings.Join([]string{p.line(), p.line(), p.line(), p.line()}, " "))
			if got += ": " + f.storedRows(); got != want {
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

//suite:norace
func TestLargeHashesAreNeverAnsweredInPart(t *testing.T) {
	f := start(t, Options{Hashes: true})
	f.fill("heavy", 36, make([]byte, 500_000))
	p, tooLarge := f.dial(), "-"+errHashTooLarge.Error()
	p.want("HGETALL heavy\nHVALS heavy\nWATCH heavy\nUNWATCH\nHLEN heavy\nTTL heavy", tooLarge, tooLarge, tooLarge, "+OK", ":36", ":-1")
	f.fill("wide", 3, make([]byte, 500_000))
	p.want("EXPIRE heavy 100\nTTL heavy\nEXPIRE wide 100\nDEL wide heavy", "-ERR the command must write more...", ":-1", ":1", ":2")

	f.fill("many", client.MaxSelectedRows+1, nil, client.WithExpiry(time.Unix(3e9, 0)))
	p.want("HLEN many\nDEL many\nEXPIRE many 100\nMULTI\nUNLINK many\nEXEC", tooLarge, tooLarge, tooLarge, "+OK", "+QUEUED", "*1", tooLarge)
	p.want("MULTI\nHINCRBY many a 1\nEXPIREAT many 3000000000\nEXEC\nEXPIRETIME many", "+OK", "+QUEUED", "+QUEUED", "*2", ":1", ":1", ":3000000000")
	p.want("HDEL many a f00001\nHLEN many\nEXPIREAT many 3000000001\nEXPIRETIME many", ":2", ":65536", ":1", ":3000000001")
	p.want("HSET many a 1 b 1\nHEXPIRE many 100 FIELDS 1 a\nUNLINK many none", ":2", "*1", ":1", ":1")
	if rows := f.Rows("t"); rows != 0 {
		t.Errorf("%d rows are left", rows)
	}
}

// The same deadline again reads a few rows, and still finds a row that another client has given another expiry.
func TestSameExpiryOfALargeHash(t *testing.T) {
	f := start(t, Options{Hashes: true})
	f.fill("k", 1000, []byte("1"), client.WithExpiry(time.Unix(3e9, 0)))
	var reads atomic.Int32
	f.on(wire.RPCSelect, func(clienttest.Request) clienttest.Action { reads.Add(1); return clienttest.Action{} })
	p := f.dial()
	for _, outlier := range []string{"", "f00900"} {
		if outlier != "" {
			must(t, f.table.Set(t.Context(), []byte("k"), []byte(outlier), nil))
		}
		reads.Store(0)
		p.want("MULTI\nHINCRBY k f00500 0\nEXPIREAT k 3000000000\nEXEC", "+OK", "+QUEUED", "+QUEUED", "*2", ":1", ":1")
		if reads.Load() != 1 {
			t.Errorf("%d reads with the outlier %q", reads.Load(), outlier)
		}
		p.want("EXPIRETIME k", ":3000000000")
	}
}

func TestRowOfExpiriesIsNoField(t *testing.T) {
	f := start(t, Options{Hashes: true, AllowFlush: true})
	p, name := f.dial(), expiryrow.SortKey
	p.want("HSET k a 1\nEXPIRE k 1000\nHEXPIRE k 100 FIELDS 1 a\nHGETALL k\nHLEN k\nHSCAN k 0", ":1", ":1", "*1", ":1", "*2", "a", "1", ":1", "*2", "0", "*2", "a", "1")
	p.want(encode("HGET", "k", name)+encode("HGET", "k", name), "$-1", "$-1")
	p.want(encode("HDEL", "k", name)+encode("HSET", "k", name, "1"), ":0", "-ERR the field...")

	must(t, f.table.Delete(t.Context(), []byte("k"), []byte("a"))) // as when it expires
	p.want("EXISTS k\nTTL k\nDBSIZE\nKEYS *\nSCAN 0 COUNT 99\nEXPIRE k 5", ":0", ":-2", ":0", "*0", "*2", "0", "*0", ":0")
	must(t, f.table.Set(t.Context(), []byte("k"), []byte("\xff"), nil)) // which sorts after the row
	p.want("DBSIZE\nSCAN 0 TYPE hash COUNT 99", ":1", "*2", "0", "*1", "k")

	must(t, f.table.Set(t.Context(), []byte("k"), []byte(name), []byte(`{"format":2}`)))
	p.want("HLEN k\nHSET k a 1\nEXPIRE k 5\nDEL k", ":1", "-ERR the row...", "-ERR the row...", ":1")
	if p.want("HSETEX k EX 100 FIELDS 1 a 1\nFLUSHDB", ":1", "+OK"); f.Rows("t") != 0 {
		t.Errorf("%d rows are left", f.Rows("t"))
	}
}

// change runs commands on a hash with the permanent field a, and returns its changes.
func change(t *testing.T, found client.Selected, commands ...string) (replies, changes string) {
	found.All, found.Now = true, time.Unix(3e9, 0)
	found.Rows = []client.Row{{SortKey: []byte("a"), Value: []byte("1")}}
	r := rowWithHash([]byte("k"), wholeCopy(nil), found)
	s := &session{gateway: &Gateway{opts: Options{Hashes: true}}}
	for _, line := range commands {
		args := bytes.Fields([]byte(strings.ReplaceAll(line, "@", "300000000")))
		reply, err := call{session: s, command: s.gateway.lookup(string(args[0])), args: args[1:]}.within(t.Context(), r)
		must(t, err)
		replies += string(reply)
	}
	all, err := r.changes()
	must(t, err)
	for _, c := range all {
		changes += fmt.Sprintf("%s%d ", strings.Replace(string(c.SortKey), expiryrow.SortKey, "+", 1), max(c.Expires.Unix(), 3e9)-3e9)
	}
	return replies, changes
}

func TestNoRowOfExpiriesBeforeTheClusterVersion(t *testing.T) {
	replies, changes := change(t, client.Selected{ClusterVersion: 4}, "hexpireat k @3 FIELDS 1 a", "hexpiretime k FIELDS 1 a", "hsetex k EX 5 FIELDS 1 b 1")
	if changes != "a3 " || !strings.Contains(replies, ":3000000003") || !strings.Contains(replies, "needs cluster version 5") {
		t.Errorf("%q, with the changes %s", replies, changes)
	}
}

func TestDefaultTTLBecomesThatOfTheHash(t *testing.T) {
	for commands, want := range map[string]string{
		"hexpireat k @3 FIELDS 1 a; hset k b 1":                "+5 a3 b5 ",
		"hexpireat k @7 FIELDS 1 a; hset k b 1":                "+7 a7 b5 ",
		"expireat k @5; hset k b 1; hexpireat k @7 FIELDS 1 a": "+7 a7 b5 ", // as if the node had given the hash that default
		"hexpireat k @7 FIELDS 1 a; hset k b 1; expireat k @6": "+6 a6 b6 ",
		"hexpireat k @7 FIELDS 1 a; expireat k @6; persist k":  "+7 a7 ",
	} {
		_, changes := change(t, client.Selected{ClusterVersion: 5, DefaultTTL: 5 * time.Second}, strings.Split(commands, "; ")...)
		if changes != want {
			t.Errorf("%s: got %s, want %s", commands, changes, want)
		}
	}
}

// Another client may have extended all rows.
func TestExpiryThatHasPassedIsNotInherited(t *testing.T) {
	f := start(t, Options{Hashes: true})
	stale := client.KeyValue{SortKey: []byte(expiryrow.SortKey), Value: expiryrow.Row{Key: time.Unix(1.7e9, 0)}.Encode()}
	must(t, f.table.MultiSet(t.Context(), []byte("k"), []client.KeyValue{stale, {SortKey: []byte("a")}}, client.WithTTL(time.Hour)))
	f.dial().want("HSET k b 1\nHGET k b\nTTL k", ":1", "1", ":-1")
}

func TestRedissonLockIsRefusedAtOnce(t *testing.T) {
	const script = `if redis.call('hexists', KEYS[1], ARGV[2]) == 0 then redis.call('hset', KEYS[1], ARGV[2], 1) ` +
		`redis.call('pexpire', KEYS[1], ARGV[1]) end return redis.call('pttl', KEYS[1]) > 0`
	p := start(t, Options{Hashes: true}).dial()
	p.want(encode("EVAL", script, "1", "k", "30000", "6ba7b810-9dad-11d1-80b4-00c04fd430c8:41")+"EXISTS k", "-ERR the locks of Redisson...", ":0")
	p.want(encode("EVAL", script, "1", "k", "30000", "worker:41"), ":1")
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
	p.want("EXPIREAT k 3000000000\nEXPIRETIME k", ":1", ":3000000000")
	f.on(wire.RPCSwapRows, func(clienttest.Request) clienttest.Action { return clienttest.CutAfter })
	p.want("HINCRBY k a 1\nHGET k a", "-OUTCOMEUNKNOWN...", "2")
	f.on(wire.RPCSelect, func(clienttest.Request) clienttest.Action { return clienttest.Answer(wire.ErrHandlerNotFound) })
	p.want("EXPIRE k 1\nDEL k", "-ERR --hashes needs nodes...", "-ERR --hashes needs nodes...")
}

func TestCommandsOnKeysLeaveValuesAtTheNode(t *testing.T) {
	for _, name := range strings.Fields("exists type ttl del expire persist") {
		if s := commands[name].needs(nil).selection(); !s.NoValues || slices.ContainsFunc(s.SortKeys, func(key []byte) bool { return len(key) == 0 }) {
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

// Another client has added a row without an expiry. No field may then expire before the time that TTL or HTTL reports.
func TestPermanentRowHidesNoDeadline(t *testing.T) {
	f := start(t, Options{Hashes: true})
	p := f.dial()
	p.want("HSET k a 1 b 1\nEXPIREAT k 3000000005\nHEXPIREAT k 3000000003 FIELDS 1 a", ":2", ":1", "*1", ":1")
	must(t, f.table.Set(t.Context(), []byte("k"), []byte("c"), nil))
	p.want("HSET k d 1\nHPERSIST k FIELDS 1 a\nHSETEX k EXAT 3000000006 FIELDS 1 e 1\nEXPIRETIME k", ":1", "*1", ":1", ":1", ":3000000005")
	if got, want := f.storedRows(), "a5 b5 c0 d0 e5 +5"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	p.want("EXPIREAT k 3000000007", ":1")
	if got, want := f.storedRows(), "a7 b7 c7 d7 e6 +7"; got != want {
		t.Errorf("after EXPIREAT: got %s, want %s", got, want)
	}
}

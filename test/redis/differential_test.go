package redis

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var seedFlag = flag.Uint64("seed", 0, "seed of the random commands; 0 = a new one")

// servers are the addresses of a Redis and a gateway that get the same commands.
type servers struct{ redis, gateway string }

func TestAgainstRedis(t *testing.T) {
	t.Parallel()
	s := startSite(t, false)
	pegasus(t, s, "table", "create", "cells", "--partitions", "8")
	both := servers{startRedis(t), startGateway(t, s, "cache", "--geo-table", "cells")}
	t.Run("edge cases", both.testEdgeCases)
	t.Run("random commands", both.testRandomCommands)
	t.Run("planted faults", both.testPlantedFaults)
	t.Run("known differences", both.testKnownDifferences)
	t.Run("scripts", both.testScripts)
	t.Run("random programs", both.testRandomPrograms)
	t.Run("patterns", both.testPatterns)
	batches := servers{both.redis, startGateway(t, s, "batches", "--atomic-per-key")}
	t.Run("random batches", batches.testRandomBatches)
	hashes := servers{startRedis(t), startGateway(t, s, "hashes", "--hashes", "--atomic-per-key")}
	t.Run("hash edge cases", hashes.testHashEdgeCases)
	t.Run("random hashes", hashes.testRandomHashes)
	t.Run("random strings beside hashes", hashes.testRandomCommands)
	t.Run("geo edge cases", both.testGeoEdgeCases)
	t.Run("random geo", both.testRandomGeo)
	t.Run("reindex", func(t *testing.T) { testReindex(t, s, both.gateway) })
	t.Run("rename", func(t *testing.T) { testRename(t, s) })
	t.Run("redis-cli", both.testRedisCLI)
	t.Run("go-redis", both.testGoRedis)
	t.Run("redis-py", both.testRedisPy)
	t.Run("two gateways", func(t *testing.T) { testConcurrentCounters(t, both.gateway, startGateway(t, s, "cache")) })
}

// compare sends pipelines to both servers and describes the first difference. fault, if it is not nil,
// changes what the gateway gets.
func (s servers) compare(t *testing.T, version string, pipelines [][][]string,
	fault func([][]string) [][]string) error {
	redis, gateway := dial(t, s.redis, version), dial(t, s.gateway, version)
	for _, commands := range pipelines {
		want := redis.do(commands)
		sent := commands
		if fault != nil {
			sent = fault(slices.Clone(commands))
		}
		for i, got := range gateway.do(sent) {
			if !agree(commands[i], got, want[i]) {
				return fmt.Errorf("RESP%s %q: the gateway replies %q, Redis %q", version, commands[i], got, want[i])
			}
		}
	}
	return nil
}

// agree requires equal bytes, but for these exceptions. The servers run a command at different times, so a
// TTL may differ by less than those in these tests do. And Redis rounds the positions that it stores.
func agree(command, got, want []string) bool {
	name := strings.ToUpper(command[0])
	return slices.EqualFunc(got, want, func(a, b string) bool {
		if strings.Contains(b, " script: ") || strings.Contains(b, "user_script") { // the place is worded differently
			return strings.Fields(a)[0] == strings.Fields(b)[0]
		}
		x, errX := strconv.ParseFloat(strings.TrimLeft(a, `:,$"`), 64)
		y, errY := strconv.ParseFloat(strings.TrimLeft(b, `:,$"`), 64)
		tolerance := map[string]float64{"TTL": 200, "PTTL": 200_000, "EXPIRETIME": 200, "PEXPIRETIME": 200_000}[name]
		if strings.HasPrefix(name, "GEO") {
			tolerance = 1e-5 * y
		}
		return a == b || a[0] == b[0] && errX == nil && errY == nil && x > 0 && y > 0 && math.Abs(x-y) < tolerance
	})
}

// script splits text into commands at semicolons and lines. The word "" is the empty argument.
func script(text string) (commands [][]string) {
	for line := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ';' || r == '\n' }) {
		args := strings.Fields(line)
		for i := range args {
			args[i] = strings.ReplaceAll(args[i], `""`, "")
		}
		if len(args) > 0 {
			commands = append(commands, args)
		}
	}
	return commands
}

const edgeCases = `
	PING; ping hello; PING a b; ECHO ""; ECHO; SELECT 0; SELECT x; AUTH x; AUTH default x; AUTH a b; AUTH a b c
	CLIENT GETNAME; CLIENT SETNAME shop; CLIENT GETNAME; CLIENT SETNAME é; CLIENT SETNAME ""; CLIENT GETNAME
	CLIENT SETNAME; CLIENT; HELLO 4; HELLO x; HELLO 2 NOPE; HELLO 3 AUTH x; EXEC; DISCARD; MULTI; DISCARD
	COMMAND INFO nothing; INFO nothing; INFO cluster
	GET; GET a b; SET a; SETEX a 1; MGET; DEL; EXISTS; INCR; INCRBY a; TTL; EXPIRE a
	SET a ""; GET a; MGET a missing a; STRLEN a; EXISTS a a missing; GETSET a ""; SET a 1 GET; DEL a a missing
	SET a ""; EXPIRE a 1000; TTL a; GETDEL a; GETDEL a
	SET a 1 NX XX; SET a 1 XX NX; SET a 1 NX NX; SET a 1 EX; SET a 1 EX 1 PX 1; SET a 1 EX x EX 1000; TTL a
	SET a 1 EX 0; SET a 1 PX -1; SET a 1 EX 1.5; SET a 1 EX ""; SET a 1 EX 010; SET a 1 EXAT 0; SET a 1 NOPE
	SET a 1 EX 9223372036854775807; SET a 1 PX 9223372036854775807; SET a 1 EX x NOPE
	SETEX a 0 1; SETEX a x 1; PSETEX a -5 1; SET a 1 EXAT 1; GET a; SET a 1; SET a 2 PXAT 1 GET; EXISTS a
	SET a 1; EXPIRE a x; EXPIRE a 9223372036854775807; EXPIRE a -9223372036854775808; PEXPIRE a 9223372036854775807
	EXPIRE a 0; EXISTS a; EXPIRE a 0; SET a 1; EXPIREAT a -1; EXISTS a
	SET a 1; PEXPIRE a -9223372036854775808; EXISTS a
	SET a 9223372036854775807; INCR a; DECR a; INCRBY a 2; SET a -9223372036854775808; DECR a; INCRBY a 0
	DECRBY a -9223372036854775808; INCRBY a 9223372036854775808; INCRBY a +1; INCRBY a -0; INCRBY a 1.0; INCRBY a ""
	SET a 9223372036854775808; INCR a; SET a 1.5; INCR a; DEL a
	SET a 010; INCR a; SET a 0x10; INCR a; SET a +1; INCR a; SET a -0; INCR a; SET a ""; INCR a; MULTI; INCR a; EXEC
	EVAL redis.call('set','a','\03211') 0; INCR a; MULTI; INCR a; EXEC; DEL a
	APPEND a ""; EXISTS a; BITPOS a 0; BITPOS a 1 0; BITCOUNT a; SETRANGE a 3 ""; DEL a; SETRANGE a 3 ""; EXISTS a
	SETRANGE a -1 x; SETRANGE a x x; GETRANGE a x 1; GETRANGE a 0 -1; SETBIT a -1 1; SETBIT a 1 2; GETBIT a 4294967296
	BITPOS a 2; BITPOS a x; BITPOS a 0 x; BITCOUNT a x; SET a abc; BITCOUNT a 1; BITCOUNT a 0 1 NOPE; BITPOS a 1 0 1 BIT x
	BITFIELD a; BITFIELD a GET u64 0; BITFIELD a GET x8 0; BITFIELD a GET i8; BITFIELD a SET i8 -1 1; BITFIELD a SET i8 0 x
	BITFIELD a OVERFLOW x; BITFIELD_RO a SET i8 0 1; BITFIELD_RO a GET i64 #0 GET u3 5; DEL a; BITFIELD a GET u8 0; EXISTS a
	INCRBYFLOAT a x; INCRBYFLOAT a inf; INCRBYFLOAT a nan; INCRBYFLOAT a ""; INCRBYFLOAT a 1e99999; INCRBYFLOAT a 1_0
	INCRBYFLOAT a 10.5; INCRBYFLOAT a 0.1; INCRBYFLOAT a 5.0e3; INCRBYFLOAT a 1e30; SET a -0; INCRBYFLOAT a -0; INCRBYFLOAT a .5
	GETEX a EX; GETEX a EX 0; GETEX a EX x; GETEX a PERSIST EX 1; GETEX a NOPE; GETEX a KEEPTTL; GETEX a PXAT 1; GETEX a EX 0
	SET a 1 KEEPTTL EX 1; SET a 1 EX 1 KEEPTTL; SET a 1; EXPIRE a 1 NX XX; EXPIRE a 1 GT LT; EXPIRE a 1 NOPE; EXPIRE a x NOPE
	EXPIRE a -1 GT; EXPIRE a -1 LT; EXISTS a; SET a 1; PEXPIREAT a -62135596800000; EXISTS a
	MSET a; MSET a 1 a; MSET a 1 a 2; GET a; MSETNX a 3; DEL a; MSETNX a 3 a 4; GET a; TOUCH a a missing
	MULTI; MULTI; WATCH a; EXEC; MULTI; PING; ECHO x; UNWATCH; EXEC; MULTI; GET; SET a 5; EXEC; GET a
	MULTI; SET a x; INCR a; APPEND a y; MGET a a; DEL a a; EXEC
	WATCH a a; SET a 1; MULTI; GET a; EXEC; WATCH a; SET a 1; UNWATCH; MULTI; GET a; EXEC
	WATCH a; SET a 1; EXEC; MULTI; EXEC; WATCH a; SET a 1; MULTI; DISCARD; MULTI; EXEC; WATCH a; EXPIRE a 1000; MULTI; EXEC; DEL a
	SCAN x; SCAN 0 COUNT 0; SCAN 0 COUNT x; SCAN 0 MATCH; SCAN 0 NOPE 1; KEYS
	EVAL x; EVAL return 1; EVAL return -1; EVAL return x; EVALSHA nothing 0; EVAL return 0; SCRIPT KILL; SCRIPT FLUSH x
	SCRIPT EXISTS; SCRIPT FLUSH; SCRIPT EXISTS 63143b6f8007b98c53ca2149822777b3566f9241; SCRIPT LOAD return
	SCRIPT EXISTS 63143B6F8007B98C53CA2149822777B3566F9241 x; EVALSHA 63143b6f8007b98c53ca2149822777b3566f9241 0
`

func (s servers) testEdgeCases(t *testing.T) {
	for _, version := range []string{"2", "3"} {
		if err := s.compare(t, version, [][][]string{script(edgeCases)}, nil); err != nil {
			t.Error(err)
		}
	}
}

func (s servers) testRandomCommands(t *testing.T) {
	const count = 1500
	seed := cmp.Or(*seedFlag, rand.Uint64())
	t.Logf("report: %d random commands in each of RESP2 and RESP3, seed %d", count, seed)
	r := rand.New(rand.NewPCG(seed, 0))
	for _, version := range []string{"2", "3"} {
		if err := s.compare(t, version, randomPipelines(r, "random"+version, count), nil); err != nil {
			t.Error(err)
		}
	}
}

// The checker itself: each fault makes the gateway behave as one with that bug would.
func (s servers) testPlantedFaults(t *testing.T) {
	each := func(change func(args []string) []string) func([][]string) [][]string {
		return func(commands [][]string) [][]string {
			for i := range commands {
				commands[i] = change(slices.Clone(commands[i]))
			}
			return commands
		}
	}
	for name, fault := range map[string]func([][]string) [][]string{
		"NX is ignored": each(func(args []string) []string {
			return slices.DeleteFunc(args, func(arg string) bool { return arg == "NX" })
		}),
		"SETEX sets no expiry": each(func(args []string) []string {
			if args[0] == "SETEX" && args[2] != "0" {
				return []string{"SET", args[1], args[3]}
			}
			return args
		}),
		"neighbouring commands are reordered": func(commands [][]string) [][]string {
			for i := 1; i < len(commands); i++ {
				if commands[i][0] == "SET" && commands[i-1][0] == "SET" {
					commands[i], commands[i-1] = commands[i-1], commands[i]
				}
			}
			return commands
		},
	} {
		if s.compare(t, "2", randomPipelines(rand.New(rand.NewPCG(1, 0)), name, 1500), fault) == nil {
			t.Errorf("not detected: %s", name)
		}
	}
}

// These are the differences in docs/guides/redis.md that a reply shows. Redis gives another one.
func (s servers) testKnownDifferences(t *testing.T) {
	redis, gateway := dial(t, s.redis, "2"), dial(t, s.gateway, "2")
	for text, want := range map[string]string{
		`GET ""`:                                          "-ERR the key is empty",
		`SET d 1 EX 2000000000`:                           "-ERR set",
		`MSET d 1 f 2`:                                    "-CROSSSLOT",
		`MULTI; SET d 1; SET f 1; EXEC`:                   "-EXECABORT",
		`WATCH d; SET d 1; DEL d; MULTI; EXEC`:            "*0",
		`SET d 1 PXAT 3000000000001; PEXPIRETIME d`:       ":3000000001000",
		`EVAL return#{[9]=1} 0`:                           ":9",
		`EVAL redis.call('set','d',1)error() 0; EXISTS d`: ":0",
		`DEL d; HSET d field 1`:                           "-ERR unknown command 'HSET'",
		`GEOADD d 0 89 north`:                             ":1",
		`GEOADD d 1 1 x; EXISTS d`:                        ":0",
		`GEORADIUSBYMEMBER e x 1 m`:                       "-ERR could not decode",
		`GEORADIUS d 1 1 1 m WITHHASH`:                    "-ERR WITHHASH is not supported",
		`GEORADIUS d 1 1 1 m STORE f`:                     "-ERR STORE and STOREDIST are not supported",
	} {
		commands := script("DEL d;" + text)
		last := len(commands) - 1
		got, other := gateway.do(commands)[last][0], redis.do(commands)[last][0]
		if !strings.HasPrefix(got, want) || strings.HasPrefix(other, want) {
			t.Errorf("%s: the gateway replies %q and Redis %q, want %q of the gateway alone", text, got, other, want)
		}
	}
}

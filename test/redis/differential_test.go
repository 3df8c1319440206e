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
	"time"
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

// agree requires equal bytes, with two exceptions. The servers run a command at different times, so a
// TTL may differ by less than those in these tests do. And Redis rounds the positions that it stores.
func agree(command, got, want []string) bool {
	name := strings.ToUpper(command[0])
	return slices.EqualFunc(got, want, func(a, b string) bool {
		x, errX := strconv.ParseFloat(strings.TrimLeft(a, `:,$"`), 64)
		y, errY := strconv.ParseFloat(strings.TrimLeft(b, `:,$"`), 64)
		tolerance := map[string]float64{"TTL": 200, "PTTL": 200_000}[name]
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
`

func (s servers) testEdgeCases(t *testing.T) {
	for _, version := range []string{"2", "3"} {
		if err := s.compare(t, version, [][][]string{script(edgeCases)}, nil); err != nil {
			t.Error(err)
		}
	}
}

// randomPipelines returns commands on a few keys that begin with prefix.
func randomPipelines(r *rand.Rand, prefix string, count int) (pipelines [][][]string) {
	pick := func(words ...string) string { return words[r.IntN(len(words))] }
	now := time.Now().Unix()
	templates := script(`GET k; GET k; SET k v; SET k v c; SET k v c GET; SET k v EX s; SET k v PX ms c
		SET k v GET EXAT at
		SETNX k v; SETEX k s v; PSETEX k ms v; GETSET k v; GETDEL k; MGET k; MGET k k k; DEL k; DEL k k k; UNLINK k
		EXISTS k; EXISTS k k k; STRLEN k; TYPE k; INCR k; DECR k; INCRBY k v; DECRBY k v; TTL k; TTL k; PTTL k
		EXPIRE k s; PEXPIRE k ms; EXPIREAT k at; PING`)
	fill := map[string]func() string{
		"k":  func() string { return prefix + pick("a", "b", "c", "\x00\xff\r\n", "long key") },
		"v":  func() string { return pick("0", "7", "-12", "9223372036854775807", "text", "\r\n\x00\xfe") },
		"c":  func() string { return pick("NX", "xx") },
		"s":  func() string { return pick("1000", "5000", "90000", "0") },
		"ms": func() string { return pick("2000500", "7000000", "-1") },
		"at": func() string { return fmt.Sprint(now + []int64{3000, 20000, -1000}[r.IntN(3)]) },
	}
	for count > 0 {
		commands := make([][]string, min(count, 1<<r.IntN(9)))
		for i := range commands {
			for _, word := range templates[r.IntN(len(templates))] {
				if random := fill[word]; random != nil {
					word = random()
				}
				commands[i] = append(commands[i], word)
			}
		}
		pipelines, count = append(pipelines, commands), count-len(commands)
	}
	return pipelines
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
		`SET d 010; INCR d`:             ":9",
		`SET d 0x10; INCR d`:            ":17",
		`SET d +1; INCR d`:              ":2",
		`SET d ""; INCR d`:              ":1",
		`GET ""`:                        "-ERR the key is empty",
		`SET d 1 EX 2000000000`:         "-ERR set",
		`SET d 1 KEEPTTL`:               "-ERR SET with KEEPTTL is not supported",
		`MSET d 1 f 2`:                  "-ERR MSET is not supported",
		`MULTI; SET d 1; EXEC`:          "-EXECABORT",
		`SET d 1; EXPIRE d 100 NX`:      "-ERR expire with NX",
		`SET d 1; INCRBYFLOAT d 0.5`:    "-ERR INCRBYFLOAT is not supported",
		`DEL d; HSET d field 1`:         "-ERR unknown command 'HSET'",
		`GEOADD d 0 89 north`:           ":1",
		`GEOADD d 1 1 x; EXISTS d`:      ":0",
		`GEORADIUSBYMEMBER e x 1 m`:     "-ERR could not decode",
		`GEORADIUS d 1 1 1 m WITHHASH`:  "-ERR WITHHASH is not supported",
		`GEORADIUS d 1 1 1 m STORE f`:   "-ERR STORE and STOREDIST are not supported",
		`SET d 1 EX 100; PERSIST d`:     "-ERR PERSIST is not supported",
		`SET d 1 EX 100; APPEND d more`: "-ERR APPEND is not supported",
	} {
		commands := script("DEL d;" + text)
		last := len(commands) - 1
		got, other := gateway.do(commands)[last][0], redis.do(commands)[last][0]
		if !strings.HasPrefix(got, want) || strings.HasPrefix(other, want) {
			t.Errorf("%s: the gateway replies %q and Redis %q, want %q of the gateway alone", text, got, other, want)
		}
	}
}

package redis

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// The lower-case words of these commands are filled in at random.
var (
	// nesting can be part of a transaction. Their replies do not depend on the time.
	nesting = script(`GET k; GET k; SET k v; SET k v c; SET k v c GET; SET k v EX s; SET k v PX ms c; SET k v GET EXAT at
		SET k v KEEPTTL; SET k v c KEEPTTL GET; SETNX k v; SETEX k s v; PSETEX k ms v; GETSET k v; GETDEL k; MGET k; MGET k k k
		DEL k; DEL k k k; UNLINK k; EXISTS k; EXISTS k k k; TOUCH k k; STRLEN k; TYPE k; INCR k; DECR k; INCRBY k v; DECRBY k v
		EXPIRE k s; PEXPIRE k ms; EXPIREAT k at; EXPIRE k s NX; EXPIRE k s XX; PERSIST k; GETEX k; GETEX k EX s; GETEX k PERSIST
		SET f v; INCRBYFLOAT f float; GET f; APPEND b v; SETRANGE b offset v; GETRANGE b index index; DEL b; GET b; SET b v
		SETBIT b offset bit; GETBIT b offset; BITCOUNT b; BITCOUNT b index index; BITCOUNT b index index unit
		BITPOS b bit; BITPOS b bit index; BITPOS b bit index index unit
		BITFIELD b GET type offset OVERFLOW overflow INCRBY type offset n; BITFIELD b OVERFLOW overflow SET type #1 n
		EVAL lua 1 k v; EVAL lua 1 k v; PING`)
	timed = script(`TTL k; TTL k; PTTL k; EXPIRETIME k; PEXPIRETIME k; TTL b; TTL f; EXPIRE b s; EXPIRE f s
		SET e v EXAT at; EXPIREAT e at GT; EXPIREAT e at LT; EXPIREAT e at XX LT; PERSIST e; EXPIRETIME e`)

	randomScripts = []string{
		`return {redis.call('get', KEYS[1]), redis.call('set', KEYS[1], ARGV[1]), redis.call('exists', KEYS[1])}`,
		`return {redis.pcall('incrby', KEYS[1], ARGV[1]) == 7, redis.call('strlen', KEYS[1])}`,
		`if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end`,
		`redis.call('set', KEYS[1], 0, 'EX', 1000, 'NX') return redis.call('persist', KEYS[1])`,
	}
)

// generator makes commands on a few keys that begin with a prefix.
type generator struct {
	*rand.Rand
	prefix string
	now    int64
}

func (g generator) pick(words ...string) string { return words[g.IntN(len(words))] }

func (g generator) fill(word string) string {
	switch word {
	case "k":
		return g.prefix + g.pick("a", "c", "\x00\xff\r\n", "long key")
	case "h":
		return g.prefix + g.pick("1", "2")
	case "b", "e", "f":
		return g.prefix + word
	case "at":
		return fmt.Sprint(g.now + []int64{3000, 20000, -1000}[g.IntN(3)])
	case "offset":
		return fmt.Sprint(g.IntN(70))
	case "index":
		return fmt.Sprint(g.IntN(50) - 25)
	case "lua":
		return g.pick(randomScripts...)
	}
	if words := fillings[word]; words != nil {
		return g.pick(words...)
	}
	return word
}

var fillings = map[string][]string{
	"v": {"0", "7", "-12", "9223372036854775807", "text", "\r\n\x00\xfe"}, "c": {"NX", "xx"},
	"s": {"1000", "5000", "90000", "0"}, "ms": {"2000500", "7000000", "-1"}, "float": {"0.1", "-2.5e3", "3", "1e-7"},
	"bit": {"0", "1"}, "unit": {"BIT", "BYTE"}, "type": {"u1", "i1", "u7", "i13", "u63", "i64"},
	"overflow": {"WRAP", "SAT", "FAIL"}, "n": {"0", "1", "-1", "100", "-5000", "4611686018427387904"},
}

func (g generator) command(templates [][]string) (args []string) {
	for _, word := range templates[g.IntN(len(templates))] {
		args = append(args, g.fill(word))
	}
	return args
}

// transaction has commands on one key, which may be watched and changed first.
func (g generator) transaction() (commands [][]string) {
	key := g.fill(g.pick("k", "k", "b"))
	other := func(arg string) bool { return strings.HasPrefix(arg, g.prefix) && arg != key }
	if g.IntN(3) == 0 {
		commands = append(commands, []string{"WATCH", key}, []string{g.pick("GETSET", "SETNX"), key, "1"})
	}
	commands = append(commands, []string{"MULTI"})
	for n := g.IntN(5); n > 0; {
		if args := g.command(nesting); !slices.ContainsFunc(args, other) {
			commands, n = append(commands, args), n-1
		}
	}
	return append(commands, []string{g.pick("EXEC", "EXEC", "EXEC", "DISCARD")})
}

func randomPipelines(r *rand.Rand, prefix string, count int) (pipelines [][][]string) {
	g, all := generator{r, prefix, time.Now().Unix()}, slices.Concat(nesting, timed)
	for count > 0 {
		var commands [][]string
		for n := min(count, 1<<r.IntN(9)); len(commands) < n; {
			if r.IntN(20) == 0 {
				commands = append(commands, g.transaction()...)
			} else {
				commands = append(commands, g.command(all))
			}
		}
		pipelines, count = append(pipelines, commands), count-len(commands)
	}
	return pipelines
}

// For one client, a batch is the same as a transaction.
func (s servers) testRandomBatches(t *testing.T) {
	seed := cmp.Or(*seedFlag, rand.Uint64())
	g := generator{rand.New(rand.NewPCG(seed, 0)), "batch", time.Now().Unix()}
	all := slices.Concat(nesting, script("MSET k v k v k v; MSET k v k v; MSETNX k v"))
	var commands [][]string
	for range 60 {
		commands = append(commands, g.command(all), []string{"MULTI"})
		for range g.IntN(12) {
			commands = append(commands, g.command(all))
		}
		commands = append(commands, []string{"EXEC"})
	}
	if err := s.compare(t, g.pick("2", "3"), [][][]string{commands}, nil); err != nil {
		t.Errorf("seed %d: %v", seed, err)
	}
}

func (s servers) testPatterns(t *testing.T) {
	seed := cmp.Or(*seedFlag, rand.Uint64())
	g := generator{Rand: rand.New(rand.NewPCG(seed, 0))}
	word := func(n int, parts ...string) (w string) {
		for range g.IntN(n) {
			w += g.pick(parts...)
		}
		return "glob" + w
	}
	redis, gateway := dial(t, s.redis, "2"), dial(t, s.gateway, "2")
	for range 80 {
		set := [][]string{{"SET", word(4, "a", "b", "c", "*", "]", "-", `\`), "1"}}
		redis.do(set)
		gateway.do(set)
	}
	for range 150 {
		pattern := word(6, "a", "b", "c", "*", "*", "?", "[", "]", "^", "-", `\`, "[a-c]", "[^b]")
		keys := [][]string{{"KEYS", pattern}}
		want, got := redis.do(keys)[0][1:], gateway.do(keys)[0][1:]
		scanned := scanAll([]*conn{gateway}, func() {}, []string{"SCAN"}, "MATCH", pattern, "COUNT", "20")
		for _, list := range [][]string{want, got, scanned} {
			slices.Sort(list)
		}
		if !slices.Equal(got, want) || !slices.Equal(scanned, want) {
			t.Fatalf("seed %d, %q: KEYS %q, SCAN %q, Redis %q", seed, pattern, got, scanned, want)
		}
	}
}

// scanAll asks the gateways in turn, and calls between after each page.
func scanAll(gateways []*conn, between func(), command []string, options ...string) (keys []string) {
	for cursor, i := "0", 0; i == 0 || cursor != "0"; i++ {
		reply := gateways[i%len(gateways)].do([][]string{slices.Concat(command, []string{cursor}, options)})[0]
		if reply[0] != "*2" {
			gateways[0].tb.Fatalf("%s %s: %q", command, cursor, reply)
		}
		cursor, keys = reply[1][2:], append(keys, reply[3:]...)
		between()
	}
	return keys
}

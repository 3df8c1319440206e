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

// Redis lists the fields of a small hash in the order of their creation, so these create them in order.
const hashEdgeCases = `
	HSET h; HSET h a; HSET h a 1 b; HMSET h a 1 b; HGET h; HMGET h; HDEL h; HLEN; HSETNX h a; HSCAN h
	HGET h a; HMGET h a b; HGETALL h; HKEYS h; HVALS h; HLEN h; HDEL h a; HEXISTS h a; HSTRLEN h a; HSCAN h 0; TYPE h; TTL h
	HRANDFIELD h; HRANDFIELD h 5; HRANDFIELD h -5 WITHVALUES; EXPIRE h 1000; PERSIST h; DEL h
	HSET h a "" a 1 b ""; HGET h b; HGET h c; HGET h a; HSTRLEN h b; HEXISTS h b; HMGET h b c a a; HGETALL h; HKEYS h; HVALS h; MGET h
	HSCAN h 0; HSCAN h 0 MATCH b COUNT 100; HSCAN h x; HSCAN h 0 COUNT 0; HSCAN h 0 TYPE string; HSCAN h 0 MATCH; MULTI; HSCAN h 0; EXEC
	HDEL h b b c; HRANDFIELD h; HRANDFIELD h 0; HRANDFIELD h 5; HRANDFIELD h -3; HRANDFIELD h -2 WITHVALUES; HRANDFIELD h 2 WITHVALUES
	HRANDFIELD h x; HRANDFIELD h 1 NOPE; HRANDFIELD h 1 WITHVALUES x; HRANDFIELD h -9223372036854770000 WITHVALUES
	HRANDFIELD h -9223372036854775808
	HINCRBY h a x; HINCRBY h a 9223372036854775807; HSET h a 010; HINCRBY h a 1; HSET h a ""; HINCRBY h a 1; HINCRBYFLOAT h a 1
	HINCRBYFLOAT h c x; HINCRBYFLOAT h c inf; HINCRBYFLOAT h c 10.5; HINCRBYFLOAT h c 0.1; HINCRBYFLOAT h c 5.0e3; HINCRBY h c 1
	WATCH h; HSET h c 1; MULTI; HLEN h; EXEC; WATCH h; HSET h c 1; MULTI; EXEC; WATCH h; HDEL h none; MULTI; HDEL h c; EXEC
	WATCH h; EXPIRE h 1000; MULTI; EXEC; MULTI; DEL h; HSET h z 1; TTL h; HINCRBY h z x; HGETALL h; EXEC; DEL h h
	SET s 1; HGET s a; HGET h a; HMGET s a; HSET s a 1; HMSET s a 1; HSETNX s a 1; HDEL s a; HLEN s; HGETALL s; HKEYS s; HVALS s
	HEXISTS s a; HSTRLEN s a; HINCRBY s a 1; HINCRBYFLOAT s a 1; HRANDFIELD s; HSCAN s 0; MULTI; HSCAN s 0; HGET s a; EXEC; DEL s
`

// The hashes have up to 40 fields, so that their first few rows are often not all.
var hashCommands = script(`HSET h field v; HSET h field v field v field v field v field v field v; HMSET h field v; HSETNX h field v
	HSET h field v field v field v field v field v field v field v field v field v field v field v field v
	HGET h field; HGET h field; HMGET h field field field; HEXISTS h field; HSTRLEN h field; HLEN h; HDEL h field field field
	HINCRBY h field v; HINCRBYFLOAT h field float; EXISTS h h; TYPE h; EXPIRE h long; EXPIRE h long NX; PERSIST h; EXPIRE h s XX
	EVAL hashlua 1 h field v; EVAL hashlua 1 h field v`)

func init() {
	for i := range 40 {
		fillings["field"] = append(fillings["field"], fmt.Sprint("\xff\r\n"[:i%4], i))
	}
	fillings["long"] = []string{"1000", "50000"}
	fillings["hashlua"] = []string{
		`return {redis.call('hget', KEYS[1], '0'), redis.call('hset', KEYS[1], ARGV[1], ARGV[2]), redis.call('hlen', KEYS[1])}`,
		`local all = redis.call('hgetall', KEYS[1]) table.sort(all, function(a, b) return #a < #b end) return #all`,
		`local all = redis.call('hkeys', KEYS[1]) return #all > 0 and redis.call('hdel', KEYS[1], unpack(all)) + redis.call('exists', KEYS[1])`,
		`for i = 0, 36, 4 do redis.pcall('hincrby', KEYS[1], tostring(i), 1) end return redis.call('hmget', KEYS[1], '4', '36')`,
		`if redis.call('hget', KEYS[1], ARGV[1]) == ARGV[2] then return redis.call('del', KEYS[1]) end`,
	}
}

func (s servers) testHashEdgeCases(t *testing.T) {
	for _, version := range []string{"2", "3"} {
		gets := script("HSET g a 1; SET s 1")
		if err := s.compare(t, version, [][][]string{script(hashEdgeCases), gets, script("HGET g a; HGET s a; HGET g b; HGET none a"), script("DEL g s")}, nil); err != nil {
			t.Error(err)
		}
	}
}

func (s servers) testRandomHashes(t *testing.T) {
	seed := cmp.Or(*seedFlag, rand.Uint64())
	g := generator{rand.New(rand.NewPCG(seed, 0)), "hash", time.Now().Unix()}
	var pipelines [][][]string
	for range 60 {
		var commands [][]string
		for range 1 << g.IntN(6) {
			commands = append(commands, g.command(hashCommands))
		}
		if g.IntN(3) == 0 {
			commands = slices.Concat(script("MULTI"), commands, script("EXEC"))
		}
		pipelines = append(pipelines, append(commands, g.command(script("TTL h; TTL h; TTL h; DEL h"))))
	}
	version := g.pick("2", "3")
	if err := s.compare(t, version, pipelines, nil); err != nil {
		t.Fatalf("seed %d: %v", seed, err)
	}
	redis, gateway := dial(t, s.redis, "2"), dial(t, s.gateway, "2")
	for _, key := range []string{"hash1", "hash2"} {
		all := [][]string{{"HGETALL", key}}
		scanned := scanAll([]*conn{gateway}, func() {}, []string{"HSCAN", key}, "COUNT", "3")
		if want := sortedPairs(redis.do(all)[0][1:]); sortedPairs(gateway.do(all)[0][1:]) != want || sortedPairs(scanned) != want {
			t.Errorf("seed %d: %s has %q, HSCAN finds %q, and Redis has %q", seed, key, gateway.do(all), scanned, want)
		}
	}
	forgetful := func(commands [][]string) [][]string { // as if a new field got no expiry
		return slices.Insert(commands, 2, []string{"PERSIST", "planted"})[:len(commands)]
	}
	if s.compare(t, version, [][][]string{script("HSET planted a 1; EXPIRE planted 1000; TTL planted")}, forgetful) == nil {
		t.Error("a lost expiry was not detected")
	}
}

func sortedPairs(parts []string) string {
	var pairs []string
	for pair := range slices.Chunk(parts, 2) {
		pairs = append(pairs, strings.Join(pair, "="))
	}
	slices.Sort(pairs)
	return strings.Join(pairs, " ")
}

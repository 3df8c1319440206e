//go:build release

package redis

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

const fieldExpiryEdgeCases = `
	HSETEX h FIELDS 1 a; HSETEX h FIELDS 2 a 1 b; HSETEX h FIELDS 0 a 1; HSETEX h FIELDS x a 1; HSETEX h FIELDS 1 a 1 b; HSETEX h NOPE FIELDS 1 a 1
	HSETEX h EX x FIELDS 1 a 1; HSETEX h EX -1 FIELDS 1 a 1; HSETEX h EX 5 PX 5 FIELDS 1 a 1; HSETEX h KEEPTTL EX 5 FIELDS 1 a 1
	HSETEX h FNX FXX FIELDS 1 a 1; HSETEX h PERSIST FIELDS 1 a 1; HSETEX h EX 5 FNX FXX; HSETEX h FXX FIELDS 1 a 1; EXISTS h
	HSETEX h EX 0 FIELDS 1 a 1; EXISTS h; HSETEX h EXAT 1 FIELDS 1 a 1; EXISTS h; HSETEX h FIELDS 1 a 1 EXAT 3000000000 FNX; HEXPIRETIME h FIELDS 1 a
	HGETEX h FIELDS 2 a; HGETEX h FIELDS 0 a; HGETEX h EX -1 FIELDS 1 a; HGETEX h EX 5 PERSIST FIELDS 1 a; HGETEX h KEEPTTL FIELDS 1 a; HGETEX h FIELDS 1 a b
	HGETEX h FIELDS 2 a b; HEXPIRETIME h FIELDS 1 a; HGETEX h FIELDS 1 a PERSIST; HEXPIRETIME h FIELDS 1 a; HGETEX h EXAT 1 FIELDS 2 a a; EXISTS h
	HGETEX h FIELDS 1 a; HGETDEL h FIELDS 1 a; HSET h a 1; HGETDEL h FIELDS 2 a; HGETDEL h NOPE 1 a; HGETDEL h FIELDS 0 a; HGETDEL h FIELDS 2 a a; EXISTS h
	SET s 1; HSETEX s FIELDS 1 a 1; HGETEX s FIELDS 1 a; HGETDEL s FIELDS 1 a; HEXPIRE s 5 FIELDS 1 a; RENAME s s; RENAMENX s s; RENAME none s; DEL s
`

// Times are whole seconds and far away, so the answers must be equal. There are few, so that they often coincide.
var fieldExpiryCommands = script(`HSET h few v; HSET h few v few v; HSETNX h few v; HINCRBY h few 1; HDEL h few few; HGETDEL h FIELDS 2 few few
	EXPIREAT h second; EXPIREAT h second; EXPIREAT h second when; PERSIST h; HPERSIST h FIELDS 2 few few
	HEXPIREAT h second FIELDS 2 few few; HEXPIREAT h second when FIELDS 1 few; HEXPIREAT h 1 FIELDS 1 few
	HSETEX h EXAT second FIELDS 2 few v few v; HSETEX h KEEPTTL FIELDS 1 few v; HSETEX h FNX EXAT second FIELDS 1 few v; HSETEX h FXX FIELDS 1 few v
	HGETEX h EXAT second FIELDS 2 few few; HGETEX h PERSIST FIELDS 1 few; HLEN h; TYPE h; EXPIRETIME h; HEXPIRETIME h FIELDS 1 few`)

func init() {
	fillings["few"] = []string{"a", "m", "z", "\xff"}
	fillings["second"] = []string{"3000001000", "3000002000", "3000003000"}
	fillings["when"] = []string{"NX", "XX", "GT", "LT"}
}

func TestFieldExpiryAgainstRedis(t *testing.T) {
	t.Parallel()
	gateway := startGateway(t, startSite(t, false), "hashes", "--hashes", "--atomic-per-key")
	both := servers{release{program: newestRedis(t)}.start(t).addr, gateway}
	for _, command := range script(fieldExpiryEdgeCases) {
		if err := both.compare(t, "2", [][][]string{{command}}, nil); err != nil {
			t.Error(err)
		}
	}
	seed := cmp.Or(*seedFlag, rand.Uint64())
	for _, others := range []int{0, 400} { // more than a command reads at first, and enough for the nodes to index
		g := generator{Rand: rand.New(rand.NewPCG(seed, 0)), prefix: fmt.Sprint("expiry", others)}
		if err := both.compare(t, g.pick("2", "3"), g.fieldExpiryPipelines(others), nil); err != nil {
			t.Errorf("seed %d, %d other fields: %v", seed, others, err)
		}
	}
	spreads := func(commands [][]string) [][]string { // as if EXPIRE replaced a field's own expiry
		return slices.Concat(commands[:2], script("HEXPIREAT planted 3000002000 FIELDS 1 a"), commands[3:])
	}
	planted := script("HSETEX planted EXAT 3000001000 FIELDS 1 a 1; EXPIREAT planted 3000002000; HEXPIREAT planted 3000001000 FIELDS 1 a; HEXPIRETIME planted FIELDS 1 a")
	if both.compare(t, "2", [][][]string{planted}, spreads) == nil {
		t.Error("a lost expiry was not detected")
	}
	t.Run("time passes", both.testFieldsExpire)
}

// fieldExpiryPipelines reads all expiries after each few commands. Each hash starts with so many other fields.
func (g generator) fieldExpiryPipelines(others int) (pipelines [][][]string) {
	for i := range 250 {
		var commands [][]string
		for range 1 << g.IntN(4) {
			commands = append(commands, g.command(fieldExpiryCommands))
		}
		if g.IntN(3) == 0 {
			commands = slices.Concat(script("MULTI"), commands, script("EXEC"))
		}
		if g.IntN(10) == 0 {
			commands = append(commands, g.command(script("RENAME h h; RENAMENX h h; UNLINK h")))
		}
		for _, key := range []string{g.prefix + "1", g.prefix + "2"} {
			if i%25 == 0 && others > 0 {
				fill := []string{"HSET", key}
				for n := range others {
					fill = append(fill, fmt.Sprint("f", n), "1")
				}
				commands = append(commands, fill)
			}
			commands = append(commands, []string{"EXPIRETIME", key}, slices.Concat([]string{"HEXPIRETIME", key, "FIELDS", "5", "f99"}, fillings["few"]))
		}
		pipelines = append(pipelines, commands)
	}
	return pipelines
}

func (s servers) testFieldsExpire(t *testing.T) {
	soon := fmt.Sprint(time.Now().Unix() + 3)
	set := script(strings.ReplaceAll(`HSETEX first EXAT soon FIELDS 1 code 1; HSET first name Alice
		HSET second name Alice code 1; HEXPIREAT second soon FIELDS 1 code; EXPIREAT second 3000001000
		HSETEX third EXAT 3000001000 FIELDS 1 code 1; EXPIREAT third soon
		HSETEX fourth EXAT soon FIELDS 1 code 1; EXPIREAT fourth 3000001000`, "soon", soon))
	both := []*conn{dial(t, s.redis, "2"), dial(t, s.gateway, "2")}
	for _, c := range both {
		c.do(set)
	}
	for _, c := range both {
		testenv.Await(t, "the expiry", func() bool {
			replies := c.do(script("HEXISTS first code; HEXISTS second code; EXISTS third fourth"))
			return slices.Equal(slices.Concat(replies...), []string{":0", ":0", ":0"})
		})
	}
	after := script("HGETALL first; HGETALL second; EXPIRETIME second; KEYS fourth; HSET fourth a 1; EXPIRETIME fourth")
	if err := s.compare(t, "2", [][][]string{after}, nil); err != nil {
		t.Error(err)
	}
}

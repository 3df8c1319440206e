package gateway

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/core/keys"
)

// scope says what a command works on.
type scope int

const (
	connection    scope = iota // the session, and not the table
	oneKey                     // its first argument
	allKeys                    // each of its arguments
	keysAndValues              // every other argument
	scriptKeys                 // those that EVAL declares
	wholeTable                 // any keys, or those of a transaction
	geoSet                     // members of the set that its first argument names
)

// command is a Redis command that the gateway implements.
type command struct {
	name string
	// arity counts the name too, as in Redis. A negative one is a minimum.
	arity  int
	scope  scope
	writes bool
	// anonymous commands need no authentication.
	anonymous bool
	// repeatable commands of the connection change nothing.
	repeatable bool
	// indivisible commands are refused with different keys, even with Options.AtomicPerKey.
	indivisible bool
	// stepwise commands make several writes, so they cannot be part of a transaction or a script.
	stepwise bool
	// controls says that it runs at once in a transaction, and is not queued.
	controls bool
	// ofHashes commands exist only with Options.Hashes.
	ofHashes bool
	// needs, if set, says what the command reads of its key's hash, as far as its arguments tell.
	needs func(args [][]byte) need
	// before, if set, runs on the session's goroutine, in the order of the commands.
	before func(c *call) error
	// run encodes the reply in c, or returns an error.
	run func(ctx context.Context, c *call) error
}

// commands has all commands by their lower-case names. init fills it, because COMMAND refers to it.
var commands = map[string]*command{}

func init() {
	for _, c := range []*command{
		{name: "auth", arity: -2, anonymous: true, run: auth},
		{name: "hello", arity: -1, anonymous: true, run: hello},
		{name: "quit", arity: -1, anonymous: true, controls: true, run: quit},
		{name: "ping", arity: -1, repeatable: true, run: ping},
		{name: "echo", arity: 2, repeatable: true, run: echo},
		{name: "select", arity: 2, repeatable: true, run: selectDatabase},
		{name: "client", arity: -2, run: clientCommand},
		{name: "command", arity: -1, run: describeCommands},
		{name: "info", arity: -1, repeatable: true, run: info},
		{name: "time", arity: 1, repeatable: true, run: serverTime},

		{name: "multi", arity: 1, controls: true, run: multi},
		{name: "exec", arity: 1, scope: wholeTable, writes: true, controls: true, before: beforeExec, run: exec},
		{name: "discard", arity: 1, controls: true, run: discard},
		{name: "watch", arity: -2, scope: wholeTable, controls: true, needs: allValues, before: beforeWatch, run: watch},
		{name: "unwatch", arity: 1, repeatable: true, run: unwatch},

		{name: "script", arity: -2, run: scriptCommand},
		{name: "eval", arity: -3, scope: scriptKeys, writes: true, indivisible: true, needs: someFields, before: beforeEval, run: eval},
		{name: "evalsha", arity: -3, scope: scriptKeys, writes: true, indivisible: true, needs: someFields, before: beforeEvalSHA, run: eval},
		{name: "eval_ro", arity: -3, scope: scriptKeys, indivisible: true, needs: someFields, before: beforeEval, run: eval},
		{name: "evalsha_ro", arity: -3, scope: scriptKeys, indivisible: true, needs: someFields, before: beforeEvalSHA, run: eval},

		{name: "scan", arity: -2, scope: wholeTable, run: scan},
		{name: "keys", arity: 2, scope: wholeTable, run: listKeys},
		{name: "dbsize", arity: 1, scope: wholeTable, run: countKeys},
		{name: "flushdb", arity: -1, scope: wholeTable, writes: true, run: flush},
		{name: "flushall", arity: -1, scope: wholeTable, writes: true, run: flush},

		{name: "get", arity: 2, scope: oneKey, run: get},
		{name: "strlen", arity: 2, scope: oneKey, run: strlen},
		{name: "type", arity: 2, scope: oneKey, needs: keyKind, run: keyType},
		{name: "set", arity: -3, scope: oneKey, writes: true, run: set},
		{name: "setnx", arity: 3, scope: oneKey, writes: true, run: setNX},
		{name: "setex", arity: 4, scope: oneKey, writes: true, run: setExpiring(inSeconds)},
		{name: "psetex", arity: 4, scope: oneKey, writes: true, run: setExpiring(inMilliseconds)},
		{name: "getset", arity: 3, scope: oneKey, writes: true, run: getSet},
		{name: "getdel", arity: 2, scope: oneKey, writes: true, run: getDel},
		{name: "delex", arity: -2, scope: oneKey, writes: true, run: delEx},
		{name: "getex", arity: -2, scope: oneKey, writes: true, needs: renewedString, run: getExpiring},
		{name: "append", arity: 3, scope: oneKey, writes: true, run: appendValue},
		{name: "getrange", arity: 4, scope: oneKey, run: getRange},
		{name: "substr", arity: 4, scope: oneKey, run: getRange},
		{name: "setrange", arity: 4, scope: oneKey, writes: true, run: setRange},

		{name: "getbit", arity: 3, scope: oneKey, run: getBit},
		{name: "setbit", arity: 4, scope: oneKey, writes: true, run: setBit},
		{name: "bitcount", arity: -2, scope: oneKey, run: countBits},
		{name: "bitpos", arity: -3, scope: oneKey, run: findBit},
		{name: "bitfield", arity: -2, scope: oneKey, writes: true, run: bitfield},
		{name: "bitfield_ro", arity: -2, scope: oneKey, run: bitfield},

		{name: "mget", arity: -2, scope: allKeys, run: mget},
		{name: "exists", arity: -2, scope: allKeys, needs: keyKind, run: exists},
		{name: "touch", arity: -2, scope: allKeys, needs: keyKind, run: exists},
		{name: "mset", arity: -3, scope: keysAndValues, writes: true, run: mset},
		{name: "msetnx", arity: -3, scope: keysAndValues, writes: true, indivisible: true, run: msetNX},
		{name: "del", arity: -2, scope: allKeys, writes: true, needs: wholeKey, run: del},
		{name: "unlink", arity: -2, scope: allKeys, writes: true, needs: wholeKey, run: unlink},
		{name: "rename", arity: 3, scope: allKeys, writes: true, stepwise: true, needs: wholeCopy, run: rename},
		{name: "renamenx", arity: 3, scope: allKeys, writes: true, stepwise: true, needs: wholeCopy, run: rename},

		{name: "incr", arity: 2, scope: oneKey, writes: true, run: increment(+1)},
		{name: "decr", arity: 2, scope: oneKey, writes: true, run: increment(-1)},
		{name: "incrby", arity: 3, scope: oneKey, writes: true, run: increment(+1)},
		{name: "decrby", arity: 3, scope: oneKey, writes: true, run: increment(-1)},
		{name: "incrbyfloat", arity: 3, scope: oneKey, writes: true, run: incrementFloat},

		{name: "ttl", arity: 2, scope: oneKey, needs: keyLifetime, run: showExpiry(inSeconds)},
		{name: "pttl", arity: 2, scope: oneKey, needs: keyLifetime, run: showExpiry(inMilliseconds)},
		{name: "expiretime", arity: 2, scope: oneKey, needs: keyLifetime, run: showExpiry(atSeconds)},
		{name: "pexpiretime", arity: 2, scope: oneKey, needs: keyLifetime, run: showExpiry(atMilliseconds)},
		{name: "persist", arity: 2, scope: oneKey, writes: true, needs: newLifetime, run: persist},
		{name: "expire", arity: -3, scope: oneKey, writes: true, needs: newLifetime, run: expire(inSeconds)},
		{name: "pexpire", arity: -3, scope: oneKey, writes: true, needs: newLifetime, run: expire(inMilliseconds)},
		{name: "expireat", arity: -3, scope: oneKey, writes: true, needs: newLifetime, run: expire(atSeconds)},
		{name: "pexpireat", arity: -3, scope: oneKey, writes: true, needs: newLifetime, run: expire(atMilliseconds)},

		{name: "geoadd", arity: -5, scope: geoSet, writes: true, run: withIndex(geoAdd)},
		{name: "zrem", arity: -3, scope: geoSet, writes: true, run: withIndex(geoRemove)},
		{name: "geopos", arity: -2, scope: geoSet, run: withIndex(geoPos)},
		{name: "geodist", arity: -4, scope: geoSet, run: withIndex(geoDist)},
		{name: "geosearch", arity: -7, scope: geoSet, run: withIndex(geoSearch)},
		{name: "georadius", arity: -6, scope: geoSet, run: withIndex(geoRadius)},
		{name: "georadius_ro", arity: -6, scope: geoSet, run: withIndex(geoRadius)},
		{name: "georadiusbymember", arity: -5, scope: geoSet, run: withIndex(geoRadiusByMember)},
		{name: "georadiusbymember_ro", arity: -5, scope: geoSet, run: withIndex(geoRadiusByMember)},
	} {
		commands[c.name] = c
	}
	for _, c := range hashCommands() {
		c.scope = oneKey
		c.ofHashes = true
		commands[c.name] = c
	}
}

// lookup returns the command with a lower-case name, or nil if this gateway has none.
func (g *Gateway) lookup(name string) *command {
	if c := commands[name]; c != nil && (g.opts.Hashes || !c.ofHashes) {
		return c
	}
	return nil
}

// keys returns the arguments that are hash keys.
func (c *command) keys(args [][]byte) (keys [][]byte) {
	switch c.scope {
	case oneKey:
		return args[:1]
	case allKeys:
		return args
	case keysAndValues:
		for pair := range slices.Chunk(args, 2) {
			keys = append(keys, pair[0])
		}
	case scriptKeys:
		keys, _, _ = splitKeys(args[1:]) // eval reports the error
	}
	return keys
}

func (c *command) hasOneKey(args [][]byte) bool { return len(c.keys(args)) == 1 }

func sameKeys(keys [][]byte) bool {
	return !slices.ContainsFunc(keys, func(key []byte) bool { return !bytes.Equal(key, keys[0]) })
}

// accepts checks the number of arguments.
func (c *command) accepts(args [][]byte) bool {
	n := len(args) + 1
	return (n == c.arity || c.arity < 0 && n >= -c.arity) && (c.scope != keysAndValues || len(args)%2 == 0)
}

// nests reports whether the command can be part of a transaction, which may run several times.
func (c *command) nests() bool {
	return c.repeatable || !c.stepwise && c.scope != connection && c.scope != wholeTable && c.scope != geoSet
}

// prepare finds the command of a request, and checks all that does not depend on the command.
func (s *session) prepare(r request) (call, error) {
	c := call{session: s, reply: reply{resp3: s.resp3}}
	if r.tooLarge && s.cluster == nil {
		return c, errNoAuth
	}
	if r.tooLarge {
		return c, errorf("command is too large: the gateway accepts %d MiB and %d arguments",
			maxCommandBytes>>20, maxArguments)
	}
	name := keyword(r.args[0])
	c.command, c.args = s.gateway.lookup(name), r.args[1:]
	switch {
	case name == "post" || name == "host:":
		// A web page can make a browser send HTTP to a loopback port, with commands in the body.
		s.gateway.warn("closed a connection that sent HTTP", "from", s.conn.RemoteAddr())
		s.ended = true
		return c, errorf("this is a Redis port, not an HTTP port")
	case c.command == nil:
		return c, unknownCommand(name, r.args[0])
	case !c.command.accepts(c.args):
		return c, wrongArity(name)
	case s.cluster == nil && !c.command.anonymous:
		return c, errNoAuth
	}
	if err := c.checkKeys(); err != nil {
		return c, err
	}
	if name == "mset" && !s.gateway.opts.AtomicPerKey && !sameKeys(c.command.keys(c.args)) {
		return c, errSeveralValues
	}
	return c, nil
}

const errSeveralValues = redisError("CROSSSLOT MSET cannot be atomic for several keys; if it is only a batch, " +
	"start the gateway with --atomic-per-key, or send a pipeline of SET")

func (c *call) checkKeys() error {
	keys := c.command.keys(c.args)
	for _, key := range keys {
		if err := checkKey("key", key); err != nil {
			return err
		}
	}
	if c.command.indivisible && !sameKeys(keys) {
		return errSecondKey
	}
	return nil
}

// checkKey refuses what cannot be a hash key. An empty one can, but not in conditional writes.
func checkKey(what string, key []byte) error {
	if len(key) == 0 {
		return errorf("the %s is empty: Pegasus needs at least one byte", what)
	}
	if err := keys.CheckHashKey(key); err != nil {
		return errorf("the %s is too long: %v", what, err)
	}
	return nil
}

// maxQuotedBytes of a client's input are repeated in an error.
const maxQuotedBytes = 128

func clip(arg []byte) []byte { return arg[:min(len(arg), maxQuotedBytes)] }

// keyword returns the name of a command or an option in lower case.
func keyword(arg []byte) string { return strings.ToLower(string(clip(arg))) }

func wrongArity(name string) error {
	return redisError(fmt.Sprintf("ERR wrong number of arguments for '%s' command", name))
}

package gateway

import (
	"context"
	"fmt"
	"strings"

	"github.com/pegasuskv/pegasus/core/keys"
)

// scope says what a command works on.
type scope int

const (
	connection scope = iota // the session, and not the table
	oneKey                  // its first argument
	allKeys                 // each of its arguments
	geoSet                  // members of the set that its first argument names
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
	// run encodes the reply in c, or returns an error.
	run func(ctx context.Context, c *call) error
}

// commands has all commands by their lower-case names. init fills it, because COMMAND refers to it.
var commands = map[string]*command{}

func init() {
	for _, c := range []*command{
		{name: "auth", arity: -2, anonymous: true, run: auth},
		{name: "hello", arity: -1, anonymous: true, run: hello},
		{name: "quit", arity: -1, anonymous: true, run: quit},
		{name: "ping", arity: -1, run: ping},
		{name: "echo", arity: 2, run: echo},
		{name: "select", arity: 2, run: selectDatabase},
		{name: "client", arity: -2, run: clientCommand},
		{name: "command", arity: -1, run: describeCommands},
		{name: "info", arity: -1, run: info},
		{name: "multi", arity: 1, run: multi},
		{name: "exec", arity: 1, run: exec},
		{name: "discard", arity: 1, run: discard},

		{name: "get", arity: 2, scope: oneKey, run: get},
		{name: "strlen", arity: 2, scope: oneKey, run: strlen},
		{name: "type", arity: 2, scope: oneKey, run: keyType},
		{name: "set", arity: -3, scope: oneKey, writes: true, run: set},
		{name: "setnx", arity: 3, scope: oneKey, writes: true, run: setNX},
		{name: "setex", arity: 4, scope: oneKey, writes: true, run: setExpiring(inSeconds)},
		{name: "psetex", arity: 4, scope: oneKey, writes: true, run: setExpiring(inMilliseconds)},
		{name: "getset", arity: 3, scope: oneKey, writes: true, run: getSet},
		{name: "getdel", arity: 2, scope: oneKey, writes: true, run: getDel},
		{name: "delex", arity: -2, scope: oneKey, writes: true, run: delEx},

		{name: "mget", arity: -2, scope: allKeys, run: mget},
		{name: "exists", arity: -2, scope: allKeys, run: exists},
		{name: "del", arity: -2, scope: allKeys, writes: true, run: del},
		{name: "unlink", arity: -2, scope: allKeys, writes: true, run: del},

		{name: "incr", arity: 2, scope: oneKey, writes: true, run: increment(+1)},
		{name: "decr", arity: 2, scope: oneKey, writes: true, run: increment(-1)},
		{name: "incrby", arity: 3, scope: oneKey, writes: true, run: increment(+1)},
		{name: "decrby", arity: 3, scope: oneKey, writes: true, run: increment(-1)},

		{name: "ttl", arity: 2, scope: oneKey, run: secondsToLive},
		{name: "pttl", arity: 2, scope: oneKey, run: millisecondsToLive},
		{name: "expire", arity: -3, scope: oneKey, writes: true, run: expire(inSeconds)},
		{name: "pexpire", arity: -3, scope: oneKey, writes: true, run: expire(inMilliseconds)},
		{name: "expireat", arity: -3, scope: oneKey, writes: true, run: expire(atSeconds)},
		{name: "pexpireat", arity: -3, scope: oneKey, writes: true, run: expire(atMilliseconds)},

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
}

// keys returns the arguments that are hash keys.
func (c *command) keys(args [][]byte) [][]byte {
	switch c.scope {
	case oneKey:
		return args[:1]
	case allKeys:
		return args
	}
	return nil
}

func (c *command) hasOneKey(args [][]byte) bool { return len(c.keys(args)) == 1 }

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
	c.command, c.args = commands[name], r.args[1:]
	switch {
	case name == "post" || name == "host:":
		// A web page can make a browser send HTTP to a loopback port, with commands in the body.
		s.gateway.warn("closed a connection that sent HTTP", "from", s.conn.RemoteAddr())
		s.ended = true
		return c, errorf("this is a Redis port, not an HTTP port")
	case c.command == nil:
		return c, unknownCommand(name, r.args[0])
	case len(r.args) != c.command.arity && (c.command.arity > 0 || len(r.args) < -c.command.arity):
		return c, wrongArity(name)
	case s.cluster == nil && !c.command.anonymous:
		return c, errNoAuth
	case s.inMulti && name != "exec" && name != "discard" && name != "quit":
		return c, errNoTransactions
	}
	for _, key := range c.command.keys(c.args) {
		if err := checkKey("key", key); err != nil {
			return c, err
		}
	}
	return c, nil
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

// unknownCommand says why a command is refused. For one without a reason of its own, the error begins
// like that of Redis, which clients match to detect features.
func unknownCommand(name string, typed []byte) error {
	if reason, known := refusals[name]; known {
		return errorf("%s is not supported: %s", strings.ToUpper(name), reason)
	}
	return errorf("unknown command '%s': the Pegasus gateway implements those in COMMAND LIST", clip(typed))
}

func wrongArity(name string) error {
	return redisError(fmt.Sprintf("ERR wrong number of arguments for '%s' command", name))
}

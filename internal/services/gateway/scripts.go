package gateway

import (
	"cmp"
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/services/gateway/script"
)

const (
	maxScriptBytes = 1 << 20
	// maxCachedBytes of scripts are known to EVALSHA. Clients send a forgotten one again.
	maxCachedBytes      = 32 << 20
	scriptOverheadBytes = 128
)

const errNoScript = redisError("NOSCRIPT No matching script. Please use EVAL.")

// fallingBack are the digests of the two scripts with which django-redis increments. It answers any
// error reply with a GET and a SET, which loses the increments of others without a trace. So when the
// cluster fails them, the gateway closes the connection instead, and the application gets an exception.
var fallingBack = []string{"f4a7da3e5d8ea3b46642af08427151cae0190400", "4d15273b16b10c15e1d9202cbe93c959ab7d250b"}

// errRedissonLock refuses a lock that could be taken and never released: Redisson's unlock uses three keys, and publishes.
const errRedissonLock = redisError("ERR the locks of Redisson are not supported, because unlock needs publish and subscribe: " +
	"use SET with NX and PX, as in RBucket.setIfAbsent")

// redissonHolder is how Redisson names a thread that holds a lock.
var redissonHolder = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}:\d+(:write)?$`)

// takesRedissonLock goes by the arguments, a lease and a holder, because the scripts differ between releases.
func takesRedissonLock(s script.Script) bool {
	if len(s.Args) >= 4 && redissonHolder.Match(s.Args[2]) { // a lock on a group of values
		return strings.Contains(s.Source, ":lock_count")
	}
	return len(s.Args) >= 2 && redissonHolder.Match(s.Args[1]) && strings.Contains(s.Source, "'pexpire'") &&
		strings.Contains(s.Source, "'hexists'") && strings.Contains(s.Source, "'pttl'")
}

type source struct{ digest, text string }

// scripts has sources by their digests. The zero value is empty.
type scripts struct {
	mu      sync.Mutex // guards the following
	sources map[string]string
	bytes   int
}

func (s *scripts) find(digest string) (source string, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	source, ok = s.sources[digest]
	return source, ok
}

func (s *scripts) add(digest, source string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sources == nil {
		s.sources = map[string]string{}
	}
	s.drop(digest)
	for random := range s.sources {
		if s.bytes+len(source) <= maxCachedBytes {
			break
		}
		s.drop(random)
	}
	s.sources[digest], s.bytes = source, s.bytes+len(source)+scriptOverheadBytes
}

// drop needs mu.
func (s *scripts) drop(digest string) {
	if source, ok := s.sources[digest]; ok {
		s.bytes -= len(source) + scriptOverheadBytes
		delete(s.sources, digest)
	}
}

func (s *scripts) forget(digest string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drop(digest)
}

func (s *scripts) flush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sources, s.bytes = nil, 0
}

func checkScriptSize(source []byte) error {
	if len(source) > maxScriptBytes {
		return errorf("the script is too large: the gateway accepts %d MiB", maxScriptBytes>>20)
	}
	return nil
}

// beforeEval caches the script in the order of the commands, since a stage runs in that of its keys.
func beforeEval(c *call) error {
	if err := checkScriptSize(c.args[0]); err != nil {
		return err
	}
	c.script = &source{script.Digest(c.args[0]), string(c.args[0])}
	c.session.gateway.scripts.add(c.script.digest, c.script.text)
	return nil
}

func beforeEvalSHA(c *call) error {
	if text, known := c.session.gateway.scripts.find(keyword(c.args[0])); known {
		c.script = &source{keyword(c.args[0]), text}
	}
	return nil
}

// splitKeys divides the arguments of EVAL that follow the script.
func splitKeys(args [][]byte) (keys, rest [][]byte, _ error) {
	switch n, ok := parseInteger(args[0]); {
	case !ok:
		return nil, nil, errNotInteger
	case n >= int64(len(args)):
		return nil, nil, errorf("Number of keys can't be greater than number of args")
	case n < 0:
		return nil, nil, errorf("Number of keys can't be negative")
	default:
		return args[1 : 1+n], args[1+n:], nil
	}
}

func eval(ctx context.Context, c *call) (err error) {
	s := script.Script{RESP3: c.resp3}
	if s.Keys, s.Args, err = splitKeys(c.args[1:]); err == nil && c.script == nil {
		err = errNoScript
	}
	if err != nil {
		return err
	}
	s.Source = c.script.text
	if takesRedissonLock(s) {
		return errRedissonLock
	}
	return c.atomically(ctx, c.onlyKey(), c.needs(), func(r *row) (err error) {
		var fatal error // which the script cannot catch
		c.buf, err = c.runScript(ctx, s, func(args [][]byte) (reply []byte) {
			inner, refused := c.commandOfScript(args)
			if errors.Is(refused, errSecondKey) {
				fatal = cmp.Or(fatal, refused)
			} else if refused == nil && fatal == nil {
				reply, fatal = inner.within(ctx, r)
			}
			if reply == nil {
				reply = inner.finish(cmp.Or(fatal, refused))
			}
			return reply
		})
		if more, ok := errors.AsType[need](fatal); ok {
			return more.and(r.likelyFields(s.Args))
		}
		if fatal != nil {
			return fatal
		}
		return err
	})
}

func (c *call) runScript(ctx context.Context, s script.Script, call func([][]byte) []byte) ([]byte, error) {
	reply, err := c.session.gateway.lua.Run(ctx, s, call)
	if fault, ok := errors.AsType[*script.Error](err); ok {
		if fault.Syntax && c.script != nil {
			c.session.gateway.scripts.forget(c.script.digest)
		}
		return nil, redisError(fault.Text)
	}
	return reply, err
}

// commandOfScript is prepare for redis.call.
func (c *call) commandOfScript(args [][]byte) (call, error) {
	name := keyword(args[0])
	inner := call{session: c.session, command: c.session.gateway.lookup(name), args: args[1:]}
	switch {
	case inner.command == nil:
		return inner, unknownCommand(name, args[0])
	case !inner.command.accepts(inner.args):
		return inner, errorf("Wrong number of args calling Redis command from script")
	case !inner.command.nests() || inner.command.scope == scriptKeys || name == "unwatch":
		return inner, errorf("This Redis command is not allowed from script")
	case inner.command.writes && !c.command.writes:
		return inner, errorf("Write commands are not allowed from read-only scripts.")
	}
	return inner, inner.checkKeys()
}

// hangsUp reports whether the connection must be closed in place of the call's reply.
func (c *call) hangsUp() bool {
	if c.err == nil || c.script == nil || !slices.Contains(fallingBack, c.script.digest) {
		return false
	}
	_, own := errors.AsType[redisError](c.err)
	return !own && !errors.Is(c.err, client.ErrDenied)
}

func scriptCommand(ctx context.Context, c *call) error {
	g, args := c.session.gateway, c.args[1:]
	switch sub := keyword(c.args[0]); {
	case sub == "load" && len(args) == 1:
		return c.loadScript(ctx, args[0])
	case sub == "exists" && len(args) > 0:
		c.array(len(args))
		for _, digest := range args {
			_, known := g.scripts.find(keyword(digest))
			c.flag(known)
		}
	case sub == "flush":
		if !isFlushMode(args) {
			return errorf("SCRIPT FLUSH only support SYNC|ASYNC option")
		}
		g.scripts.flush()
		c.ok()
	case sub == "kill" && len(args) == 0: // a script ends within its limits, and blocks no others
		return redisError("NOTBUSY No scripts in execution right now.")
	case sub == "load", sub == "exists", sub == "kill":
		return wrongArity("script|" + sub)
	default:
		return errorf("unknown subcommand '%s'. The gateway has SCRIPT LOAD, EXISTS and FLUSH.", clip(c.args[0]))
	}
	return nil
}

func (c *call) loadScript(ctx context.Context, source []byte) error {
	if err := checkScriptSize(source); err != nil {
		return err
	}
	g, digest := c.session.gateway, script.Digest(source)
	if _, known := g.scripts.find(digest); !known {
		ctx, cancel := context.WithTimeout(ctx, g.opts.Cluster.Timeout)
		defer cancel()
		if _, err := c.runScript(ctx, script.Script{Source: string(source), CheckOnly: true}, nil); err != nil {
			return err
		}
		g.scripts.add(digest, string(source))
	}
	c.text(digest)
	return nil
}

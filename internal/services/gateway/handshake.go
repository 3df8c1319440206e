package gateway

import (
	"bytes"
	"context"

	"github.com/pegasuskv/pegasus/internal/services/gateway/script"
)

// maxNameBytes bounds the name of a connection.
const maxNameBytes = 1024

// hello changes nothing unless all of it succeeds.
func hello(ctx context.Context, c *call) error {
	s := c.session
	h, err := parseHello(c.args, greeting{resp3: s.resp3, name: s.name})
	if err != nil {
		return err
	}
	if h.credentials != nil {
		if err := s.authenticate(ctx, string(h.credentials[0]), string(h.credentials[1])); err != nil {
			return err
		}
	}
	if s.cluster == nil {
		return redisError("NOAUTH HELLO must be called with the client already authenticated, or with the AUTH option")
	}
	s.resp3 = h.resp3
	s.name = h.name
	c.resp3 = h.resp3

	version := int64(2)
	if s.resp3 {
		version = 3
	}
	c.pairs(7)
	for _, text := range []string{"server", "pegasus", "version", script.RedisVersion, "proto"} {
		c.text(text)
	}
	c.integer(version)
	c.text("id")
	c.integer(s.id)
	for _, text := range []string{"mode", "standalone", "role", "master", "modules"} {
		c.text(text)
	}
	c.array(0)
	return nil
}

// greeting is what HELLO asks for.
type greeting struct {
	resp3       bool
	name        []byte
	credentials [][]byte // user and password, or nil
}

func parseHello(args [][]byte, h greeting) (_ greeting, err error) {
	if len(args) == 0 {
		return h, nil
	}
	version, ok := parseInteger(args[0])
	if !ok {
		return h, errorf("Protocol version is not an integer or out of range")
	}
	if version != 2 && version != 3 {
		return h, redisError("NOPROTO unsupported protocol version")
	}
	h.resp3 = version == 3
	for args = args[1:]; len(args) > 0 && err == nil; {
		switch option := keyword(args[0]); {
		case option == "auth" && len(args) >= 3:
			h.credentials, args = args[1:3], args[3:]
		case option == "setname" && len(args) >= 2:
			h.name, err = connectionName(args[1])
			args = args[2:]
		default:
			err = errorf("Syntax error in HELLO option '%s'", clip(args[0]))
		}
	}
	return h, err
}

// connectionName returns a copy of a valid name, or nil for the empty one.
func connectionName(arg []byte) ([]byte, error) {
	switch {
	case len(arg) == 0:
		return nil, nil
	case len(arg) > maxNameBytes:
		return nil, errorf("Client names cannot be longer than %d bytes.", maxNameBytes)
	case bytes.ContainsFunc(arg, func(r rune) bool { return r <= ' ' || r > '~' }):
		return nil, errorf("Client names cannot contain spaces, newlines or special characters.")
	}
	return bytes.Clone(arg), nil
}

var clientArguments = map[string]int{"id": 0, "getname": 0, "setname": 1, "setinfo": 2}

func clientCommand(_ context.Context, c *call) error {
	sub := keyword(c.args[0])
	want, known := clientArguments[sub]
	if !known {
		return errorf("unknown subcommand '%s'. The gateway has CLIENT ID, GETNAME, SETNAME and SETINFO.",
			clip(c.args[0]))
	}
	if len(c.args)-1 != want {
		return wrongArity("client|" + sub)
	}
	switch sub {
	case "id":
		c.integer(c.session.id)
	case "getname":
		c.value(c.session.name)
	case "setname":
		name, err := connectionName(c.args[1])
		if err != nil {
			return err
		}
		c.session.name = name
		c.ok()
	case "setinfo": // only CLIENT LIST would show it
		c.ok()
	}
	return nil
}

func ping(ctx context.Context, c *call) error {
	switch len(c.args) {
	case 0:
		c.status("PONG")
		return nil
	case 1:
		return echo(ctx, c)
	}
	return wrongArity("ping")
}

func echo(_ context.Context, c *call) error {
	c.bulk(c.args[0])
	return nil
}

func quit(_ context.Context, c *call) error {
	c.session.ended = true
	c.ok()
	return nil
}

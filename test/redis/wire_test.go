package redis

import (
	"bufio"
	"io"
	"net"
	"strconv"
	"testing"
	"time"

	"github.com/tidwall/redcon"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// conn speaks the protocol without a client library, which would hide the types of replies.
type conn struct {
	net.Conn
	tb      testing.TB
	replies *bufio.Reader
}

// dial connects with a version of the protocol.
func dial(tb testing.TB, addr, version string) *conn {
	nc, err := net.Dial("tcp", addr)
	testenv.Must(tb, err)
	tb.Cleanup(func() { nc.Close() })
	testenv.Must(tb, nc.SetDeadline(time.Now().Add(testenv.Patience)))
	c := &conn{nc, tb, bufio.NewReader(nc)}
	c.do([][]string{{"HELLO", version}})
	return c
}

// do sends commands as a pipeline. A reply is its header lines and bulk strings, in order.
func (c *conn) do(commands [][]string) (replies [][]string) {
	var out []byte
	for _, args := range commands {
		out = redcon.AppendAny(out, args)
	}
	_, err := c.Write(out)
	testenv.Must(c.tb, err)
	for range commands {
		replies = append(replies, c.read())
	}
	return replies
}

func (c *conn) read() []string {
	line, err := c.replies.ReadString('\n')
	testenv.Must(c.tb, err)
	parts := []string{line[:len(line)-2]}
	n, _ := strconv.Atoi(parts[0][1:])
	switch line[0] {
	case '$', '=':
		if n >= 0 {
			body := make([]byte, n+2)
			_, err := io.ReadFull(c.replies, body)
			testenv.Must(c.tb, err)
			parts[0] = line[:1] + `"` + string(body[:n])
		}
	case '%':
		n *= 2
		fallthrough
	case '*':
		for range n {
			parts = append(parts, c.read()...)
		}
	}
	return parts
}

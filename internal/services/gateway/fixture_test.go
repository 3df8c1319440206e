package gateway

import (
	"bufio"
	"context"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidwall/redcon"
	"go.uber.org/goleak"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// patience bounds every wait. It is generous because test machines can be slow.
const patience = time.Minute

var must = testenv.Must

// fixture is a gateway of the table "t" in a fake cluster.
type fixture struct {
	*clienttest.Cluster
	t       *testing.T
	gateway *Gateway
	sdk     *client.Client // with connections of its own
	table   *client.Table
	addr    string
	cancel  func() // begins to stop the gateway
	stop    func() // also waits for it
}

func start(t *testing.T, opts Options) *fixture {
	t.Helper()
	cluster, err := clienttest.Start(clienttest.Options{})
	must(t, err)
	t.Cleanup(cluster.Close)
	must(t, cluster.CreateTable("t", 8))
	f := &fixture{Cluster: cluster, t: t}
	opts.Table, opts.Cluster = "t", client.Options{Metas: cluster.Metas(), Timeout: patience}
	f.sdk, err = client.Open(t.Context(), opts.Cluster)
	must(t, err)
	t.Cleanup(func() { must(t, f.sdk.Close()) })
	f.table, err = f.sdk.Table(t.Context(), "t")
	must(t, err)

	f.gateway, err = Open(t.Context(), opts)
	must(t, err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- f.gateway.Serve(ctx, l) }()
	f.addr, f.cancel = l.Addr().String(), cancel
	f.stop = sync.OnceFunc(func() {
		cancel()
		must(t, <-served)
		must(t, f.gateway.Close())
	})
	t.Cleanup(f.stop)
	return f
}

// on makes fault decide about the data requests with this name.
func (f *fixture) on(name string, fault func(r clienttest.Request) clienttest.Action) {
	f.SetFault(func(r clienttest.Request) clienttest.Action {
		if r.Name != name {
			return clienttest.Action{}
		}
		return fault(r)
	})
}

// peer is a connection to the gateway.
type peer struct {
	net.Conn
	t       *testing.T
	replies *bufio.Reader
}

func (f *fixture) dial() *peer {
	conn, err := net.Dial("tcp", f.addr)
	must(f.t, err)
	f.t.Cleanup(func() { conn.Close() })
	must(f.t, conn.SetDeadline(time.Now().Add(patience)))
	return &peer{conn, f.t, bufio.NewReader(conn)}
}

func (p *peer) send(text string) {
	p.t.Helper()
	_, err := io.WriteString(p, text)
	must(p.t, err)
}

// line returns the next line of the replies, other than the length of a bulk string.
func (p *peer) line() string {
	p.t.Helper()
	for {
		line, err := p.replies.ReadString('\n')
		must(p.t, err)
		if line[0] != '$' || line == "$-1\r\n" {
			return strings.TrimSuffix(line, "\r\n")
		}
	}
}

// want sends commands, one a line, and compares the lines of the replies. "..." ends a prefix.
func (p *peer) want(commands string, lines ...string) {
	p.t.Helper()
	p.send(commands + "\n")
	for _, want := range lines {
		got := p.line()
		if prefix, open := strings.CutSuffix(want, "..."); got != want && !(open && strings.HasPrefix(got, prefix)) {
			p.t.Fatalf("%.100q: got %.300q, want %.300q", commands, got, want)
		}
	}
}

func (p *peer) wantClosed() {
	p.t.Helper()
	if rest, err := io.ReadAll(p.replies); err != nil || len(rest) > 0 {
		p.t.Fatalf("got %q and error %v, want the end of the connection", rest, err)
	}
}

// encode returns a command as an array.
func encode(args ...string) string {
	b := redcon.AppendArray(nil, len(args))
	for _, arg := range args {
		b = redcon.AppendBulkString(b, arg)
	}
	return string(b)
}

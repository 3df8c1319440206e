package gateway

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
)

// apart returns two keys that different nodes lead.
func (f *fixture) apart() (a, b string) {
	leader := func(key string) int { return f.Leader("t", int(keys.PartitionOf(keys.Hash([]byte(key)), 8))) }
	for b = "b"; leader("a") == leader(b); b += "b" {
	}
	return "a", b
}

func TestPipelineRunsKeysConcurrently(t *testing.T) {
	f := start(t, Options{})
	var both sync.WaitGroup
	both.Add(2)
	f.on(wire.RPCPut, func(clienttest.Request) clienttest.Action {
		both.Done()
		both.Wait()
		return clienttest.Action{}
	})
	a, b := f.apart()
	f.dial().want(fmt.Sprintf("SET %s 1\nSET %s 2\nINCR %[1]s\nGET %[2]s\nMGET %[1]s %[2]s", a, b),
		"+OK", "+OK", ":2", "2", "*2", "2", "2")
}

func TestPipelinedGetsFailSeparately(t *testing.T) {
	f := start(t, Options{})
	a, b := f.apart()
	p := f.dial()
	p.want("SET "+a+" 1", "+OK")
	f.SetFault(func(r clienttest.Request) clienttest.Action {
		if r.Hash == keys.Hash([]byte(b)) {
			return clienttest.Answer(wire.ErrACLDeny)
		}
		return clienttest.Action{}
	})
	p.want(fmt.Sprintf("GET %s\nGET %s\nGET %[1]s\nGET %[2]s", a, b), "1", "-NOPERM...", "1", "-NOPERM...")
}

func TestPipelineOfOneKeepsTheOrderAcrossKeys(t *testing.T) {
	f := start(t, Options{Pipeline: 1})
	var writes atomic.Int32
	f.on(wire.RPCPut, func(clienttest.Request) clienttest.Action {
		if writes.Add(1) == 1 {
			return clienttest.Action{Delay: 50 * time.Millisecond}
		}
		if f.Rows("t") != 1 {
			t.Error("the second write began before the first was done")
		}
		return clienttest.Action{}
	})
	a, b := f.apart()
	f.dial().want(fmt.Sprintf("SET %s 1\nSET %s 2", a, b), "+OK", "+OK")
}

// Both directions exceed what the sockets buffer.
func TestClientThatWritesAllBeforeItReads(t *testing.T) {
	p := start(t, Options{}).dial()
	must(t, p.Conn.(*net.TCPConn).SetWriteBuffer(64<<10))
	const n = 800
	text := strings.Repeat("x", 60<<10)
	p.send(strings.Repeat(encode("ECHO", text), n))
	for range n {
		if p.line() != text {
			t.Fatal("wrong echo")
		}
	}
}

func TestIncompleteCommandDoesNotDelayEarlierReplies(t *testing.T) {
	p := start(t, Options{}).dial()
	p.want("INCR a\n*2\r\n$4\r\nINCR\r", ":1")
	p.want("$1\r\na\r", ":2")
}

func TestEndsOfAConnection(t *testing.T) {
	f := start(t, Options{})
	for input, last := range map[string]string{
		"QUIT":            "+OK",
		"*1\r\n$-2\r":     "-ERR Protocol error: invalid bulk length",
		"POST / HTTP/1.1": "",
	} {
		p := f.dial()
		p.want("SET before 1\n"+input+"\n"+strings.Repeat("SET after 1\n", 10_000), "+OK")
		if last != "" {
			p.want("", last)
		}
		p.wantClosed()
	}
	p := f.dial()
	p.send("EXISTS before after\n")
	must(t, p.Conn.(*net.TCPConn).CloseWrite())
	if got := p.line(); got != ":1" {
		t.Errorf("EXISTS: %s", got)
	}
	p.wantClosed()
}

func TestConnectionLimit(t *testing.T) {
	f := start(t, Options{MaxConnections: 1})
	first := f.dial()
	first.want("PING", "+PONG")
	if got := f.dial().line(); got != "-ERR max number of clients reached" {
		t.Errorf("second connection: %s", got)
	}
	first.want("INFO stats", "# Stats", "total_connections_received:1", "total_commands_processed:2",
		"rejected_connections:1")
	first.Close()
	for deadline := time.Now().Add(patience); f.gateway.connections.Load() > 0 && time.Now().Before(deadline); {
		time.Sleep(time.Millisecond)
	}
	f.dial().want("PING", "+PONG")
}

func TestStopAnswersWhatHasBegun(t *testing.T) {
	f := start(t, Options{Pipeline: 1})
	idle, busy := f.dial(), f.dial()
	idle.want("PING", "+PONG")
	release := make(chan struct{})
	f.on(wire.RPCPut, func(clienttest.Request) clienttest.Action {
		f.cancel()
		<-release
		return clienttest.Action{}
	})
	busy.send("SET a 1\nSET b 2\n")
	idle.wantClosed()
	close(release)
	busy.want("", "+OK")
	busy.wantClosed()
	f.stop()
	if rows, charged := f.Rows("t"), f.gateway.inboxBytes.Load(); rows != 1 || charged != 0 {
		t.Errorf("%d rows, want 1; %d bytes are still charged", rows, charged)
	}
}

func TestPassword(t *testing.T) {
	f := start(t, Options{Password: "sesame", Hashes: true})
	p := f.dial()
	for name, c := range commands {
		if !c.anonymous {
			p.want(name+strings.Repeat(" 1", max(c.arity, -c.arity)-1), "-NOAUTH...")
		}
	}
	large := strings.Repeat("x", 2*maxLoginCommandBytes)
	p.want(encode("AUTH", large), "-NOAUTH...")
	p.want("HELLO 3\nAUTH wrong\nAUTH alice sesame\nHELLO 3 AUTH default wrong\nGET a",
		"-NOAUTH...", "-WRONGPASS...", "-WRONGPASS...", "-WRONGPASS...", "-NOAUTH...")
	p.want("AUTH sesame\n"+encode("SET", "a", large)+"AUTH wrong\nGET b", "+OK", "+OK", "-WRONGPASS...", "$-1")
	f.dial().want("HELLO 3 AUTH default sesame", "%7")
}

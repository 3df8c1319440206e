package rpc

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/testenv/rdsn"
)

// What a client can see instead of an error code.
const (
	sawStatus  = "a status other than OK"
	sawNothing = "no answer"
	sawClose   = "a closed connection"
)

// apacheClient has the framing and the retry rules of a client, as docs/formats/wire.md lists them.
type apacheClient struct {
	header  *wire.Request // nil for RDSN
	resends func(saw string) bool
}

func after(list ...string) func(string) bool {
	return func(saw string) bool { return slices.Contains(list, saw) }
}

func unless(list ...string) func(string) bool {
	return func(saw string) bool { return saw != sawNothing && !slices.Contains(list, saw) }
}

var goResends = unless(sawClose, "ERR_TIMEOUT", "ERR_NOT_ENOUGH_MEMBER", "ERR_CAPACITY_EXCEEDED", "ERR_BUSY", "ERR_SPLITTING",
	"ERR_DISK_INSUFFICIENT", "ERR_INVALID_STATE", "ERR_PARENT_PARTITION_MISUSED")

var apacheClients = map[string]apacheClient{
	"Java": {&wire.Request{Version: 1, TimeoutMS: 15000}, after(sawClose, "ERR_TIMEOUT", "ERR_OBJECT_NOT_FOUND", "ERR_INVALID_STATE",
		"ERR_PARENT_PARTITION_MISUSED", "ERR_NOT_ENOUGH_MEMBER", "ERR_CAPACITY_EXCEEDED")},
	"C++": {nil, unless(sawStatus, "ERR_HANDLER_NOT_FOUND", "ERR_APP_NOT_EXIST", "ERR_OPERATION_DISABLED", "ERR_BUSY", "ERR_SPLITTING",
		"ERR_DISK_INSUFFICIENT")},
	"Go":                   {&wire.Request{TimeoutMS: 2115}, goResends},
	"Go without a timeout": {&wire.Request{}, goResends},
	"Node.js":              {&wire.Request{}, unless(sawStatus)},
	"Python":               {&wire.Request{TimeoutMS: 15000}, after()},
}

func (c apacheClient) frame(name string) []byte {
	if c.header == nil {
		return rdsn.Request(name, 1, nil).Bytes()
	}
	var w wire.Writer
	req := *c.header
	req.Name = name
	wire.AppendRequest(&w, &req, &wire.KeyRequest{})
	return w.Bytes()
}

func (c apacheClient) read(nc net.Conn) (resp wire.Response, err error) {
	if c.header == nil {
		f, err := rdsn.Read(nc)
		return wire.Response{Err: wire.ErrorCode(f.Error.String()), Body: f.Body}, err
	}
	frame := make([]byte, 4)
	if _, err := io.ReadFull(nc, frame); err != nil {
		return resp, err
	}
	frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame)-4)...)
	if _, err = io.ReadFull(nc, frame[4:]); err == nil {
		err = wire.ParseResponse(frame, &resp)
	}
	return resp, err
}

// see waits for the answer to a request.
func (c apacheClient) see(nc net.Conn) string {
	nc.SetReadDeadline(time.Now().Add(5 * time.Minute))
	switch resp, err := c.read(nc); {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return sawNothing
	case err != nil:
		return sawClose
	case resp.Err == wire.ErrOK && binary.BigEndian.Uint32(resp.Body[6:]) != 0: // the first field of every result
		return sawStatus
	default:
		return string(resp.Err)
	}
}

var timesOut = serveFunc(func(c *Conn, req *wire.Request) { c.Reply(req, wire.ErrTimeout, nil) })

func TestNoClientResendsAnUnknownOutcome(t *testing.T) {
	inBubble(t, ServerOptions{Handler: timesOut}, func(b *bubble) {
		for client, c := range apacheClients {
			nc := b.connect()
			for _, name := range []string{
				wire.RPCPut, wire.RPCRemove, wire.RPCMultiPut, wire.RPCMultiRemove, wire.RPCIncr, wire.RPCCheckAndSet, wire.RPCCheckAndMutate,
			} {
				nc.Write(c.frame(name))
				if saw := c.see(nc); saw == "ERR_OK" || c.resends(saw) {
					b.t.Errorf("R8: %s sees %s for %s", client, saw, name)
				}
			}
			nc.Write(c.frame(wire.RPCGet))
			if saw := c.see(nc); saw != "ERR_TIMEOUT" {
				b.t.Errorf("%s sees %s for a read, which it may resend", client, saw)
			}
		}
	})
}

// Every release of the Go SDK sends header version 0 with a timeout of at least 1 ms.
func TestGoSDKIsToldOfAnUnknownOutcome(t *testing.T) {
	inBubble(t, ServerOptions{Handler: timesOut}, func(b *bubble) {
		sdk, nc := apacheClient{header: &wire.Request{TimeoutMS: 1}}, b.connect()
		nc.Write(sdk.frame(wire.RPCIncr))
		if saw := sdk.see(nc); saw != "ERR_TIMEOUT" {
			b.t.Errorf("the SDK sees %s", saw)
		}
	})
}

func TestWritesAreAnsweredBeforeTheServerHangsUp(t *testing.T) {
	for reason, end := range map[string]func(b *bubble, nc net.Conn, c apacheClient){
		"the server stops":     func(b *bubble, _ net.Conn, _ apacheClient) { b.cancel() },
		"a frame is malformed": func(_ *bubble, nc net.Conn, _ apacheClient) { nc.Write([]byte("garbage")) },
		"a frame stalls":       func(_ *bubble, nc net.Conn, c apacheClient) { nc.Write(c.frame(wire.RPCPut)[:30]) },
		"access has ended":     func(_ *bubble, nc net.Conn, c apacheClient) { nc.Write(c.frame(wire.RPCGet)) },
	} {
		for _, client := range []string{"Java", "C++", "Go"} {
			var h holder
			handler := serveFunc(func(c *Conn, req *wire.Request) {
				if h.Serve(c, req); req.Name == wire.RPCGet {
					c.Distrust()
				}
			})
			inBubble(t, ServerOptions{Handler: handler}, func(b *bubble) {
				c, nc := apacheClients[client], b.connect()
				nc.Write(c.frame(wire.RPCIncr))
				synctest.Wait()
				end(b, nc, c)
				if saw := c.see(nc); saw == "ERR_OK" || c.resends(saw) {
					b.t.Errorf("R8: %s: %s sees %s", reason, client, saw)
				}
				held := h.take()
				held[0].conn.Reply(held[0].req, wire.ErrOK, &wire.IncrResponse{})
				nc.Write(c.frame(wire.RPCIncr))
				if !isClosed(nc) || h.count() != len(held) {
					b.t.Errorf("%s: the connection of %s is still served", reason, client)
				}
			})
		}
	}
}

// A reset would destroy the answers that the client has not read.
func TestUnreadRequestsDoNotResetTheConnection(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	java, nc := apacheClients["Java"], dialTCP(t, ln.Addr().String())
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	server, ended := NewServer(ServerOptions{Handler: serveFunc(func(c *Conn, _ *wire.Request) {
		c.hangUp()
		nc.Write(java.frame(wire.RPCIncr))
		stop()
	})}), make(chan error)
	go func() { ended <- server.Serve(ctx, ln) }()
	nc.Write(java.frame(wire.RPCIncr))
	saw := java.see(nc)
	if _, err := java.read(nc); saw != sawStatus || !errors.Is(err, io.EOF) {
		t.Errorf("the client sees %s, and then %v", saw, err)
	}
	nc.Close()
	<-ended
}

package rpc

import (
	"io"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
)

// TestAnswersOfOneReadShareAWrite, and none waits for a request that has not arrived whole.
func TestAnswersOfOneReadShareAWrite(t *testing.T) {
	const requests = 5
	handler := serveFunc(func(c *Conn, req *wire.Request) {
		c.Reply(req, wire.ErrOK, &wire.ReadResponse{})
		time.Sleep(time.Millisecond) // fake time: a writer that was woken takes what there is
	})
	inBubble(t, ServerOptions{Handler: handler, ReadTimeout: time.Hour}, func(b *bubble) {
		nc, one := b.connect(), request(wire.RPCGet, 1, &wire.KeyRequest{})
		exchange := func(sent []byte) int {
			t.Helper()
			time.Sleep(time.Second)               // until the server is idle
			go func() { _, _ = nc.Write(sent) }() // the read below fails too
			_ = nc.SetReadDeadline(time.Now().Add(time.Second))
			n, err := io.ReadAtLeast(nc, make([]byte, 64<<10), 1)
			if err != nil {
				t.Fatal(err)
			}
			return n
		}
		answerBytes := exchange(one)
		var many []byte
		for range requests + 1 {
			many = append(many, one...)
		}
		if got := exchange(many[:len(many)-1]); got != requests*answerBytes {
			t.Errorf("the first write has %d answers of %d", got/answerBytes, requests)
		}
	})
}

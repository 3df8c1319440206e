package admin

import (
	"net/http"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/internal/basics/keepalive"
)

// reuseFor bounds how long connections take requests, and so present a certificate that has been renewed.
const reuseFor = 5 * time.Second

// Connections are shared by clients with the same credentials that make requests for many tables. Idle ones
// close by themselves. The zero value is ready, and safe for concurrent use.
type Connections struct {
	mu      sync.Mutex // guards what follows
	current *http.Client
	since   time.Time
}

// clientFor is ClientFor if c is nil.
func (c *Connections) clientFor(credentials rpc.Credentials) *http.Client {
	if c == nil || credentials.TLS == nil {
		return ClientFor(credentials)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.since) > reuseFor {
		transport := keepalive.New(dialWith(credentials), reuseFor)
		transport.DialTLSContext = transport.DialContext
		c.current, c.since = &http.Client{Transport: bearer{credentials.Token, transport}}, time.Now()
	}
	return c.current
}

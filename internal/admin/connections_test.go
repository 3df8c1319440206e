package admin

import (
	"crypto/tls"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/rpc"
)

func TestRefusedCredentialsGetOneNewConnection(t *testing.T) {
	var mu sync.Mutex
	var from, bodies []string
	refuses := func(string) bool { return false }
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		mu.Lock()
		defer mu.Unlock()
		if from, bodies = append(from, r.RemoteAddr), append(bodies, string(body)); refuses(r.RemoteAddr) {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	defer server.Close()
	trusting := server.Client().Transport.(*http.Transport).TLSClientConfig
	h := &HTTP{Members: []string{server.Listener.Addr().String()}, Timeout: time.Minute, Reuse: new(Connections),
		Credentials: rpc.Credentials{TLS: func() (*tls.Config, error) { return trusting, nil }}}
	turn := func(next func(addr string) bool) error {
		mu.Lock()
		refuses = next
		mu.Unlock()
		return h.TurnLink(t.Context(), "k", TurnQuery{Turn: TurnLeaving})
	}
	expired := func(addr string) bool { return addr == from[0] }
	if first, second := turn(refuses), turn(expired); first != nil || second != nil || len(from) != 3 || len(slices.Compact(bodies)) != 1 {
		t.Fatalf("%v, %v after requests from %v", first, second, from)
	}
	if err := turn(func(string) bool { return true }); !Refused(err, http.StatusUnauthorized) || len(from) != 5 {
		t.Errorf("%v after requests from %v", err, from)
	}
}

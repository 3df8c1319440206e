package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
)

// onFake returns a service that uses an in-memory cluster.
func onFake(t *testing.T) (*service, *clienttest.Cluster) {
	cluster, err := clienttest.Start(clienttest.Options{})
	must(t, err)
	t.Cleanup(cluster.Close)
	must(t, cluster.CreateTable("orders", 2))
	c, err := client.Open(t.Context(), client.Options{Metas: cluster.Metas()})
	must(t, err)
	t.Cleanup(func() { c.Close() })
	s := newService()
	s.orders, err = c.Table(t.Context(), "orders")
	must(t, err)
	return s, cluster
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantStatus(t *testing.T, s *service, method, body string, status int) {
	t.Helper()
	response := httptest.NewRecorder()
	s.routes().ServeHTTP(response, httptest.NewRequest(method, "/orders/1", strings.NewReader(body)))
	if response.Code != status {
		t.Errorf("%s %q: got status %d (%s), want %d", method, body, response.Code, response.Body, status)
	}
}

func TestUnknownOutcome(t *testing.T) {
	for name, fault := range map[string]clienttest.Action{"applied": clienttest.CutAfter, "lost": clienttest.CutBefore} {
		t.Run(name, func(t *testing.T) {
			s, cluster := onFake(t)
			var injected atomic.Bool
			cluster.SetFault(func(r clienttest.Request) clienttest.Action {
				if !r.Meta && !injected.Swap(true) {
					return fault
				}
				return clienttest.Action{}
			})
			wantStatus(t, s, "PUT", "Book", http.StatusOK)
			wantStatus(t, s, "PUT", "Lamp", http.StatusConflict)
		})
	}
}

func TestOnlyAFailoverDropsTheCache(t *testing.T) {
	s, _ := onFake(t)
	wantStatus(t, s, "PUT", "Book", http.StatusOK)
	wantStatus(t, s, "GET", "", http.StatusOK)
	must(t, s.orders.Delete(t.Context(), []byte("1"), nil)) // as if the new writer lacked the order
	s.onMove(client.Move{Complete: true})
	wantStatus(t, s, "GET", "", http.StatusOK)
	s.onMove(client.Move{})
	wantStatus(t, s, "GET", "", http.StatusNotFound)
}

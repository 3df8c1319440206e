package admin

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

func TestOnlyAReplyShowsThatAClusterAnswers(t *testing.T) {
	frozen, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts, and nobody reads
	if err != nil {
		t.Fatal(err)
	}
	defer frozen.Close()
	refusing := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) }))
	defer refusing.Close()
	secured := httptest.NewTLSServer(http.NotFoundHandler())
	defer secured.Close()

	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if (&HTTP{Members: []string{frozen.Addr().String()}}).Replies(ctx) {
		t.Error("a frozen member answers")
	}
	for _, member := range []*httptest.Server{refusing, secured} {
		if !(&HTTP{Members: []string{frozen.Addr().String(), member.Listener.Addr().String()}}).Replies(t.Context()) {
			t.Errorf("the member at %s does not answer", member.URL)
		}
	}
}

package server

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestIndexSendsBrowsersToTheConsole(t *testing.T) {
	for accept, browser := range map[string]bool{
		"text/html,application/xhtml+xml,*/*;q=0.8": true, "": false, "*/*": false, "application/json": false,
	} {
		r, w := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil), httptest.NewRecorder()
		r.Header.Set("Accept", accept)
		serveIndex(w, r)
		redirected := w.Code == http.StatusFound && w.Header().Get("Location") == "/ui/"
		listed := w.Code == http.StatusOK && w.Header().Get("Content-Type") == "application/json"
		if redirected != browser || listed == browser {
			t.Errorf("Accept %q: status %d, %v", accept, w.Code, w.Header())
		}
	}
}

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
		browsersToConsole(http.HandlerFunc(serveIndex)).ServeHTTP(w, r)
		redirected := w.Code == http.StatusFound && w.Header().Get("Location") == "/ui/"
		listed := w.Code == http.StatusOK && w.Header().Get("Content-Type") == "application/json"
		if redirected != browser || listed == browser {
			t.Errorf("Accept %q: status %d, %v", accept, w.Code, w.Header())
		}
	}
}

func TestSecuredIndexOpensOnlyTheWayToTheConsole(t *testing.T) {
	p := newProber(t)
	p.guard.SetSnapshot(snapshotWith())
	web := browsersToConsole(p.web)
	for _, c := range []struct {
		method, path, accept string
		status               int
	}{
		{"GET", "/", "text/html", http.StatusFound},
		{"GET", "/", "*/*", http.StatusUnauthorized},
		{"POST", "/", "text/html", http.StatusUnauthorized},
		{"GET", "/version", "text/html", http.StatusUnauthorized},
		{"GET", "/api/v1/tables", "text/html", http.StatusUnauthorized},
	} {
		r, w := httptest.NewRequestWithContext(t.Context(), c.method, c.path, nil), httptest.NewRecorder()
		r.Header.Set("Accept", c.accept)
		if web.ServeHTTP(w, r); w.Code != c.status {
			t.Errorf("%+v: status %d", c, w.Code)
		}
	}
}

package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

// leaderSaying answers every request with one body.
func leaderSaying(t *testing.T, body string) *HTTP {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, body) }))
	t.Cleanup(s.Close)
	return &HTTP{Members: []string{s.Listener.Addr().String()}, Timeout: time.Minute}
}

func TestOptionsThatALeaderWouldIgnore(t *testing.T) {
	for _, test := range []struct {
		kind, spec string
		since      int
	}{
		{"bulkload", `{"source":"t"}`, 2},
		{"backup", `{"archive":true}`, 3},
		{"restore", `{"source":"t"}`, 1},
		{"restore", `{"source_id":1}`, 3},
		{"restore", `{"source_id":1,"backup":"b"}`, 1},
	} {
		for newest := 1; newest <= 3; newest++ {
			h := leaderSaying(t, fmt.Sprintf(`{"cluster_version":1,"newest_version":%d}`, newest))
			_, err := h.CreateJob(t.Context(), "", test.kind, json.RawMessage(test.spec))
			for _, err := range []error{err, h.PutSchedule(t.Context(), "s", test.kind, "", json.RawMessage(test.spec))} {
				if refused := newest < test.since; NeedsUpgrade(err) != refused || (err != nil) != refused {
					t.Errorf("%s %s under a leader of version %d: %v", test.kind, test.spec, newest, err)
				}
			}
		}
	}
}

func TestProtectionWithoutAPlanIsUnknown(t *testing.T) {
	for evidence, want := range map[string]string{
		``: ProtectionUnknown, `,"recoverable":[{"state":"ok"}]`: Protected, `,"duplicate":{}`: Protected,
	} {
		p, err := leaderSaying(t, `{"tables":[{"status":"protected","restorable":{}`+evidence+`}]}`).Protection(t.Context())
		if err != nil || p.Tables[0].Status != want {
			t.Errorf("with %q: %+v, %v; want %s", evidence, p.Tables, err, want)
		}
	}
}

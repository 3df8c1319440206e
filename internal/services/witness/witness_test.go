package witness

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/seal"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func open(dir string) (*Witness, error) {
	return Open(Options{Dir: dir, Token: func() (string, error) { return "secret", nil }, Logger: slog.New(slog.DiscardHandler)})
}

func request(w *Witness, line, token, body string) *httptest.ResponseRecorder {
	method, path, _ := strings.Cut(line, " ")
	r, out := httptest.NewRequest(method, path, strings.NewReader(body)), httptest.NewRecorder()
	r.Header.Set("Authorization", "Bearer "+token)
	w.ServeHTTP(out, r)
	return out
}

// The fixture has a fence: rome has taken over from paris.
const report = `{"witness": "FIXTURE", "from": {"name": "paris", "id": 1}, "links": [{"link": "users",
	"peer": {"name": "rome", "id": 2}, "enrolment": 11, "round": 3, "lease_ms": 10000, "longest_ms": 10000, "serving": true}]}`

func withLedger(t *testing.T, change func([]byte) []byte) (dir string) {
	data, err := os.ReadFile("testdata/format1.json")
	testenv.Must(t, err)
	dir = t.TempDir()
	testenv.Must(t, os.WriteFile(filepath.Join(dir, ledgerFile), change(data), 0o600))
	return dir
}

func TestLedgerOfFormat1(t *testing.T) {
	dir := withLedger(t, bytes.Clone)
	for range 2 {
		w, err := open(dir)
		testenv.Must(t, err)
		var a admin.WitnessAnswer
		testenv.Must(t, json.Unmarshal(request(w, "POST "+admin.WitnessPath, "secret", report).Body.Bytes(), &a))
		if v := a.Links[0]; !v.Enrolled || v.Fenced != 1 || v.Failover != 77 || v.LeaseMS != 0 {
			t.Errorf("%+v", v)
		}
		if _, err := open(dir); err == nil || !strings.Contains(err.Error(), "in use") {
			t.Errorf("a second witness: %v", err)
		}
		testenv.Must(t, w.Close())
	}
}

func TestNewWitnessRefusesToNest(t *testing.T) {
	old := withLedger(t, bytes.Clone)
	for dir, want := range map[string]string{filepath.Dir(old): "contains", old + "/new": "is inside"} {
		if _, err := open(dir); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: want %q: %v", dir, want, err)
		}
	}
	inner := old + "/inner" // of an earlier release
	testenv.Must(t, os.Rename(withLedger(t, bytes.Clone), inner))
	for _, dir := range []string{old, inner} {
		w, err := open(dir)
		testenv.Must(t, err)
		testenv.Must(t, w.Close())
	}
}

func TestUnreadableLedgerIsNoEmptyOne(t *testing.T) {
	for want, change := range map[string]func([]byte) []byte{
		"is damaged":   func(data []byte) []byte { return bytes.Replace(data, []byte(`"fenced":1`), []byte(`"fenced":0`), 1) },
		"truncated":    func([]byte) []byte { return nil },
		"has format 2": func([]byte) []byte { return seal.Add([]byte(`{"format":2}`)) },
	} {
		if _, err := open(withLedger(t, change)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q: %v", want, err)
		}
	}
	if _, err := open(filepath.Join(t.TempDir(), "unmounted", "witness")); err == nil {
		t.Error("the parent directory was created")
	}
}

func TestRequests(t *testing.T) {
	w, err := open(withLedger(t, bytes.Clone))
	testenv.Must(t, err)
	defer w.Close()
	const query = "POST " + admin.WitnessPath
	for _, c := range []struct {
		line, token, body string
		status            int
		want              string
	}{
		{"GET " + admin.WitnessPath, "", "", http.StatusOK, "FIXTURE"},
		{query, "", report, http.StatusUnauthorized, "token"},
		{query, "secre", report, http.StatusUnauthorized, "token"},
		{query, "secret", "{", http.StatusBadRequest, "read the query"},
		{query, "secret", strings.Replace(report, `"id": 2`, `"id": 1`, 1), http.StatusBadRequest, "invalid report"},
		{query, "secret", strings.Replace(report, "FIXTURE", "EARLIER", 1), http.StatusConflict, "link apply"},
		{query, "secret", report, http.StatusOK, "fenced"},
		{"GET /healthz", "", "", http.StatusOK, "ok"},
		{"GET /metrics", "", "", http.StatusOK, "pegasus_witness_denied_total 2"},
	} {
		if got := request(w, c.line, c.token, c.body); got.Code != c.status || !strings.Contains(got.Body.String(), c.want) {
			t.Errorf("%+v: %d %s", c, got.Code, got.Body)
		}
	}
}

func TestClustersOfFormat1(t *testing.T) {
	data, err := os.ReadFile("testdata/clusters1.json")
	testenv.Must(t, err)
	opts := Options{Dir: withLedger(t, bytes.Clone), Advertise: "oslo:1", Logger: slog.New(slog.DiscardHandler)}
	path := filepath.Join(opts.Dir, membersFile)
	testenv.Must(t, os.WriteFile(path, bytes.Replace(data, []byte("paris"), []byte("parma"), 1), 0o600))
	if _, err := Open(opts); err == nil || !strings.Contains(err.Error(), startOver) {
		t.Fatalf("a damaged file: %v", err)
	}
	testenv.Must(t, os.WriteFile(path, data, 0o600))
	w, err := Open(opts)
	testenv.Must(t, err)
	defer w.Close()
	testenv.Must(t, w.storeMembers(w.members.Clusters...))
	if again, err := os.ReadFile(path); err != nil || w.Unused || !bytes.Equal(again, data) {
		t.Errorf("written again: %s, %v", again, err)
	}
}

package gateway

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
)

func (f *fixture) get(path string, status int, texts ...string) {
	f.t.Helper()
	answer := httptest.NewRecorder()
	f.gateway.Monitor().ServeHTTP(answer, httptest.NewRequest(http.MethodGet, path, nil))
	if answer.Code != status {
		f.t.Errorf("%s: status %d, want %d: %s", path, answer.Code, status, answer.Body)
	}
	for _, text := range texts {
		if !strings.Contains(answer.Body.String(), text) {
			f.t.Errorf("%s lacks %q:\n%s", path, text, answer.Body)
		}
	}
}

func TestMetricsCountCommandsAndErrors(t *testing.T) {
	f := start(t, Options{})
	p := f.dial()
	p.want("SET a x", "+OK")
	p.want("INCR a", "-ERR value is not an integer or out of range")
	p.want("PING", "+PONG")
	p.want("SET a y", "+OK")
	f.get("/metrics", http.StatusOK, `pegasus_redis_commands_total{command="set"} 2`, `pegasus_redis_commands_total{command="ping"} 1`,
		`pegasus_redis_errors_total{code="ERR"} 1`, "pegasus_redis_duration_seconds_count 3", "pegasus_redis_connections 1")
}

func TestReadyOnlyWhileTheClusterAnswers(t *testing.T) {
	f := start(t, Options{})
	p := f.dial()
	p.want("GET a", "$-1")
	f.get("/readyz", http.StatusOK)

	f.gateway.monitor.answered.Store(0) // as if that had been long ago
	f.Close()
	p.want("PING", "+PONG") // proves nothing about the cluster
	f.get("/readyz", http.StatusServiceUnavailable)
	f.get("/healthz", http.StatusOK)

	f.stop()
	f.get("/readyz", http.StatusServiceUnavailable, "stopping")
}

func TestReadinessBorrowsAReader(t *testing.T) {
	f := start(t, Options{})
	f.dial().want("GET a", "$-1")
	shared := f.gateway.shared
	f.gateway.shared = nil // as on a secured cluster
	defer func() { f.gateway.shared = shared }()
	f.gateway.monitor.answered.Store(0)
	f.get("/readyz", http.StatusOK) // the fake has no such page, so a read has answered
	f.Close()
	f.get("/readyz", http.StatusServiceUnavailable)
}

func TestNotReadyOnceAClientHasMissedTheTable(t *testing.T) {
	f := start(t, Options{})
	f.gateway.opts.Table, f.gateway.databases[0].table = "typo", "typo"
	p := f.dial()
	p.want("SET a x", "-ERR table not found...")
	shared := f.gateway.shared
	f.gateway.shared = nil
	defer func() { f.gateway.shared = shared }()
	f.get("/readyz", http.StatusServiceUnavailable, "table not found")
}

func TestWriteOnlyGatewayIsNotReadyWithoutDataNodes(t *testing.T) {
	f := start(t, Options{})
	f.dial().want("SET a x", "+OK")
	shared := f.gateway.shared
	f.gateway.shared = nil
	defer func() { f.gateway.shared = shared }()
	f.gateway.monitor.answered.Store(0)
	f.get("/readyz", http.StatusOK)
	for i := range f.Nodes() {
		f.StopNode(i)
	}
	f.get("/readyz", http.StatusServiceUnavailable, "no partition")
}

func TestMemberThatIgnoresTheQuorumProvesNothing(t *testing.T) {
	for body, ready := range map[string]bool{"ok": false, admin.HasLeader: true} {
		member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, body) }))
		if err := probeMember(t.Context(), &client.Site{Metas: []string{member.Listener.Addr().String()}}, 0, "t"); (err == nil) != ready {
			t.Errorf("the answer %q gives %v", body, err)
		}
		member.Close()
	}
}

func TestFencedGatewayWithoutAReaderIsNotReady(t *testing.T) {
	f := start(t, Options{})
	p := f.dial()
	p.want("SET a x", "+OK")
	f.SetSite("t", wire.TableSite{Cluster: "paris", State: wire.SitePaused, Serving: true})
	f.SetFault(func(r clienttest.Request) clienttest.Action {
		return clienttest.Action{Skip: !r.Meta, Code: wire.ErrOperationDisabled}
	})
	p.want("SET a y", "-ERR...")
	shared := f.gateway.shared
	f.gateway.shared = nil
	defer func() { f.gateway.shared = shared }()
	f.get("/readyz", http.StatusServiceUnavailable, "no write lease")
}

package guard

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/audit"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// The matrix of all requests and roles is tested in package server, which has the real routes.

var must = testenv.Must

const secret = "pgt_test"

// guarded gives the owner of secret some grants.
func guarded(mode string, record func(audit.Entry), grants ...access.Grant) *Guard {
	cfg := config.DefaultServer()
	cfg.Node.DataDir, cfg.Security.Mode, cfg.Security.Admins = "/data", mode, []string{"root"}
	cfg.Security.StorageURLs = []string{"hdfs://nn:8020/ok"}
	g := New(cfg, Options{Record: record, Denied: func(_, _ string) {}})
	for i := range grants {
		grants[i].Principal = "user"
	}
	g.SetSnapshot(&access.Snapshot{
		Policy: access.Policy{Grants: grants, Tokens: []access.Token{{SHA256: access.Hash(secret), Principal: "user"}}},
		Tables: map[int32]access.Table{1: {Name: "mine"}, 2: {Name: "other"}},
	})
	return g
}

// passes reports whether a request reaches its handler.
func passes(g *Guard, method, path, body string) (reached bool) {
	r := httptest.NewRequest(method, "https://node"+path, strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer "+secret)
	g.HTTP("meta", http.HandlerFunc(func(http.ResponseWriter, *http.Request) { reached = true })).ServeHTTP(httptest.NewRecorder(), r)
	return reached
}

func discard(audit.Entry) {}

func TestJobsOfABackupOperator(t *testing.T) {
	g := guarded(config.ModeEnforce, discard, access.Grant{Role: access.Backup, Table: "mine*"}, access.Grant{Role: access.Write, Table: "mine"})
	for body, want := range map[string]bool{
		`"backup", "spec": {"tables": ["mine", "mine2"]}`:                       true,
		`"backup", "spec": {"tables": ["mine", "other"]}`:                       false,
		`"backup", "spec": {"tables": ["mine"], "TABLES": ["other"]}`:           false,
		`"backup", "spec": {"tables": ["mine"], "all": true}`:                   false,
		`"backup", "spec": {"tables": ["mine"], "keep_last": 1}`:                false,
		`"backup", "spec": {}`:                                                  false,
		`"backup", "spec": {"tables": ["mine"], "to": "hdfs://nn:8020/x"}`:      false,
		`"restore", "spec": {"source": "mine", "table": "mine2"}`:               true,
		`"restore", "spec": {"table": "mine2"}`:                                 false,
		`"restore", "spec": {"source": "other", "table": "mine2"}`:              false,
		`"restore", "spec": {"source": "mine", "table": "other2"}`:              false,
		`"rehearsal", "spec": {"tables": ["mine"]}`:                             true,
		`"rehearsal", "spec": {}`:                                               false,
		`"bulkload", "spec": {"table": "mine", "source": "mine2"}`:              true,
		`"bulkload", "spec": {"table": "mine", "source": "other"}`:              false,
		`"bulkload", "spec": {"table": "mine"}`:                                 false,
		`"backup", "id": "nightly-20270101T0000", "spec": {"tables": ["mine"]}`: false,
		`"backup", "spec": {"tables": ["mine"], "to": "hdfs://:pw@nn:8020/ok"}`: false,
		`"backup", "spec": {"tables": ["mine"], "to": "hdfs://nn:8020/ok"}`:     true,
		`"bulkload", "spec": {"table": "mine2", "source": "mine"}`:              false,
		`"bulkload", "spec": {"table": "mine", "source": "mine", "follow": {}}`: false,
		`"import", "spec": {"table": "mine2"}`:                                  false,
		`"compact", "spec": {"table": "mine"}`:                                  false,
		`"backup", "spec": {"tables": ["mine"]}, "Kind": "failover"`:            false,
	} {
		if got := passes(g, "POST", "/api/v1/jobs", `{"kind": `+body+`}`); got != want {
			t.Errorf("%s: allowed: %t", body, got)
		}
	}
	if passes(g, "PUT", "/api/v1/tables/mine/streams", `{"name": "kafka/topic"}`) {
		t.Error("a backup operator publishes a table to Kafka")
	}
}

func TestNoGrantCoversTheControlPlanesRows(t *testing.T) {
	g := guarded(config.ModeEnforce, discard, access.Grant{Role: access.Read, Table: "*"})
	if !passes(g, "POST", "/replica/rows", `{"table": 2}`) || passes(g, "POST", "/replica/rows", `{"table": 0}`) {
		t.Error("want table 2 and not table 0")
	}
}

func TestModes(t *testing.T) {
	for mode, want := range map[string]string{config.ModeOff: "ok", config.ModeLog: "would_deny ok", config.ModeEnforce: "denied"} {
		var results []string
		g := guarded(mode, func(e audit.Entry) { results = append(results, e.Result) })
		if got := passes(g, "DELETE", "/api/v1/tables/mine", ""); got != (mode != config.ModeEnforce) || strings.Join(results, " ") != want {
			t.Errorf("%s: allowed: %t, audited: %v", mode, got, results)
		}
		if g.CheckDestination("file:///data/replicas") == nil || passes(g, "POST", "/api/v1/jobs", `{"spec": {"to": "file:///data"}}`) {
			t.Errorf("%s: a data directory is allowed", mode)
		}
	}
}

func TestStorageURLs(t *testing.T) {
	dir := t.TempDir()
	must(t, os.MkdirAll(dir+"/ok/data", 0o700))
	must(t, os.Symlink(dir, dir+"/ok/out"))
	must(t, os.Symlink(dir+"/ok", dir+"/alias"))
	cfg := config.DefaultServer()
	cfg.Node.DataDir, cfg.Node.DataDirs = "/data", []string{filepath.Join(dir, "alias/data")}
	cfg.Security.StorageURLs = []string{"hdfs://nn:8020/ok/", "file://" + dir + "/alias"}
	for url, want := range map[string]bool{
		"hdfs://nn:8020/ok": true, "hdfs://NN:8020/ok/a/b": true, "hdfs://nn:8020/okay": false, "hdfs://nn:8020/ok/../x": false,
		"hdfs://nn:8020/ok/%2e%2e/x": false, "hdfs://hdfs@nn:8020/ok": false, "hdfs://nn:8020@evil/ok": false,
		"hdfs://nn:8020,evil:1/ok": false, "viewfs://nn:8020/ok": false, "hdfs://nn:8020/%zz": false,
		"file://" + dir + "/ok/new/a": true, "file://" + dir + "/ok/out/a": false, "file://" + dir + "/ok/data/a": false,
		"file://" + dir: false,
	} {
		if err := checkStorage(&cfg, url, true, false); (err == nil) != want || err != nil && !errors.Is(err, ErrNotAllowed) {
			t.Errorf("%s: %v", url, err)
		}
	}
	cfg.Security.StorageURLs = nil
	if checkStorage(&cfg, "hdfs://nn/x", true, false) == nil || checkStorage(&cfg, "hdfs://nn/x", false, false) != nil {
		t.Error("an empty list must allow nothing under enforce, and everything otherwise")
	}
}

func TestEverySecretOfALinkIsChecked(t *testing.T) {
	g := guarded(config.ModeEnforce, discard, access.Grant{Role: access.Admin})
	cfg := *g.Config()
	cfg.Security.SecretFiles, cfg.Security.SecretEnvs = []string{"/links"}, []string{"/links/a"}
	g.SetConfig(cfg)
	for _, body := range []string{
		`{"remotes": [{"config": {"token": {"file": "X"}}}]}`,
		`{"remotes": [{"config": {"tls": {"key_file": "X"}}}]}`,
		`{"links": [{"stream": {"config": {"kafka": {"sasl": {"mechanism": "PLAIN", "password": {"env": "X"}}}}}}]}`,
		`{"links": [{"inbound": {"config": {"kafka": {"tls": {"ca_file": "X"}}}}}]}`,
		`{"links": [{"inbound": {"config": {"source": {"token": {"file": "X"}}}}}]}`,
		`{"feeds": [{"stream": {"config": {"kafka": {"sasl": {"mechanism": "PLAIN", "password": {"file": "X"}}}}}}]}`,
	} {
		for name, want := range map[string]bool{"/links/a": true, "/links/../etc/shadow": false, "/linksx": false, "links/a": false} {
			if got := passes(g, "PUT", "/api/v1/links", strings.Replace(body, "X", name, 1)); got != want {
				t.Errorf("%s with %s: allowed: %t", body, name, got)
			}
		}
	}
}

func TestCredentialsExpire(t *testing.T) {
	ca, err := pki.NewAuthority("clients", 24*time.Hour)
	must(t, err)
	pair, err := ca.Issue(pki.Request{CommonName: "root", Client: true, Validity: time.Hour})
	must(t, err)
	cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
	must(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca.PEM().Cert)
	now, g := time.Now(), guarded(config.ModeEnforce, discard)
	g.SetAuthorities(nil, roots)
	g.SetSnapshot(&access.Snapshot{Policy: access.Policy{Tokens: []access.Token{
		{SHA256: access.Hash(secret), Principal: "root", ExpiresUnix: now.Add(time.Hour).Unix()},
	}}})
	byCert := credentials{tls: &tls.ConnectionState{PeerCertificates: []*x509.Certificate{cert.Leaf}}}
	byToken := credentials{tls: &tls.ConnectionState{}, token: access.Hash(secret)}
	for via, presented := range map[string]credentials{viaCertificate: byCert, viaToken: byToken} {
		c := g.state.Load().identify(presented, now)
		if c.problem != nil || c.via != via || c.admin != (via == viaCertificate) || c.expires.Sub(now).Round(time.Minute) != time.Hour {
			t.Errorf("%+v", c)
		}
		if c = g.state.Load().identify(presented, now.Add(2*time.Hour)); !errors.Is(c.problem, errUnauthenticated) || c.admin {
			t.Errorf("after the expiry: %+v", c)
		}
	}
	for _, clients := range []*x509.CertPool{nil, x509.NewCertPool()} {
		if g.SetAuthorities(nil, clients); g.state.Load().identify(byCert, now).admin {
			t.Error("a certificate outlives its CA")
		}
	}
	if byToken.tls = nil; g.state.Load().identify(byToken, now).problem == nil {
		t.Error("a token is accepted in plaintext")
	}
}

func TestOldBackupsInADataDirectoryStayReadable(t *testing.T) {
	for mode, want := range map[string]bool{config.ModeOff: true, config.ModeEnforce: false} {
		g := guarded(mode, discard)
		cfg := *g.Config()
		cfg.Security.StorageURLs = []string{"file:///"}
		if g.SetConfig(cfg); (g.CheckSource("file:///data/backups") == nil) != want {
			t.Errorf("%s: %v", mode, g.CheckSource("file:///data/backups"))
		}
	}
}

func TestAChangeCannotHideFromTheAuditLog(t *testing.T) {
	var got audit.Entry
	g := guarded(config.ModeEnforce, func(e audit.Entry) { got = e }, access.Grant{Role: access.Admin})
	r := httptest.NewRequest("POST", "https://node/api/v1/security/policy", strings.NewReader(strings.Repeat(" ", 90_000)+`{"grant": "eve"}`))
	r.Header.Set("Authorization", "Bearer "+secret)
	g.HTTP("meta", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusGatewayTimeout) })).
		ServeHTTP(httptest.NewRecorder(), r)
	if got.Result != audit.Unknown || got.Request != `{"grant":"eve"}` || !got.Whole {
		t.Errorf("%.200v", got)
	}
}

func TestALinkPeerSeesOnlyItsTables(t *testing.T) {
	g := guarded(config.ModeEnforce, discard, access.Grant{Role: access.LinkPeer, Cluster: "west"})
	snapshot := *g.Snapshot()
	snapshot.Links = map[string]access.Link{"a": {Table: 1, Remote: "west"}, "b": {Table: 1, Remote: "north"}, "c": {Table: 2, Remote: "hidden"}}
	g.SetSnapshot(&snapshot)
	web := g.HTTP("meta", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`{"links": [{"table_id": 1, "remote": "north"}, {"table_id": 2, "remote": "hidden"}],
			"remotes": [{"name": "north"}, {"name": "hidden"}]}`))
	}))
	for _, path := range []string{"links", "remotes"} {
		r, w := httptest.NewRequest("GET", "https://node/api/v1/"+path, nil), httptest.NewRecorder()
		r.Header.Set("Authorization", "Bearer "+secret)
		if web.ServeHTTP(w, r); !strings.Contains(w.Body.String(), "north") || strings.Contains(w.Body.String(), "hidden") {
			t.Errorf("%s: %s", path, w.Body)
		}
	}
}

func TestBrowsersInPlaintext(t *testing.T) {
	web := guarded(config.ModeOff, discard).HTTP("meta", http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for _, v := range []struct {
		method, url, header, value string
		want                       int
	}{
		{"DELETE", "http://rebound.example:1/api/v1/tables/t", "Origin", "http://rebound.example:1", http.StatusForbidden},
		{"DELETE", "http://10.0.0.1:1/api/v1/tables/t", "Origin", "http://10.0.0.1:1", http.StatusOK},
		{"DELETE", "http://proxy.example:1/api/v1/tables/t", "User-Agent", "curl", http.StatusOK},
		{"GET", "http://10.0.0.1:1/updateConfig?a=b", "Accept-Language", "en", http.StatusForbidden},
		{"GET", "http://10.0.0.1:1/updateConfig?a=b", "User-Agent", "curl", http.StatusOK},
	} {
		r, w := httptest.NewRequest(v.method, v.url, nil), httptest.NewRecorder()
		r.Header.Set(v.header, v.value)
		if web.ServeHTTP(w, r); w.Code != v.want {
			t.Errorf("%v: %d", v, w.Code)
		}
	}
}

// Whatever it sends, a reader of one table passes no rule that is audited, and gets no other table.
func FuzzRules(f *testing.F) {
	f.Add([]byte(`{"kind": "backup", "table": 2, "spec": {"to": "file:///a"}, "links": [{"inbound": {"config": {}}}]}`))
	f.Add([]byte("\x0c\x00\x01\x0b\x00\x01\x00\x00\x00\x04help\x00\x00"))
	s := guarded(config.ModeEnforce, discard, access.Grant{Role: access.Read, Table: "mine"}).state.Load()
	reader := s.identify(credentials{tls: &tls.ConnectionState{}, token: access.Hash(secret)}, time.Now())
	f.Fuzz(func(t *testing.T, body []byte) {
		try := func(name string, r rule, q request) {
			q.state, q.caller = s, reader
			if decide(&q, r).refused == nil && (r.audited || q.table == "other") {
				t.Errorf("%s is allowed", name)
			}
			if r.names != nil {
				_ = r.names(&q).check(&s.cfg, true)
			}
		}
		for name, r := range rpcRules {
			if try(name, r.rule, request{rpc: &wire.Request{AppID: 2, Body: body}}); r.describe != nil {
				r.describe(body)
			}
		}
		for pattern, r := range routeRules() {
			try(pattern, r, request{http: &webRequest{Request: httptest.NewRequest("POST", "/", strings.NewReader(string(body)))}})
		}
	})
}

func TestOnlyALinkPeerHearsThatALinkIsMissing(t *testing.T) {
	for want, grant := range map[string]access.Grant{
		`"no-link"`:                {Role: access.LinkPeer, Cluster: "east"},
		"lacks the role link-peer": {Role: access.Read, Table: "mine"},
	} {
		r, w := httptest.NewRequest("GET", "https://node/api/v1/links/dropped", nil), httptest.NewRecorder()
		r.Header.Set("Authorization", "Bearer "+secret)
		guarded(config.ModeEnforce, discard, grant).HTTP("meta", http.NotFoundHandler()).ServeHTTP(w, r)
		if w.Code != http.StatusForbidden || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: %d %s", grant.Role, w.Code, w.Body)
		}
	}
}

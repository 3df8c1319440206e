package server

import (
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/audit"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/services/guard"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/certs"
)

var update = flag.Bool("update", false, "rewrite testdata/permissions.txt")

// routesOf lists the patterns of a ServeMux, which has no method for that.
func routesOf(h http.Handler) (patterns []string) {
	var walk func(node reflect.Value)
	walk = func(node reflect.Value) {
		switch node.Kind() {
		case reflect.Pointer:
			if !node.IsNil() && node.Type().Elem().Name() == "pattern" {
				patterns = append(patterns, node.Elem().FieldByName("str").String())
			} else if !node.IsNil() {
				walk(node.Elem())
			}
		case reflect.Struct:
			for i := range node.NumField() {
				walk(node.Field(i))
			}
		case reflect.Slice:
			for i := range node.Len() {
				walk(node.Index(i))
			}
		case reflect.Map:
			for it := node.MapRange(); it.Next(); {
				walk(it.Value())
			}
		}
	}
	walk(reflect.ValueOf(h).Elem().FieldByName("tree"))
	return patterns
}

// servedRoutes asks a real node for the routes of its two listeners.
func servedRoutes(t *testing.T) []string {
	cfg := config.DefaultServer()
	cfg.Cluster.Name, cfg.Node.ID, cfg.Node.DataDir = "one", 1, filepath.Join(t.TempDir(), "data")
	cfg.Listen = config.Listen{Meta: "127.0.0.1:0", Data: "127.0.0.1:0", Peer: "127.0.0.1:0"}
	cfg.Meta.Members = []config.Member{{ID: 1, Client: cfg.Listen.Meta, Peer: cfg.Listen.Peer}}
	s, err := Open(t.Context(), cfg, slog.New(slog.DiscardHandler), Build{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	all := slices.Concat(routesOf(s.metaRoutes()), routesOf(s.data.Load().HTTP(s.registry)), routesOf(s.withStatus(http.NotFoundHandler())))
	all = slices.DeleteFunc(all, func(pattern string) bool { return pattern == "/" }) // withStatus passes on
	return slices.Compact(slices.Sorted(slices.Values(all)))
}

// servedRPCs are all that package wire names. No handler answers any other.
func servedRPCs(t *testing.T) (names []string) {
	source, err := os.ReadFile("../../core/wire/names.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`"(RPC_\w+)"`).FindAllSubmatch(source, -1) {
		names = append(names, string(m[1]))
	}
	return names
}

// callers are the columns of the matrix. Requests are about table mine, with id 1, which link
// linked ties to cluster west.
var callers = []struct {
	name   string
	grants []access.Grant
}{
	{"nobody", nil},
	{"elsewhere", []access.Grant{
		{Role: access.Read, Table: "other"}, {Role: access.Write, Table: "other"},
	}},
	{"read", []access.Grant{{Role: access.Read, Table: "mine"}}},
	{"write", []access.Grant{{Role: access.Write, Table: "mine"}}},
	{"read+write", []access.Grant{{Role: access.Read, Table: "mine"}, {Role: access.Write, Table: "m*"}}},
	{"backup:other", []access.Grant{{Role: access.Backup, Table: "other"}}},
	{"backup", []access.Grant{{Role: access.Backup, Table: "mine"}}},
	{"backup:*", []access.Grant{{Role: access.Backup, Table: "*"}}},
	{"peer:north", []access.Grant{{Role: access.LinkPeer, Cluster: "north"}}},
	{"peer", []access.Grant{{Role: access.LinkPeer, Cluster: "west"}}},
	{"monitor", []access.Grant{{Role: access.Monitor}}},
	{"admin", []access.Grant{{Role: access.Admin}}},
}

// prober sends requests through a guard, to handlers that accept everything.
type prober struct {
	t      *testing.T
	guard  *guard.Guard
	web    http.Handler
	conn   *rpc.Client
	caller *tls.ConnectionState
}

type acceptAll struct{}

func (acceptAll) Serve(c *rpc.Conn, req *wire.Request) { c.Reply(req, wire.ErrBusy, nil) }

func newProber(t *testing.T) *prober { return newProberWith(t, nil) }

// newProberWith presents a certificate, unless keys is nil.
func newProberWith(t *testing.T, keys *pki.Keyring) *prober {
	cfg := config.DefaultServer()
	cfg.Security.Admins = []string{"root", "cluster west"}
	cfg.Security.Mode, cfg.Node.DataDir = config.ModeEnforce, t.TempDir()
	g := guard.New(cfg, guard.Options{Record: func(audit.Entry) {}, Denied: func(_, _ string) {}})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	p, listener, dialer := &prober{t: t, guard: g}, rpc.ServerOptions{Handler: g.RPC("data", acceptAll{})}, rpc.ClientOptions{}
	if keys != nil {
		p.caller, listener.TLS = certs.Presented(keys), keys.ServerConfig()
		dialer.Credentials = direct.To(&links.Cluster{NodeCA: keys.CAs().PEM()}).From(&pki.Node{Keys: keys}).Credentials()
	}
	go func() { ended <- rpc.NewServer(listener).Serve(ctx, ln) }()
	p.conn = rpc.NewClient(ln.Addr().String(), dialer)
	p.web = g.HTTP("meta", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusTeapot) }))
	t.Cleanup(func() { _ = p.conn.Close(); stop(); <-ended })
	return p
}

// allowed lists the callers for which try succeeds. One connection serves them all, so a permission
// that outlived its grant would show.
func (p *prober) allowed(try func() bool) (names []string) {
	for _, c := range slices.Backward(callers) {
		grants := slices.Clone(c.grants)
		for i := range grants {
			grants[i].Principal = "127.0.0.0/8"
		}
		p.guard.SetSnapshot(snapshotWith(grants...))
		if try() {
			names = append(names, c.name)
		}
	}
	return names
}

func snapshotWith(grants ...access.Grant) *access.Snapshot {
	return &access.Snapshot{
		Policy:  access.Policy{Grants: grants},
		Tables:  map[int32]access.Table{1: {Name: "mine"}, 2: {Name: "other"}},
		Links:   map[string]access.Link{"linked": {Table: 1, Remote: "west"}, "far": {Table: 2, Remote: "north"}},
		Remotes: map[uint8]string{2: "west", 3: "north"},
	}
}

// bodies are the arguments of RPCs whose rule reads them.
var bodies = map[string]wire.Message{
	wire.RPCStartBackupApp:  &wire.StartBackupAppRequest{AppID: 1},
	wire.RPCStartRestore:    &wire.StartRestoreRequest{AppName: "mine", NewAppName: "mine"},
	wire.RPCStartBulkLoad:   &wire.StartBulkLoadRequest{AppName: "mine"},
	wire.RPCControlBulkLoad: &wire.ControlBulkLoadRequest{AppName: "mine"},
	wire.RPCClearBulkLoad:   &wire.ClearBulkLoadRequest{AppName: "mine"},
	wire.RPCCommand:         &wire.CommandRequest{Cmd: "flush-log"},
}

func (p *prober) rpc(name string) bool {
	args := bodies[name]
	if args == nil {
		args = &wire.NegotiationMessage{}
	}
	// A refused CLEAR_SCANNER has no answer, so a second request on the same connection ends the wait.
	answers := make(chan *rpc.Call, 2)
	call := func(name string) *rpc.Call {
		c := &rpc.Call{Request: wire.Request{Name: name, AppID: 1}, Args: args, Result: new(wire.NegotiationMessage), Done: func(c *rpc.Call) { answers <- c }}
		p.conn.Go(c)
		return c
	}
	first := call(name)
	call("RPC_LAST")
	if <-answers != first {
		return false
	}
	<-answers
	refused, ok := errors.AsType[*rpc.Error](first.Err)
	return ok && refused.Code == wire.ErrBusy
}

var pathValues = strings.NewReplacer("{table}", "mine", "{link}", "linked", "{id}", "2", "{$}", "")

func (p *prober) route(method, path string) bool {
	const body = `{"table": 1, "kind": "backup", "spec": {"tables": ["mine"]}, "name": "archive/x"}`
	r := httptest.NewRequest(method, pathValues.Replace(path)+"?table_id=1&name=archive/x", strings.NewReader(body))
	r.RemoteAddr, r.TLS = "127.0.0.1:1", p.caller
	w := httptest.NewRecorder()
	p.web.ServeHTTP(w, r)
	return w.Code == http.StatusTeapot
}

// matrix has one line for each request, and names those that not even an admin may make.
func (p *prober) matrix(rpcs, routes []string) (text string, withoutRule []string) {
	add := func(request string, allowed []string) {
		if len(allowed) == 0 {
			withoutRule = append(withoutRule, request)
		}
		text += fmt.Sprintf("%-48s %s\n", request, strings.Join(allowed, " "))
	}
	for _, name := range rpcs {
		if name != wire.RPCNegotiation && name != wire.RPCAuthenticate { // the guard answers them itself
			add(name, p.allowed(func() bool { return p.rpc(name) }))
		}
	}
	for _, pattern := range routes {
		method, path, ok := strings.Cut(pattern, " ")
		if !ok {
			method, path = http.MethodPost, pattern
		}
		add(pattern, p.allowed(func() bool { return p.route(method, path) }))
	}
	return text, withoutRule
}

// withoutHandler returns the declared routes that are not served.
func withoutHandler(served []string) (missing []string) {
	for _, r := range admin.Routes() {
		if !slices.Contains(served, r.Pattern) && r != admin.WhoAmIRoute.Declaration { // the guard answers that itself
			missing = append(missing, r.Pattern)
		}
	}
	return missing
}

func TestEveryRequestHasARule(t *testing.T) {
	const golden = "testdata/permissions.txt"
	rpcs, routes := servedRPCs(t), servedRoutes(t)
	if len(rpcs) < 60 || len(routes) < 100 {
		t.Fatalf("found only %d RPCs and %d routes", len(rpcs), len(routes))
	}
	for _, pattern := range withoutHandler(routes) {
		t.Errorf("%s has no handler: register one in Service.Routes of core/meta/api.go", pattern)
	}
	got, withoutRule := newProber(t).matrix(rpcs, routes)
	for _, request := range withoutRule {
		t.Errorf("%s has no rule: give a route a role in internal/admin/routes.go, and an RPC a rule in package guard", request)
	}
	if *update {
		if err := os.WriteFile(golden, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil || got == string(want) {
		if err != nil {
			t.Fatal(err)
		}
		return
	}
	for line := range strings.Lines(got) {
		if !slices.Contains(slices.Collect(strings.Lines(string(want))), line) {
			t.Errorf("now allowed: %s", line)
		}
	}
	t.Errorf("%s differs: if that is intended, run go test ./internal/server -run HasARule -update, and review the change", golden)
}

func TestPlantedRequestsWithoutARuleAreFound(t *testing.T) {
	mux := http.NewServeMux()
	for _, pattern := range []string{"GET /api/v1/tables", "PATCH /api/v1/tables", "/replica/dump"} {
		mux.Handle(pattern, http.NotFoundHandler())
	}
	_, found := newProber(t).matrix([]string{wire.RPCGet, "RPC_NEW"}, routesOf(mux))
	slices.Sort(found)
	if want := []string{"/replica/dump", "PATCH /api/v1/tables", "RPC_NEW"}; !slices.Equal(found, want) {
		t.Errorf("found %v, want %v", found, want)
	}
	if missing := withoutHandler(routesOf(mux)); !slices.Contains(missing, admin.RemoveNodeRoute.Pattern) || slices.Contains(missing, "GET /api/v1/tables") {
		t.Errorf("without a handler: %v", missing)
	}
}

// The certificate has an admin's name, which also has grants, and is among a table's allowed users.
func TestNodesOfALinkedClusterAreOnlyLinkPeers(t *testing.T) {
	matrix := testenv.ReadFile(t, "testdata/permissions.txt")
	keys := certs.Node(t, "root")
	p := newProberWith(t, keys)
	for remote, column := range map[string]string{"west": "peer", "north": "peer:north"} {
		names, snapshot := []string{"root", "cluster " + remote, "127.0.0.0/8"}, snapshotWith()
		for _, name := range names {
			snapshot.Policy.Grants = append(snapshot.Policy.Grants, access.Grant{Principal: name, Role: access.Admin})
		}
		snapshot.Tables[1], snapshot.NodeCAs = access.Table{Name: "mine", AllowedUsers: names}, map[string]string{remote: keys.CAs().PEM()}
		p.guard.SetSnapshot(snapshot)
		for line := range strings.Lines(matrix) {
			var got bool
			words := strings.Fields(line)
			switch {
			case strings.HasPrefix(line, "RPC_"):
				got = p.rpc(words[0])
			case line[0] == '/':
				got = p.route(http.MethodPost, words[0])
			default:
				got = p.route(words[0], words[1])
			}
			if got != slices.Contains(words, column) {
				t.Errorf("a node of %s: allowed: %t: %s", remote, got, line)
			}
		}
	}
	unlinked := snapshotWith()
	unlinked.FormerCAs = map[string]string{"west": keys.CAs().PEM()}
	if p.guard.SetSnapshot(unlinked); p.rpc(wire.RPCListApps) {
		t.Error("the role has outlived the links")
	}
	for path, want := range map[string]bool{"given-up/2": true, "given-up/3": false, "catalog/2": false, "tables": false, "links": false} {
		if p.route(http.MethodGet, "/api/v1/"+path) != want {
			t.Errorf("a former peer: %s: want allowed: %t", path, want)
		}
	}
}

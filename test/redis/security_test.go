package redis

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// The gateway runs with the admin's certificate, on a network that has roles. Its clients get neither.
func TestSecuredCluster(t *testing.T) {
	t.Parallel()
	s, ctx := startSite(t, true), t.Context()
	caFile, certFile, keyFile := gatewayCertificate(t)
	rowsAddr := testenv.FreeAddr(t)
	pegasus(t, s, "table", "create", "staff", "--partitions", "2")
	addr := startGateway(t, s, "cache", "--tls-cert", certFile, "--tls-key", keyFile, "--hashes", "--rows-listen", rowsAddr,
		"--database", "1=staff", "--all-tables")
	pegasus(t, s, "security", "grant", "127.0.0.0/8", "--role", "read,write", "--table", "cache")
	token := func(name, roles, table string) string {
		file := filepath.Join(t.TempDir(), "token")
		pegasus(t, s, "security", "grant", name, "--role", roles, "--table", table)
		pegasus(t, s, "security", "token", "create", name, file)
		secret, err := client.TokenFile(file)()
		testenv.Must(t, err)
		return secret
	}
	shop, viewer := token("shop", "read,write", "cache"), token("viewer", "read", "cache")
	stranger := token("hr", "read", "staff")
	config, err := client.TLSFiles(caFile, "", "")()
	testenv.Must(t, err)
	connect := func(password string) *goredis.Client {
		return goRedis(t, goredis.Options{Addr: addr, Password: password, TLSConfig: config, PoolSize: 1})
	}
	want := func(who string, cmd goredis.Cmder, text string) {
		t.Helper()
		if !strings.Contains(cmd.String(), text) {
			t.Errorf("%s: got %q, want %q", who, cmd, text)
		}
	}

	open := connect(shop)
	want("shop", open.Set(ctx, "a", "secret", 0), ": OK")
	want("viewer", connect(viewer).Get(ctx, "a"), ": secret")
	want("viewer", connect(viewer).Set(ctx, "a", "2", 0), "NOPERM this command needs the role write on table cache")
	want("viewer", connect(viewer).Del(ctx, "a"), "needs the roles read and write on table cache")
	want("a token as in its file", connect(viewer+"\n").Get(ctx, "a"), ": secret")
	want("another table's reader", connect(stranger).Get(ctx, "a"), "on table cache")
	want("no password", connect("").Get(ctx, "a"), "NOAUTH")
	want("empty password", connect("").Do(ctx, "AUTH", ""), "WRONGPASS")
	want("not a token", connect("admin").Get(ctx, "a"), "WRONGPASS")
	want("unknown token", connect(access.NewSecret()).Get(ctx, "a"), "WRONGPASS")

	want("shop", open.HSet(ctx, "h", "f", "field"), ": 1")
	want("viewer", connect(viewer).HGetAll(ctx, "h"), "f:field")
	want("viewer", connect(viewer).HSet(ctx, "h", "f", "2"), "needs the roles read and write on table cache")
	want("another table's reader", connect(stranger).HGetAll(ctx, "h"), "NOPERM this command needs the role read")

	https := &http.Client{Transport: &http.Transport{TLSClientConfig: config}}
	defer https.CloseIdleConnections()
	rows := func(token string) api { return api{https, "https://" + rowsAddr + "/v1", token} }
	const row = "/row?hash_key=h&sort_key=f"
	rows(shop).want(t, "PUT", row, "over HTTPS", http.StatusNoContent, "")
	rows(viewer).want(t, "GET", row, "", http.StatusOK, "over HTTPS")
	rows(viewer).want(t, "DELETE", row, "", http.StatusForbidden, "denied")
	rows(stranger).want(t, "POST", "/scan", "{}", http.StatusForbidden, "denied")
	for _, token := range []string{"", "admin", access.NewSecret()} {
		rows(token).want(t, "GET", row, "", http.StatusUnauthorized, "unauthenticated")
	}

	for token, status := range map[string]int{stranger: http.StatusNotFound, shop: http.StatusForbidden, "": http.StatusUnauthorized} {
		api{https, "https://" + rowsAddr + "/tables/staff/v1", token}.want(t, "GET", row, "", status, "")
	}
	for token, reply := range map[string]string{stranger: "redis: nil", shop: "NOPERM this command needs the role read"} {
		want("database 1", goRedis(t, goredis.Options{Addr: addr, Password: token, TLSConfig: config, DB: 1}).Get(ctx, "a"), reply)
	}

	typed := fmt.Sprintf("auth %s\nset a 1\nauth anyone %s\nset a 1\n", shop, viewer)
	if got := redisCLI(t, addr, typed, "--tls", "--cacert", caFile); !strings.HasPrefix(got, "OK\nOK\nOK\nNOPERM") {
		t.Errorf("redis-cli changes its token: %s", got)
	}
	nc, err := net.Dial("tcp", addr)
	testenv.Must(t, err)
	defer nc.Close()
	fmt.Fprint(nc, "PING\r\n")
	if got, _ := io.ReadAll(nc); !strings.Contains(string(got), "requires TLS") {
		t.Errorf("a client without TLS got %q", got)
	}

	pegasus(t, s, "security", "token", "revoke", access.Token{SHA256: access.Hash(shop)}.ID())
	want("revoked, on an open connection", open.Get(ctx, "a"), "NOPERM the cluster does not accept the token")
	rows(shop).want(t, "GET", row, "", http.StatusUnauthorized, "unauthenticated")
	want("revoked, at a new login", connect(shop).Get(ctx, "a"), "WRONGPASS")

	testenv.Must(t, s.SetContext(ctx, "anonymous"))
	plain, web := testenv.FreeAddr(t), testenv.FreeAddr(t)
	serve(t, s.As("anonymous").Command(context.Background(), "redis", "--table", "cache", "--listen", plain, "--http-listen", web), plain)
	_, err = harness.Get(ctx, "http://"+web+"/readyz")
	testenv.Must(t, err)
	viaPlain := goRedis(t, goredis.Options{Addr: plain, Password: viewer})
	want("a gateway without credentials", viaPlain.Get(ctx, "a"), ": 1")
}

// gatewayCertificate returns the files of a server certificate from a CA that the cluster does not know.
func gatewayCertificate(t *testing.T) (caFile, certFile, keyFile string) {
	ca, err := pki.NewAuthority("gateways", time.Hour)
	testenv.Must(t, err)
	pair, err := ca.Issue(pki.Request{CommonName: "gateway", Hosts: []string{"127.0.0.1"}, Server: true, Validity: time.Hour})
	testenv.Must(t, err)
	write := func(content []byte) string {
		file := filepath.Join(t.TempDir(), "file.pem")
		testenv.Must(t, os.WriteFile(file, content, 0o600))
		return file
	}
	return write(ca.PEM().Cert), write(pair.Cert), write(pair.Key)
}

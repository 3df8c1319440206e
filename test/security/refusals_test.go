package security

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

func TestSecuredCluster(t *testing.T) {
	t.Parallel()
	storage := t.TempDir()
	c := startSecured(t, "east", 3, storage)
	for _, table := range []string{"orders", "payroll"} {
		c.admin("table create --partitions 2 " + table)
		c.admin("kv set " + table + " alice a secret-of-" + table)
		c.admin("kv set " + table + " alice b 2")
	}
	// The steps share one cluster, and the last ones damage it.
	for _, step := range []struct {
		name string
		run  func(c *cluster, storage string)
	}{
		{"strangers", refusesStrangers}, {"deputy", isNoDeputy}, {"browsers", refusesBrowsers},
		{"redirects", judgesRedirectsAgain}, {"scanners", guardsScanners}, {"allowed users", followsAllowedUsers},
		{"revocation", revokesFromEverySource}, {"stolen certificate", revokesOneCertificate}, {"bundle", bundlesNoSecret},
		{"wider grants", warnsOfWiderGrants}, {"renewal", outlastsItsCertificate},
		{"dry runs", checksDryRunsWithoutRead}, {"fenced gateway", tellsAGatewayOfTheFence},
		{"certificates", keepsClientsFromActingAsNodes}, {"backups", scopesBackups}, {"secrets", logsNoSecret},
		{"allow-list", keepsAnUnlistedArchive}, {"wrong certificate", keepsItsCertificate}, {"lost admin", recoversAnAdmin},
	} {
		t.Run(step.name, func(t *testing.T) { step.run(&cluster{c.Cluster, t}, storage) })
	}
}

func backupTo(url string) string {
	return fmt.Sprintf(`{"kind": "backup", "spec": {"to": %q, "tables": ["orders"]}}`, url)
}

func refusesStrangers(c *cluster, _ string) {
	n := c.Nodes[0]
	for _, who := range []struct {
		credentials rpc.Credentials
		status      int
		audit       map[string]string
	}{
		{rpc.Credentials{}, http.StatusUnauthorized, map[string]string{"via": "none", "detail": "requires TLS"}},
		{c.anonymous(), http.StatusUnauthorized, map[string]string{"via": "none", "tls": "true"}},
		{c.user("watcher", "--role monitor"), http.StatusForbidden, map[string]string{"who": "watcher"}},
	} {
		who.audit["result"] = "denied"
		for _, action := range [][3]string{
			{n.Meta, "DELETE /api/v1/tables/orders"},
			{n.Data, "POST /replica/rows", `{"table": 1, "partition": 0}`},
			{n.Meta, "PUT /api/v1/links", `{"remotes": [{"name": "evil", "id": 9, "meta": ["127.0.0.1:1"]}]}`},
			{n.Meta, "GET /debug/pprof/heap"},
			{n.Data, "GET /debug/pprof/heap?gc=1"},
			{n.Meta, "POST /api/v1/jobs", backupTo("file://" + n.DataDir + "/replicas")},
		} {
			if status, text := c.request(who.credentials, action[0], action[1], action[2]); status != who.status {
				c.t.Errorf("%s as %v: %d %s", action[1], who.audit, status, text)
			}
			who.audit["action"] = action[1]
			c.awaitAudit(who.audit)
		}
		for name, addr := range map[string]string{wire.RPCGetScanner: c.Nodes[1].Data, wire.RPCDropApp: c.Nodes[1].Meta} {
			conn := rpc.NewClient(addr, rpc.ClientOptions{Credentials: who.credentials})
			err := conn.Call(c.t.Context(), &wire.Request{Name: name, AppID: 1}, &wire.DropAppRequest{AppName: "orders"}, new(wire.ScanResponse))
			testenv.Must(c.t, conn.Close())
			if code := codeOf(err); code != wire.ErrACLDeny && code != wire.ErrUnauthenticated {
				c.t.Errorf("%s as %v: %v", name, who.audit, err)
			}
			if who.audit["action"] = name; who.audit["tls"] != "" { // it is refused before its first call
				who.audit["action"] = wire.RPCAuthenticate
			}
			c.awaitAudit(who.audit)
		}
	}
	c.admin("kv get orders alice a")
	c.awaitAudit(map[string]string{"who": "admin", "action": "POST /api/v1/tables", "request": "payroll", "result": "ok"})
}

func codeOf(err error) wire.ErrorCode {
	if refused, ok := errors.AsType[*rpc.Error](err); ok {
		return refused.Code
	}
	return ""
}

func isNoDeputy(c *cluster, storage string) {
	n, root := c.Nodes[0], c.certified("secure/admin/admin")
	testenv.Must(c.t, os.Symlink(n.DataDir, filepath.Join(storage, "trap")))
	link := func(config string) string {
		return `{"remotes": [{"name": "west", "id": 2, "meta": ["127.0.0.1:1"], "config": ` + config + `}]}`
	}
	for _, v := range [][3]string{
		{"POST /api/v1/jobs", backupTo("file://" + n.DataDir + "/replicas"), "data directory"},
		{"POST /api/v1/jobs", backupTo("file://" + storage + "/trap/replicas"), "data directory"},
		{"POST /api/v1/jobs", backupTo("file://" + storage + "/%2e%2e/out"), "security.storage_urls"},
		{"PUT /api/v1/schedules/s", backupTo("file://" + storage + "-not"), "security.storage_urls"},
		{"PUT /api/v1/tables/orders/streams", `{"name": "archive/x", "config": {"to": "file://` + c.Dir + `"}}`, "security.storage_urls"},
		{"PUT /api/v1/links", link(`{"token": {"file": "` + n.Config + `"}}`), "security.secret_files"},
		{"PUT /api/v1/links", link(`{"token": {"file": "` + c.path("secure/node1/node.key") + `"}}`), "a key of node"},
		{"PUT /api/v1/links", link(`{"token": {"env": "HOME"}}`), "security.secret_envs"},
	} {
		if status, text := c.request(root, n.Meta, v[0], v[1]); status != http.StatusForbidden || !strings.Contains(text, v[2]) {
			c.t.Errorf("%s %s: %d %s", v[0], v[1], status, text)
		}
		c.awaitAudit(map[string]string{"who": "admin", "result": "denied", "request": v[1], "detail": v[2]})
	}
}

func refusesBrowsers(c *cluster, _ string) {
	root, n := c.certified("secure/admin/admin"), c.Nodes[0]
	for _, header := range []string{"Sec-Fetch-Site: cross-site", "Sec-Fetch-Site: same-site", "Origin: https://evil.example"} {
		for _, request := range []string{"DELETE /api/v1/tables/orders", "GET /updateConfig?log.level=debug"} {
			if status, text := c.request(root, n.Meta, request, "", header); status != http.StatusForbidden {
				c.t.Errorf("%s with %s: %d %s", request, header, status, text)
			}
		}
	}
	if status, text := c.request(root, n.Meta, "GET /metrics", "", "Sec-Fetch-Site: cross-site"); status != http.StatusOK ||
		!strings.Contains(text, `pegasus_certificate_expiry_seconds{key="tls.cert_file"} 3.15`) {
		c.t.Errorf("a link to /metrics: %d %s", status, text)
	}
}

// Two of the three members redirect. Neither they nor the leader lend their own rights.
func judgesRedirectsAgain(c *cluster, _ string) {
	second, reader := c.user("second", "--role admin"), c.user("reader", "--role read --table orders")
	for _, n := range c.Nodes {
		if status, text := c.request(reader, n.Meta, "POST /api/v1/tables/orders/envs", `{"set": {"default_ttl": "1"}}`); status != http.StatusForbidden {
			c.t.Errorf("node %d: %d %s", n.ID, status, text)
		}
		body := fmt.Sprintf(`{"set": {"business.info": "by way of %d"}}`, n.ID)
		if status, text := c.request(second, n.Meta, "POST /api/v1/tables/orders/envs", body); status != http.StatusOK {
			c.t.Errorf("node %d: %d %s", n.ID, status, text)
		}
		c.awaitAudit(map[string]string{"who": "second", "request": fmt.Sprint("by way of ", n.ID), "result": "ok"})
	}
	if lines := c.audited(map[string]string{"who": "second"}); len(lines) != len(c.Nodes) {
		c.t.Errorf("want one line for each change: %v", lines)
	}
}

func guardsScanners(c *cluster, _ string) {
	owner, other := c.user("hr", "--role read --table payroll"), c.user("clerk", "--role read --table orders")
	const orders, payroll = 1, 2
	alice := keys.PartitionOf(keys.RouteHash(keys.Encode([]byte("alice"), nil)), 2)
	call := func(conn *rpc.Client, name string, table int32, args wire.Message) (answer wire.ScanResponse, err error) {
		return answer, conn.Call(c.t.Context(), &wire.Request{Name: name, AppID: table, PartitionIndex: alice}, args, &answer)
	}
	dial := func(who rpc.Credentials, addr string) *rpc.Client {
		conn := rpc.NewClient(addr, rpc.ClientOptions{Credentials: who})
		c.t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	var leader *rpc.Client
	var next wire.ScanRequest
	for _, n := range c.Nodes {
		conn := dial(owner, n.Data)
		first := &wire.GetScannerRequest{StartKey: []byte{0, 0}, StopKey: []byte{0xff, 0xfe}, StartInclusive: true, BatchSize: 1}
		if answer, err := call(conn, wire.RPCGetScanner, payroll, first); err == nil && answer.ContextID > 0 {
			leader, next.ContextID = conn, answer.ContextID
		}
	}
	if leader == nil {
		c.t.Fatal("no node has opened a scan")
	}
	thief := dial(other, leader.Addr())
	if _, err := call(thief, wire.RPCScan, payroll, &next); codeOf(err) != wire.ErrACLDeny {
		c.t.Errorf("another's scan: %v", err)
	}
	if answer, _ := call(thief, wire.RPCScan, orders, &next); len(answer.KVs) > 0 {
		c.t.Errorf("another's scan under the id of an allowed table: %v", answer)
	}
	c.admin("security revoke hr --role read --table payroll")
	if _, err := call(leader, wire.RPCScan, payroll, &next); codeOf(err) != wire.ErrACLDeny {
		c.t.Errorf("an open scan after the revocation: %v", err)
	}
	c.admin("security grant hr --role read --table payroll")
	if answer, err := call(leader, wire.RPCScan, payroll, &next); err != nil || len(answer.KVs) != 1 {
		c.t.Errorf("the scan did not survive the attempts: %v, %v", answer, err)
	}
	c.admin("security revoke hr --all")
	if _, err := call(leader, wire.RPCScan, payroll, &next); codeOf(err) != wire.ErrUnauthenticated {
		c.t.Errorf("an open connection after its token was revoked: %v", err)
	}
}

func followsAllowedUsers(c *cluster, _ string) {
	listed, granted := c.user("listed"), c.table(c.user("granted", "--role read --table *"), "orders")
	get := func(t *client.Table) error { _, err := t.Get(c.t.Context(), []byte("alice"), []byte("a")); return err }
	testenv.Must(c.t, get(granted))
	c.admin("table env set orders replica_access_controller.allowed_users=someone,listed")
	testenv.Eventually(c.t, "the list applies", func(ctx context.Context) error {
		if err := get(granted); !errors.Is(err, client.ErrDenied) {
			return fmt.Errorf("a user who is not listed: %v", err)
		}
		table, err := c.open(listed, "orders")
		if err != nil {
			return err
		}
		return table.Set(ctx, []byte("bob"), nil, []byte("x"))
	})
	c.refused("listed", "kv get payroll alice a", "ERR_ACL_DENY")
	c.admin("table env unset orders replica_access_controller.allowed_users")
}

func keepsClientsFromActingAsNodes(c *cluster, _ string) {
	config, err := c.certified("secure/admin/admin").TLS()
	testenv.Must(c.t, err)
	peers := &http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
	if answer, err := peers.Post("https://"+c.Nodes[0].Peer+"/internal/v1/access", "", nil); err == nil {
		c.t.Errorf("the peer listener answers a client's certificate: %s, %v", answer.Status, answer.Body.Close())
	}
	c.as("", "security init foreign")
	status, text := c.request(c.certified("foreign/admin/admin"), c.Nodes[0].Meta, "GET /api/v1/tables", "")
	if status != http.StatusUnauthorized || !strings.Contains(text, "unknown authority") {
		c.t.Errorf("the admin of another cluster: %d %s", status, text)
	}
	if status, text := c.request(c.user("admin2"), c.Nodes[0].Meta, "GET /api/v1/tables", ""); status != http.StatusForbidden {
		c.t.Errorf("a token without roles: %d %s", status, text)
	}
	if _, err := tls.Dial("tcp", c.Nodes[0].Data, &tls.Config{RootCAs: config.RootCAs, MinVersion: tls.VersionTLS10, MaxVersion: tls.VersionTLS11}); err == nil {
		c.t.Error("TLS 1.1 is accepted")
	}
}

func scopesBackups(c *cluster, storage string) {
	folder := "file://" + storage + "/east"
	c.user("keeper", "--role backup,read --table orders*")
	c.admin("backup create --wait --tables payroll --to " + folder)
	c.refused("keeper", "restore start --table orders_2 --from "+folder, "--source")
	c.refused("keeper", "restore start --table orders_2 --source payroll --from "+folder, "backup on table payroll")
	c.refused("keeper", "backup create --tables payroll --to "+folder, "backup on table payroll")
	c.refused("keeper", "backup create --cluster --to "+folder, "backup on all tables")
	c.as("keeper", "backup create --wait --tables orders --to "+folder)
	c.refused("keeper", "restore start --table payroll_2 --source orders --from "+folder, "backup on table payroll_2")
	c.as("keeper", "restore start --wait --table orders_2 --source orders --from "+folder)
	c.as("keeper", "kv get orders_2 alice a")

	if out, err := c.try("keeper", "backup create --wait --tables orders --to "+folder+"/backups/x"); !strings.Contains(out, "would damage") {
		c.t.Errorf("a backup into the files of other backups: %v\n%s", err, out)
	}
	c.as("keeper", "backup create --wait --tables orders --to file://"+storage+"/../"+"planted/../"+filepath.Base(storage)+"/own")
	if _, err := os.Stat(storage + "/../planted"); err == nil {
		c.t.Error("a directory outside the allow-list was created")
	}

	testenv.Must(c.t, os.WriteFile(c.path("rows.csv"), []byte("hash_key,sort_key,value\nbob,a,salary\n"), 0o600))
	c.admin("security grant keeper --role write --table orders_2")
	c.admin("bulkload build --input rows.csv --table payroll --partitions 2 --to file://" + storage + "/load")
	c.refused("keeper", "bulkload start --table orders_2 file://"+storage+"/load", "--source")
	if out, err := c.try("keeper", "bulkload start --wait --table orders_2 --source orders file://"+storage+"/load"); !strings.Contains(out, "built for table payroll") {
		c.t.Errorf("another table's dataset: %v\n%s", err, out)
	}

	c.admin("backup create --wait --cluster --to " + folder)
	rebuilt := startSecured(c.t, "east", 1, storage)
	rebuilt.admin("restore cluster --wait --replicas 1 --grants --from " + folder)
	if got, want := rebuilt.admin("security grants"), c.admin("security grants"); got != want || !strings.Contains(got, "keeper") {
		c.t.Errorf("restored grants:\n%s\nwant:\n%s", got, want)
	}
	if revoked := regexp.MustCompile(`revoked certificates: \w+`); !revoked.MatchString(rebuilt.admin("security access carol")) {
		c.t.Error("carol's grant was restored without the revocation of her stolen certificate")
	}
	rebuilt.as("", "context set keeper --ca secure/admin/ca.crt --token-file "+c.path("keeper.token"))
	rebuilt.refused("keeper", "kv get orders alice a", "not one of cluster east")
	rebuilt.admin("security token add keeper " + c.path("keeper.token"))
	rebuilt.as("keeper", "kv get orders alice a")
	rebuilt.refused("keeper", "kv get payroll alice a", "ERR_ACL_DENY")
}

func logsNoSecret(c *cluster, _ string) {
	secret := strings.TrimSpace(read(c.t, c.path("reader.token")))
	_, answer := c.request(rpc.Credentials{}, c.Nodes[0].Meta, "POST /api/v1/jobs?token="+secret,
		backupTo("hdfs://me:hunter2@127.0.0.1:1/x"), "Authorization: Bearer "+secret)
	c.awaitAudit(map[string]string{"action": "token=pgt_REDACTED", "request": "me:REDACTED@"})
	seen := answer + c.admin("security token ls -o json") + c.admin("job ls -o json")
	for _, n := range c.Nodes {
		seen += read(c.t, n.Log) + read(c.t, filepath.Join(n.DataDir, "audit.jsonl"))
		testenv.Must(c.t, filepath.WalkDir(n.DataDir, func(file string, entry os.DirEntry, err error) error {
			if err == nil && entry.Type().IsRegular() && strings.Contains(read(c.t, file), secret) {
				c.t.Errorf("%s holds a token", file)
			}
			return nil // files come and go
		}))
	}
	for _, text := range []string{secret, "hunter2", "PRIVATE KEY", "secret-of-"} {
		if strings.Contains(seen, text) {
			c.t.Errorf("%q is in a log, status or error", text)
		}
	}
}

func keepsAnUnlistedArchive(c *cluster, storage string) {
	says := func(command, text string) {
		testenv.Eventually(c.t, command, func(context.Context) error {
			if out, _ := c.try("admin", command); !strings.Contains(out, text) {
				return fmt.Errorf("it lacks %q:\n%s", text, out)
			}
			return nil
		})
	}
	c.admin("archive start payroll --to file://" + storage + "/east")
	says("archive status", "running")
	c.reconfigure(storage, storage+"/elsewhere")
	says("cluster health", "outside security.storage_urls, and runs only until")
	c.refused("admin", "backup create --tables payroll --to file://"+storage+"/other", "security.storage_urls")
	c.admin("backup create --tables payroll --wait --to file://" + storage + "/east")
	says("archive status", "running")
	c.admin("archive stop payroll")
	testenv.Eventually(c.t, "the nodes hear of the stop, and drop the folder at a reload", func(context.Context) error {
		c.reconfigure("/elsewhere", "/elsewhere2")
		if out := c.admin("cluster health"); strings.Contains(out, "runs only until") {
			return errors.New(out)
		}
		return nil
	})
	c.refused("admin", "archive start payroll --to file://"+storage+"/east", "security.storage_urls")
}

func keepsItsCertificate(c *cluster, _ string) {
	c.as("", "security cert node1 --dir secure")
	for _, suffix := range []string{".crt", ".key"} {
		file, right := c.path("secure/node1/node"+suffix), read(c.t, c.path("secure/node1/node"+suffix))
		testenv.Must(c.t, os.Rename(c.path("node1"+suffix), file))
		defer func() { testenv.Must(c.t, os.WriteFile(file, []byte(right), 0o600)) }()
	}
	testenv.Eventually(c.t, "a warning from a healthy cluster", func(context.Context) error {
		if out, err := c.try("admin", "cluster health"); err != nil || !strings.Contains(out, "names no host") {
			return fmt.Errorf("%v: %s", err, out)
		}
		return nil
	})
}

func recoversAnAdmin(c *cluster, _ string) {
	stolen, reader := c.certified("secure/admin/admin"), c.user("late", "--role monitor")
	c.refused("admin", "security revoke admin --all", "security.admins on nodes [1 2 3]")
	c.as("", "security cert rescue --dir secure")
	c.reconfigure(`admins: ["admin"]`, `admins: ["rescue"]`)
	c.awaitAudit(map[string]string{"from": "SIGHUP", "request": `security.admins: "admin" -> "rescue"`})
	c.Nodes[1].Kill()
	c.Nodes[2].Kill()
	for _, v := range []struct {
		who     rpc.Credentials
		request string
		status  int
	}{
		{c.certified("rescue"), "GET /debug/pprof/cmdline", http.StatusOK},
		{stolen, "GET /debug/pprof/cmdline", http.StatusForbidden},
		{reader, "GET /statusz", http.StatusOK}, // by the last grants
	} {
		if status, text := c.request(v.who, c.Nodes[0].Meta, v.request, ""); status != v.status {
			c.t.Errorf("%s without a control plane: %d %s, want %d", v.request, status, text, v.status)
		}
	}
	c.Nodes[0].Kill()
	testenv.Must(c.t, c.Nodes[0].Start())
	c.as("", "context set rescue --ca secure/admin/ca.crt --cert rescue.crt --key rescue.key")
	testenv.Eventually(c.t, "the admin is let in", func(context.Context) error { _, err := c.try("rescue", "security whoami"); return err })
	if status, text := c.request(reader, c.Nodes[0].Meta, "GET /statusz", ""); status != http.StatusServiceUnavailable {
		c.t.Errorf("a node without grants: %d %s", status, text)
	}
}

func checksDryRunsWithoutRead(c *cluster, _ string) {
	c.user("feeder", "--role write --table orders")
	c.as("feeder", "kv set orders alice c 3 --dry-run")
	c.refused("feeder", "kv set payroll alice c 3 --dry-run", "payroll")
}

func tellsAGatewayOfTheFence(c *cluster, _ string) {
	c.admin("table create --partitions 2 fenced")
	c.as("", "context set gateway --ca secure/admin/ca.crt")
	gateway, web := new(harness.Process), testenv.FreeAddr(c.t)
	cmd := exec.Command(c.Binary, "redis", "--context", "gateway", "--meta", strings.Join(c.Metas(), ","),
		"--table", "fenced", "--listen", testenv.FreeAddr(c.t), "--http-listen", web)
	cmd.Dir, cmd.Env = c.Dir, []string{"PEGASUS_CLIENT_CONTEXTS_FILE=" + c.path("contexts.yaml")}
	testenv.Must(c.t, gateway.Exec("the gateway", c.path("gateway.log"), cmd))
	defer gateway.Kill()
	testenv.Eventually(c.t, "a ready gateway", func(ctx context.Context) error { _, err := harness.Get(ctx, "http://"+web+"/readyz"); return err })

	// The gateway's port stands for a standby that grants no lease.
	links := fmt.Sprintf(`{"remotes": [{"name": "west", "id": 9, "meta": [%q]}],
		"links": [{"name": "fenced", "table": "fenced", "remote": "west", "stream": {"name": "k"}, "role_ms": 1}]}`, web)
	if status, text := c.request(c.certified("secure/admin/admin"), c.Nodes[0].Meta, "PUT /api/v1/links", links); status != http.StatusOK {
		c.t.Fatalf("%d %s", status, text)
	}
	testenv.Await(c.t, "a gateway that knows of the fence", func() bool {
		status, text := c.request(rpc.Credentials{}, web, "GET /readyz", "")
		return status == http.StatusServiceUnavailable && strings.Contains(text, "no write lease")
	})
	c.admin("link rm fenced --yes --risk-two-writers")
	c.admin("table drop fenced --yes")
}

package security

import (
	"archive/zip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func revokesFromEverySource(c *cluster, _ string) {
	const env = "replica_access_controller.allowed_users"
	mallory := c.user("mallory", "--role write --table orders")
	c.user("bystander", "--role read --table payroll")
	c.refused("mallory", "kv incr orders n n", "mallory lacks the role read on table orders")
	c.admin("table env set payroll " + env + "=mallory")
	defer c.admin("table env unset payroll " + env)
	c.as("", "security cert mallory --dir secure")
	open := c.table(c.certified("mallory"), "payroll")
	write := func(ctx context.Context) error { return open.Set(ctx, []byte("m"), nil, []byte("x")) }
	testenv.Eventually(c.t, "the list applies", write)
	testenv.Must(c.t, c.table(mallory, "orders").Set(c.t.Context(), []byte("m"), nil, nil))
	listed := strings.Join(strings.Fields(c.admin("security access mallory")), " ")
	for _, want := range []string{"write orders", "read, write payroll env " + env, "token"} {
		if !strings.Contains(listed, want) {
			c.t.Errorf("security access lacks %q: %s", want, listed)
		}
	}

	if said := c.admin("security revoke mallory --all"); !strings.Contains(said, "payroll") || !strings.Contains(said, "--serial") {
		c.t.Errorf("revoke says: %s", said)
	}
	if err := write(c.t.Context()); !errors.Is(err, client.ErrDenied) {
		c.t.Errorf("an open connection after the revocation: %v", err)
	}
	c.refused("bystander", "kv get payroll alice a", "bystander is not in "+env) // the list has not become empty
	if events := c.admin("events --table payroll"); !regexp.MustCompile(`admin at 127.0.0.1 .*was set to \(nobody\)`).MatchString(events) {
		c.t.Errorf("the event log: %s", events)
	}
}

func warnsOfWiderGrants(c *cluster, _ string) {
	c.admin("security grant dan --role read --table ord*,orders")
	c.admin("security grant 192.0.2.0/24 --role read --table orders")
	c.admin("security grant 192.0.2.7/32 --role read --table orders")
	for _, step := range [][2]string{
		{"revoke dan --role read --table orders", "dan keeps access through the grant of read on ord*"},
		{"revoke 192.0.2.7/32 --all", "keeps access through the grant of read on orders to 192.0.2.0/24"},
		{"access 192.0.2.7/32", "a grant to 192.0.2.0/24"},
	} {
		if said := c.admin("security " + step[0]); !strings.Contains(said, step[1]) {
			c.t.Errorf("%s says: %s", step[0], said)
		}
	}
}

func revokesOneCertificate(c *cluster, _ string) {
	serial := regexp.MustCompile(`serial number ([0-9a-f]+)`).FindStringSubmatch(c.as("", "security cert carol --dir secure --out stolen"))[1]
	if said := c.as("", "security cert carol --dir secure"); !strings.Contains(said, "--serial "+serial) {
		c.t.Errorf("the earlier certificate is not named: %s", said)
	}
	c.admin("security grant carol --role write --table orders")
	stolen, renewed := c.table(c.certified("stolen"), "orders"), c.table(c.certified("carol"), "orders")
	write := func(t *client.Table) error { return t.Set(c.t.Context(), []byte("c"), nil, nil) }
	testenv.Must(c.t, write(stolen))
	c.refused("admin", "security revoke mallory --certificate stolen.crt", "is that of carol")
	c.refused("admin", "security revoke node1 --certificate secure/node1/node.crt", "CA of nodes")
	c.admin("security revoke carol --serial 00:" + strings.ToUpper(serial))
	c.admin("security revoke carol --all")
	c.admin("security grant carol --role write --table orders")
	if err := write(stolen); !errors.Is(err, client.ErrDenied) {
		c.t.Errorf("the stolen certificate: %v", err)
	}
	if _, err := c.open(c.certified("stolen"), "orders"); !strings.Contains(fmt.Sprint(err), "is revoked") {
		c.t.Errorf("a new connection with it: %v", err)
	}
	testenv.Must(c.t, write(renewed))
	c.awaitAudit(map[string]string{"serial": serial, "result": "denied"})
}

// The key and the value reach the log, the tables and the events in the forms that errors use.
func bundlesNoSecret(c *cluster, _ string) {
	const key, value = "planted-key", "planted-value"
	c.user("planter", "--role read,write --table orders")
	token := strings.TrimSpace(read(c.t, c.path("planter.token")))
	for range 3 {
		c.as("planter", "kv set orders "+key+" s "+value)
	}
	reason := fmt.Sprintf(`row=%x,%q,%s,hdfs://me:planted-password@nn/`, "\x00\x0b"+key, value, token)
	c.admin("table env set orders business.info=" + reason)
	defer c.admin("table env unset orders business.info")

	c.admin("debug bundle bundle.zip --cpu-profile 0s")
	archive, err := zip.OpenReader(c.path("bundle.zip"))
	testenv.Must(c.t, err)
	defer archive.Close()
	files, logged := map[string]string{}, false
	for _, f := range archive.File {
		r, err := f.Open()
		testenv.Must(c.t, err)
		content, err := io.ReadAll(r)
		testenv.Must(c.t, err)
		files[f.Name] = string(content)
		logged = logged || strings.HasSuffix(f.Name, "log.txt") && strings.Contains(string(content), "business.info was set")
	}
	if !logged || files["missing.txt"] != "" || files["nodes/3/heap.pprof"] == "" || !strings.Contains(files["cluster/events.json"], "business.info was set") {
		c.t.Errorf("the bundle is not whole; it misses %q", files["missing.txt"])
	}
	nodeKey, err := os.ReadFile(c.path("secure/node1/node.key"))
	testenv.Must(c.t, err)
	for name, content := range files {
		for _, planted := range []string{key, fmt.Sprintf("%x", key), value, token, "planted-password", strings.Split(string(nodeKey), "\n")[1]} {
			if strings.Contains(content, planted) {
				c.t.Errorf("%s holds %q", name, planted)
			}
		}
	}
}

// A verification or resync keeps its connections for hours, and a certificate's files are renewed meanwhile.
func outlastsItsCertificate(c *cluster, _ string) {
	c.admin("security grant renewed --role read --table orders")
	c.as("", "security cert renewed --dir secure")
	files := links.TLS{CAFile: c.path("secure/admin/ca.crt"), CertFile: c.path("renewed.crt"), KeyFile: c.path("renewed.key")}
	cluster, err := direct.Open(c.t.Context(), direct.Options{Name: "east", Metas: c.Metas(), TLS: files, Secured: true})
	testenv.Must(c.t, err)
	defer cluster.Close()
	table, err := cluster.Table(c.t.Context(), "orders")
	testenv.Must(c.t, err)
	for name, ask := range map[string]func() error{
		"positions": func() error { _, err := cluster.Heads(c.t.Context(), table, false); return err },
		"digests": func() error {
			_, err := cluster.Digests(c.t.Context(), export.DigestsQuery{Partition: export.Partition{Table: table.ID}, Stored: true})
			return err
		},
	} {
		testenv.Must(c.t, ask())
		testenv.Must(c.t, os.Rename(files.CertFile, c.path("old.crt")))
		c.as("", "security cert renewed --dir secure --replace")
		c.admin("security revoke renewed --certificate old.crt") // nodes treat it like an expired one
		if err := ask(); err != nil {
			c.t.Errorf("%s after the renewal: %v", name, err)
		}
	}
}

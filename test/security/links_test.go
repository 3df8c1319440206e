package security

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
)

// trust lets the nodes and the admin of c use other, and returns other's entry in the links file.
func (c *cluster) trust(other *cluster) linksfile.Cluster {
	ca, token := c.path("secure/node1/links/ca.crt"), c.path("secure/node1/links/peer.token")
	testenv.Must(c.t, os.WriteFile(ca, []byte(read(c.t, other.path("secure/admin/ca.crt"))), 0o600))
	other.admin(fmt.Sprintf("security grant %s --role link-peer --cluster %[1]s", c.Name))
	other.admin(fmt.Sprintf("security token create %s %s", c.Name, token))
	files := other.path("secure/admin")
	line := fmt.Sprintf("context set %s --meta %s --ca %s/ca.crt --cert %[3]s/admin.crt --key %[3]s/admin.key", other.Name, other.Metas()[0], files)
	c.as("", line)
	other.LinkKeys = linksfile.Secured(ca, token)
	return other.Entry()
}

func (c *cluster) eventually(line string) {
	c.t.Helper()
	testenv.Eventually(c.t, line, func(context.Context) error {
		if out, err := c.try("admin", line); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// The role link-peer must suffice for all that clusters ask of each other, and for nothing else.
func TestLinkedSecuredClusters(t *testing.T) {
	t.Parallel()
	broker, err := embedded.Start(embedded.Options{Brokers: 1})
	testenv.Must(t, err)
	t.Cleanup(func() { _ = broker.Close() })
	storage := t.TempDir()
	east, west := layOut(t, "east", 1, ""), layOut(t, "west", 1, "")
	for i, c := range []*cluster{east, west} {
		c.ID = i + 1
		testenv.Must(t, c.Configure(c.Nodes[0]))
		c.initialize("--storage file://" + storage)
		c.start()
		c.admin("cluster health --wait 2m")
		for _, table := range []string{"orders", "private"} {
			c.admin("table create --partitions 2 " + table)
		}
		c.admin("security grant shop --role read,write --table orders")
	}
	east.admin("kv set orders before the link")
	link := linksfile.Link{Table: "orders", Direction: "standby", Keys: "fence: strict"}
	testenv.Must(t, linksfile.New(broker.Addresses[0], west.trust(east), east.trust(west)).Link(link).Write(east.path("links.yaml")))
	east.admin("link apply -f links.yaml --all")
	west.eventually("kv get orders before the")
	east.eventually("kv set orders after the link")

	peer := rpc.Credentials{TLS: east.anonymous().TLS, Token: client.TokenFile(west.path("secure/node1/links/peer.token"))}
	for body, want := range map[string]int{`{"table": 1}`: 200, `{"table": 2}`: 403} {
		if status, text := east.request(peer, east.Nodes[0].Data, "POST /replica/heads", body); status != want {
			t.Errorf("%s: %d %s", body, status, text)
		}
	}

	shop := east.user("shop")
	west.admin("security token add shop " + east.path("shop.token"))
	testenv.Must(t, os.WriteFile(east.path("both.crt"), []byte(read(t, east.path("secure/admin/ca.crt"))+read(t, west.path("secure/admin/ca.crt"))), 0o600))
	shop.TLS = client.TLSFiles(east.path("both.crt"), "", "")
	writes := startLoad(t, east.table(shop, "orders"), "shop")
	east.eventually("link status")
	testenv.Eventually(t, "the target to be close enough for a switchover", func(context.Context) error {
		out, err := east.try("admin", "link switch orders --to west")
		if err != nil && !strings.Contains(out, "the target is behind") {
			t.Fatalf("%v: %s", err, out)
		}
		return err
	})
	writes.progresses()
	writes.stop()

	denials := slices.Concat(east.audited(map[string]string{"result": "denied"}), west.audited(map[string]string{"result": "denied"}))
	west.admin("security revoke east --role link-peer --cluster east")
	testenv.Eventually(t, "the refusal shows", func(context.Context) error {
		if out, err := east.try("admin", "link status"); err == nil || !strings.Contains(out, "CREDENTIALS ARE REFUSED by west") {
			return fmt.Errorf("%v: %s", err, out)
		}
		return nil
	})
	if out := east.admin("cluster health"); !strings.Contains(out, "west does not accept") {
		t.Error(out)
	}
	west.admin("security grant east --role link-peer --cluster east")

	west.Kill()
	east.admin("link failover orders --yes --force")
	east.eventually("kv set orders during the outage")
	west.start()
	west.eventually("link failback orders --yes")
	west.eventually("link verify orders")
	for _, line := range append(denials, east.audited(map[string]string{"result": "denied"})...) {
		if line["table"] != "private" && !strings.Contains(fmt.Sprint(line["detail"]), "apply the link") {
			t.Errorf("refused: %v", line)
		}
	}
}

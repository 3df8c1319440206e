package security

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// TestKerberos runs the JDK's GSSAPI client against a real KDC and a real node.
func TestKerberos(t *testing.T) {
	const service = "pegasus/localhost"
	alice, bob := kerberosLogin{principal: "alice/app", service: service}, kerberosLogin{principal: "bob", service: service}
	kdc := services.RunKDC(t, service, alice.principal, bob.principal)
	node, client := startKerberosNode(t, kdc.Keytab), startJavaClient(t, kdc)
	node.admin(t, "table create orders --partitions 2")
	node.admin(t, "table create payroll --partitions 2")
	node.admin(t, "table create legacy --partitions 2 --env replica_access_controller.allowed_users=alice")
	node.admin(t, "security grant alice/app@EXAMPLE.COM --role read,write --table orders")

	connect := func(t *testing.T, addr string, login kerberosLogin) {
		t.Helper()
		if err := client.connect(t, addr, login); err != nil {
			t.Fatalf("authenticate %+v: %v", login, err)
		}
	}
	connect(t, node.Meta, alice)
	orders, payroll, legacy := client.tableID(t, "orders"), client.tableID(t, "payroll"), client.tableID(t, "legacy")

	t.Run("grants", func(t *testing.T) {
		connect(t, node.Data, alice)
		client.putAndGet(t, orders, wire.ErrOK)
		client.putAndGet(t, payroll, wire.ErrACLDeny)
		node.awaitDenial(t, map[string]string{
			"who": "alice/app@EXAMPLE.COM", "via": "kerberos", "action": wire.RPCPut, "table": "payroll",
		})
		connect(t, node.Data, bob)
		client.putAndGet(t, orders, wire.ErrACLDeny)
	})
	t.Run("mutual authentication", func(t *testing.T) {
		connect(t, node.Data, kerberosLogin{alice.principal, service, true})
		client.putAndGet(t, orders, wire.ErrOK)
	})
	t.Run("short names in allowed_users", func(t *testing.T) {
		connect(t, node.Data, alice)
		client.putAndGet(t, legacy, wire.ErrOK)
		connect(t, node.Data, bob)
		client.putAndGet(t, legacy, wire.ErrACLDeny)
	})
	t.Run("wrong keytab", func(t *testing.T) {
		await := func(want error) {
			t.Helper()
			err := testenv.Retry(t.Context(), 10*time.Second, func(context.Context) error {
				if got := client.connect(t, node.Data, alice); !errors.Is(got, want) {
					return fmt.Errorf("authenticate: got %v, want %v", got, want)
				}
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		node.installKeytab(t, services.RunKDC(t, service).Keytab) // the same names with other keys
		await(errAuthFail)
		client.putAndGet(t, orders, wire.ErrUnauthenticated)
		node.awaitDenial(t, map[string]string{"action": wire.RPCNegotiation, "detail": "install the current keytab"})
		node.installKeytab(t, kdc.Keytab)
		await(nil)
		client.putAndGet(t, orders, wire.ErrOK)
	})
}

// tableID needs a connection to the control plane.
func (c *javaClient) tableID(t *testing.T, name string) int32 {
	t.Helper()
	var table wire.QueryCfgResponse
	code := c.call(t, wire.Request{Name: wire.RPCQueryCfg}, &wire.QueryCfgRequest{AppName: name}, &table)
	if code != wire.ErrOK || table.Err != wire.ErrOK {
		t.Fatalf("look up table %s: %s, %s", name, code, table.Err)
	}
	return table.AppID
}

// putAndGet writes and reads a row of a table with two partitions, and expects want from both.
func (c *javaClient) putAndGet(t *testing.T, table int32, want wire.ErrorCode) {
	t.Helper()
	key, value := keys.Encode([]byte("h"), []byte("s")), t.Name()
	hash := keys.RouteHash(key)
	request := func(name string) wire.Request {
		return wire.Request{Name: name, AppID: table, PartitionIndex: keys.PartitionOf(hash, 2), PartitionHash: hash}
	}
	var read wire.ReadResponse
	put := c.call(t, request(wire.RPCPut), &wire.UpdateRequest{Key: key, Value: []byte(value)}, &wire.UpdateResponse{})
	get := c.call(t, request(wire.RPCGet), &wire.KeyRequest{Key: key}, &read)
	if put != want || get != want || (string(read.Value) == value) != (want == wire.ErrOK) {
		t.Fatalf("table %d: put %s, get %s with value %q; want %s", table, put, get, read.Value, want)
	}
}

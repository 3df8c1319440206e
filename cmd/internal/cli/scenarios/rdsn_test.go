package scenarios

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/inprocess"
	"github.com/pegasuskv/pegasus/internal/testenv/rdsn"
)

// callRDSN sends one request as the C++ client would, over TLS if secure is not nil.
func callRDSN(addr string, secure *tls.Config, request rdsn.Frame) (rdsn.Frame, error) {
	nc, err := net.DialTimeout("tcp", addr, testenv.Patience)
	if err != nil {
		return rdsn.Frame{}, err
	}
	defer nc.Close()
	if err := nc.SetDeadline(time.Now().Add(testenv.Patience)); err != nil {
		return rdsn.Frame{}, err
	}
	if secure != nil {
		nc = tls.Client(nc, secure)
	}
	return rdsn.Call(nc, request)
}

// awaitRDSN repeats a request until its response has this error name, and a body that starts as given.
func awaitRDSN(t *testing.T, addr string, secure *tls.Config, request rdsn.Frame, code string, body []byte) (response rdsn.Frame) {
	t.Helper()
	testenv.Eventually(t, request.Name.String()+" at "+addr, func(context.Context) (err error) {
		response, err = callRDSN(addr, secure, request)
		if err == nil && (response.Error.String() != code || !bytes.HasPrefix(response.Body, body)) {
			err = fmt.Errorf("got %s with %q, want %s with %q", response.Error, response.Body, code, body)
		}
		return err
	})
	return response
}

func awaitHangUp(t *testing.T, addr string, request rdsn.Frame) {
	t.Helper()
	testenv.Eventually(t, "a closed connection at "+addr, func(context.Context) error {
		if response, err := callRDSN(addr, nil, request); !errors.Is(err, io.EOF) {
			return fmt.Errorf("got %s with %q, %v", response.Error, response.Body, err)
		}
		return nil
	})
}

var (
	routesOfUsers = rdsn.Request("RPC_CM_QUERY_PARTITION_CONFIG_BY_INDEX", 1<<40, rdsn.Struct(rdsn.Text(1, "users")))
	listNodes     = rdsn.Request("RPC_CM_LIST_NODES", 2<<40, rdsn.Struct())
	resultOK      = rdsn.Nested(0, rdsn.Nested(1, rdsn.Blob("ERR_OK")))
)

// The client may know any member of the control plane.
func TestCppClientAtEveryMember(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	cfgs := withHostPorts(configure(t, "127.0.0.1", "127.0.0.1", "127.0.0.1"))
	var nodes []*inprocess.Node
	for _, cfg := range cfgs {
		nodes = append(nodes, inprocess.Start(t, cfg))
	}
	operate(t, cfgs[0], "cluster health --wait 1m")
	operate(t, cfgs[0], "table create users --partitions 2")
	for _, cfg := range cfgs {
		for addr, hostPorts := range map[string]bool{cfg.Listen.Meta: false, cfg.Listen.HostPorts: true} {
			var routes wire.QueryCfgResponse
			testenv.Must(t, wire.DecodeResult(awaitRDSN(t, addr, nil, routesOfUsers, "ERR_OK", resultOK).Body, &routes))
			if len(routes.Partitions) != 2 || (routes.Partitions[0].HPPrimary != nil) != hostPorts {
				t.Errorf("routes at %s: %+v", addr, routes)
			}
		}
	}
	testenv.Eventually(t, "a write and a read", func(context.Context) error { return writeAndReadRDSN(cfgs[0].Listen.Meta) })
	testenv.Must(t, contains(operate(t, cfgs[0], "kv get users alice name"), "Alice"))

	var follower int
	testenv.Eventually(t, "redirects", func(context.Context) (err error) {
		follower, err = checkRedirects(cfgs)
		return err
	})
	awaitHangUp(t, cfgs[follower].Listen.HostPorts, listNodes) // the leader's meta listener lacks the hp_* fields

	for i, n := range nodes {
		if i != follower {
			testenv.Must(t, n.Stop())
		}
	}
	awaitHangUp(t, cfgs[follower].Listen.Meta, routesOfUsers)
}

func writeAndReadRDSN(meta string) error {
	var routes wire.QueryCfgResponse
	response, err := callRDSN(meta, nil, routesOfUsers)
	if err = errors.Join(err, wire.DecodeResult(response.Body, &routes)); err != nil || len(routes.Partitions) != 2 {
		return fmt.Errorf("routes %+v: %v", routes, err)
	}
	key, value, ok := rdsn.Blob("\x00\x05alicename"), rdsn.Blob("Alice"), rdsn.Nested(0, rdsn.Int32(1, 0))
	for _, step := range []struct {
		name             string
		argument, result []byte
	}{
		{"RPC_RRDB_RRDB_PUT", rdsn.Struct(rdsn.Nested(1, key), rdsn.Nested(2, value), rdsn.Int32(3, 0)), ok},
		{"RPC_RRDB_RRDB_GET", key, slices.Concat(ok, rdsn.Nested(2, value))},
	} {
		request := rdsn.Request(step.name, 3<<40, step.argument)
		request.Table, request.PartitionHash = routes.AppID, keys.Hash([]byte("alice"))
		request.Partition = int32(request.PartitionHash % 2)
		response, err := callRDSN(routes.Partitions[request.Partition].Primary.String(), nil, request.Checksummed())
		if err != nil || response.Error.String() != "ERR_OK" || !bytes.HasPrefix(response.Body, step.result) {
			return fmt.Errorf("%s: %s with %q, %v", step.name, response.Error, response.Body, err)
		}
	}
	return nil
}

// checkRedirects wants one member to answer the shell, and the others to name it. It returns one of those.
func checkRedirects(cfgs []config.Server) (follower int, _ error) {
	leader := slices.IndexFunc(cfgs, func(cfg config.Server) bool {
		response, _ := callRDSN(cfg.Listen.Meta, nil, listNodes)
		return bytes.HasPrefix(response.Body, resultOK)
	})
	if leader < 0 {
		return 0, errors.New("no member lists the nodes")
	}
	port := netip.MustParseAddrPort(cfgs[leader].Listen.Meta).Port()
	want := rdsn.Struct(rdsn.Nested(0, binary.BigEndian.AppendUint64(nil, 0x7f000001<<32|uint64(port)<<16|1)))
	follower = (leader + 1) % len(cfgs)
	job := rdsn.Request("RPC_CM_QUERY_BULK_LOAD_STATUS", 4<<40, rdsn.Struct(rdsn.Text(1, "users")))
	for _, request := range []rdsn.Frame{listNodes, job} {
		response, err := callRDSN(cfgs[follower].Listen.Meta, nil, request)
		if err != nil || response.Error.String() != "ERR_FORWARD_TO_OTHERS" || !bytes.Equal(response.Body, want) {
			return 0, fmt.Errorf("%s: %s with %x, %v; want a redirect with %x", request.Name, response.Error, response.Body, err, want)
		}
	}
	return follower, nil
}

func TestCppClientIsGuarded(t *testing.T) {
	t.Parallel()
	cfg := configure(t, "127.0.0.1")[0]
	cfg.TLS = certificates(t, "127.0.0.1")
	cfg.TLS.ClientCAFile, cfg.TLS.Required = certificates(t, "unused").CAFile, true
	cfg.Security.Mode, cfg.Security.Admins = config.ModeEnforce, []string{"admin"}
	inprocess.Start(t, cfg)
	anonymous, err := client.TLSFiles(cfg.TLS.CAFile, "", "")()
	testenv.Must(t, err)
	node, err := client.TLSFiles(cfg.TLS.CAFile, cfg.TLS.CertFile, cfg.TLS.KeyFile)()
	testenv.Must(t, err)
	anonymous.ServerName, node.ServerName = "127.0.0.1", "127.0.0.1"

	get := rdsn.Request("RPC_RRDB_RRDB_GET", 1, rdsn.Blob("\x00\x01hs"))
	awaitRDSN(t, cfg.Listen.Meta, node, listNodes, "ERR_OK", resultOK)
	for _, secure := range []*tls.Config{nil, anonymous} {
		awaitRDSN(t, cfg.Listen.Meta, secure, routesOfUsers, "ERR_UNAUTHENTICATED", nil)
		awaitRDSN(t, cfg.Listen.Data, secure, get, "ERR_UNAUTHENTICATED", nil)
	}
	drop := rdsn.Request("RPC_CM_DROP_APP", 2, rdsn.Struct(rdsn.Text(1, "missing")))
	awaitRDSN(t, cfg.Listen.Meta, node, drop, "ERR_OK", rdsn.Nested(0, rdsn.Nested(1, rdsn.Blob("ERR_APP_NOT_EXIST"))))
	testenv.Eventually(t, "a refusal and an outcome in the audit log", func(context.Context) error {
		lines, err := os.ReadFile(filepath.Join(cfg.Node.DataDir, "audit.jsonl"))
		return errors.Join(err, contains(string(lines), routesOfUsers.Name.String()), contains(string(lines), "ERR_APP_NOT_EXIST"))
	})
}

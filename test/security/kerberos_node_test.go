package security

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

// kerberosSettings takes the output directory of `pegasus security init` and a keytab. Apache
// clients cannot use TLS, so their network is exempt.
const kerberosSettings = `
tls:
  cert_file: %[1]s/node1/node.crt
  key_file: %[1]s/node1/node.key
  ca_file: %[1]s/node1/ca.crt
  client_ca_file: %[1]s/node1/client-ca.crt
  required: true
  plaintext_networks: [127.0.0.0/8]
security:
  mode: enforce
  admins: [admin]
  kerberos_keytab_file: %[2]s
  kerberos_realm: EXAMPLE.COM
`

// kerberosNode is a cluster of one node that enforces roles and accepts Kerberos.
type kerberosNode struct {
	*harness.Node
	secure string // the output of `pegasus security init`
	keytab string // the node's own copy
}

func startKerberosNode(t *testing.T, keytab string) *kerberosNode {
	t.Helper()
	testenv.Slow(t)
	c := rig.New(t, "local")
	n := &kerberosNode{secure: filepath.Join(c.Dir, "secure"), keytab: filepath.Join(c.Dir, "node.keytab")}
	if _, err := harness.Output(exec.CommandContext(t.Context(), c.Binary, "security", "init", n.secure)); err != nil {
		t.Fatal(err)
	}
	n.installKeytab(t, keytab)
	c.Settings, c.MetaSettings = fmt.Sprintf(kerberosSettings, n.secure, n.keytab), []string{"replicas: 1"}
	if err := c.Launch(1); err != nil {
		t.Fatal(err)
	}
	n.Node = c.Nodes[0]
	if err := n.AwaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	return n
}

func (n *kerberosNode) installKeytab(t *testing.T, from string) {
	t.Helper()
	data, err := os.ReadFile(from)
	if err == nil {
		err = os.WriteFile(n.keytab, data, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// admin runs a pegasus command with the admin's certificate.
func (n *kerberosNode) admin(t *testing.T, command string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), n.Binary, append(strings.Fields(command), "--meta", n.Meta)...)
	cmd.Env = append(os.Environ(), "PEGASUS_CLIENT_CONFIG="+filepath.Join(n.secure, "admin", "client.yaml"))
	if _, err := harness.Output(cmd); err != nil {
		t.Fatal(err)
	}
}

// awaitDenial waits for a denial in the audit log whose fields contain these values.
func (n *kerberosNode) awaitDenial(t *testing.T, fields map[string]string) {
	t.Helper()
	matches := func(line []byte) bool {
		var entry map[string]any
		ok := json.Unmarshal(line, &entry) == nil && entry["result"] == "denied"
		for key, want := range fields {
			got, _ := entry[key].(string)
			ok = ok && strings.Contains(got, want)
		}
		return ok
	}
	err := testenv.Retry(t.Context(), 10*time.Second, func(context.Context) error {
		log, err := os.ReadFile(filepath.Join(n.DataDir, "audit.jsonl"))
		for line := range bytes.Lines(log) {
			if matches(line) {
				return nil
			}
		}
		return fmt.Errorf("no denial with %v in the audit log (%v):\n%s", fields, err, log)
	})
	if err != nil {
		t.Fatal(err)
	}
}

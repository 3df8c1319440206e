package scenarios

import (
	"encoding/json"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/server"
	"github.com/pegasuskv/pegasus/internal/server/doctor"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func configFile(t *testing.T, cfg config.Server) string {
	t.Helper()
	return file(t, config.Marshal(cfg, config.DefaultServer()))
}

// examine returns doctor's findings with a verdict.
func examine(t *testing.T, cfg config.Server, verdict doctor.Verdict) (checks []string) {
	t.Helper()
	_, out := pegasus(t, "doctor", "-o", "json", "--config", configFile(t, cfg))
	var findings []doctor.Finding
	testenv.Must(t, json.NewDecoder(strings.NewReader(out)).Decode(&findings))
	for _, f := range findings {
		if f.Verdict == verdict {
			checks = append(checks, f.Check)
		}
	}
	return checks
}

// Each mistake is shown to stop a start, and to be found by lint or else by a check of doctor.
func TestLintAndDoctorFindWhatStartRefuses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	publish(t, "six.test", "::1")
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	defer taken.Close()
	junk := file(t, []byte("junk"))
	holding := func(name, content string) func(*config.Server) {
		return func(c *config.Server) {
			testenv.Must(t, os.Mkdir(c.Node.DataDir, 0o700))
			testenv.Must(t, os.WriteFile(filepath.Join(c.Node.DataDir, name), []byte(content), 0o600))
		}
	}
	for _, c := range []struct {
		name, lint, check string
		change            func(*config.Server)
	}{
		{"IPv6 address", "advertise.data", "", func(c *config.Server) { c.Advertise.Data = "[::1]:1" }},
		{"IPv6 listener", "listen.data", "", func(c *config.Server) { c.Listen.Data = on("::1", c.Listen.Data) }},
		{"same port", "listen.data", "", func(c *config.Server) { c.Listen.Data = on("localhost", c.Listen.Peer) }},
		{"huge memtable", "log_memtable_bytes", "", func(c *config.Server) { c.Storage.LogMemtableBytes = 4 << 30 }},
		{"IPv6-only name", "", "name advertise.data", func(c *config.Server) { c.Advertise.Data = "six.test:1" }},
		{"port in use", "", "port listen.meta", func(c *config.Server) { c.Listen.Meta = taken.Addr().String() }},
		{"no parent", "", "data directory", func(c *config.Server) { c.Node.DataDir += "/a/b" }},
		{"backup key", "", "key files", func(c *config.Server) { c.Backup.KeyFile = junk }},
		{"keytab", "", "key files", func(c *config.Server) { c.Security.KerberosKeytabFile = junk }},
		{"certificate", "", "key files", func(c *config.Server) { c.TLS = config.TLS{CertFile: junk, KeyFile: junk, CAFile: junk} }},
		{"audit log", "", "audit log", func(c *config.Server) { c.Security.AuditFile = c.Node.DataDir + "/a/audit" }},
		{"other node", "", "identity", holding("identity.json", `{"version":1,"cluster":"east","node":7,"incarnation":"x"}`)},
		{"other cluster id", "", "identity", holding("identity.json", `{"version":1,"cluster":"east","node":1,"incarnation":"x","cluster_id":9}`)},
		{"newer format", "", "identity", holding("identity.json", `{"version":99}`)},
		{"inside another node", "", "identity", func(c *config.Server) {
			holding("identity.json", `{"incarnation":"x"}`)(c)
			c.Node.DataDir += "/new"
		}},
		{"address book", "", "identity", holding("nodes.json", "{")},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg := configure(t, "127.0.0.1")[0]
			c.change(&cfg)
			code, out := pegasus(t, "config", "lint", configFile(t, cfg))
			if (code == app.ExitFailed) != (c.lint != "") || !strings.Contains(out, c.lint) {
				t.Errorf("lint: exit status %d\n%s", code, out)
			}
			if c.lint != "" {
				c.check = "configuration"
			}
			if failed := examine(t, cfg, doctor.Fail); !slices.Contains(failed, c.check) {
				t.Errorf("doctor fails %q, want %q", failed, c.check)
			}
			if srv, err := server.Open(t.Context(), cfg, slog.New(slog.DiscardHandler), server.Build{}); err == nil {
				t.Errorf("the node starts (closing it: %v)", srv.Close())
			}
		})
	}
}

func TestDoctorOnlyWarnsOfWhatANodeWaitsFor(t *testing.T) {
	t.Parallel()
	cfg := configure(t, "late.test")[0]
	warned := examine(t, cfg, doctor.Warn)
	for _, check := range []string{"port listen.peer", "name listen.data", "name meta.members"} {
		if !slices.Contains(warned, check) {
			t.Errorf("doctor warns of %q, want %q", warned, check)
		}
	}
	if _, err := os.Stat(cfg.Node.DataDir); err == nil {
		t.Error("doctor created the data directory (doctor.D1)")
	}
}

func TestDoctorFailsWhatStartsButCannotWork(t *testing.T) {
	t.Parallel()
	cfg := configure(t, "127.0.0.1")[0]
	cfg.TLS, cfg.HDFS.ConfDir = certificates(t, "other.test"), t.TempDir()+"/absent"
	if failed := examine(t, cfg, doctor.Fail); !slices.Contains(failed, "certificates") || !slices.Contains(failed, "hdfs files") {
		t.Errorf("doctor fails %q, want certificates and hdfs files", failed)
	}
}

func TestLint(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*config.Server){
		"no problems":           func(*config.Server) {},
		"valid, with 1 warning": func(c *config.Server) { c.Advertise.Peer = "$(POD_NAME).pegasus:1" },
		"lists this node at":    func(c *config.Server) { c.Listen.Peer = on("127.0.0.2", c.Listen.Peer) },
		"nor a valid host name": func(c *config.Server) { c.Listen.Peer = "10.0.0.256:1" },
		"used by listen.peer": func(c *config.Server) {
			c.Listen.Meta, c.Advertise.Meta = on("0.0.0.0", c.Listen.Peer), c.Listen.Meta
		},
	} {
		cfg := configure(t, "127.0.0.1")[0]
		change(&cfg)
		_, out := pegasus(t, "config", "lint", configFile(t, cfg))
		if !strings.Contains(out, want) || strings.Contains(out, "no problems") != (want == "no problems") {
			t.Errorf("want %q in:\n%s", want, out)
		}
	}
}

package server

import (
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/services/guard"
)

// Jobs reach the nodes of their own cluster by address, which a certificate need not have.
func TestJobsVerifyTheServerName(t *testing.T) {
	cfg := config.DefaultServer()
	cfg.Node.DataDir, cfg.TLS.ServerName = filepath.Join(t.TempDir(), "data"), "nodes.east.example"
	s := &Server{cfg: cfg, log: slog.New(slog.DiscardHandler)}
	if err := s.openIdentity(readOnly{node.Dir(cfg.Node.DataDir)}); err != nil {
		t.Fatal(err)
	}
	s.security.guard = guard.New(cfg, guard.Options{})
	if got := s.self("job")().TLS.ServerName; got != cfg.TLS.ServerName {
		t.Errorf("jobs verify %q", got)
	}
}

//go:build release

package redis

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// newestRedis returns the path of its server.
func newestRedis(t *testing.T) string {
	root, err := harness.SourceDir(t.Context())
	testenv.Must(t, err)
	program, err := exec.LookPath(filepath.Join(root, ".cache", "newest-redis", "bin", "redis-server"))
	if err != nil {
		t.Fatalf("the newest Redis is missing: run make release-tools: %v", err)
	}
	return program
}

func TestImportFromNewestRedis(t *testing.T) {
	testImport(t, release{program: newestRedis(t), fieldExpiry: true})
}

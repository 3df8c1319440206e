package process

import (
	"context"
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// alone follows the quorum-lost runbook with one node, and returns the cluster as reached through that node.
func (b *blocks) alone(i int) *blocks {
	for _, p := range b.nodes {
		p.Kill()
	}
	b.nodes[i].start()
	one := &blocks{t: b.t, metas: b.metas[i : i+1]}
	one.await("unsafe rebuild-meta --dry-run", exitOK, "users")
	one.expect("unsafe rebuild-meta --yes", exitOK, "")
	one.recover("1.0", "1.1")
	return one
}

// recover waits until the plan keeps a replica of each partition.
func (b *blocks) recover(partitions ...string) {
	for _, p := range partitions {
		b.await("unsafe recover --dry-run", exitOK, p+"        node")
	}
	b.expect("unsafe recover --yes", exitOK, "")
}

// wantAside waits until save-aside has a value, and then discards the replicas.
func (b *blocks) wantAside(value string) {
	b.await("cluster health", exitUnhealthy, "save-aside")
	var path string
	testenv.Eventually(b.t, "saved rows", func(ctx context.Context) error {
		path = filepath.Join(b.t.TempDir(), "rows")
		return b.try(ctx, "partition save-aside users --to "+path, exitOK, "")
	})
	if text, err := os.ReadFile(path); !strings.Contains(string(text), base64.StdEncoding.EncodeToString([]byte(value))) {
		b.t.Fatalf("the saved rows lack %q: %v", value, err)
	}
	b.await("partition discard-aside users --unmerged --yes", exitOK, "")
}

// Both recoveries choose the same epoch, and the node that was given up has the longer log.
func TestGivenUpNodeWithItsOwnRecoveryIsSetAside(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	b := newBlocks(t)
	b.await("cluster health", exitOK, "")
	b.nodes[2].Kill()
	b.write()
	row := "users " + string(blockKeys[0]) + " s"
	b.alone(0).await("kv set "+row+" rival", exitOK, "")
	last := b.alone(2)
	last.await("kv set "+row+" serving", exitOK, "")
	b.nodes[0].start()
	last.await("cluster health", exitUnhealthy, "save-aside")
	last.expect("kv get "+row, exitOK, "serving")
	last.wantAside("rival")
}

// The only replica of a parent is on a disk from before the split, while its child runs.
func TestParentThatSplitsAgainSetsItsHalfAside(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	b := newBlocks(t)
	row, old := "users "+string(harness.KeysOf("moved", 2, 4, 1)[0])+" s", filepath.Join(t.TempDir(), "old")
	b.expect("kv set "+row+" only-in-the-parent", exitOK, "")
	b.write()
	b.flush()
	b.nodes[2].Kill()
	b.nodes[2].copyDisk(old)
	b.nodes[2].start()
	b.await("cluster health", exitOK, "")
	b.await("table split users --partitions 4 --yes --wait", exitOK, "")
	b.expect("kv set "+row+" newer", exitOK, "")
	for _, p := range b.nodes {
		p.Kill()
		dirs, _ := filepath.Glob(filepath.Join(p.DataDir, "replicas", "1.0.*"))
		testenv.Must(t, os.RemoveAll(dirs[0]))
	}
	b.nodes[2].putBack(old)
	for _, p := range b.nodes {
		p.start()
	}
	b.recover("1.0")
	b.await("node safe-to-stop 3", exitUnhealthy, "undone or repeated")
	b.wantAside("only-in-the-parent")
	b.await("cluster health", exitOK, "")
	b.expect("kv get "+row, exitOK, "newer")
}

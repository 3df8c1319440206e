package process

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// The rows are only in the raft logs, and each of those has lost another block.
func TestCorruptLogStoresAreMerged(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	b := newBlocks(t)
	segments := make([]string, len(b.nodes))
	has := func(text []byte) func() bool {
		return func() bool {
			for i, p := range b.nodes {
				segments[i] = filepath.Join(p.DataDir, "log", "00000001.seg")
				if data, _ := os.ReadFile(segments[i]); !bytes.Contains(data, text) {
					return false
				}
			}
			return true
		}
	}
	marks := []string{"first mark", "second mark", "third mark", "last mark"}
	for _, mark := range marks { // each in a batch of its own
		testenv.Must(t, b.table.Set(t.Context(), blockKeys[0], []byte(mark), nil))
		testenv.Await(t, mark, has([]byte(mark)))
	}
	b.nodes[0].awaitLogEnd()
	for _, p := range b.nodes {
		p.Kill()
	}
	for i, p := range b.nodes {
		data, err := os.ReadFile(segments[i])
		testenv.Must(t, err)
		clear(data[bytes.Index(data, []byte(marks[i]))&^4095:][:4096])
		testenv.Must(t, os.WriteFile(segments[i], data, 0o600))
		p.start()
		p.awaitLog("log.damaged")
		p.Kill()
		testenv.Must(t, os.Rename(filepath.Join(p.DataDir, "log"), filepath.Join(p.DataDir, "log.damaged")))
		if i == 0 { // as if it had been started without the directory once
			empty, err := logstore.Open(filepath.Join(p.DataDir, "new"), logstore.Options{})
			testenv.Must(t, err)
			testenv.Must(t, errors.Join(empty.Close(), os.Rename(filepath.Join(p.DataDir, "new"), filepath.Join(p.DataDir, "log"))))
			p.start()
			p.awaitLog("is not read while")
			p.Kill()
			testenv.Must(t, os.RemoveAll(filepath.Join(p.DataDir, "log")))
		}
		p.start()
	}
	for _, node := range []string{"1", "2", "3"} {
		b.await("unsafe rebuild-meta --dry-run", exitOK, "node       "+node)
	}
	b.expect("unsafe rebuild-meta --yes", exitOK, "none of its replicas opens")
	b.await("unsafe recover --dry-run", exitOK, "the readable parts")
	b.expect("unsafe recover --yes", exitOK, "writes after UP TO may be LOST")
	b.await("cluster health", exitOK, "")
	b.expect("kv count users", exitOK, "16")
}

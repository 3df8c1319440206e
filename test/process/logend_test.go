package process

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// logEnd is the sequence that a node has recorded beside its log.
func (p *proc) logEnd() uint64 {
	text, _ := os.ReadFile(filepath.Join(p.DataDir, "log-sequence"))
	n, _ := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	return n
}

// loseLogEnd stops a node, and truncates its log as if the newest file had been deleted.
func (p *proc) loseLogEnd(keepBytes int64) {
	<-p.Stop(syscall.SIGTERM)
	testenv.Must(p.t, os.Truncate(filepath.Join(p.DataDir, "log", "00000001.seg"), keepBytes))
}

func (p *proc) logBytes() int64 {
	info, err := os.Stat(filepath.Join(p.DataDir, "log", "00000001.seg"))
	testenv.Must(p.t, err)
	return info.Size()
}

func (p *proc) awaitLogEnd() {
	testenv.Await(p.t, "a recorded sequence", func() bool {
		_, err := os.Stat(filepath.Join(p.DataDir, "log", "00000001.seg"))
		return err == nil && p.logEnd() > 0
	})
}

func TestLogWithoutItsEnd(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	t.Run("of a single node", func(t *testing.T) {
		t.Parallel()
		f := newFleet(t, 1)
		p := f.nodes[1]
		p.awaitLogEnd()
		p.loseLogEnd(0)
		p.start()
		p.awaitLog("ends with batch")
	})
	// Only node 1 knows how far node 2 had come. Node 2 must not form a majority with node 3.
	t.Run("whose witness is down", func(t *testing.T) {
		t.Parallel()
		f := newFleet(t, 1, 2, 3)
		data, p := f.rows(), f.nodes[2]
		p.awaitLogEnd()
		testenv.Await(t, "node 3 to remember node 2", func() bool { return f.nodes[3].remembered(2) > 1 })
		f.nodes[3].Kill()
		data.write(5)
		keep := p.logBytes()
		data.write(20)
		f.nodes[1].Kill()
		p.loseLogEnd(keep)
		p.start()
		f.nodes[3].start()
		testenv.Eventually(t, "the reason why it waits", func(ctx context.Context) error {
			if why := readyz(ctx, p.Data); !strings.Contains(why, "old copy") {
				return errors.New("node 2 says: " + why)
			}
			return nil
		})
		f.nodes[1].start()
		f.awaitVoters(3)
		data.check()
	})
}

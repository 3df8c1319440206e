package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// confine starts a node anew, with nothing, on a disk of its own that has room for so many bytes: a file system in memory, which nobody but
// the node sees and which goes with its process.
func (p *proc) confine(roomBytes int) {
	p.t.Helper()
	p.Kill()
	if err := errors.Join(os.RemoveAll(p.DataDir), os.MkdirAll(p.DataDir, 0o755)); err != nil {
		p.t.Fatal(err)
	}
	p.Wrap = []string{"/bin/sh", "-c", fmt.Sprintf(`mount -t tmpfs -o size=%d tmpfs "$0" && exec "$@"`, roomBytes), p.DataDir}
	p.start()
	testenv.Eventually(p.t, "a disk of its own for a node (it takes root, or user namespaces)", func(context.Context) error {
		var st syscall.Statfs_t
		if err := syscall.Statfs(p.seen(p.DataDir), &st); err != nil {
			return err
		}
		if size := int64(st.Blocks) * st.Bsize; size != int64(roomBytes) {
			return fmt.Errorf("its data directory is on a disk of %d bytes", size)
		}
		return nil
	})
}

// seen is how others reach a file by the name that it has for the node.
func (p *proc) seen(path string) string {
	return filepath.Join(fmt.Sprintf("/proc/%d/root", p.Pid()), path)
}

func (p *proc) ballast() string { return p.seen(filepath.Join(p.DataDir, "ballast")) }

// fill takes all the room that is left on the node's disk.
func (p *proc) fill() {
	p.t.Helper()
	f, err := os.OpenFile(p.ballast(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		p.t.Fatal(err)
	}
	defer f.Close()
	for _, size := range []int{1 << 20, 4096, 1} {
		for block := make([]byte, size); err == nil; {
			_, err = f.Write(block)
		}
		if !errors.Is(err, syscall.ENOSPC) {
			p.t.Fatal(err)
		}
		err = nil
	}
}

func (p *proc) ended() bool {
	select {
	case <-p.Exited():
		return true
	default:
		return false
	}
}

// The disk of one node fills up to the last byte, then those of all nodes. With one, clients go on; with all of them, writes are refused as what
// they are, and reads go on. With room again everything goes on by itself.
func TestFullDisks(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	nodes, metas := processes(t)
	for _, p := range nodes {
		p.confine(320 << 20)
	}
	c, tbl := openTable(t, metas, "full", 4)
	defer c.Close()
	data := &rows{t: t, tbl: tbl}
	data.write(50)
	healthy(t, metas)

	began := time.Now()
	nodes[2].fill()
	testenv.Eventually(t, "node 3 to lead nothing", func(ctx context.Context) error {
		data.write(1)
		return leadsNothing(ctx, metas, nodes[2])
	})
	moved := time.Since(began)
	data.write(50)
	data.check()

	for _, p := range nodes[:2] {
		p.fill()
	}
	testenv.Eventually(t, "writes to be refused for the full disks", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		err := tbl.Set(ctx, []byte("no room"), []byte("s"), []byte("v"))
		if !errors.Is(err, client.ErrDiskFull) {
			return fmt.Errorf("got %w", errors.Join(err, io.ErrUnexpectedEOF))
		}
		return nil
	})
	data.check()

	for _, p := range nodes {
		if p.ended() {
			t.Fatalf("node %d has ended", p.ID)
		}
		if err := os.Remove(p.ballast()); err != nil {
			t.Fatal(err)
		}
	}
	began = time.Now()
	data.write(1)
	back := time.Since(began)
	data.write(50)
	healthy(t, metas)
	data.check()
	for _, p := range nodes {
		text := testenv.ReadFile(t, p.Log)
		for _, bad := range []string{"quarantined", "panic:", "log store stopped"} {
			if strings.Contains(text, bad) {
				t.Errorf("log of node %d: %q", p.ID, bad)
			}
		}
	}

	nodes[2].fill()
	testenv.Eventually(t, "node 3 to lead nothing again", func(ctx context.Context) error {
		data.write(1)
		return leadsNothing(ctx, metas, nodes[2])
	})
	nodes[2].Signal(syscall.SIGTERM)
	select {
	case <-nodes[2].Exited():
	case <-time.After(patience):
		t.Error("a node with a full disk does not stop")
	}
	data.check()
	t.Logf("report: a full disk led nothing after %v; writes were taken %v after there was room again", moved.Round(100*time.Millisecond), back.Round(100*time.Millisecond))
}

func leadsNothing(ctx context.Context, metas []string, p *proc) error {
	control := &admin.HTTP{Members: metas, Timeout: patience}
	partitions, err := control.Partitions(ctx, "")
	if err != nil {
		return err
	}
	for _, part := range partitions {
		for _, x := range part.Replicas {
			if x.Role == "leader" && int(x.Node) == p.ID {
				return fmt.Errorf("it leads partition %d", part.Index)
			}
		}
	}
	return nil
}

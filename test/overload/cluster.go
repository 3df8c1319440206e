package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pegasuskv/pegasus/internal/retry"
)

const (
	nodes        = 3
	readyTimeout = 3 * time.Minute
)

// cluster is three nodes, each a process.
type cluster struct {
	dir   string // of all that the nodes write
	procs []*exec.Cmd
	metas []string
	datas []string
}

const config = `cluster: {name: overload, id: 1}
node: {id: %d, roles: [meta, data], data_dir: %q, labels: [rack=r%d]}
listen: {meta: %q, data: %q, peer: %q}
meta: {repair_delay: 1h, members: [%s]}
log: {level: warn}
`

func startCluster(ctx context.Context, binary, dir string) (_ *cluster, err error) {
	c := &cluster{dir: dir}
	defer func() {
		if err != nil {
			c.stop()
		}
	}()
	free, err := freePorts(3 * nodes)
	if err != nil {
		return nil, err
	}
	addr := func(kind, n int) string { return "127.0.0.1:" + strconv.Itoa(free[kind*nodes+n]) }
	var members []string
	for n := range nodes {
		members = append(members, fmt.Sprintf(`{id: %d, client: %q, peer: %q}`, n+1, addr(0, n), addr(2, n)))
		c.metas, c.datas = append(c.metas, addr(0, n)), append(c.datas, addr(1, n))
	}
	for n := range nodes {
		home := filepath.Join(dir, fmt.Sprintf("node%d", n+1))
		if err := os.MkdirAll(home, 0o755); err != nil {
			return nil, err
		}
		file := filepath.Join(home, "node.yaml")
		text := fmt.Sprintf(config, n+1, filepath.Join(home, "data"), n+1, addr(0, n), addr(1, n), addr(2, n), strings.Join(members, ", "))
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			return nil, err
		}
		if err := c.startNode(binary, file, filepath.Join(home, "log")); err != nil {
			return nil, err
		}
	}
	return c, c.awaitReady(ctx)
}

func (c *cluster) startNode(binary, config, log string) error {
	out, err := os.Create(log)
	if err != nil {
		return err
	}
	defer out.Close()
	cmd := exec.Command(binary, "server", "--config", config)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		return err
	}
	c.procs = append(c.procs, cmd)
	return nil
}

func (c *cluster) awaitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	for _, addr := range c.datas {
		for !ready(ctx, addr) {
			if retry.Sleep(ctx, 50*time.Millisecond) != nil {
				return fmt.Errorf("the node at %s is not ready after %s", addr, readyTimeout)
			}
		}
	}
	return nil
}

func ready(ctx context.Context, addr string) bool {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/readyz", nil)
	if err != nil {
		return false
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return false
	}
	resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}

// stop ends the processes; what they leave behind belongs to the caller.
func (c *cluster) stop() {
	for _, p := range c.procs {
		_ = p.Process.Kill()
		_ = p.Wait()
	}
}

// alive complains about a node that ended by itself.
func (c *cluster) alive() error {
	var errs []error
	for n, p := range c.procs {
		if err := p.Process.Signal(syscall.Signal(0)); err != nil {
			errs = append(errs, fmt.Errorf("node %d ended: %w", n+1, err))
		}
	}
	return errors.Join(errs...)
}

// memoryMiB is the most that any node has held so far.
func (c *cluster) memoryMiB() (most int, err error) {
	for _, p := range c.procs {
		raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Process.Pid))
		if err != nil {
			return 0, err
		}
		_, rest, _ := strings.Cut(string(raw), "VmHWM:")
		kib, err := strconv.Atoi(strings.Fields(rest + " 0")[0])
		if err != nil {
			return 0, err
		}
		most = max(most, kib>>10)
	}
	return most, nil
}

// freePorts finds ports that nobody listens on, below those that the system gives to outgoing connections.
func freePorts(n int) (free []int, err error) {
	for range 100 * n {
		port := 15000 + rand.IntN(15000)
		ln, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port))
		if err != nil {
			continue
		}
		defer ln.Close()
		if free = append(free, port); len(free) == n {
			return free, nil
		}
	}
	return nil, errors.New("no free ports between 15000 and 30000")
}

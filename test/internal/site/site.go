// Package site runs one-node clusters as real processes, and drives them as an operator would.
package site

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Build compiles the pegasus command into dir and returns its path.
func Build(ctx context.Context, dir string) (string, error) {
	binary := filepath.Join(dir, "pegasus")
	_, err := Output(exec.CommandContext(ctx, "go", "build", "-o", binary, "github.com/pegasuskv/pegasus/cmd/pegasus"))
	return binary, err
}

// Output runs a command and returns its standard output. An error includes all that it printed.
func Output(cmd *exec.Cmd) ([]byte, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return out, fmt.Errorf("%s: %w\n%s%s", strings.Join(cmd.Args, " "), err, out, &stderr)
	}
	return out, nil
}

// Site is a cluster of one node with one replica per partition, and otherwise default settings.
type Site struct {
	Name    string
	ID      int
	Meta    string // address of the control plane
	DataDir string
	Log     string // file that the node's output is appended to

	binary     string
	data, peer string
	process    *os.Process
	exited     chan struct{}
}

// New chooses the addresses of a site that keeps its files in dir. It starts nothing.
func New(binary, dir, name string, id int) (*Site, error) {
	addrs, err := freeAddresses(3)
	if err != nil {
		return nil, err
	}
	return &Site{
		Name: name, ID: id, DataDir: filepath.Join(dir, name), Log: filepath.Join(dir, name+".log"),
		binary: binary, Meta: addrs[0], data: addrs[1], peer: addrs[2],
	}, nil
}

// freeAddresses avoids ephemeral ports, which a connection could take while the site is down.
func freeAddresses(n int) (addrs []string, _ error) {
	for range 1000 {
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", 20000+rand.IntN(12000)))
		if err != nil {
			continue
		}
		defer l.Close()
		if addrs = append(addrs, l.Addr().String()); len(addrs) == n {
			return addrs, nil
		}
	}
	return nil, errors.New("no free ports between 20000 and 32000")
}

// Start starts the node and waits until the control plane sees it. The caller calls Kill, also
// after an error.
func (s *Site) Start(ctx context.Context, flags ...string) error {
	log, err := os.OpenFile(s.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(s.binary, append([]string{
		"server", "--cluster.name=" + s.Name, fmt.Sprint("--cluster.id=", s.ID), "--node.id=1",
		"--node.data_dir=" + s.DataDir, "--listen.meta=" + s.Meta, "--listen.data=" + s.data, "--listen.peer=" + s.peer,
		"--meta.members=1@" + s.Meta + "/" + s.peer, "--meta.replicas=1",
	}, flags...)...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	started, exited := make(chan error), make(chan struct{})
	go func() {
		defer close(exited)
		runtime.LockOSThread() // Pdeathsig fires when the starting thread ends
		defer runtime.UnlockOSThread()
		started <- cmd.Start()
		_ = cmd.Wait() // the log has the reason
	}()
	if err := <-started; err != nil {
		return err
	}
	s.process, s.exited = cmd.Process, exited
	return s.awaitReady(ctx)
}

func (s *Site) awaitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for !s.ready(ctx) {
		select {
		case <-s.exited:
			return fmt.Errorf("site %s exited:\n%s", s.Name, s.Tail())
		case <-ctx.Done():
			return fmt.Errorf("start site %s: %w\n%s", s.Name, context.Cause(ctx), s.Tail())
		case <-time.After(100 * time.Millisecond):
		}
	}
	return nil
}

func (s *Site) ready(ctx context.Context) bool {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.data+"/readyz", nil)
	if err != nil {
		return false
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return response.StatusCode == http.StatusOK
}

// Tail returns the end of the node's log.
func (s *Site) Tail() string {
	log, _ := os.ReadFile(s.Log)
	return string(log[max(0, len(log)-4000):])
}

// Pid returns the process id of the node, which must have been started.
func (s *Site) Pid() int { return s.process.Pid }

// Kill ends the node with SIGKILL, if it runs.
func (s *Site) Kill() {
	if s.process != nil {
		_ = s.process.Kill() // it may have exited already
		<-s.exited
	}
}

// Command returns a pegasus command that addresses this site and prints JSON.
func (s *Site) Command(ctx context.Context, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, s.binary, slices.Concat(args, []string{"--meta", s.Meta, "-o", "json"})...)
}

// Run runs a Command and decodes its output into result, unless that is nil.
func (s *Site) Run(ctx context.Context, result any, args ...string) error {
	out, err := Output(s.Command(ctx, args...))
	if err != nil || result == nil {
		return err
	}
	return json.Unmarshal(out, result)
}

// Status is Run for a command that exits with status 10 when it finds something unhealthy.
func (s *Site) Status(ctx context.Context, result any, args ...string) error {
	out, err := Output(s.Command(ctx, args...))
	if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && (!ok || exit.ExitCode() != 10) {
		return err
	}
	return json.Unmarshal(out, result)
}

// WriteLinks writes a links file that duplicates a table both ways through a single Kafka broker.
func WriteLinks(file, table, broker string, from, to *Site) error {
	text := []byte("clusters:\n")
	for _, s := range []*Site{from, to} {
		text = fmt.Appendf(text, "  - {name: %s, id: %d, meta: [%q]}\n", s.Name, s.ID, s.Meta)
	}
	text = fmt.Appendf(text, `kafka:
  - {name: main, brokers: [%q]}
links:
  - {name: %s, table: %[2]s, from: %s, to: %s, direction: both, kafka: main, replication_factor: 1}
`, broker, table, from.Name, to.Name)
	return os.WriteFile(file, text, 0o644)
}

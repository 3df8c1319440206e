package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// readyTimeout is how long a server may take to serve.
const readyTimeout = 90 * time.Second

// stopTimeout is how long a server may take to end before it is killed.
const stopTimeout = 30 * time.Second

// process is one server that this program has started.
type process struct {
	name    string
	args    []string
	dir     string // of its data and log
	ready   func(ctx context.Context) error
	cmd     *exec.Cmd
	stopped chan struct{} // closed when it has ended
}

// start runs the process. It does not wait until it serves.
func (p *process) start() error {
	log, err := os.OpenFile(filepath.Join(p.dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	p.cmd = exec.Command(p.args[0], p.args[1:]...)
	p.cmd.Stdout, p.cmd.Stderr = log, log
	// An interrupt on the terminal is for this program, which ends its servers itself.
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := p.cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w", p.name, err)
	}
	p.stopped = make(chan struct{})
	go func() {
		defer close(p.stopped)
		p.cmd.Wait()
	}()
	return nil
}

// await returns once the process serves.
func (p *process) await(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		err := p.ready(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-p.stopped:
			return fmt.Errorf("%s ended; the end of its log:\n%s", p.name, p.logTail())
		case <-ctx.Done():
			return fmt.Errorf("%s does not serve: %w; the end of its log:\n%s", p.name, err, p.logTail())
		case <-tick.C:
		}
	}
}

// logTail is what the process said last.
func (p *process) logTail() string {
	raw, err := os.ReadFile(filepath.Join(p.dir, "log"))
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(raw)), "\n")
	return strings.Join(lines[max(0, len(lines)-8):], "\n")
}

func (p *process) pid() int { return p.cmd.Process.Pid }

// kill ends the process as a crash would.
func (p *process) kill() {
	p.cmd.Process.Kill()
	<-p.stopped
}

// stop asks the process to end, and kills it when it does not.
func (p *process) stop() {
	if p.cmd == nil || p.cmd.Process == nil {
		return
	}
	p.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-p.stopped:
	case <-time.After(stopTimeout):
		p.kill()
	}
}

// servers are those of one system.
type servers struct {
	system    string
	dir       string
	procs     []*process
	endpoints []string    // for clients
	shapes    []Shape     // ways to use the client library
	secured   securityDir // "" unless they are secured
}

// start runs all of them and waits until they serve.
func (s *servers) start(ctx context.Context) error {
	for _, p := range s.procs {
		if err := os.MkdirAll(p.dir, 0o755); err != nil {
			return err
		}
		if err := p.start(); err != nil {
			return err
		}
	}
	for _, p := range s.procs {
		if err := p.await(ctx); err != nil {
			return err
		}
	}
	return nil
}

// keepTo has them use these processors alone, as taskset takes them, once they are started.
func (s *servers) keepTo(cpus string) {
	for _, p := range s.procs {
		p.args = slices.Concat([]string{"taskset", "-c", cpus}, p.args)
	}
}

func (s *servers) pids() []int {
	all := make([]int, len(s.procs))
	for i, p := range s.procs {
		all[i] = p.pid()
	}
	return all
}

// stop ends them and deletes their data.
func (s *servers) stop() error {
	for _, p := range s.procs {
		if p.stopped != nil {
			p.kill() // an orderly stop would only flush what is deleted next
		}
	}
	return os.RemoveAll(s.dir)
}

// Ports of the systems, counted from the first one. They lie below the range from which the kernel gives ports to outgoing connections.
const (
	portPegasus       = 0
	portPegasusOne    = 20
	portEtcd          = 40
	portRedis         = 60
	portPegasusSecure = 80
	portsOfOneProgram = 100 // the earlier program takes as many again
	portsNeeded       = 2 * portsOfOneProgram
)

// earlierPrefix before the name of a Pegasus system runs it with the program of --against.
const earlierPrefix = "earlier-"

// portsFree checks n ports from first on. Servers that lose a port would contact its owner as their peer.
func portsFree(first, n int) error {
	for port := first; port < first+n; port++ {
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
		if err != nil {
			return fmt.Errorf("%w; choose %d free ports with --port", err, n)
		}
		l.Close()
	}
	return nil
}

func newServers(system string, o *options) (*servers, error) {
	dir := filepath.Join(o.dir, system)
	if err := os.RemoveAll(dir); err != nil { // left by a run that was killed
		return nil, err
	}
	system, earlier := strings.CutPrefix(system, earlierPrefix)
	if earlier {
		other := *o
		other.pegasus, other.port = o.earlier, o.port+portsOfOneProgram
		o = &other
	}
	switch system {
	case systemPegasus:
		return pegasusServers(o, system, 1, dir, 3, o.port+portPegasus), nil
	case systemPegasusOne:
		return pegasusServers(o, system, 1, dir, 1, o.port+portPegasusOne), nil
	case systemPegasusSecure:
		return pegasusServers(o, system, 1, dir, 3, o.port+portPegasusSecure), nil
	case systemEtcd:
		return etcdServers(dir, o.port+portEtcd)
	case systemRedis:
		return redisServers(dir, o.port+portRedis)
	}
	return nil, fmt.Errorf("no system %q", system)
}

// pegasusNode is the configuration of a node: as deploy/local has it, with other ports.
const pegasusNode = `cluster: {name: %[8]s, id: %[9]d}
node:
  id: %[1]d
  roles: [meta, data]
  data_dir: %[2]s/data
  labels: [rack=r%[1]d]
listen: {meta: "127.0.0.1:%[3]d", data: "127.0.0.1:%[4]d", peer: "127.0.0.1:%[5]d"}
meta:
  members: [%[6]s]
  repair_delay: 1h
  replicas: %[7]d
`

// pegasusServers are the nodes of a cluster that is named after the system. They take the ports from port on, up to 17 of them.
func pegasusServers(o *options, system string, cluster int, dir string, nodes, port int) *servers {
	s := &servers{system: system, dir: dir, shapes: []Shape{{Connections: 1}, {Connections: 2}}}
	var members []string
	for n := range nodes {
		meta, peer := port+n, port+14+n
		members = append(members, fmt.Sprintf(`{id: %d, client: "127.0.0.1:%d", peer: "127.0.0.1:%d"}`, n+1, meta, peer))
		s.endpoints = append(s.endpoints, fmt.Sprintf("127.0.0.1:%d", meta))
	}
	for n := range nodes {
		home := filepath.Join(dir, fmt.Sprintf("node%d", n+1))
		data := port + 7 + n
		config := fmt.Sprintf(pegasusNode, n+1, home, port+n, data, port+14+n, strings.Join(members, ", "), nodes, system, cluster)
		file := filepath.Join(home, "node.yaml")
		s.procs = append(s.procs, &process{
			name: fmt.Sprintf("%s node %d", system, n+1), dir: home,
			args:  []string{o.pegasus, "server", "--config", file},
			ready: writeThen(file, config, httpReady(fmt.Sprintf("http://127.0.0.1:%d/readyz", data))),
		})
	}
	return s
}

// writeThen puts a configuration in place at once, and is the check that it was given.
func writeThen(file, text string, ready func(context.Context) error) func(context.Context) error {
	err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o644))
	return func(ctx context.Context) error {
		if err != nil {
			return err
		}
		return ready(ctx)
	}
}

// httpReady asks a URL for the status 200.
func httpReady(url string) func(context.Context) error {
	client := &http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	return func(ctx context.Context) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		if err != nil {
			return err
		}
		resp, err := client.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 200))
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s: %s", url, resp.Status, strings.TrimSpace(string(text)))
		}
		return nil
	}
}

// etcdShapes are tried for etcd: more connections help a client of many goroutines, and so does to spare the way over a follower.
var etcdShapes = []Shape{
	{Connections: 1}, {Connections: 4}, {Connections: 16}, {Connections: 1, LeaderOnly: true}, {Connections: 4, LeaderOnly: true}, {Connections: 16, LeaderOnly: true},
}

func etcdServers(dir string, port int) (*servers, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	s := &servers{system: systemEtcd, dir: dir, shapes: etcdShapes}
	const members = 3
	var cluster []string
	for n := range members {
		cluster = append(cluster, fmt.Sprintf("m%d=http://127.0.0.1:%d", n+1, port+7+n))
	}
	for n := range members {
		home, client := filepath.Join(dir, fmt.Sprintf("m%d", n+1)), fmt.Sprintf("127.0.0.1:%d", port+n)
		s.endpoints = append(s.endpoints, client)
		s.procs = append(s.procs, &process{
			name: fmt.Sprintf("etcd member %d", n+1), dir: home,
			args: []string{self, "etcd", "--name", fmt.Sprintf("m%d", n+1), "--dir", filepath.Join(home, "data"),
				"--client", "http://" + client, "--peer", fmt.Sprintf("http://127.0.0.1:%d", port+7+n), "--cluster", strings.Join(cluster, ",")},
			ready: httpReady("http://" + client + "/health"),
		})
	}
	return s, nil
}

// redisShapes: a pool with a connection for each of the clients, or few connections with pipelining.
var redisShapes = []Shape{{Client: goRedis, Connections: 64}, {Client: rueids, Connections: 1}, {Client: rueids, Connections: 4}, {Client: rueids, Connections: 16}}

func redisServers(dir string, port int) (*servers, error) {
	bin, err := exec.LookPath("redis-server")
	if err != nil {
		return nil, errors.New("redis-server is missing, and the rows against Redis need it: sudo apt-get install redis-server (or leave these rows out with --rows)")
	}
	addr := fmt.Sprintf("127.0.0.1:%d", port)
	return &servers{system: systemRedis, dir: dir, shapes: redisShapes, endpoints: []string{addr}, procs: []*process{{
		name: "redis", dir: dir,
		args: []string{bin, "--bind", "127.0.0.1", "--port", fmt.Sprint(port), "--dir", dir,
			"--save", "", "--appendonly", "yes", "--appendfsync", "always"},
		ready: redisReady(addr),
	}}}, nil
}

// redisReady asks for a PONG.
func redisReady(addr string) func(context.Context) error {
	return func(ctx context.Context) error {
		conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, "tcp", addr)
		if err != nil {
			return err
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(time.Second))
		if _, err := io.WriteString(conn, "PING\r\n"); err != nil {
			return err
		}
		answer := make([]byte, 7)
		if _, err := io.ReadFull(conn, answer); err != nil {
			return err
		}
		if string(answer) != "+PONG\r\n" {
			return fmt.Errorf("redis answers %q", answer)
		}
		return nil
	}
}

//go:build release

package install

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// network stands in for that of a container engine: a bridge to a namespace for each host, and a
// hosts file in place of DNS. It is safe for concurrent use, and only for an isolated test.
type network struct {
	dir string

	mu    sync.Mutex // guards what follows, and the hosts file
	count int
	names map[string]string // to addresses
}

func newNetwork(t *testing.T) *network {
	t.Helper()
	n := &network{dir: t.TempDir(), names: map[string]string{"localhost": "127.0.0.1"}}
	must(t, n.publish("gateway", "192.0.2.1"))
	run(t, "sh", "-ec", `mount --bind "$0" /etc/hosts
		ip link add bridge0 type bridge; ip address add 192.0.2.1/24 dev bridge0; ip link set bridge0 up`, n.hosts())
	t.Cleanup(func() {
		logs, _ := filepath.Glob(n.dir + "/*/log")
		for _, log := range logs {
			if text := testenv.ReadFile(t, log); t.Failed() {
				t.Logf("%s ends with:\n%s", log, text[max(0, len(text)-3000):])
			}
		}
	})
	return n
}

func (n *network) hosts() string { return n.dir + "/hosts" }

// publish makes a name resolve. The file is mounted, so it is overwritten in place, with lines of one
// length so that no reader finds it truncated.
func (n *network) publish(name, address string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.names[name] = address
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(n.names)) {
		fmt.Fprintf(&text, "%-15s %s\n", n.names[name], name)
	}
	f, err := os.OpenFile(n.hosts(), os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text.String())
	return errors.Join(err, f.Close())
}

// host is a network namespace with an address that no other has had.
type host struct {
	name, address string
	dir           string // for its files
	network       *network
}

func (n *network) newHost(name string) (*host, error) {
	n.mu.Lock()
	n.count++
	number := n.count + 1
	n.mu.Unlock()
	h := &host{name: name, address: fmt.Sprint("192.0.2.", number), dir: fmt.Sprintf("%s/%s.%d", n.dir, name, number), network: n}
	_, err := try("sh", "-ec", `mkdir "$2"; ip netns add $0
		ip link add $3 master bridge0 up type veth peer name eth0 netns $0
		ip -n $0 address add $1/24 dev eth0; ip -n $0 link set eth0 up; ip -n $0 link set lo up`,
		filepath.Base(h.dir), h.address, h.dir, fmt.Sprint("veth", number))
	return h, err
}

// command returns a command line that runs a shell script on the host.
func (h *host) command(script string, args ...string) []string {
	return slices.Concat([]string{"ip", "netns", "exec", filepath.Base(h.dir), "unshare", "--uts", "sh", "-ec",
		"hostname " + h.name + "\n" + script, "sh"}, args)
}

// start runs a command line until the test ends. When it has ended, exited yields one error that says how.
func (h *host) start(t *testing.T, args []string) (_ *os.Process, exited <-chan error, _ error) {
	log, err := os.Create(h.dir + "/log")
	if err != nil {
		return nil, nil, err
	}
	defer log.Close()
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		return nil, nil, err
	}
	done := make(chan error, 1)
	go func() {
		defer close(done)
		_ = cmd.Wait() // ProcessState also describes status 0
		text, err := os.ReadFile(log.Name())
		done <- errors.Join(fmt.Errorf("%s has exited (%s):\n%s", h.name, cmd.ProcessState, logExcerpt(string(text))), err)
	}()
	t.Cleanup(func() { <-done })
	return cmd.Process, done, nil
}

// logExcerpt returns the start of a Go crash report, or else the last lines: few enough for isolate to repeat.
func logExcerpt(log string) string {
	const most = 6
	lines := strings.Split(strings.TrimSpace(log), "\n")
	first := slices.IndexFunc(lines, regexp.MustCompile(`^(panic|fatal error|SIG[A-Z]+): `).MatchString)
	if first < 0 {
		first = max(0, len(lines)-most)
	}
	return strings.Join(lines[first:min(first+most, len(lines))], "\n")
}

func TestHostExplainsAnExit(t *testing.T) {
	testenv.Slow(t)
	for script, want := range map[string]string{
		"seq 9; exit 2":                "(exit status 2):\n4\n5\n6\n7\n8\n9",
		"seq 9; echo panic: oh; seq 9": "(exit status 0):\npanic: oh\n1\n2\n3\n4\n5",
		"kill -KILL $$":                "(signal: killed):\n",
	} {
		h := &host{name: "pod", dir: t.TempDir()}
		_, exited, err := h.start(t, []string{"sh", "-c", script})
		must(t, err)
		wantIn(t, fmt.Sprint(<-exited), "pod has exited "+want)
	}
}

// mount is a file or directory of this machine, and its place in a container.
type mount struct {
	source, target string
	readOnly       bool
}

// container is a process with the image as its read-only root.
type container struct {
	image  image
	user   string // UID:GID
	env    []string
	mounts []mount
}

// hasUsers reports whether there are other users than root: a user namespace has only one.
func hasUsers() bool {
	mapping, _ := os.ReadFile("/proc/self/uid_map")
	return !strings.HasSuffix(strings.TrimSpace(string(mapping)), " 1")
}

// chown gives a volume to a user or group, where they exist.
func chown(path string, uid, gid int) error {
	if !hasUsers() {
		return nil
	}
	return syscall.Chown(path, uid, gid)
}

// install writes the program HOST/enter, which runs its arguments in the container, and returns it.
func (c container) install(h *host) (string, error) {
	files := h.dir + "/root"
	if _, err := try("cp", "-al", c.image.files, files); err != nil {
		return "", err
	}
	script := fmt.Sprintf("mount --bind %s %[1]s\n", files)
	for _, m := range append(c.mounts, mount{h.network.hosts(), "/etc/hosts", true}, mount{"/proc", "/proc", false}) {
		info, err := os.Stat(m.source)
		if err == nil && info.IsDir() {
			err = os.MkdirAll(files+m.target, 0o755)
		} else if err == nil {
			err = write(files+m.target, "", 0o644)
		}
		if err != nil {
			return "", err
		}
		script += fmt.Sprintf("mount --rbind %s %s\n", m.source, files+m.target)
		if m.readOnly {
			script += fmt.Sprintf("mount -o remount,bind,ro %s\n", files+m.target)
		}
	}
	unshare, _ := exec.LookPath("unshare")
	enter := slices.Concat([]string{"env", "-i"}, c.image.Env, c.env, []string{unshare, "--root", files, "--wd", c.image.WorkingDir})
	if uid, gid, _ := strings.Cut(c.user, ":"); hasUsers() {
		enter = append(enter, "--setuid", uid, "--setgid", gid)
	}
	script += fmt.Sprintf("mount -o remount,bind,ro %s\nexec %s \"$@\"", files, quote(enter))
	path := h.dir + "/enter"
	// A child process writes it: a descriptor of this one could be inherited, and make it busy.
	_, err := try("sh", "-ec", `printf '#!/bin/sh\nexec %s "$@"\n' "$1" >"$0"; chmod +x "$0"`, path, quote(h.command(script)))
	return path, err
}

func quote(words []string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
	return strings.Join(quoted, " ")
}

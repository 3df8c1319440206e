//go:build release

package manual_test

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/test/internal/script"
)

// sandbox is the machine on which a page runs: a directory, a range of ports, and its processes.
type sandbox struct {
	t        *testing.T
	dir      string
	binary   string
	basePort int
	shell    *script.Shell
	replace  map[string]string // literal substitutions
	sites    map[string]*harness.Cluster
}

// ssh stands in for "ssh nodeN systemctl VERB pegasus", with a local process for each node.
const ssh = `#!/bin/bash
set -e
node=$1 verb=$3
[[ $2 == systemctl && ${!#} == pegasus ]]
start() { ${SERVER:-pegasus} server --config $node.yaml >>$node.log 2>&1 & echo $! >$node.pid; }
stop() {
	kill -$1 $(<$node.pid)
	until [[ $(ps -o stat= -p $(<$node.pid)) =~ ^(Z|$) ]]; do sleep 0.05; done
}
case $verb in
start) start ;;
disable) stop TERM ;;
kill) stop KILL ;;
restart) stop TERM; start ;;
reload) kill -HUP $(<$node.pid) ;;
*) exit 2 ;;
esac
`

func newSandbox(t *testing.T, binary string) *sandbox {
	s := &sandbox{t: t, dir: t.TempDir(), binary: binary, sites: map[string]*harness.Cluster{}}
	s.basePort = freePorts(t)
	broker, err := embedded.Start(embedded.Options{Brokers: 3})
	s.must(err)
	t.Cleanup(func() { s.must(broker.Close()) })
	s.replace = map[string]string{
		"kafka1.rome:9092": broker.Addresses[0],
		"/etc/pegasus":     s.dir,
	}
	// Never the CLI's default, where a developer's own cluster may run.
	s.shell = script.NewShell(t, s.dir, s.localize("PEGASUS_CLIENT_META=10.1.0.1:34601,10.1.0.2:34601,10.1.0.3:34601"))
	t.Cleanup(s.showLogs)
	s.write("bin/ssh", ssh)
	s.must(os.Symlink(binary, filepath.Join(s.dir, "bin/pegasus")))
	return s
}

// showLogs reports the end of each node's log if the test has failed.
func (s *sandbox) showLogs() {
	if !s.t.Failed() {
		return
	}
	logs, _ := filepath.Glob(filepath.Join(s.dir, "*.log")) // the pattern is valid
	for _, name := range logs {
		text, _ := os.ReadFile(name)
		s.t.Logf("%s ends with:\n%s", name, text[max(0, len(text)-8000):])
	}
}

var nextPorts atomic.Int64

func init() { nextPorts.Store(rand.Int64N(1000)) }

// freePorts returns the base of 300 ports, below those of package site and the ephemeral range.
func freePorts(t *testing.T) int {
search:
	for range 30 {
		base := 10200 + 300*int(nextPorts.Add(1)%30)
		for i := range 3 * 12 {
			l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", base+i/12*100+i%12))
			if err != nil {
				continue search
			}
			l.Close()
		}
		return base
	}
	t.Fatal("no free ports")
	return 0
}

var (
	hostAddress = regexp.MustCompile(`10\.1\.0\.(\d):34([678])01`)
	defaultPort = regexp.MustCompile(`\b34[678][01](\d\b|\$)`)
	hdfsURL     = regexp.MustCompile(`hdfs://([\w-]+)(:8020)?`)
)

// localize replaces the addresses and paths of the manual with those of the sandbox.
func (s *sandbox) localize(text string) string {
	for from, to := range s.replace {
		text = strings.ReplaceAll(text, from, to)
	}
	text = hostAddress.ReplaceAllString(text, "127.0.0.1:34${2}0$1")
	text = defaultPort.ReplaceAllStringFunc(text, func(port string) string {
		return fmt.Sprint(s.basePort/100+int(port[2]-'6'), port[3:])
	})
	return hdfsURL.ReplaceAllString(text, "file://"+s.dir+"/hdfs/$1")
}

func (s *sandbox) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *sandbox) write(name, text string) {
	name = filepath.Join(s.dir, name)
	s.must(os.MkdirAll(filepath.Dir(name), 0o755))
	s.must(os.WriteFile(name, []byte(s.localize(text)), 0o755))
}

var foreignAddress = regexp.MustCompile(`\b10\.\d+\.\d+\.\d+|\.rome:\d+|hdfs://`)

// run executes a step and checks its outcome.
func (s *sandbox) run(step script.Step) error {
	step.Command = s.localize(step.Command)
	if address := foreignAddress.FindString(step.Command); address != "" {
		return fmt.Errorf("line %d: the sandbox has no stand-in for %s", step.Line, address)
	}
	return s.shell.Run(step)
}

// sh runs commands of the test's own, which may be annotated like those of a page.
func (s *sandbox) sh(lines ...string) {
	s.t.Helper()
	steps, err := script.Commands(lines, 0)
	s.must(err)
	for _, step := range steps {
		s.must(s.run(step))
	}
}

// runPage runs the steps of a page and stops at the first failure.
func (s *sandbox) runPage(steps []script.Step) error {
	for _, step := range steps {
		if step.Event == "" {
			if err := s.run(step); err != nil {
				return err
			}
		} else if event, ok := events[step.Event]; ok {
			event(s)
		} else {
			return fmt.Errorf("line %d: unknown event %q", step.Line, step.Event)
		}
	}
	return nil
}

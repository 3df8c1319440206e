package harness

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// scripted returns a node whose binary is a shell script.
func scripted(t *testing.T, script string) *Node {
	c := &Cluster{Dir: t.TempDir(), Name: "test"}
	c.Binary = filepath.Join(c.Dir, "binary")
	t.Cleanup(c.Kill)
	if err := os.WriteFile(c.Binary, []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := c.Launch(1); err != nil {
		t.Fatal(err)
	}
	return c.Nodes[0]
}

func TestUnexpectedExitIsReported(t *testing.T) {
	n := scripted(t, "echo planted; exit 3")
	if err := n.AwaitReady(t.Context()); err == nil || !strings.Contains(err.Error(), "planted") {
		t.Errorf("ready: %v", err)
	}
	if got := n.Surprises(); len(got) != 1 || !strings.Contains(got[0], "exit status 3") {
		t.Errorf("surprises: %q", got)
	}
}

func TestPausedNodeStopsAndRestarts(t *testing.T) {
	n := scripted(t, "exec sleep 600")
	first := n.Pid()
	n.Pause()
	<-n.Stop(syscall.SIGTERM)
	if err := n.Start(); err != nil || !n.Alive() || n.Pid() == first {
		t.Errorf("restart: %v", err)
	}
	if n.Kill(); n.Alive() || n.Surprises() != nil {
		t.Errorf("after kill: alive %t, surprises %q", n.Alive(), n.Surprises())
	}
}

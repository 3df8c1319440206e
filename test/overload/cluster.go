package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// cluster is three nodes, each a process.
type cluster struct{ *harness.Cluster }

// start starts the nodes, and waits until they are ready. The caller calls Kill, also after an error.
func (c cluster) start(ctx context.Context) error {
	c.Name, c.MetaSettings = "overload", []string{"repair_delay: 1h"}
	c.Settings = fmt.Sprintf("log: {level: warn}\nstorage: {memory_bytes: %dMiB}", memoryBoundMiB)
	if err := c.Launch(3); err != nil {
		return err
	}
	for _, n := range c.Nodes {
		if err := n.AwaitReady(ctx); err != nil {
			return err
		}
	}
	return nil
}

// alive fails if a node has exited.
func (c cluster) alive() error {
	for _, n := range c.Nodes {
		if exits := n.Surprises(); exits != nil {
			return errors.New(strings.Join(exits, "; "))
		}
	}
	return nil
}

// memoryMiB returns the highest peak resident memory of any node.
func (c cluster) memoryMiB() (most int, err error) {
	for _, n := range c.Nodes {
		kib := harness.ProcValue(n.Pid(), "status", "VmHWM")
		if kib == 0 {
			return 0, fmt.Errorf("cannot read the memory of node %d", n.ID)
		}
		most = max(most, int(kib>>10))
	}
	return most, nil
}

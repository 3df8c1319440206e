package main

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// node is a node of the cluster, with its fail points. It is safe for concurrent use.
type node struct {
	*harness.Node
	id     uint32
	points string // address at which its fail points are switched; "" = it was built without them

	mu    sync.Mutex     // guards armed
	armed map[string]int // the process id in which each fail point was switched on
}

// switchTimeout bounds a request to the fail points of a node.
const switchTimeout = time.Second

// set switches a fail point: terms is what gofail understands, "" switches it off.
func (n *node) set(ctx context.Context, point, terms string) error {
	ctx, cancel := context.WithTimeout(ctx, switchTimeout)
	defer cancel()
	method := http.MethodPut
	if terms == "" {
		method = http.MethodDelete
	}
	resp, _, err := harness.Request(ctx, method, "http://"+n.points+"/"+point, []byte(terms))
	if err != nil { // it is stopped, starting or gone
		return fmt.Errorf("node %d: its fail points do not answer: %w", n.id, err)
	}
	if resp.StatusCode != http.StatusNoContent && terms != "" {
		return fmt.Errorf("node %d: fail point %s: %s", n.id, point, resp.Status)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.armed[point] = n.Pid()
	if terms == "" {
		delete(n.armed, point)
	}
	return nil
}

// disarm switches all fail points off. A process that does not answer is killed: it would take its fail points along.
func (n *node) disarm(ctx context.Context) {
	n.mu.Lock()
	armed := maps.Clone(n.armed)
	n.mu.Unlock()
	for point, pid := range armed {
		if pid == n.Pid() && n.Alive() && n.set(ctx, point, "") != nil {
			n.Kill()
		}
	}
}

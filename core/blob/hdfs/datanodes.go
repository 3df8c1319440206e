package hdfs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"sync"
	"time"
)

// A NameNode keeps offering a dead DataNode for ten and a half minutes by default, so the client
// has to remember it (H5). A pipeline does not say reliably which of its DataNodes failed; each is
// probed instead.

const (
	// probeTimeout is how long a DataNode may take to accept a connection, or to answer a probe.
	// Neither needs its disks.
	probeTimeout = 5 * time.Second
	// probeEvery is how long the result of a probe stands.
	probeEvery = time.Second
	// forgetAfter ends the probes of a dead DataNode. By then its NameNode has given it up.
	forgetAfter = 30 * time.Minute
)

// dataNodes is what this process knows of DataNodes. It outlives stores, because each job opens one.
var dataNodes = nodeTable{nodes: map[nodeKey]*dataNode{}}

// nodeTable is safe for concurrent use.
type nodeTable struct {
	mu    sync.Mutex // guards nodes and their fields
	nodes map[nodeKey]*dataNode
}

// nodeKey names a DataNode by the addresses of its NameNodes and its own.
type nodeKey struct{ cluster, address string }

type dataNode struct {
	info    []byte        // its DatanodeInfoProto; nil until a pipeline with it has failed
	down    error         // nil = it answered the last probe
	since   time.Time     // when it last answered, or first failed to
	checked time.Time     // when the last probe ended
	probing chan struct{} // closed when the running probe ends; nil = there is none
}

// node returns the entry of an address. The caller holds dataNodes.mu.
func (s *session) node(address string) *dataNode {
	key := nodeKey{s.opts.cluster(), address}
	n := dataNodes.nodes[key]
	if n == nil {
		n = new(dataNode)
		dataNodes.nodes[key] = n
	}
	return n
}

// noteDataNode records whether a DataNode answers. The caller holds dataNodes.mu.
func (s *session) noteDataNode(address string, err error) {
	n := s.node(address)
	if n.down == nil {
		n.since = time.Now()
	}
	n.down, n.checked = err, time.Now()
}

// knownDown returns why a DataNode counts as dead, or nil. It does not wait.
func (s *session) knownDown(address string) error {
	dataNodes.mu.Lock()
	defer dataNodes.mu.Unlock()
	n := dataNodes.nodes[nodeKey{s.opts.cluster(), address}]
	if n == nil || n.down == nil {
		return nil
	}
	s.recheck(address, n)
	return n.down
}

// excluded returns the dead DataNodes that new blocks must avoid. It does not wait.
func (s *session) excluded() (infos [][]byte) {
	dataNodes.mu.Lock()
	defer dataNodes.mu.Unlock()
	maps.DeleteFunc(dataNodes.nodes, func(_ nodeKey, n *dataNode) bool {
		return n.probing == nil && time.Since(n.since) > forgetAfter
	})
	cluster := s.opts.cluster()
	for key, n := range dataNodes.nodes {
		if key.cluster == cluster && n.down != nil && n.info != nil {
			s.recheck(key.address, n)
			infos = append(infos, n.info)
		}
	}
	return infos
}

// recheck starts a probe, unless one runs or has just ended. The caller holds dataNodes.mu.
func (s *session) recheck(address string, n *dataNode) {
	if n.probing == nil && time.Since(n.checked) > probeEvery {
		s.startProbe(address, n)
	}
}

// startProbe needs dataNodes.mu. The probe ends with the session.
func (s *session) startProbe(address string, n *dataNode) {
	done := make(chan struct{})
	n.probing = done
	go func() {
		defer close(done)
		err := probe(s.life, address, min(probeTimeout, s.opts.CallTimeout))
		dataNodes.mu.Lock()
		defer dataNodes.mu.Unlock()
		n.probing = nil
		if s.life.Err() == nil {
			s.noteDataNode(address, err)
		}
	}()
}

// firstDown probes the DataNodes that are not known to be dead, and returns why one is, or nil.
func (s *session) firstDown(ctx context.Context, addresses []string) error {
	var probes []chan struct{}
	dataNodes.mu.Lock()
	for _, address := range addresses {
		n := s.node(address)
		if n.down != nil {
			continue
		}
		if n.probing == nil {
			s.startProbe(address, n)
		}
		probes = append(probes, n.probing)
	}
	dataNodes.mu.Unlock()
	for _, done := range probes {
		select {
		case <-done:
		case <-ctx.Done():
			return nil
		}
	}
	for _, address := range addresses {
		if err := s.knownDown(address); err != nil {
			return err
		}
	}
	return nil
}

// probe connects to a DataNode and sends nothing, which makes one that runs hang up. The kernel of
// one that is frozen still accepts the connection.
func probe(ctx context.Context, address string, timeout time.Duration) error {
	deadline := time.Now().Add(timeout)
	c, err := (&net.Dialer{Deadline: deadline}).DialContext(ctx, "tcp", address)
	if err != nil {
		return unreachable(address, err)
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	if err = errors.Join(c.SetDeadline(deadline), c.(*net.TCPConn).CloseWrite()); err == nil {
		_, err = io.Copy(io.Discard, c)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("DataNode %s has not answered for %v", address, timeout)
	}
	return nil
}

func unreachable(address string, err error) error {
	return fmt.Errorf("DataNode %s is unreachable: %w", address, err)
}

// dialAlive connects to a DataNode, and fails at once if that is known to be dead. A reader then
// turns to the next replica.
func (s *session) dialAlive(ctx context.Context, address string) (*conn, error) {
	if err := s.knownDown(address); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	c, err := s.dial(ctx, address, nil)
	if err != nil {
		err = unreachable(address, err)
		dataNodes.mu.Lock()
		defer dataNodes.mu.Unlock()
		s.noteDataNode(address, err)
	}
	return c, err
}

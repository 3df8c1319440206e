// Package wan joins network namespaces by paths that delay and lose IP packets. Unlike with a TCP
// proxy, the kernel's handshakes, congestion windows and retransmissions all feel the path. The packets
// pass through TUN devices and this process, because not every kernel has netem.
//
// It needs ip, nsenter, /dev/net/tun, and root or user namespaces.
package wan

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

const (
	packetBytes = 1500
	// packetsAhead bounds the packets on a path. Further ones are lost.
	packetsAhead = 8192
)

// Path describes one direction between two sites. The zero value delivers all packets at once.
type Path struct {
	Delay time.Duration
	Loss  float64 // the probability for each packet
}

// Network is a set of sites. This process reaches them all without delay or loss, unless it uses
// Site.Dial. Its methods are safe for concurrent use.
type Network struct {
	Sites []*Site

	hosts   []*Site // the sites, and then this process; the last byte of an address is its index plus 1
	paths   [][]atomic.Pointer[Path]
	running sync.WaitGroup
}

type packet struct {
	data []byte
	due  time.Time
}

// Open creates a network. The process must be Isolated, and can have one network at a time.
func Open(sites int) (*Network, error) {
	if !Isolated() {
		return nil, errors.New("the process has no network namespace of its own")
	}
	n := new(Network)
	for i := range sites + 1 {
		host := &Site{IP: fmt.Sprint("192.0.2.", i+1)}
		n.hosts, n.paths = append(n.hosts, host), append(n.paths, make([]atomic.Pointer[Path], sites+1))
		setUp := host.create
		if i == sites {
			setUp = host.attach
		}
		if err := setUp(); err != nil {
			n.Close()
			return nil, err
		}
		for to := range sites + 1 {
			n.Set(i, to, Path{})
		}
	}
	n.Sites = n.hosts[:sites]
	for from := range n.hosts {
		n.running.Go(func() { n.route(from) })
	}
	return n, nil
}

// Set changes a path for the packets that are sent from now on.
func (n *Network) Set(from, to int, p Path) { n.paths[from][to].Store(&p) }

// route forwards the packets of a host until its device is closed.
func (n *Network) route(from int) {
	queues := make([]chan packet, len(n.hosts))
	for to, host := range n.hosts {
		queues[to] = make(chan packet, packetsAhead)
		defer close(queues[to])
		n.running.Go(func() {
			for p := range queues[to] {
				time.Sleep(time.Until(p.due))
				_, _ = host.device.Write(p.data) // a failure is a lost packet
			}
		})
	}
	buffer := make([]byte, packetBytes)
	for {
		size, err := n.hosts[from].device.Read(buffer)
		if err != nil {
			return
		}
		version, to := buffer[0]>>4, int(buffer[19])-1 // an IPv4 header has its destination in bytes 16 to 19
		if version != 4 || to < 0 || to >= len(queues) {
			continue
		}
		if path := n.paths[from][to].Load(); rand.Float64() >= path.Loss {
			select {
			case queues[to] <- packet{bytes.Clone(buffer[:size]), time.Now().Add(path.Delay)}:
			default:
			}
		}
	}
}

// Close disconnects the sites. A namespace ends with its last process.
func (n *Network) Close() {
	for _, host := range n.hosts {
		_, _ = host.device.Close(), host.namespace.Close() // they are nil if Open has failed
	}
	n.running.Wait()
}

package fromredis

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"
)

// clusterSlots is the number of hash slots of every Redis Cluster.
const clusterSlots = 16384

// clusterNode is a line of CLUSTER NODES.
type clusterNode struct {
	id, ip, port, hostname string
	self                   bool
	epoch                  string // grows when the node takes slots over
	slots                  []int
}

// self returns the node that has answered. Only its own line is sure to be current.
func (st state) self() clusterNode {
	if i := slices.IndexFunc(st.nodes, func(n clusterNode) bool { return n.self }); i >= 0 {
		return st.nodes[i]
	}
	return clusterNode{}
}

func readNodes(ctx context.Context, conn *redis.Conn) (nodes []clusterNode, _ error) {
	text, err := conn.ClusterNodes(ctx).Result()
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(strings.TrimSpace(text)) {
		node, err := parseNode(line)
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, node)
	}
	return nodes, nil
}

// parseNode reads "ID IP:PORT@BUS[,HOSTNAME] FLAGS MASTER PING PONG EPOCH LINK SLOTS...".
func parseNode(line string) (clusterNode, error) {
	malformed := fmt.Errorf("CLUSTER NODES has the malformed line %q", line)
	words := strings.Fields(line)
	if len(words) < 8 {
		return clusterNode{}, malformed
	}
	address, rest, _ := strings.Cut(words[1], "@")
	ip, port, _ := strings.CutLast(address, ":")
	node := clusterNode{id: words[0], ip: ip, port: port, self: strings.Contains(words[2], "myself"), epoch: words[6]}
	if names := strings.Split(rest, ","); len(names) > 1 {
		node.hostname = names[1]
	}
	for _, word := range words[8:] {
		from, to, _ := strings.Cut(word, "-")
		if slot, moving := strings.CutPrefix(from, "["); moving {
			return node, fmt.Errorf("slot %s is migrating: repeat the command when the resharding has ended, "+
				"or after redis-cli --cluster fix", slot)
		}
		first, firstErr := strconv.Atoi(from)
		last, lastErr := strconv.Atoi(cmp.Or(to, from))
		if firstErr != nil || lastErr != nil || last >= clusterSlots {
			return node, malformed
		}
		for slot := first; slot <= last; slot++ {
			node.slots = append(node.slots, slot)
		}
	}
	return node, nil
}

// discover returns the servers to scan, with their states.
func discover(ctx context.Context, opts Options) ([]*server, error) {
	var first *server
	given := map[string]*server{} // by node ID
	for _, address := range opts.Addresses {
		s := newServer(address, opts.TLS, address.Host)
		if err := s.checkBeforeScan(ctx); err != nil {
			return nil, err
		}
		first = cmp.Or(first, s)
		id := s.before.self().id
		member := slices.ContainsFunc(first.before.nodes, func(n clusterNode) bool { return n.id == id })
		if s != first && (!member || s.DB != first.DB) {
			return nil, fmt.Errorf("%s and %s are not one database of one Redis Cluster: build a dataset from each", first, s)
		}
		given[id] = s
	}
	if first.before.nodes == nil {
		return []*server{first}, nil
	}
	var masters []*server
	for _, node := range first.before.nodes {
		if len(node.slots) == 0 {
			continue
		}
		s := given[node.id]
		if s == nil {
			s = first.peer(node)
			if err := s.checkBeforeScan(ctx); err != nil {
				return nil, fmt.Errorf("%w\nthat is a master of the cluster: if it has another address here, add --from-redis for it", err)
			}
		}
		s.index = uint64(len(masters))
		masters = append(masters, s)
	}
	return masters, checkSlots(first, masters)
}

func (s *server) checkBeforeScan(ctx context.Context) error {
	return s.connect(ctx, func(conn *redis.Conn) (err error) {
		s.before, err = s.state(ctx, conn)
		return err
	})
}

// peer returns another node of the cluster of s, with the same credentials. If s was named by DNS
// and the node announces no name, its certificate must be for the name of s, as in Redis clients.
func (s *server) peer(node clusterNode) *server {
	address := s.Address
	address.Host = cmp.Or(node.hostname, node.ip)
	address.Port = node.port
	if node.hostname == "" && net.ParseIP(s.Host) == nil {
		return newServer(address, s.tls, s.Host)
	}
	return newServer(address, s.tls, address.Host)
}

// checkSlots requires that exactly one master claims each slot (I1).
func checkSlots(first *server, masters []*server) error {
	var owners [clusterSlots]int
	for _, s := range masters {
		for _, slot := range s.before.self().slots {
			owners[slot]++
		}
	}
	for slot, count := range owners {
		if count != 1 {
			return fmt.Errorf("%s: slot %d has %d masters, so keys may be missing: see redis-cli --cluster check", first, slot, count)
		}
	}
	return nil
}

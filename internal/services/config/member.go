package config

import (
	"fmt"
	"net"
	"strconv"
	"strings"
)

// Member is one member of the control plane, as every node of the cluster must know it.
type Member struct {
	// ID is the node.id of the member.
	ID uint32 `key:"id" json:"id"`
	// Client is the host:port where clients and tools ask it (the member's listen.meta, or what that is advertised as).
	Client string `key:"client" json:"client"`
	// Peer is the host:port of its node-to-node listener.
	Peer string `key:"peer" json:"peer"`
}

// String is the form for flags and the environment: ID@CLIENT/PEER.
func (m Member) String() string {
	return strconv.FormatUint(uint64(m.ID), 10) + "@" + m.Client + "/" + m.Peer
}

// ParseMember reads what String writes.
func ParseMember(text string) (Member, error) {
	id, addresses, ok := strings.Cut(text, "@")
	client, peer, both := strings.Cut(addresses, "/")
	if !ok || !both {
		return Member{}, fmt.Errorf("%q is not a member: want ID@CLIENT/PEER, such as 1@10.0.0.1:34601/10.0.0.1:34701", text)
	}
	n, err := strconv.ParseUint(strings.TrimSpace(id), 10, 32)
	if err != nil {
		return Member{}, fmt.Errorf("%q is not a member: %q is not a node id", text, id)
	}
	return Member{ID: uint32(n), Client: strings.TrimSpace(client), Peer: strings.TrimSpace(peer)}, nil
}

// checkAddress says what is wrong with a host:port that others are told, nil when nothing is.
func checkAddress(address string) error {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("%q is not HOST:PORT", address)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return fmt.Errorf("%q: port %q is not a number from 1 to 65535", address, port)
	}
	if host == "" || isWildcard(host) {
		return fmt.Errorf("%q has no host that other nodes can reach", address)
	}
	return nil
}

// isWildcard says whether a listener on host takes connections on every interface.
func isWildcard(host string) bool {
	ip := net.ParseIP(host)
	return host == "" || (ip != nil && ip.IsUnspecified())
}

package config

import (
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Listener is one address that a node listens on.
type Listener struct {
	// Name is the last part of its keys: listen.NAME, advertise.NAME.
	Name string
	// Advertise is "" if others are told Listen.
	Listen, Advertise string
}

// HostPortsListener is the Name of listen.host_ports. It is not advertised: its clients are given
// the address of every member.
const HostPortsListener = "host_ports"

// Listeners returns the listeners that the node's roles need.
func (s Server) Listeners() []Listener {
	all := []Listener{{"peer", s.Listen.Peer, s.Advertise.Peer}}
	if s.HasRole(RoleMeta) {
		all = append(all, Listener{"meta", s.Listen.Meta, s.Advertise.Meta})
		if s.Listen.HostPorts != "" {
			all = append(all, Listener{Name: HostPortsListener, Listen: s.Listen.HostPorts})
		}
	}
	if s.HasRole(RoleData) {
		all = append(all, Listener{"data", s.Listen.Data, s.Advertise.Data})
	}
	return all
}

// HasHostName reports whether the host of HOST:PORT needs resolving: it is neither an IP address
// nor empty.
func HasHostName(address string) bool {
	host, _, err := net.SplitHostPort(address)
	_, notIP := netip.ParseAddr(host)
	return err == nil && host != "" && notIP != nil
}

var hostName = regexp.MustCompile(`^([\w-]{1,63}\.)*[\w-]{1,63}\.?$`)

// checkHostName rejects a host that can never resolve, such as an unexpanded variable. A node would
// wait for it forever.
func checkHostName(address string) error {
	host, _, _ := net.SplitHostPort(address)
	if HasHostName(address) && (!hostName.MatchString(host) || strings.Trim(host, "0123456789.") == "") {
		return fmt.Errorf("%q is neither an IP address nor a valid host name", host)
	}
	return nil
}

func (s Server) checkListeners(found *complaints) {
	all := s.Listeners()
	for i, l := range all {
		found.checkListener(l)
		for _, earlier := range all[:i] {
			if collide(earlier.Listen, l.Listen) {
				found.add("listen."+l.Name, "%s is already used by listen.%s: choose another port", l.Listen, earlier.Name)
				break
			}
		}
	}
	if s.HasRole(RoleData) {
		s.checkDataAddr(found)
	}
}

// checkListener checks one listener and what others are told of it.
func (c *complaints) checkListener(l Listener) {
	key := "listen." + l.Name
	if l.Advertise != "" {
		c.addError("advertise."+l.Name, checkAddress(l.Advertise))
	}
	host, port, err := net.SplitHostPort(l.Listen)
	if err != nil {
		c.add(key, "%q is not HOST:PORT", l.Listen)
		return
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		c.add(key, "%q: port %q is not a number from 1 to 65535", l.Listen, port)
	}
	c.addError(key, checkHostName(l.Listen))
	if isWildcard(host) && l.Advertise == "" && l.Name != HostPortsListener {
		c.add("advertise."+l.Name, "is not set, and %s is the wildcard address %s, which others cannot connect to", key, l.Listen)
	}
}

// checkDataAddr checks that clients can be told the address of the data listener.
func (s Server) checkDataAddr(found *complaints) {
	key, remedy := "listen.data", "listen on an IPv4 address, or set advertise.data to one"
	if s.Advertise.Data != "" {
		key, remedy = "advertise.data", "give an IPv4 address, or a name that has one"
		found.addError(key, checkHostName(s.Advertise.Data))
	}
	host, _, _ := net.SplitHostPort(s.DataAddr())
	if ip, err := netip.ParseAddr(host); err == nil && !ip.Unmap().Is4() && !ip.IsUnspecified() {
		found.add(key, "%s is an IPv6 address, and the client protocol supports only IPv4: %s", host, remedy)
	}
}

// collide reports whether two listeners cannot both be opened.
func collide(a, b string) bool {
	hostA, portA, errA := net.SplitHostPort(a)
	hostB, portB, errB := net.SplitHostPort(b)
	if errA != nil || errB != nil || strings.TrimLeft(portA, "0") != strings.TrimLeft(portB, "0") {
		return false
	}
	return isWildcard(hostA) || isWildcard(hostB) || canonicalHost(hostA) == canonicalHost(hostB)
}

func canonicalHost(host string) string {
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Unmap().String()
	}
	if host = strings.ToLower(host); host == "localhost" {
		return "127.0.0.1"
	}
	return host
}

// addressWarnings describes hosts that the node starts with, but that nobody can dial.
func (s Server) addressWarnings() (warnings []string) {
	check := func(key, address string) {
		if err := checkHostName(address); err != nil {
			warnings = append(warnings, fmt.Sprintf("%s: %v", key, err))
		}
	}
	check("advertise.meta", s.Advertise.Meta)
	check("advertise.peer", s.Advertise.Peer)
	for _, m := range s.Meta.Members {
		check("meta.members", m.Client)
		check("meta.members", m.Peer)
		if m.ID == s.Node.ID {
			warnings = slices.Concat(warnings, mismatch("meta", m.Client, s.MetaAddr()), mismatch("peer", m.Peer, s.PeerAddr()))
		}
	}
	return warnings
}

// mismatch warns if a node's own entry in meta.members is not the address of its listener. Only a
// proxy makes that right. Names are not compared.
func mismatch(listener, listed, own string) []string {
	a, errA := netip.ParseAddrPort(listed)
	b, errB := netip.ParseAddrPort(own)
	if errA != nil || errB != nil || a == b {
		return nil
	}
	return []string{fmt.Sprintf("meta.members: lists this node at %s, but its %s address is %s: correct one of them, "+
		"or set advertise.%[2]s", listed, listener, own)}
}

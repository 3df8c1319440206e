package wire

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"strconv"
)

// Kinds of an Address and of a HostPort.
const (
	addressNone = 0
	addressIPv4 = 1
)

// Address is an rpc_address: ip << 32 | port << 16 | kind. 0 is no address. Only IPv4 can be expressed.
type Address uint64

// ParseAddress reads "ip:port". A host name or an IPv6 address is an error.
func ParseAddress(s string) (Address, error) {
	ap, err := netip.ParseAddrPort(s)
	if err != nil {
		return 0, fmt.Errorf("parse address %q: %w", s, err)
	}
	return AddressOf(ap)
}

// AddressOf packs an IPv4 address (also one mapped into IPv6).
func AddressOf(ap netip.AddrPort) (Address, error) {
	ip := ap.Addr().Unmap()
	if !ip.Is4() {
		return 0, fmt.Errorf("address %s is not IPv4, and the client protocol supports only IPv4", ap)
	}
	raw := ip.As4()
	return Address(uint64(binary.BigEndian.Uint32(raw[:]))<<32 | uint64(ap.Port())<<16 | addressIPv4), nil
}

// AddrPort is what the address says; invalid for no address.
func (a Address) AddrPort() netip.AddrPort {
	if a&3 != addressIPv4 {
		return netip.AddrPort{}
	}
	var raw [4]byte
	binary.BigEndian.PutUint32(raw[:], uint32(a>>32))
	return netip.AddrPortFrom(netip.AddrFrom4(raw), uint16(a>>16))
}

// String is "ip:port", or "" for no address.
func (a Address) String() string {
	if ap := a.AddrPort(); ap.IsValid() {
		return ap.String()
	}
	return ""
}

// HostPort is the address written out as a host_port.
func (a Address) HostPort() HostPort {
	ap := a.AddrPort()
	if !ap.IsValid() {
		return HostPort{}
	}
	return HostPort{Host: ap.Addr().String(), Port: ap.Port(), Type: addressIPv4}
}

// HostPort is a host_port: like an Address, but with a host name. Type 0 is none, 1 a single host.
type HostPort struct {
	Host string
	Port uint16
	Type uint8
}

// String is "host:port", or "" for none.
func (h HostPort) String() string {
	if h.Type == addressNone {
		return ""
	}
	return h.Host + ":" + strconv.Itoa(int(h.Port))
}

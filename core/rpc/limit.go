package rpc

import (
	"cmp"
	"maps"
	"net"
	"slices"
)

// The limit of connections (R7). Unexported methods without a lock of their own need Server.mu.

func (s *Server) full() bool { return len(s.conns)-len(s.reserve) >= s.maxConns }

func (s *Server) drop(nc net.Conn) {
	delete(s.conns, nc)
	s.reserve = slices.DeleteFunc(s.reserve, func(other net.Conn) bool { return other == nc })
}

// evict closes a connection. Its goroutines notice that at their next read or write.
func (s *Server) evict(nc net.Conn) {
	s.drop(nc)
	s.refused.Add(1)
	nc.Close()
}

// addToReserve makes room by closing the oldest connection that has not turned out to be HTTP, or
// else the oldest of all.
func (s *Server) addToReserve(nc net.Conn) {
	if len(s.reserve) >= s.opts.ReservedConns {
		s.evict(s.reserve[max(0, slices.IndexFunc(s.reserve, func(other net.Conn) bool { return s.conns[other] != nil }))])
	}
	s.reserve = append(s.reserve, nc)
}

// leaveReserve reports whether a connection may speak the client protocol. One that came beyond the
// limit may, if others have gone since.
func (s *Server) leaveReserve(nc net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.conns[nc]; c != nil {
		c.spoke = true
	}
	i := slices.Index(s.reserve, nc)
	if i >= 0 && !s.full() {
		s.reserve = slices.Delete(s.reserve, i, i+1)
		return true
	}
	return i < 0
}

// SetMaxConns replaces ServerOptions.MaxConns. It closes the connections beyond the new limit, first
// those of the host that has the most, and of those the ones that have sent no request.
func (s *Server) SetMaxConns(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.maxConns = n
	excess := len(s.conns) - len(s.reserve) - n
	if excess <= 0 {
		return
	}
	hosts := slices.Collect(maps.Values(s.byHost()))
	used := func(nc net.Conn) int {
		if c := s.conns[nc]; c != nil && !c.spoke {
			return 0
		}
		return 1
	}
	for _, list := range hosts {
		slices.SortFunc(list, func(a, b net.Conn) int { return used(a) - used(b) })
	}
	for range excess {
		most := 0
		for i := range hosts {
			if len(hosts[i]) > len(hosts[most]) {
				most = i
			}
		}
		s.evict(hosts[most][0])
		hosts[most] = hosts[most][1:]
	}
}

// byHost groups the connections that count towards the limit.
func (s *Server) byHost() map[string][]net.Conn {
	hosts := map[string][]net.Conn{}
	for nc := range s.conns {
		if !slices.Contains(s.reserve, nc) {
			host := hostOf(nc.RemoteAddr())
			hosts[host] = append(hosts[host], nc)
		}
	}
	return hosts
}

// BusiestHost returns the host with the most connections, and their number.
func (s *Server) BusiestHost() (host string, conns int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, list := range s.byHost() {
		if len(list) > conns {
			host, conns = name, len(list)
		}
	}
	return host, conns
}

func hostOf(addr net.Addr) string {
	host, _, _ := net.SplitHostPort(addr.String())
	return cmp.Or(host, addr.String())
}

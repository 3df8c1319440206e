package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// Under an orchestrator a host name resolves late, and at first perhaps to the address of the
// previous container. Peers are dialled by name, so they are resolved for each connection. This file
// handles the names that must become IPv4 addresses, because the client protocol carries no others.

const (
	nameRetryPause   = 500 * time.Millisecond // while a starting node waits for a name
	nameWarnEvery    = 30 * time.Second       // between two log lines of that wait
	nameRefreshEvery = 2 * time.Second        // on a running node
)

// ErrNoIPv4 is wrapped for a host that has only IPv6 addresses.
var ErrNoIPv4 = errors.New("has no IPv4 address, and the client protocol supports only IPv4")

// ResolveIPv4 returns the IPv4 addresses of HOST:PORT; there is at least one unless it fails.
func ResolveIPv4(ctx context.Context, addr string) ([]netip.AddrPort, error) {
	host, portText, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	port, err := net.DefaultResolver.LookupPort(ctx, "tcp", portText)
	if err != nil {
		return nil, err
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip4", host)
	if err != nil {
		if dns, ok := errors.AsType[*net.DNSError](err); ok && !dns.IsNotFound {
			return nil, err // a timeout says nothing about the name
		}
		if _, err6 := net.DefaultResolver.LookupNetIP(ctx, "ip6", host); err6 != nil {
			return nil, err
		}
		// The name may have appeared between the two lookups.
		if ips, err = net.DefaultResolver.LookupNetIP(ctx, "ip4", host); err != nil {
			return nil, fmt.Errorf("%s %w", host, ErrNoIPv4)
		}
	}
	addrs := make([]netip.AddrPort, len(ips))
	for i, ip := range ips {
		addrs[i] = netip.AddrPortFrom(ip.Unmap(), uint16(port))
	}
	return addrs, nil
}

// nameWait paces and logs the wait of a starting node for the name in one key. It has no limit:
// exiting would not make the name resolve, and an orchestrator would delay each further start.
type nameWait struct {
	key, addr string
	log       *slog.Logger
	warned    time.Time
}

// pause is called after each failed attempt. It fails once ctx ends.
func (w *nameWait) pause(ctx context.Context, cause error) error {
	if ctx.Err() == nil && time.Since(w.warned) >= nameWarnEvery {
		w.warned = time.Now()
		w.log.Warn("waiting for a host name to resolve to this node", "key", w.key, "address", w.addr, "error", cause,
			"advice", "check its spelling and DNS; in Kubernetes, set publishNotReadyAddresses on the headless Service")
	}
	if retry.Sleep(ctx, nameRetryPause) != nil {
		return fmt.Errorf("%s: wait for %s to resolve: %w", w.key, w.addr, ctx.Err())
	}
	return nil
}

// addresses has the addresses that a node tells its clients.
type addresses struct {
	cfg   *config.Server
	log   *slog.Logger
	names resolvedNames
}

// resolveAdvertised waits until advertise.data resolves, if it is set.
func (a *addresses) resolveAdvertised(ctx context.Context) error {
	if !a.cfg.HasRole(config.RoleData) || a.cfg.Advertise.Data == "" {
		return nil
	}
	wait := nameWait{key: "advertise.data", addr: a.cfg.Advertise.Data, log: a.log}
	for {
		_, err := a.names.refresh(ctx, wait.addr)
		if err == nil {
			return nil
		}
		if errors.Is(err, ErrNoIPv4) {
			return fmt.Errorf("advertise.data: %w", err)
		}
		if err := wait.pause(ctx, err); err != nil {
			return err
		}
	}
}

// clientAddr is the address that clients are told for the data listener.
func (a *addresses) clientAddr(data net.Listener) (string, error) {
	if a.cfg.Advertise.Data != "" {
		return a.names.get(a.cfg.Advertise.Data).String(), nil
	}
	addr, err := wire.ParseAddress(data.Addr().String())
	if err != nil {
		return "", fmt.Errorf("listen.data: %s %w: set advertise.data", a.cfg.Listen.Data, ErrNoIPv4)
	}
	return addr.String(), nil
}

// followAdvertised tells the control plane when advertise.data resolves to another address.
func (a *addresses) followAdvertised(ctx context.Context, n *node.Node) error {
	name := a.cfg.Advertise.Data
	for config.HasHostName(name) && retry.Sleep(ctx, nameRefreshEvery) == nil {
		addr, err := a.names.refresh(ctx, name)
		if err != nil {
			a.log.Debug("cannot resolve advertise.data: the previous address stays in use", "error", err)
		} else if was := n.ClientAddr(); addr.String() != was {
			a.log.Info("advertise.data resolves to a new address", "name", name, "was", was, "now", addr.String())
			n.SetClientAddr(addr.String())
		}
	}
	return nil
}

// followMembers keeps the addresses of the control plane's members current, for redirect.
func (a *addresses) followMembers(ctx context.Context, members func() []string) error {
	for {
		for _, name := range members() {
			if !config.HasHostName(name) {
				continue
			}
			if _, err := a.names.refresh(ctx, name); err != nil {
				a.log.Debug("cannot resolve a member of the control plane", "error", err)
			}
		}
		if retry.Sleep(ctx, nameRefreshEvery) != nil {
			return nil
		}
	}
}

// redirect implements meta.Options.Redirect.
func (a *addresses) redirect(c *rpc.Conn, leader string) wire.Address {
	if c.HostPorts() && !a.cfg.Protocol.HostPorts {
		return 0 // the leader's meta listener would omit the fields that this client needs; it tries its other addresses
	}
	addr, err := wire.ParseAddress(leader)
	// A TLS client would look for the resolved address in a certificate that may have only the name.
	if err != nil && (c.TLS() == nil || a.cfg.TLS.ServerName != "") {
		addr, _ = wire.AddressOf(a.names.get(leader)) // 0 until the name has resolved
	}
	return addr
}

// resolvedNames keeps the last known IPv4 address of each HOST:PORT in the configuration.
type resolvedNames struct {
	mu    sync.Mutex // guards addrs
	addrs map[string]netip.AddrPort
}

// get never blocks. The result is invalid for a name that has not resolved yet.
func (r *resolvedNames) get(name string) netip.AddrPort {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.addrs[name]
}

// refresh resolves a name again. The previous address stays if the lookup fails, and while it is
// among the answers, so that round-robin DNS does not make it flap.
func (r *resolvedNames) refresh(ctx context.Context, name string) (netip.AddrPort, error) {
	addrs, err := ResolveIPv4(ctx, name)
	if err != nil {
		return netip.AddrPort{}, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.addrs == nil {
		r.addrs = map[string]netip.AddrPort{}
	}
	if !slices.Contains(addrs, r.addrs[name]) {
		r.addrs[name] = addrs[0]
	}
	return r.addrs[name], nil
}

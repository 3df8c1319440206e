package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"syscall"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/server/ports"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// How long, and how often, a listener is tried whose port an outgoing connection of some process holds. Most connections are short, and
// a closed one keeps its port for a minute at most.
const (
	bindPatience = 70 * time.Second
	bindPause    = 200 * time.Millisecond
)

// bind opens a listener. A port that a process listens on is an error at once; one that an outgoing connection was given by chance is
// waited for, until ctx ends or the patience is over. A host name is waited for until it resolves to
// an address of this machine, or ctx ends.
func bind(ctx context.Context, key, addr string, patience time.Duration, log *slog.Logger) (net.Listener, error) {
	wait := nameWait{key: key, addr: addr, log: log}
	for began, told := time.Now(), false; ; {
		ln, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
		if err == nil {
			return ln, nil
		}
		if config.HasHostName(addr) && ports.NotHere(err) {
			if err := wait.pause(ctx, err); err != nil {
				return nil, err
			}
			began = time.Now()
			continue
		}
		port, held := heldPort(addr, err)
		if errors.Is(err, syscall.EADDRNOTAVAIL) {
			return nil, fmt.Errorf("%s: %w: use an address of this machine; advertise.* sets the address that others dial", key, err)
		}
		if !held {
			return nil, fmt.Errorf("%s: %w", key, err)
		}
		holder := ports.HolderOf(port)
		if holder == ports.Listener || time.Since(began) >= patience {
			return nil, fmt.Errorf("%s: %s is in use: %s", key, addr, advice(holder, key, port))
		}
		if !told {
			log.Warn("an outgoing connection is using the port; waiting", "key", key, "address", addr, "at_most", patience, "advice", ports.Reserve(port))
			told = true
		}
		if retry.Sleep(ctx, bindPause) != nil {
			return nil, fmt.Errorf("%s: wait for %s: %w", key, addr, ctx.Err())
		}
	}
}

// heldPort is the port of an address that could not be bound because somebody has it.
func heldPort(addr string, err error) (port uint16, held bool) {
	if !errors.Is(err, syscall.EADDRINUSE) {
		return 0, false
	}
	_, text, serr := net.SplitHostPort(addr)
	n, perr := strconv.ParseUint(text, 10, 16)
	return uint16(n), serr == nil && perr == nil
}

// advice says who has the port, and what to do.
func advice(holder ports.Holder, key string, port uint16) string {
	switch holder {
	case ports.Listener:
		return fmt.Sprintf("another process listens there (ss -ltnp shows which): stop it, or give %s another port", key)
	case ports.Connection:
		return fmt.Sprintf("an outgoing connection has the port (ss -tanp 'sport = :%d' shows whose), because it is in the kernel's ephemeral range: %s, or give %s a port outside of net.ipv4.ip_local_port_range",
			port, ports.Reserve(port), key)
	}
	return fmt.Sprintf("give %s another port, or find out who has it: ss -tanp 'sport = :%d'", key, port)
}

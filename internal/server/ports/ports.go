// Package ports reports what is using a local TCP port, and the kernel's ephemeral port range: an
// outgoing connection of any process can take a listener's port inside that range. The package
// reads Linux's /proc, and reports that it does not know on other systems.
package ports

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
)

// Holder is who keeps a port from being listened on.
type Holder int

// The holders. A listener goes before a connection: the connections that it accepted have its port, too.
const (
	Unknown    Holder = iota // nobody any more, or the machine does not tell
	Listener                 // another process listens there
	Connection               // a connection that a process of this machine opened, or that was closed less than a minute ago
)

// The tables of sockets, and the state of a socket that listens.
var tables = []string{"/proc/net/tcp", "/proc/net/tcp6"}

const stateListen = "0A"

// HolderOf looks who holds a port on any address of this machine.
func HolderOf(port uint16) Holder { return holderIn(tables, port) }

func holderIn(tables []string, port uint16) Holder {
	found := Unknown
	for _, path := range tables {
		switch holder(path, port) {
		case Listener:
			return Listener
		case Connection:
			found = Connection
		}
	}
	return found
}

// holder reads one table: lines of number, local address:port, remote address:port, state and more, all in hexadecimal.
func holder(path string, port uint16) Holder {
	file, err := os.Open(path)
	if err != nil {
		return Unknown
	}
	defer file.Close()
	found, suffix := Unknown, fmt.Sprintf(":%04X", port)
	for lines := bufio.NewScanner(file); lines.Scan(); {
		fields := strings.Fields(lines.Text())
		if len(fields) < 4 || !strings.HasSuffix(fields[1], suffix) {
			continue
		}
		if fields[3] == stateListen {
			return Listener
		}
		found = Connection
	}
	return found
}

// Range is what the kernel picks the ports of outgoing connections from: First to Last, but for those that are reserved.
type Range struct {
	First, Last uint16
	reserved    [][2]uint16
}

// Outgoing reads the kernel's range.
func Outgoing() (Range, error) {
	return outgoing("/proc/sys/net/ipv4/ip_local_port_range", "/proc/sys/net/ipv4/ip_local_reserved_ports")
}

func outgoing(rangeFile, reservedFile string) (Range, error) {
	raw, err := os.ReadFile(rangeFile)
	if err != nil {
		return Range{}, err
	}
	var r Range
	if _, err := fmt.Sscan(string(raw), &r.First, &r.Last); err != nil {
		return Range{}, fmt.Errorf("read %s: %w", rangeFile, err)
	}
	raw, err = os.ReadFile(reservedFile)
	if errors.Is(err, os.ErrNotExist) {
		return r, nil
	}
	if err != nil {
		return Range{}, err
	}
	r.reserved, err = parseReserved(strings.TrimSpace(string(raw)))
	return r, err
}

// parseReserved reads a list such as 8080,9000-9100.
func parseReserved(list string) ([][2]uint16, error) {
	if list == "" {
		return nil, nil
	}
	var all [][2]uint16
	for item := range strings.SplitSeq(list, ",") {
		low, high, isRange := strings.Cut(item, "-")
		if !isRange {
			high = low
		}
		first, ferr := strconv.ParseUint(low, 10, 16)
		last, lerr := strconv.ParseUint(high, 10, 16)
		if err := errors.Join(ferr, lerr); err != nil {
			return nil, fmt.Errorf("reserved ports %q: %w", item, err)
		}
		all = append(all, [2]uint16{uint16(first), uint16(last)})
	}
	return all, nil
}

// Gives says whether an outgoing connection may be given the port.
func (r Range) Gives(port uint16) bool {
	if port < r.First || port > r.Last {
		return false
	}
	for _, reserved := range r.reserved {
		if port >= reserved[0] && port <= reserved[1] {
			return false
		}
	}
	return true
}

// Reserve is what an administrator does so that outgoing connections leave ports alone.
func Reserve(ports ...uint16) string {
	texts := make([]string, len(ports))
	for i, port := range ports {
		texts[i] = strconv.Itoa(int(port))
	}
	return "sysctl -w net.ipv4.ip_local_reserved_ports=" + strings.Join(texts, ",") + " (include the ports that are already reserved)"
}

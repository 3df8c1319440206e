package scenarios

import (
	"context"
	"encoding/binary"
	"fmt"
	"log"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// zone maps a host name to its netip.Addr. No other name resolves in this process.
var zone sync.Map

// publish returns when the name resolves to ip. The nodes share this process's resolver, which joins
// concurrent lookups: a node that starts sooner can get the old answer, and on loopback bind to it.
func publish(t *testing.T, name, ip string) {
	t.Helper()
	zone.Store(name, netip.MustParseAddr(ip))
	t.Cleanup(func() { zone.Delete(name) })
	testenv.Eventually(t, name+" at "+ip, func(context.Context) error {
		addr, err := net.ResolveTCPAddr("tcp", name+":0")
		if err == nil && addr.IP.String() != ip {
			err = fmt.Errorf("it is at %s", addr.IP)
		}
		return err
	})
}

func TestMain(m *testing.M) {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()
	go serveDNS(conn)
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "udp", conn.LocalAddr().String())
	}}
	m.Run()
}

func serveDNS(conn net.PacketConn) {
	buf := make([]byte, 1500)
	for {
		n, from, err := conn.ReadFrom(buf)
		if err != nil {
			return
		}
		_, _ = conn.WriteTo(answerDNS(buf[:n]), from) // the resolver asks again
	}
}

// answerDNS answers a query of Go's resolver from zone (RFC 1035, section 4.1).
func answerDNS(query []byte) []byte {
	const headerBytes, typeA, typeAAAA, nameError = 12, 1, 28, 3
	var labels []string
	end := headerBytes
	for ; query[end] != 0; end += 1 + int(query[end]) {
		labels = append(labels, string(query[end+1:][:query[end]]))
	}
	kind := binary.BigEndian.Uint16(query[end+1:])
	reply := append([]byte{query[0], query[1], 0x85, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}, query[headerBytes:end+5]...)
	found, ok := zone.Load(strings.Join(labels, "."))
	if !ok {
		reply[3] |= nameError
		return reply
	}
	if ip := found.(netip.Addr); kind == typeA && ip.Is4() || kind == typeAAAA && ip.Is6() {
		reply[7] = 1 // one answer: a pointer to the question's name, its type, class IN, TTL 0, the address
		reply = append(reply, 0xc0, headerBytes, 0, byte(kind), 0, 1, 0, 0, 0, 0, 0, byte(ip.BitLen()/8))
		reply = append(reply, ip.AsSlice()...)
	}
	return reply
}

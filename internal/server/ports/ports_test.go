package ports

import (
	"net"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// A listener, and the port of a connection that was made to it, are told apart on the machine that runs the test.
func TestHolderOf(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux tells who holds a port")
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	conn, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	port := func(a net.Addr) uint16 { return uint16(a.(*net.TCPAddr).Port) }
	if got := HolderOf(port(listener.Addr())); got != Listener {
		t.Errorf("port of a listener: %d", got)
	}
	if got := HolderOf(port(conn.LocalAddr())); got != Connection {
		t.Errorf("port of a connection: %d", got)
	}
	if got := holderIn([]string{"/no/such/table"}, 1); got != Unknown {
		t.Errorf("without a table: %d", got)
	}
}

func TestOutgoing(t *testing.T) {
	file := func(text string) string {
		return testenv.TempFile(t, "file", text)
	}
	r, err := outgoing(file("32768\t60999\n"), file("34601-34603,34801\n"))
	if err != nil {
		t.Fatal(err)
	}
	for port, want := range map[uint16]bool{
		32767: false, 32768: true, 60999: true, 61000: false, 34600: true, 34601: false, 34603: false, 34604: true, 34801: false,
	} {
		if r.Gives(port) != want {
			t.Errorf("port %d: %t", port, !want)
		}
	}
	if r, err = outgoing(file("32768 60999"), file("\n")); err != nil || !r.Gives(34601) {
		t.Errorf("nothing reserved: %v, %v", r, err)
	}
	if r, err = outgoing(file("32768 60999"), filepath.Join(t.TempDir(), "none")); err != nil || !r.Gives(34601) {
		t.Errorf("no list of reserved ports: %v, %v", r, err)
	}
	if _, err = outgoing(file("32768 60999"), file("a-b")); err == nil {
		t.Error("a list that is none was read")
	}
	if _, err = outgoing(file("nonsense"), file("")); err == nil {
		t.Error("a range that is none was read")
	}
}

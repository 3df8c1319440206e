package transport

import (
	"crypto/tls"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/transport/tlstest"
)

// authority signs the certificates of nodes.
type authority struct{ *tlstest.Authority }

func newAuthority(t testing.TB) authority { return authority{tlstest.NewAuthority(t)} }

func (a authority) issue(t testing.TB, dir string, serial int64, notAfter time.Time) *TLSOptions {
	f := a.Issue(t, dir, serial, notAfter)
	return &TLSOptions{CertFile: f.Cert, KeyFile: f.Key, CAFile: f.CA}
}

func writeFile(t testing.TB, name string, content []byte) {
	t.Helper()
	if err := os.WriteFile(name, content, 0o600); err != nil {
		t.Fatal(err)
	}
}

func inAnHour() time.Time { return time.Now().Add(time.Hour) }

func TestTLSCarriesEverything(t *testing.T) {
	a := newAuthority(t)
	nodes := loopbackNodes(t, 2, func(o *Options) { o.TLS = a.issue(t, t.TempDir(), int64(o.Self), inAnHour()) })
	nodes[0].Send(2, []Envelope{appendMsg(group, 1, make([]byte, 100_000))})
	receive(t, "a message", nodes[1].got)
	h, dir := makeSnapshot(t, 1_000_000)
	if err := nodes[0].SendSnapshot(t.Context(), 2, h, dir); err != nil {
		t.Error(err)
	}
	expectSameFiles(t, h, dir, nodes[1].dir)
	var call *CallError
	if err := nodes[0].Call(t.Context(), nodes[1].addr, "/none", nil, nil); !errors.As(err, &call) || call.Status != 404 {
		t.Errorf("%v", err)
	}
}

func TestTLSRefusals(t *testing.T) {
	ours, theirs := newAuthority(t), newAuthority(t)
	for name, v := range map[string]struct {
		server, client func(dir string) *TLSOptions
	}{
		"node of another authority": {
			func(dir string) *TLSOptions { return ours.issue(t, dir, 1, inAnHour()) },
			func(dir string) *TLSOptions { return theirs.issue(t, dir, 2, inAnHour()) },
		},
		"caller of another authority": {
			func(dir string) *TLSOptions { return ours.issue(t, dir, 1, inAnHour()) },
			func(dir string) *TLSOptions {
				o := theirs.issue(t, dir, 2, inAnHour())
				o.CAFile = ours.issue(t, t.TempDir(), 1, inAnHour()).CAFile // it trusts us, but we do not trust it
				return o
			},
		},
		"certificate of the node has expired": {
			func(dir string) *TLSOptions { return ours.issue(t, dir, 1, time.Now().Add(-time.Minute)) },
			func(dir string) *TLSOptions { return ours.issue(t, dir, 2, inAnHour()) },
		},
		"certificate of the caller has expired": {
			func(dir string) *TLSOptions { return ours.issue(t, dir, 1, inAnHour()) },
			func(dir string) *TLSOptions { return ours.issue(t, dir, 2, time.Now().Add(-time.Minute)) },
		},
		"another name": {
			func(dir string) *TLSOptions { return ours.issue(t, dir, 1, inAnHour()) },
			func(dir string) *TLSOptions {
				o := ours.issue(t, dir, 2, inAnHour())
				o.ServerName = "another.example"
				return o
			},
		},
		"node without TLS": {
			func(string) *TLSOptions { return nil },
			func(dir string) *TLSOptions { return ours.issue(t, dir, 2, inAnHour()) },
		},
		"caller without TLS": {
			func(dir string) *TLSOptions { return ours.issue(t, dir, 1, inAnHour()) },
			func(string) *TLSOptions { return nil },
		},
	} {
		t.Run(name, func(t *testing.T) {
			nodes := loopbackNodes(t, 2, func(o *Options) {
				if o.Self == 1 {
					o.TLS = v.server(t.TempDir())
				} else {
					o.TLS = v.client(t.TempDir())
				}
			})
			_, dialErr := nodes[1].dialStream(t.Context(), 1, raftStream)
			h, dir := makeSnapshot(t, 10)
			for what, err := range map[string]error{
				"raft stream": dialErr,
				"snapshot":    nodes[1].SendSnapshot(t.Context(), 1, h, dir),
			} {
				var refusal *RefusedError
				if !errors.As(err, &refusal) || refusal.Reason != ReasonCertificate && refusal.Reason != ReasonProtocol {
					t.Errorf("%s: %v", what, err)
				}
			}
			if err := nodes[1].Call(t.Context(), nodes[0].addr, "/none", nil, nil); err == nil || name != "caller without TLS" && !refusedForCertificate(err) {
				t.Errorf("call: %v", err)
			}
		})
	}
}

func refusedForCertificate(err error) bool {
	var refusal *RefusedError
	return errors.As(err, &refusal) && refusal.Reason == ReasonCertificate
}

// serverSerial is the serial number of the certificate that node 1 shows now.
func serverSerial(t *testing.T, from *node) int64 {
	t.Helper()
	conn, err := from.dialStream(t.Context(), 1, raftStream)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	return peerSerial(conn)
}

func TestTLSFilesAreReadAgain(t *testing.T) {
	a := newAuthority(t)
	dirs := map[keys.NodeID]string{1: t.TempDir(), 2: t.TempDir()}
	nodes := loopbackNodes(t, 2, func(o *Options) { o.TLS = a.issue(t, dirs[o.Self], 10*int64(o.Self), inAnHour()) })
	if s := serverSerial(t, nodes[1]); s != 10 {
		t.Fatalf("certificate %d", s)
	}
	a.issue(t, dirs[1], 11, inAnHour())
	if s := serverSerial(t, nodes[1]); s != 11 {
		t.Errorf("certificate %d after a new one was issued", s)
	}
	// Half of a rotation: the key is not the certificate's. The last good pair stays in use.
	writeFile(t, filepath.Join(dirs[1], "key.pem"), []byte("not a key"))
	if s := serverSerial(t, nodes[1]); s != 11 {
		t.Errorf("certificate %d while the files do not fit", s)
	}
	// A new authority: node 1 changes over, node 2 no longer trusts it; then node 2 changes over, too.
	b := newAuthority(t)
	b.issue(t, dirs[1], 12, inAnHour())
	if _, err := nodes[1].dialStream(t.Context(), 1, raftStream); !refusedForCertificate(err) {
		t.Errorf("dial between two authorities: %v", err)
	}
	b.issue(t, dirs[2], 22, inAnHour())
	if s := serverSerial(t, nodes[1]); s != 12 {
		t.Errorf("certificate %d under the new authority", s)
	}
}

func TestBrokenKeyDoesNotKeepARemovedAuthority(t *testing.T) {
	a := newAuthority(t)
	dirs := map[keys.NodeID]string{1: t.TempDir(), 2: t.TempDir()}
	nodes := loopbackNodes(t, 2, func(o *Options) { o.TLS = a.issue(t, dirs[o.Self], int64(o.Self), inAnHour()) })
	serverSerial(t, nodes[1])
	writeFile(t, newAuthority(t).issue(t, dirs[2], 3, inAnHour()).KeyFile, []byte("not a key"))
	if _, err := nodes[1].dialStream(t.Context(), 1, raftStream); !refusedForCertificate(err) {
		t.Errorf("dial a node of the removed authority: %v", err)
	}
}

func TestTLSFilesMustBeGoodAtStart(t *testing.T) {
	a := newAuthority(t)
	good := a.issue(t, t.TempDir(), 1, inAnHour())
	for _, bad := range []TLSOptions{
		{CertFile: good.CertFile, KeyFile: good.KeyFile, CAFile: "nowhere.pem"},
		{CertFile: good.CertFile, KeyFile: good.KeyFile}, // the system's CAs must not vouch for nodes
		{CAFile: good.CAFile},
		{CertFile: good.CertFile, KeyFile: good.CertFile, CAFile: good.CAFile},
		{CertFile: good.CertFile, KeyFile: good.KeyFile, CAFile: good.KeyFile},
	} {
		opts, _ := options(t, 1, newAddressBook())
		opts.TLS = &bad
		if err := New(opts).Serve(t.Context(), loopback(t)); err == nil {
			t.Errorf("served with %+v", bad)
		}
	}
}

func peerSerial(conn net.Conn) int64 {
	return conn.(*tls.Conn).ConnectionState().PeerCertificates[0].SerialNumber.Int64()
}

func TestReloadTLSNamesAnUnusableFile(t *testing.T) {
	opts, _ := options(t, 1, newAddressBook())
	opts.TLS = &TLSOptions{CertFile: t.TempDir() + "/node.crt"}
	if err := New(opts).ReloadTLS(); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v", err)
	}
}

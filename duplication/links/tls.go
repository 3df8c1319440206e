package links

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/localpath"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
)

const handshakeTimeout = 10 * time.Second

// Dialer returns what connects to a host:port, with TLS if the settings say so. The files are read at each connection, so that new certificates need
// no restart.
func (t TLS) Dialer() func(ctx context.Context, network, addr string) (net.Conn, error) {
	plain := &net.Dialer{KeepAlive: 15 * time.Second}
	if !t.On() {
		return plain.DialContext
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		config, err := t.config(addr)
		if err != nil {
			return nil, err
		}
		conn, err := plain.DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		secure := tls.Client(conn, config)
		ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
		defer cancel()
		if err := secure.HandshakeContext(ctx); err != nil {
			conn.Close()
			return nil, fmt.Errorf("TLS with %s: %w", addr, err)
		}
		return secure, nil
	}
}

func (t TLS) config(addr string) (*tls.Config, error) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, fmt.Errorf("name to expect in the certificate: %w", err)
	}
	config := &tls.Config{ServerName: host, MinVersion: tls.VersionTLS12}
	if t.ServerName != "" {
		config.ServerName = t.ServerName
	}
	if config.RootCAs, err = t.Roots(); err != nil {
		return nil, err
	}
	if t.CertFile != "" {
		own, err := tls.LoadX509KeyPair(localpath.Expand(t.CertFile), localpath.Expand(t.KeyFile))
		if err != nil {
			return nil, fmt.Errorf("read cert_file and key_file: %w", err)
		}
		config.Certificates = []tls.Certificate{own} // it is left out where the other side does not know its authority: the token may do
	}
	return config, nil
}

// Roots reads the CAs to trust.
func (t TLS) Roots() (roots *x509.CertPool, err error) {
	roots = x509.NewCertPool()
	if t.SystemRoots {
		if roots, err = x509.SystemCertPool(); err != nil {
			return nil, fmt.Errorf("read the system's CAs: %w", err)
		}
		if t.CAFile == "" {
			return roots, nil
		}
	}
	if err := pki.AddCAs(roots, "ca_file", localpath.Expand(t.CAFile)); err != nil {
		return nil, err
	}
	return roots, nil
}

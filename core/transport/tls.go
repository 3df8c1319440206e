package transport

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"
)

// TLSOptions name the PEM files of mutual TLS. They are read again at every handshake: replacing them takes effect without a
// restart, on new connections. While they cannot be read or do not fit together, the last good ones stay in use.
type TLSOptions struct {
	CertFile string // this node's certificate, with intermediates; good for server and client authentication
	KeyFile  string
	CAFile   string // the authorities that other nodes' certificates must come from
	// ServerName must be a name in the certificate of a node that is dialed. "" stands for the host of its address.
	ServerName string
}

// certs holds what was last read from the files of TLSOptions.
type certs struct {
	opts TLSOptions
	log  *slog.Logger

	plaintext func() bool // Options.AllowPlaintext

	mu     sync.Mutex
	files  [3][]byte // guarded by mu: certificate, key, authorities as they were when parsed
	parsed *material // guarded by mu: nil until the first success
}

// material is one consistent set of files, parsed. It is never changed.
type material struct {
	cert  tls.Certificate
	roots *x509.CertPool
}

func (m *material) namesHosts() bool {
	return len(m.cert.Leaf.DNSNames)+len(m.cert.Leaf.IPAddresses) > 0
}

// current reads the files and returns what is in them. Handshakes are rare and the files small: comparing contents is cheap, and
// unlike times it cannot be fooled.
func (c *certs) current() (*material, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.reload()
	if err != nil && c.parsed != nil {
		c.log.Warn("the new TLS files are unusable, so the old ones stay in use: check them", "err", err)
		err = nil
	}
	return c.parsed, err
}

// Check reads the files, and returns the error with which Serve would refuse them.
func (o TLSOptions) Check() error { return (&certs{opts: o}).reload() }

// ReloadTLS reads the TLS files without waiting for the next handshake, and reports why they are
// unusable. The previous ones then stay in use.
func (t *Transport) ReloadTLS() error {
	if t.certs == nil {
		return nil
	}
	t.certs.mu.Lock()
	defer t.certs.mu.Unlock()
	return t.certs.reload()
}

// reload is called with mu held.
func (c *certs) reload() error {
	files, err := readAll(c.opts.CertFile, c.opts.KeyFile, c.opts.CAFile)
	if err != nil {
		return fmt.Errorf("read TLS files: %w", err)
	}
	if c.parsed != nil && bytes.Equal(files[0], c.files[0]) && bytes.Equal(files[1], c.files[1]) && bytes.Equal(files[2], c.files[2]) {
		return nil
	}
	m, err := parseMaterial(files)
	if err != nil {
		return fmt.Errorf("parse TLS files %s, %s, %s: %w", c.opts.CertFile, c.opts.KeyFile, c.opts.CAFile, err)
	}
	if c.parsed != nil && c.parsed.namesHosts() && !m.namesHosts() {
		return fmt.Errorf("%s now names no host, so it is a client's certificate: issue it again with the node's hosts", c.opts.CertFile)
	}
	if c.parsed != nil {
		c.log.Info("TLS files have changed, new connections use them")
	}
	c.files, c.parsed = files, m
	return nil
}

func readAll(names ...string) (files [3][]byte, err error) {
	for i, name := range names {
		if files[i], err = os.ReadFile(name); err != nil {
			return files, err
		}
	}
	return files, nil
}

func parseMaterial(files [3][]byte) (*material, error) {
	cert, err := tls.X509KeyPair(files[0], files[1])
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(files[2]) {
		return nil, errors.New("no CA certificate")
	}
	return &material{cert: cert, roots: roots}, nil
}

// ServerTLS is for listeners whose clients are no nodes of this cluster: they may show a certificate, which must then be of one of the authorities.
// Other than that it is the configuration of the transport's own.
func ServerTLS(opts TLSOptions, log *slog.Logger) *tls.Config {
	return (&certs{opts: opts, log: log}).server(tls.VerifyClientCertIfGiven)
}

// server is the configuration of a listener. Each connection gets what the files say at that moment.
func (c *certs) server(auth tls.ClientAuthType) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return c.serverNow(auth) },
	}
}

func (c *certs) serverNow(auth tls.ClientAuthType) (*tls.Config, error) {
	m, err := c.current()
	if err != nil {
		return nil, err
	}
	config := baseConfig()
	config.Certificates = []tls.Certificate{m.cert}
	config.ClientCAs = m.roots
	config.ClientAuth = auth
	return config, nil
}

// client is the configuration of one connection to addr.
func (c *certs) client(addr string) (*tls.Config, error) {
	m, err := c.current()
	if err != nil {
		return nil, err
	}
	config := baseConfig()
	config.RootCAs = m.roots
	config.ServerName = c.opts.ServerName
	if config.ServerName == "" {
		if config.ServerName, _, err = net.SplitHostPort(addr); err != nil {
			return nil, fmt.Errorf("name to expect in the certificate of %q: %w", addr, err)
		}
	}
	// The certificate is shown even to a node whose authorities do not include ours: then it can say what is wrong with it.
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &m.cert, nil }
	return config, nil
}

func baseConfig() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		// A resumed session would go on with a certificate that has been replaced.
		SessionTicketsDisabled: true,
		// Small first records help browsers; here they only cost writes.
		DynamicRecordSizingDisabled: true,
	}
}

// certificateRefusal makes a RefusedError of an error that is about certificates or about TLS being on at one side only.
func certificateRefusal(addr string, err error) error {
	var verification *tls.CertificateVerificationError
	var plain tls.RecordHeaderError
	var alert *net.OpError
	remote := errors.As(err, &alert) && alert.Op == "remote error" // what crypto/tls makes of an alert from the other side
	if remote || errors.As(err, &verification) || errors.As(err, &plain) {
		return &RefusedError{Addr: addr, Reason: ReasonCertificate, Message: err.Error(), Err: err}
	}
	return err
}

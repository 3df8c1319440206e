package client

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strings"
)

// TLSFiles returns an Options.TLS that reads PEM files for each connection, so they can be replaced
// while the client runs. An empty caFile trusts the system's CAs. certFile and keyFile are the
// client certificate, or both empty.
func TLSFiles(caFile, certFile, keyFile string) func() (*tls.Config, error) {
	return func() (*tls.Config, error) {
		config := &tls.Config{MinVersion: tls.VersionTLS12}
		if caFile != "" {
			pem, err := os.ReadFile(caFile)
			if err != nil {
				return nil, fmt.Errorf("read the CA file: %w", err)
			}
			if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(pem) {
				return nil, fmt.Errorf("CA file %s contains no PEM certificate", caFile)
			}
		}
		if certFile == "" && keyFile == "" {
			return config, nil
		}
		if certFile == "" || keyFile == "" {
			return nil, errors.New("a client certificate needs both its certificate file and its key file")
		}
		pair, err := tls.LoadX509KeyPair(certFile, keyFile)
		if err != nil {
			return nil, fmt.Errorf("read the client certificate %s and its key %s: %w", certFile, keyFile, err)
		}
		// Unlike Certificates, this also presents it to a server that will refuse it, and say why.
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
		return config, nil
	}
}

// TokenFile returns an Options.Token that reads a file for each connection. White space around the
// token is ignored.
func TokenFile(path string) func() (string, error) {
	return func() (string, error) {
		data, err := os.ReadFile(path)
		if err != nil {
			return "", fmt.Errorf("read the token file: %w", err)
		}
		token := strings.TrimSpace(strings.TrimPrefix(string(data), "\ufeff"))
		if token == "" || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
			return "", fmt.Errorf("token file %s must contain one token as plain text, and nothing else", path)
		}
		return token, nil
	}
}

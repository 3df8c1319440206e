package pki

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"time"
)

// RenewWithin is the remaining validity below which a certificate gets warnings.
const RenewWithin = 30 * 24 * time.Hour

// Certificates returns those of a PEM file, at least one.
func Certificates(file string) (certs []*x509.Certificate, _ error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	for block, rest := pem.Decode(bytes.TrimPrefix(data, []byte("\ufeff"))); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			certs = append(certs, cert)
		}
	}
	if len(certs) == 0 {
		return nil, fmt.Errorf("%s contains no PEM certificate", file)
	}
	return certs, nil
}

// CheckDisjoint fails if a CA in the lower file is in the upper file too, or was signed by one that
// is. The upper file would then accept the lower one's certificates.
func CheckDisjoint(upperFile, lowerFile string) error {
	upper, err := Certificates(upperFile)
	if err != nil {
		return err
	}
	lower, err := Certificates(lowerFile)
	if low := CAs(upper).covered(lower); low != nil {
		return fmt.Errorf("CA %q of %s is also trusted by %s", low.Subject.CommonName, lowerFile, upperFile)
	}
	return err
}

// VerifyOwn fails unless other holders of the same CA bundle accept the certificate, as a server's
// and as a client's. The keyring must have all three files.
func (k *Keyring) VerifyOwn() error {
	s := k.current()
	opts := x509.VerifyOptions{Roots: s.bundle.pool, Intermediates: x509.NewCertPool()}
	for _, der := range s.identity.pair.Certificate[1:] {
		if cert, err := x509.ParseCertificate(der); err == nil {
			opts.Intermediates.AddCert(cert)
		}
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		opts.KeyUsages = []x509.ExtKeyUsage{usage}
		if _, err := s.identity.pair.Leaf.Verify(opts); err != nil {
			return fmt.Errorf("%s is not a node's certificate under %s: %w", k.files.CertFile, k.files.CAFile, err)
		}
	}
	return nil
}

func namesHosts(c *x509.Certificate) bool { return len(c.DNSNames)+len(c.IPAddresses) > 0 }

// Kind says what a certificate is for: "CA", "node" or "client".
func Kind(c *x509.Certificate) string {
	switch {
	case c.IsCA:
		return "CA"
	case namesHosts(c):
		return "node"
	}
	return "client"
}

package pki

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"time"
)

// identity is a certificate with its key. The zero value presents no certificate.
type identity struct {
	certFile, keyFile file
	pair              *tls.Certificate
}

// reload returns what the files hold now, or id itself with the reason why they are unusable (I1).
func (id identity) reload(files Files, lenient bool) (identity, error) {
	if files.CertFile == "" && !lenient {
		return id, nil
	}
	cert, err := readFile("certificate", files.CertFile)
	if err != nil {
		return id, err
	}
	key, err := readFile("key", files.KeyFile)
	if err != nil {
		return id, err
	}
	if id.pair != nil && bytes.Equal(cert.data, id.certFile.data) && bytes.Equal(key.data, id.keyFile.data) {
		if lenient {
			return id, nil
		}
		return id, checkValidity(cert.name, id.pair.Leaf)
	}
	parse := parsePair
	if lenient {
		parse = parseAnyPair
	}
	pair, err := parse(cert, key)
	if err != nil {
		return id, err
	}
	if id.pair != nil && namesHosts(id.pair.Leaf) && !namesHosts(pair.Leaf) {
		return id, fmt.Errorf("%s now names no host, so it is a client's certificate: issue it again with the node's hosts", cert.name)
	}
	return identity{cert, key, pair}, nil
}

func parseAnyPair(cert, key file) (*tls.Certificate, error) {
	pair, err := tls.X509KeyPair(cert.data, key.data)
	if err != nil {
		return nil, fmt.Errorf("parse certificate %s and key %s: %w", cert.name, key.name, err)
	}
	return &pair, nil
}

// bundle is a set of trusted authorities. The zero value stands for the system roots.
type bundle struct {
	file   file
	pool   *x509.CertPool
	certs  CAs
	latest *x509.Certificate // the one that expires last
}

// reload returns what the file holds now, or b itself with the reason why it is unusable (I1).
// Expired authorities are tolerated as long as one has not expired.
func (b bundle) reload(name string, lenient bool) (bundle, error) {
	if name == "" && !lenient {
		return b, nil
	}
	f, err := readFile("CA bundle", name)
	if err != nil {
		return b, err
	}
	next := b
	if b.pool == nil || !bytes.Equal(f.data, b.file.data) {
		if next, err = parseBundle(f, lenient); err != nil {
			return b, err
		}
	}
	if !lenient && time.Now().After(next.latest.NotAfter) {
		return b, checkValidity(name, next.latest)
	}
	return next, nil
}

func parseBundle(f file, lenient bool) (bundle, error) {
	if lenient {
		pool := x509.NewCertPool()
		return bundle{file: f, pool: pool}, f.addTo(pool, "CA bundle")
	}
	certs, err := f.certificates()
	if err != nil {
		return bundle{}, err
	}
	return bundle{file: f, pool: CAs(certs).Pool(), certs: certs, latest: slices.MaxFunc(certs, byExpiry)}, nil
}

// expiry returns when the authorities stop vouching for pair: the earliest expiry in the chain that
// lasts longest. If pair is nil or chains to none of them, it returns the latest expiry.
func (b bundle) expiry(pair *tls.Certificate) time.Time {
	if b.pool == nil {
		return time.Time{}
	}
	var ends []*x509.Certificate
	for _, chain := range b.chains(pair) {
		issuers := chain[min(1, len(chain)-1):] // a self-signed certificate is its own issuer
		ends = append(ends, slices.MinFunc(issuers, byExpiry))
	}
	if len(ends) == 0 {
		return b.latest.NotAfter
	}
	return slices.MaxFunc(ends, byExpiry).NotAfter
}

// chains returns the chains from pair to the bundle that are valid now or, failing that, were valid
// when pair was issued. An expired issuer thus does not hide behind a newer, unrelated authority.
func (b bundle) chains(pair *tls.Certificate) [][]*x509.Certificate {
	if pair == nil {
		return nil
	}
	opts := x509.VerifyOptions{
		Roots: b.pool, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	}
	for _, der := range pair.Certificate[1:] {
		if cert, err := x509.ParseCertificate(der); err == nil {
			opts.Intermediates.AddCert(cert)
		}
	}
	for _, opts.CurrentTime = range []time.Time{time.Now(), pair.Leaf.NotBefore} {
		if chains, err := pair.Leaf.Verify(opts); err == nil {
			return chains
		}
	}
	return nil
}

func byExpiry(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }
